//! The directives that make a new cluster a shard, and their validated values.

use super::directives::{Directive as D, Section::Cluster, seconds};
use super::{HostPort, Kind, Settings};
use crate::base::limits::{SHARD_NAME_BYTES_MAX, SHARDS_MAX};
use crate::engine::keyspace::digest_of;
use crate::shard::{ID_RECORD, InvalidSlots, LAYOUT_RECORD, SlotSet, is_valid_name};

pub(super) static SHARDING: &[D] = &[
    D::at_start(
        Cluster,
        "shard",
        "",
        Kind::Text,
        "Make a new cluster the shard with this name, which serves only some hash slots. Give all \
         its nodes the same name. A cluster that is already running becomes a shard only through \
         'mayfly shard enable'",
    ),
    D::at_start(
        Cluster,
        "shard-seeds",
        "",
        Kind::Peers,
        "Find the other shards through these nodes (client addresses). Nodes of this shard are \
         ignored, so all shards can use the same list",
    ),
    D::at_run_time(
        Cluster,
        "shard-seed-timeout",
        "0",
        seconds(0),
        "Stop waiting for a seed that does not respond after this many seconds, when a shard \
         starts or is recovered and finds no running shard. 0 waits indefinitely. If that seed \
         is only cut off, its slots can get a second owner",
    ),
    D::at_start(
        Cluster,
        "initial-shards",
        "",
        Kind::Text,
        "Divide the hash slots evenly among these shards (names, separated by commas) when they \
         start for the first time. They wait for each other. A shard that is not listed starts \
         without slots",
    ),
    D::at_start(
        Cluster,
        "shard-slots",
        "",
        Kind::Text,
        "Start with these hash slots, such as 0-5460,6000, instead of an even share. Slots that \
         another shard already owns are not taken",
    ),
    D::at_start(
        Cluster,
        "raft.sharding",
        "no",
        Kind::YesNo,
        "Make a new cluster a shard as in RedisRaft: it starts with the slots of raft.slot-config, \
         is named after them, and meets other shards through RAFT.SHARDGROUP LINK",
    ),
    D::at_start(
        Cluster,
        "raft.slot-config",
        "0:16383",
        Kind::Text,
        "Set the initial hash slots for raft.sharding, as first:last",
    ),
];

/// How a new cluster becomes a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShardOptions {
    /// Empty for a RedisRaft shard without slots, which is named after its cluster id.
    pub(crate) name: String,
    pub(crate) seeds: Vec<HostPort>,
    pub(crate) initial_shards: Vec<String>,
    pub(crate) initial_slots: SlotSet,
}

#[derive(Debug, thiserror::Error)]
pub enum ShardError {
    #[error(
        "--{0} '{1}': a shard's name must have 1 to {SHARD_NAME_BYTES_MAX} letters, digits, dots, \
         hyphens or underscores"
    )]
    Name(&'static str, String),
    #[error("--{0} requires --shard")]
    WithoutName(&'static str),
    #[error(
        "--shard requires --initial-shards or --shard-slots for a first shard, or --shard-seeds to \
         join existing ones"
    )]
    Alone,
    #[error("--initial-shards lists '{0}' twice")]
    ListedTwice(String),
    #[error("--initial-shards lists more than {SHARDS_MAX} shards")]
    TooMany,
    #[error("--initial-shards does not list '{0}', so it needs --shard-seeds to find those shards")]
    Unlisted(String),
    #[error("--{0}: {1}")]
    Slots(&'static str, InvalidSlots),
    #[error("--shard: the names '{ID_RECORD}' and '{LAYOUT_RECORD}' are reserved")]
    Reserved,
}

