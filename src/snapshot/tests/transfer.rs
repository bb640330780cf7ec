//! Slot migrations to a target whose nodes load snapshots at any point.

use super::*;
use crate::engine::state::sharding::tests::transfer;

fn reload(engine: &mut Engine) {
    let mut reader = Reader::default();
    for chunk in write(engine, Index(engine.keyspace.entry_index())) {
        reader.read(chunk.as_slice()).unwrap();
    }
    let mut loaded = reader.finish().unwrap().engine;
    loaded.set_level(engine.level());
    assert_eq!(loaded.digest(), engine.digest());
    *engine = loaded;
}

#[test]
fn the_target_ends_up_with_the_contents_of_the_source_whatever_clients_do() {
    transfer::run_random_commands(reload);
}

#[test]
fn large_values_come_in_parts() {
    transfer::send_large_values(reload);
}

#[test]
fn no_corrupt_unit_causes_a_panic() {
    transfer::send_corrupt_units(reload);
}
