//! Generates the command reference, and lists Mayfly's own commands from `commands.txt`.

use mayfly::engine::command::table as commands;
use support::differential::reference::Reference;

use crate::table::{self, Entry};
use crate::{differential, errors, info, status};

fn entries() -> Vec<Entry> {
    table::parse(include_str!("commands.txt"))
}

pub fn page() -> String {
    let shown = |entry: &Entry| entry.keys.iter().map(|key| (*key).to_owned()).collect();
    include_str!("commands.in")
        .replace("{commands}", &table::sections(&entries(), ["Syntax", "Purpose"], shown))
        .replace("{errors}", &errors::tables())
        .replace("{info}", &info::tables())
        .replace("{unsupported}", &status::unsupported())
        .replace("{compared}", &differential::generated().len().to_string())
        .replace("{redis}", &status::differences(Reference::Redis))
        .replace("{valkey}", &status::differences(Reference::Valkey))
}

/// Whether a command exists in neither Redis nor Valkey.
fn is_own(name: &str) -> bool {
    name.starts_with("raft.") || ["cl.throttle", "delmatch", "lock", "unlock"].contains(&name)
}

#[test]
fn every_own_command_is_described() {
    let keys = entries().into_iter().flat_map(|entry| entry.keys);
    let described: Vec<_> = keys.map(|key| key.split(' ').next().unwrap().to_lowercase()).collect();
    for name in commands::all().map(|spec| spec.name).filter(|name| is_own(name)) {
        assert!(described.iter().any(|it| it == name), "add {name} to commands.txt");
    }
    for name in described {
        assert!(commands::lookup(name.as_bytes()).is_some(), "commands.txt: no command {name}");
    }
}
