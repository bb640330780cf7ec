//! Compares each row of the command table with an unsharded node.

use std::collections::BTreeSet;

use support::client::Value;
use support::cluster::{Cluster, Layout};
use support::samples::{data_calls, essence, replies};

use super::{client, start};

/// One call on each line. All have the keys `a` and `b`, which are on different shards.
const OTHER_CALLS: &str = "\
MGET a c b
JSON.MGET a b $
MSET a 3 b 4 | MSETEX 2 c 5 d 6 EX 900 | MGET a b c d
EXISTS a b c a
TOUCH a b c
DEL a b c
UNLINK a b c
KEYS *
DBSIZE
DELMATCH *
FLUSHDB | DBSIZE
FLUSHALL | DBSIZE
WATCH a | MULTI | INCR a | EXEC
EVAL return(redis.call('get',KEYS[1])) 1 a
EVAL_RO return(1) 0
SCRIPT LOAD return(1) | EVALSHA <last> 1 a
SCRIPT LOAD return(1) | EVALSHA_RO <last> 1 a
SCRIPT LOAD return(1) | SCRIPT SHOW <last>
SCRIPT LOAD return(1) | SCRIPT EXISTS <last> none
FUNCTION LOAD REPLACE <library> | FCALL f 1 a
FUNCTION LOAD REPLACE <library> | FUNCTION DUMP | FUNCTION RESTORE <last> FLUSH | FCALL_RO f 1 a
FUNCTION LOAD REPLACE <library> | FUNCTION DELETE library | FCALL f 1 a
ACL SETUSER app on nopass ~a +@all | AUTH app x | GET a | GET b
ACL SETUSER app | ACL DELUSER app
CONFIG SET list-max-listpack-size 1 | RPUSH {a}list x y | OBJECT ENCODING {a}list
CONFIG RESETSTAT | LLEN a | LLEN b | INFO errorstats
INFO keyspace
PUBSUB NUMSUB news none | PUBSUB SHARDNUMSUB news
ACL LOG RESET | ACL LOG
COMMANDLOG RESET slow | COMMANDLOG LEN slow | COMMANDLOG GET 1 slow
REPLICAOF NO ONE | SLAVEOF NO ONE
WAIT 0 1 | WAITAOF 0 0 1
CLIENT UNBLOCK 1 | CLIENT KILL ID 1 | CLIENT LIST ID 1";

/// Commands that stop or reconfigure a node, or that the manual lists as different with shards.
const NOT_CALLED: &[&str] = &[
    "raft.",
    "shutdown",
    "failover",
    "cluster ",
    "sync",
    "psync",
    "swapdb",
    "move",
    "copy @k @k db",
    "eval redis.call('del'",
];

fn all_calls(table: &Value) -> Vec<String> {
    let mut calls = Vec::from_iter(OTHER_CALLS.lines().map(String::from).chain(data_calls()));
    // The remaining rows get as many arguments as they need. None is a number, so no node can
    // take it for a port and connect somewhere.
    let called = format!("| {} ", calls.join(" | ").to_lowercase());
    let subcommands = table.elements().iter().flat_map(|row| row.elements()[9].elements());
    for row in table.elements().iter().chain(subcommands).map(Value::elements) {
        let name = row[0].text().replace('|', " ");
        if !called.contains(&format!("| {name} ")) {
            let arity: usize = row[1].text().trim_start_matches('-').parse().unwrap();
            calls.push(name.clone() + &" x".repeat(arity - name.split(' ').count()));
        }
    }
    let is_left_out = |step: &str| NOT_CALLED.iter().any(|it| step.to_lowercase().starts_with(it));
    calls.retain(|call| !call.split(" | ").any(is_left_out));
    calls
}

#[test]
fn every_command_answers_as_on_an_unsharded_node() {
    let options = "--slowlog-log-slower-than -1";
    let shards = start(3, 1, options);
    let lone = Cluster::start_many(1, Layout::Folded, options);
    let _subscribers = [client(&shards, 1), lone.client(0)].map(|mut it| {
        replies(&mut it, "SUBSCRIBE news | SSUBSCRIBE news | PSUBSCRIBE n*");
        it
    });
    let mut differences = BTreeSet::new();
    for call in all_calls(&lone.client(0).call("COMMAND")) {
        for database in [0, 2] {
            let call = format!("FLUSHALL | SELECT {database} | MSET a 1 b 2 | {call}");
            let [forwarded, expected] =
                [client(&shards, 0), lone.client(0)].map(|mut it| replies(&mut it, &call));
            for (got, wanted) in forwarded.iter().zip(&expected) {
                let (command, got, wanted) = (&got.0, essence(got), essence(wanted));
                if got != wanted {
                    differences.insert(format!("{command}: {got:.150}, not {wanted:.150}"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", Vec::from_iter(differences).join("\n"));
}