impl ShardOptions {
    /// `None` if the settings do not ask for sharding.
    pub(super) fn of(settings: &Settings) -> Result<Option<Self>, ShardError> {
        let (name, seeds) = (settings.text("shard"), settings.peers("shard-seeds").to_vec());
        let is_redisraft = settings.boolean("raft.sharding");
        if name.is_empty() && !is_redisraft {
            let is_set = |name: &&str| settings.get(name).is_some_and(|value| !value.is_empty());
            let stray = ["shard-seeds", "initial-shards", "shard-slots"].into_iter().find(is_set);
            return stray.map_or(Ok(None), |option| Err(ShardError::WithoutName(option)));
        }
        if !name.is_empty() && !is_valid_name(name) {
            return Err(ShardError::Name("shard", name.to_owned()));
        }
        if [ID_RECORD, LAYOUT_RECORD].contains(&name) {
            return Err(ShardError::Reserved);
        }
        let initial_shards = initial_shards(settings.text("initial-shards"))?;
        let slots =
            |option| settings.text(option).parse().map_err(|e| ShardError::Slots(option, e));
        let initial_slots = match initial_shards.iter().position(|it| it == name) {
            _ if !settings.text("shard-slots").is_empty() => slots("shard-slots")?,
            Some(position) => SlotSet::share(position, initial_shards.len()),
            None if is_redisraft => slots("raft.slot-config")?,
            None if !seeds.is_empty() => SlotSet::default(),
            None if initial_shards.is_empty() => return Err(ShardError::Alone),
            None => return Err(ShardError::Unlisted(name.to_owned())),
        };
        let name = if name.is_empty() { name_after(&initial_slots) } else { name.to_owned() };
        Ok(Some(Self { name, seeds, initial_shards, initial_slots }))
    }
}

fn initial_shards(text: &str) -> Result<Vec<String>, ShardError> {
    let mut names = Vec::new();
    for name in text.split([',', ' ']).filter(|name| !name.is_empty()).map(str::to_owned) {
        match () {
            () if !is_valid_name(&name) => return Err(ShardError::Name("initial-shards", name)),
            () if names.contains(&name) => return Err(ShardError::ListedTwice(name)),
            () if names.len() == SHARDS_MAX => return Err(ShardError::TooMany),
            () => names.push(name),
        }
    }
    Ok(names)
}

/// A name that is the same after every restart, and differs between the shards of one cluster.
fn name_after(slots: &SlotSet) -> String {
    let text = slots.to_string();
    match format!("slots-{}", text.replace(',', "_")) {
        _ if slots.is_empty() => String::new(),
        name if is_valid_name(&name) => name,
        _ => format!("slots-{:016x}", digest_of(&text) as u64),
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use crate::cli::{self, Tool};

    /// The shard's name and initial slots, or the error.
    fn parsed(options: &str) -> String {
        match cli::parse(format!("mayfly node {options}").split(' ').map(OsString::from).collect())
        {
            Ok(Tool::Node(config)) => match config.shard {
                Some(shard) => format!("{} [{}]", shard.name, shard.initial_slots),
                None => "unsharded".to_owned(),
            },
            other => other.unwrap_err().to_string(),
        }
    }

    #[test]
    fn options_give_a_name_and_initial_slots() {
        for (options, expected) in [
            ("--raft.slot-config 0:100", "unsharded"),
            ("--shard b --initial-shards a,b,c", "b [5461-10922]"),
            ("--shard b --initial-shards a,b --shard-slots 7,1-3", "b [1-3,7]"),
            ("--shard d --initial-shards a,b,c --shard-seeds h:1", "d []"),
            ("--raft.sharding yes", "slots-0-16383 [0-16383]"),
            ("--raft.sharding yes --raft.slot-config=", " []"),
            ("--raft.sharding yes --raft.slot-config 5 --shard a", "a [5]"),
            ("--loadmodule redisraft.so sharding=yes slot-config=0:9,11", "slots-0-9_11 [0-9,11]"),
        ] {
            assert_eq!(parsed(options), expected, "{options}");
        }
    }

    #[test]
    fn inconsistent_options_are_refused() {
        for (options, expected) in [
            ("--shard a", "--shard requires --initial-shards"),
            ("--init --load a.rdb --load b.rdb", "--load names several files"),
            ("--shard a/b --shard-slots 1", "--shard 'a/b': a shard's name must"),
            ("--shard _sharded-cluster-id_ --shard-slots 1", "--shard: the name"),
            ("--shard-seeds h:1", "--shard-seeds requires --shard"),
            ("--shard a --initial-shards a,b,a", "--initial-shards lists 'a' twice"),
            ("--shard c --initial-shards a,b", "--initial-shards does not list 'c'"),
            ("--shard a --shard-slots 16384", "--shard-slots: "),
            ("--raft.sharding yes --raft.slot-config 9:1", "--raft.slot-config: "),
        ] {
            assert!(parsed(options).starts_with(expected), "{options}: {}", parsed(options));
        }
    }
}
