//! The backups of every release load and restore whole.
//!
//! Each folder here was written by the release of its level, and never changes. After adding a
//! release to `released.txt`, add a section with its new kinds of data to `contents.txt`, and
//! record its folders with `REWRITE=1 cargo test --test upgrade backups::`.

mod compressed;
mod contents;
mod payloads;
mod record;

use std::{env, fs};

use support::scratch::Scratch;
use support::shards::Router;

use self::contents::Contents;
use crate::cluster::Node;
use crate::process::{binary, free_ports, run_tool};
use crate::releases;

const RDB_LEVEL: usize = 3;
const SHARDING_LEVEL: usize = 4;
/// Earlier releases have no backup command, and were backed up with redis-cli.
const BACKUP_COMMAND_LEVEL: usize = 5;

fn copy_backups(from: &str, to: &str) {
    fs::create_dir_all(to).unwrap();
    let files = fs::read_dir(from).unwrap_or_else(|error| panic!("{from}: {error}"));
    for file in files.map(Result::unwrap) {
        if file.path().extension().is_some_and(|it| it == "rdb") {
            fs::copy(file.path(), format!("{to}/{}", file.file_name().display())).unwrap();
        }
    }
}

fn start(options: &str) -> Node {
    let mut node = Node::plan(free_ports(1), &format!("--layout folded --init-now {options}"));
    node.start();
    node.wait_ready();
    node.wait_for_level();
    node
}

fn check(level: usize, is_sharded: bool) {
    let contents = Contents { level, is_sharded, is_loaded: true };
    let kind = if is_sharded { "-shards" } else { "" };
    let folder =
        format!("{}/tests/upgrade/backups/level-{level}{kind}", env!("CARGO_MANIFEST_DIR"));
    if env::var_os("REWRITE").is_some() && !fs::exists(&folder).unwrap() {
        record::record(contents, &folder);
    }
    if level < RDB_LEVEL {
        let node = start("");
        payloads::restore(&mut node.client(), &folder);
        return contents.check(&mut Router::new(vec![node.port], None));
    }
    let copy = Scratch::folder("released-backup");
    copy_backups(&folder, &copy.0);
    let is_single_dump = level < BACKUP_COMMAND_LEVEL && !is_sharded;
    let path = if is_single_dump { format!("{}/dump-1.rdb", copy.0) } else { copy.0.clone() };

    let loaded = start(&format!("--load {path}"));
    contents.check(&mut Router::new(vec![loaded.port], None));

    let restored = start("");
    let (success, text) = run_tool(&binary(), &format!("restore {path} -p {}", restored.port));
    assert!(success, "{folder}: {text}");
    Contents { is_loaded: false, ..contents }.check(&mut Router::new(vec![restored.port], None));
}

#[test]
fn the_backup_of_each_release_loads_and_restores() {
    (1..=releases::last_level()).for_each(|level| check(level, false));
}

#[test]
fn the_backups_of_each_releases_shards_load_and_restore() {
    (SHARDING_LEVEL..=releases::last_level()).for_each(|level| check(level, true));
}
