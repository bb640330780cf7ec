//! DELMATCH and flushes run once, so they keep the keys that are written after they have begun.

use std::time::Instant;

use support::client::Client;
use support::cluster::check_digests;
use support::shards::Shards;
use support::wait::{self, LONG};

use super::takeover::host;
use super::{check, client, next, run, start};
use crate::process::{binary, run_tool};

const OPTIONS: &str = "--layout split --no-leader-timeout 20000";

/// A spread and a whole database. The second of two shards has their keys with the tag `{a}`.
const DATABASES: [u8; 2] = [0, 2];

fn select(mut client: Client, database: u8) -> Client {
    check(&mut client, &format!("SELECT {database}"), "OK");
    client
}

fn fill(client: &mut Client, name: &str, count: usize) {
    for keys in Vec::from_iter((0..count).map(|it| format!(" {{a}}{name}{it} 1"))).chunks(5000) {
        check(client, &format!("MSET{}", keys.concat()), "OK");
    }
}

/// Starts a DELMATCH, and pauses its host after the first steps.
fn begin_delmatch(client: &mut Client, host: &mut Client) {
    let (size, deadline) = (host.call("DBSIZE"), Instant::now() + LONG);
    client.send_command("DELMATCH *");
    // Any sleep would give it the time to finish.
    while host.call("DBSIZE") == size {
        assert!(Instant::now() < deadline);
    }
    check(host, "CLIENT PAUSE 60000 WRITE SCOPE NODE", "OK");
}

fn wait_until_empty(shards: &Shards, shard: usize) {
    let mut direct = shards.direct(shards.ports(shard)[0]);
    wait::until_true("the deletion", LONG, || run(&mut direct, "DBSIZE") == "0");
}

#[test]
fn another_host_continues_a_delmatch() {
    let mut shards = start(2, 3, OPTIONS);
    let client = &mut client(&shards, 0);
    for (database, is_clean) in DATABASES.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        check(client, &format!("SELECT {database}; FLUSHALL"), "OK OK");
        fill(client, "old", 50_000);
        let node = host(&shards);
        let [mut host, mut other] =
            [node, (node + 1) % 3].map(|it| select(shards.direct(shards.ports(1)[it]), database));
        begin_delmatch(client, &mut host);
        fill(&mut other, "new", 100);
        match is_clean {
            true => shards.stop(1, node),
            false => shards.shards[1][node].kill(),
        }
        assert_eq!(next(client), "50000");
        check(client, "DBSIZE; DELMATCH *", "100 100");
        shards.restart(1, node);
        shards.wait_until_ready();
    }
    check_digests(&shards.ports(1));
}

#[test]
fn a_delmatch_that_fails_counts_the_keys_of_all_shards_and_hosts() {
    let mut shards = start(2, 3, OPTIONS);
    let client = &mut client(&shards, 0);
    check(client, "SET b 1", "OK");
    fill(client, "old", 50_000);
    let node = host(&shards);
    let [mut host, mut other] = [node, (node + 1) % 3].map(|it| shards.direct(shards.ports(1)[it]));
    begin_delmatch(client, &mut host);
    check(&mut other, "ACL SETUSER default -delmatch", "OK");
    shards.shards[1][node].kill();
    let reply = client.receive().unwrap().text();
    // On a busy machine, it can finish before the pause.
    let expected = match run(client, "DBSIZE").parse::<u32>().unwrap() {
        0 => "50001".to_owned(),
        left => format!("command (DELMATCH is incomplete: {} keys deleted so far)", 50_001 - left),
    };
    assert!(reply.ends_with(&expected), "{reply} instead of {expected}");
}

#[test]
fn a_flush_runs_once_when_its_host_fails() {
    let mut shards = start(2, 3, OPTIONS);
    let client = &mut client(&shards, 0);
    check(client, "MSET a 1 b 1", "OK");
    let node = host(&shards);
    let host = &mut shards.direct(shards.ports(1)[node]);
    check(host, "CLIENT PAUSE 60000 WRITE SCOPE NODE", "OK");
    client.send_command("FLUSHALL");
    wait_until_empty(&shards, 0);
    check(host, "GET a", "1");
    shards.shards[1][node].kill();
    assert_eq!(next(client), "OK");
    check(client, "DBSIZE", "0");
    let calls = shards.shards[1].others(&[node]).into_iter().filter_map(|it| {
        let info = run(&mut shards.direct(shards.ports(1)[it]), "INFO commandstats");
        info.split_once("cmdstat_flushall:calls=")?.1.split(',').next()?.parse::<u32>().ok()
    });
    assert_eq!(calls.max(), Some(1));
}

#[test]
fn slots_that_move_after_their_deletion_keep_their_new_keys() {
    let shards = start(3, 1, OPTIONS);
    let [client, writer] = &mut [0; 2].map(|it| client(&shards, it));
    let slow = &mut shards.direct(shards.ports(1)[0]);
    for (command, reply, from, to) in [("DELMATCH *", "3", 0, 2), ("FLUSHDB", "OK", 2, 0)] {
        check(client, "MSET a 1 b 1 c 1", "OK");
        check(slow, "CLIENT PAUSE 60000 WRITE SCOPE NODE", "OK");
        client.send_command(command);
        [0, 2].into_iter().for_each(|shard| wait_until_empty(&shards, shard));
        check(writer, "MSET a 2 b 2", "OK");
        shards.migrate("b", from, to);
        check(slow, "CLIENT UNPAUSE SCOPE NODE", "OK");
        assert_eq!(next(client), reply);
        check(client, "MGET a b c", "[2 2 Null]");
    }
}

#[test]
fn a_delmatch_starts_over_only_if_its_own_database_moves() {
    let shards = start(2, 3, OPTIONS);
    shards.shards[1].make_leader(0);
    let (database, port) = (DATABASES[1], shards.ports(1)[1]);
    let [client, host, writer] =
        &mut [shards.connect(port), shards.direct(port), client(&shards, 0)]
            .map(|it| select(it, database));
    fill(client, "old", 50_000);
    begin_delmatch(client, host);
    fill(&mut select(shards.direct(shards.ports(1)[0]), database), "new", 100);
    shards.migrate("a", 1, 0);
    check(host, "CLIENT UNPAUSE SCOPE NODE", "OK");
    assert_eq!(next(client), "50000");
    check(client, "DBSIZE", "100");

    fill(client, "old", 50_000);
    begin_delmatch(client, host);
    let command = format!("shard move {database} 1 --yes -p {}", shards.ports(0)[0]);
    let (is_done, text) = run_tool(&binary(), &command);
    assert!(is_done, "{text}");
    check(host, "CLIENT UNPAUSE SCOPE NODE", "OK");
    assert_eq!(next(client), "50100");
    check(writer, "DBSIZE", "0");
}
