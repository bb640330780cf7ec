//! Plain clients of a sharded cluster. Of three shards, the first has the key `b`, the second `c`,
//! and the third `a` and the whole database 2.

mod backups;
mod blocking;
mod call;
mod changes;
mod commands;
mod deletions;
mod failures;
mod logins;
mod memory;
mod messages;
mod rows;
mod server;
mod statistics;
mod takeover;

use support::client::Client;
use support::samples::show;
use support::shards::Shards;

fn start(shards: usize, nodes: u16, options: &str) -> Shards {
    Shards::start_with(
        shards,
        nodes,
        &format!("--plain-clients yes --spread-databases 0,1 {options}"),
    )
}

fn client(shards: &Shards, shard: usize) -> Client {
    shards.shards[shard].client(0)
}

/// Sends a pipeline whose commands are separated by semicolons. QUEUED is left out of the result.
fn run(client: &mut Client, commands: &str) -> String {
    let replies = client.pipeline(&Vec::from_iter(commands.split("; ").map(String::from))).unwrap();
    Vec::from_iter(replies.iter().map(show).filter(|it| it != "QUEUED")).join(" ")
}

#[track_caller]
fn check(client: &mut Client, commands: &str, expected: &str) {
    assert_eq!(run(client, commands), expected, "{commands}");
}

fn next(client: &mut Client) -> String {
    show(&client.receive().unwrap())
}
