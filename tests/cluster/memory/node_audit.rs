//! No command that a node answers itself leaves memory behind that no pool accounts for.

use std::time::Duration;

use mayfly::engine::command::{self, CommandId, CommandSpec, Handler, NodeCommand};

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout};
use crate::memory::client_memory::number;
use crate::permit;
use crate::wait;

const NAME_BYTES: usize = 8 << 10;
const REPEATS: usize = 32;

/// Three quarters of what it takes to keep one name per repetition.
const GROWTH_BYTES_MAX: usize = REPEATS * NAME_BYTES / 4 * 3;

/// Separated by commas, with semicolons between the commands of one sample. `$` is a fresh name. A
/// command with a fixed number of arguments needs no sample.
const SAMPLES: &str = "acl cat $, acl dryrun default get $, acl genpass 8, acl log 1, auth $ $, \
    client capa $, client kill id 1, client list id 1, client maint_notifications on, \
    client setinfo lib-name $, client setinfo lib-ver $, client tracking on bcast prefix $, \
    client tracking on; get $, client unblock 1 error, cluster slot-stats slotsrange 0 1, \
    command docs $, command getkeys get $, command getkeysandflags get $, command info $, \
    command list filterby module $, config get $, config set $ $, delmatch $, \
    hello 3 setname $, hello 3 auth $ $, hotkeys start metrics 1 cpu; hotkeys stop, info $, \
    latency histogram $, latency reset $, multi; set $ $, multi; echo $, multi; get $; exec, \
    ping $, psubscribe $, pubsub channels $, pubsub numsub $, pubsub shardchannels $, \
    pubsub shardnumsub $, punsubscribe $, raft.config get $, raft.wait_ready 1 serves, \
    replconf ip-address $, replconf capa $, restore-asking $ 0 $, slowlog get 1, ssubscribe $, \
    subscribe $, sunsubscribe $, unsubscribe $, watch $, $";

const EXEMPT: [(&str, &str); 6] = [
    (
        "is always refused",
        "cluster addslots, cluster addslotsrange, cluster delslots, cluster delslotsrange, \
         cluster meet, cluster reset, cluster setslot, module load, module loadex",
    ),
    ("ends the connection or the node", "quit, shutdown, raft.nodeshutdown"),
    ("ends the exchange of requests and replies", "client pause, monitor, psync, sync"),
    (
        "contacts another server",
        "migrate, replicaof, slaveof, raft.shardgroup, cluster migrateslots",
    ),
    (
        "changes the members or the leader",
        "failover, cluster failover, raft.cluster, raft.node, raft.timeout_now, \
         raft.transfer_leader",
    ),
    ("is a testing aid", "debug, raft.debug"),
];

fn starts_with(line: &str, name: &str) -> bool {
    line.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// The written samples, and one for each other command in the table.
fn samples() -> Vec<String> {
    let mut samples: Vec<String> = SAMPLES.split(", ").map(str::to_owned).collect();
    let mut missing = Vec::new();
    let mut add = |name: String, spec: &CommandSpec| {
        let mut exempt = EXEMPT.iter().flat_map(|(_, names)| names.split(", "));
        if matches!(spec.handler, Handler::Engine(_))
            || exempt.any(|exempt| starts_with(&name, exempt))
            || samples.iter().any(|sample| starts_with(sample, &name))
        {
            return;
        }
        let arguments = usize::from(spec.arity.unsigned_abs()) - name.split(' ').count();
        match spec.arity > 0 || matches!(spec.handler, Handler::Node(NodeCommand::Unsupported)) {
            true => samples.push(name + &" $".repeat(arguments)),
            false => missing.push(name),
        }
    };
    for spec in (0..command::command_count()).map(|id| command::spec(CommandId(id as u16))) {
        match spec.subcommands {
            [] => add(spec.name.to_owned(), spec),
            all => all.iter().for_each(|it| add(format!("{} {}", spec.name, it.name), it)),
        }
    }
    assert!(missing.is_empty(), "add a sample or an exemption for {missing:?}");
    samples
}

/// The sample, and the same with a fresh name for each argument after the second word.
fn variants(sample: &str) -> Vec<String> {
    let arguments: Vec<&str> = sample.split(' ').collect();
    let replaced = |at: usize| [&arguments[..at], &["$"], &arguments[at + 1..]].concat().join(" ");
    let positions =
        (2..arguments.len()).filter(|at| arguments[*at] != "$" && !sample.contains(';'));
    positions.map(replaced).chain([sample.to_owned()]).collect()
}

/// Runs a sample, and ignores its replies.
fn run(client: &mut Client, sample: &str, names: &mut usize) {
    *names += 1;
    let name = format!("{names:08}{}", "n".repeat(NAME_BYTES - 8));
    for line in sample.split("; ") {
        let arguments = line.split(' ').map(|it| if it == "$" { &name } else { it }.as_bytes());
        client.call_argv(&arguments.collect::<Vec<_>>());
    }
}

#[test]
fn the_commands_of_the_node_leave_no_unaccounted_memory() {
    let samples = samples();
    let _permit = permit::heavy();
    let options = "--memory-limit 1gb --acllog-max-len 8 --slowlog-max-len 8 --cluster-enabled yes";
    let cluster = Cluster::start_many(1, Layout::Folded, options);
    let (mut admin, mut names) = (cluster.client(0), 0);
    let connect = || {
        let mut client = cluster.client(0);
        assert!(matches!(client.call("HELLO 3"), Value::Map(_)));
        client
    };
    let mut grows = |sample: &str, connections: usize, rest_ms: u64| {
        let mut unaccounted = || {
            wait::rest(Duration::from_millis(rest_ms));
            number(&mut admin, "mem_unaccounted")
        };
        let before = unaccounted();
        let mut clients: Vec<Client> = (0..connections).map(|_| connect()).collect();
        (0..REPEATS).for_each(|at| run(&mut clients[at % connections], sample, &mut names));
        unaccounted() >= before + GROWTH_BYTES_MAX
    };
    let mut leaks = Vec::new();
    for sample in samples.iter().flat_map(|sample| variants(sample)) {
        for connections in if sample.contains('$') { &[1, REPEATS][..] } else { &[1] } {
            // Charges lag by a tick, and a first call may set up tables. A leak shows every time.
            if [15, 100, 1000].into_iter().all(|rest_ms| grows(&sample, *connections, rest_ms)) {
                leaks.push((sample.clone(), connections));
            }
        }
    }
    assert!(leaks.is_empty(), "unaccounted memory, with the number of clients: {leaks:?}");
}

#[test]
fn logs_and_statistics_do_not_keep_long_names() {
    let cluster = Cluster::start_many(1, Layout::Folded, "--slowlog-log-slower-than 0");
    let (mut client, name) = (cluster.client(0), "N".repeat(100_000));
    assert_eq!(client.call(&format!("CLIENT SETNAME {name}")), Value::ok());
    client.call(&format!("AUTH {name} password"));
    client.call(&format!("EVAL return{{err=ARGV[1]}} 0 {name}"));
    for line in ["SLOWLOG GET", "ACL LOG", "INFO errorstats"] {
        let shown = format!("{:?}", client.call(line)).len();
        assert!((100..name.len()).contains(&shown), "{line}: {shown}");
    }
}
