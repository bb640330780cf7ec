//! The comparison for plain clients whose database is whole, and on another shard.

use support::shards::Shards;

use super::differences::is_among;
use super::generate::{CONNECTIONS, SUBSCRIBERS, Step};
use super::reference::Reference;
use super::{Sides, compare_with};

const COMMANDS: u64 = 14_000;

/// These run on all shards, so a transaction refuses them.
const ON_ALL_SHARDS: &str = "flushall config|set script|flush acl|setuser acl|deluser acl|load \
                             function|load function|delete function|flush function|restore";

#[test]
fn a_whole_database_of_another_shard_answers_as_redis_does() {
    let _permit = support::permit::heavy();
    let mut shards = Shards::start_with(2, 3, "--plain-clients yes").shards;
    // The first shard has database 0.
    compare_with(Sides::around(shards.remove(0), shards.pop(), Reference::Redis), COMMANDS);
}

/// Leaves out what the manual lists as different with shards.
pub fn keep_comparable(steps: &mut Vec<Step>) {
    // A later subscription could still get a message that is in flight between the shards.
    steps.sort_by_key(|step| !SUBSCRIBERS.contains(&step.connection));
    let mut in_transaction = [false; CONNECTIONS];
    steps.retain(|Step { words, connection, .. }| {
        let is = |commands| is_among(commands, words);
        let line = String::from_utf8_lossy(&words.join(&b' ')).into_owned();
        let has = |text| line.to_uppercase().contains(text);
        let is_queued = &mut in_transaction[*connection];
        if words.len() == 1 && is("multi exec discard reset") {
            *is_queued = is("multi");
        }
        let leaves_database = is("move swapdb") || has("SELECT") || is("copy") && has(" DB ");
        // Messages keep their order only for each shard, and key misses stay on their node.
        let races = is("publish spublish") || has("KEYSPACE-EVENTS") && line.contains('m');
        !(leaves_database || races || *is_queued && is(ON_ALL_SHARDS))
    });
}
