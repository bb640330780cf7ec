//! What GET, SET and EXEC get when two reasons to delay or refuse them meet.

use std::fmt::Write;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use mayfly::base::limits::SLOT_HOLD_MS_MAX;
use support::client::{Client, Value};
use support::shards::Shards;
use support::wait::{self, LONG};

use super::protocol::Source;

/// The conditions, and the replies to a direct and a forwarded client. `*` marks a reply that comes
/// only after CLIENT UNPAUSE. The slot is moving here from a shard that cannot be reached.
const TABLE: &str = "\
none              | OK OK OK                              | OK OK OK
denied            | NOPERM NOPERM EXECABORT               | NOPERM NOPERM EXECABORT
moving            | CLUSTERDOWN CLUSTERDOWN CLUSTERDOWN   | SHARDDOWN SHARDDOWN SHARDDOWN
moving denied     | NOPERM NOPERM EXECABORT               | NOPERM NOPERM EXECABORT

full              | OK OOM EXECABORT                      | OK OOM EXECABORT
full denied       | NOPERM NOPERM EXECABORT               | NOPERM NOPERM EXECABORT
full moving       | CLUSTERDOWN CLUSTERDOWN CLUSTERDOWN   | SHARDDOWN SHARDDOWN SHARDDOWN

paused            | OK OK* OK*                            | OK OK* OK*
paused denied     | NOPERM NOPERM* EXECABORT*             | NOPERM NOPERM* EXECABORT*
paused moving     | CLUSTERDOWN CLUSTERDOWN* CLUSTERDOWN* | SHARDDOWN SHARDDOWN* SHARDDOWN*

paused full       | OK OOM* EXECABORT*                    | OK OOM* EXECABORT*

leaderless        | CLUSTERDOWN CLUSTERDOWN CLUSTERDOWN   | SHARDDOWN SHARDDOWN SHARDDOWN
leaderless denied | NOPERM NOPERM EXECABORT               | NOPERM NOPERM EXECABORT
leaderless moving | CLUSTERDOWN CLUSTERDOWN CLUSTERDOWN   | SHARDDOWN SHARDDOWN SHARDDOWN

leaderless full   | CLUSTERDOWN CLUSTERDOWN CLUSTERDOWN   | SHARDDOWN SHARDDOWN EXECABORT

leaderless paused | CLUSTERDOWN CLUSTERDOWN* CLUSTERDOWN* | SHARDDOWN SHARDDOWN* SHARDDOWN*
";

/// A client that is ready to send its command.
struct Probe {
    client: Client,
    command: String,
    /// It must wait for its slot, whatever it gets then.
    is_held: bool,
}

impl Probe {
    fn new(shards: &Shards, conditions: &str, is_direct: bool, name: &str) -> Self {
        let (port, is_moving) = (shards.ports(0)[0], conditions.contains("moving"));
        let mut client = if is_direct { shards.direct(port) } else { shards.connect(port) };
        if conditions.contains("denied") {
            ok(&mut client, "AUTH limited any");
        }
        let key = if is_moving { "a" } else { "b" };
        let command = match name {
            "GET" => format!("GET {key}"),
            "SET" => format!("SET {key} OK"),
            _ => {
                ok(&mut client, "MULTI");
                assert_eq!(client.call(&format!("SET {key} OK")).text(), "QUEUED");
                name.to_owned()
            }
        };
        Self { client, command, is_held: is_moving && is_direct }
    }

    /// Yields the first word of the reply.
    fn send(mut self) -> JoinHandle<String> {
        thread::spawn(move || {
            let started = Instant::now();
            let text = match self.client.call(&self.command) {
                Value::Array(replies) => replies[0].text(),
                reply => reply.text(),
            };
            let has_waited = started.elapsed() >= Duration::from_millis(SLOT_HOLD_MS_MAX / 2);
            assert!(has_waited || !self.is_held, "{} got {text} at once", self.command);
            text.split(' ').next().unwrap().to_owned()
        })
    }
}

#[track_caller]
fn ok(client: &mut Client, command: &str) {
    assert_eq!(client.call(command), Value::ok(), "{command}");
}

/// Runs rows together. They share the first row's conditions, which concern the whole node.
fn observe(shards: &Shards, rows: &[&str]) -> String {
    let (mut admin, other) = (shards.direct(shards.ports(0)[0]), &shards.shards[0][1]);
    for command in ["CONFIG SET maxmemory 0", "ACL SETUSER limited on nopass ~* +@all", "SET b OK"]
    {
        admin.wait_for_reply(command, &Value::ok());
    }
    let columns = [true, false].map(|it| ["GET", "SET", "EXEC"].map(|name| (it, name))).concat();
    let probes = Vec::from_iter(rows.iter().flat_map(|row| {
        columns.iter().map(|(is_direct, name)| Probe::new(shards, row, *is_direct, name))
    }));
    ok(&mut admin, "ACL SETUSER limited -@all");
    if rows[0].contains("full") {
        ok(&mut admin, "CONFIG SET maxmemory 1");
        wait::until_true("OOM", LONG, || admin.call("SET b OK").text().starts_with("OOM"));
    }
    if rows[0].contains("leaderless") {
        other.pause();
        admin.wait_for("raft_leader_id", "-1");
    }
    if rows[0].contains("paused") {
        ok(&mut admin, "CLIENT PAUSE 600000 WRITE SCOPE NODE");
    }
    let calls = Vec::from_iter(probes.into_iter().map(Probe::send));
    let paused = wait::until("each client to be answered or paused", LONG, || {
        let waiting = Vec::from_iter(calls.iter().map(|call| !call.is_finished()));
        let count = waiting.iter().filter(|it| **it).count();
        (count == admin.number::<usize>("blocked_clients")).then_some(waiting)
    });
    ok(&mut admin, "CLIENT UNPAUSE SCOPE NODE");
    let cell = |(call, is_paused): (JoinHandle<String>, bool)| {
        call.join().unwrap() + if is_paused { "*" } else { "" }
    };
    let cells = Vec::from_iter(calls.into_iter().zip(paused).map(cell));
    other.resume();
    let mut table = String::new();
    for (row, cells) in rows.iter().zip(cells.chunks(columns.len())) {
        writeln!(table, "{row:17} | {:37} | {}", cells[..3].join(" "), cells[3..].join(" "))
            .unwrap();
    }
    table
}

#[test]
fn checks_apply_in_a_fixed_order_to_direct_and_forwarded_commands() {
    let options = "--shard-slots 0-8191 --plain-clients yes --spread-databases 0 \
                   --no-leader-timeout 1s";
    let mut shards = Shards::plan(1, 2, options);
    shards.start_next();
    shards.shards[0].wait_until_ready();
    Source::copying(shards.direct(shards.ports(0)[0]), "a").seal();
    let groups = TABLE.split("\n\n").map(|group| {
        let rows = group.lines().map(|line| line.split('|').next().unwrap().trim());
        observe(&shards, &Vec::from_iter(rows))
    });
    let table = Vec::from_iter(groups).join("\n");
    assert!(table == TABLE, "the replies are:\n{table}");
}
