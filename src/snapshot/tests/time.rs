//! The time that scripts see.

use crate::engine::testing::{check, engine};
use crate::level::Level;
use crate::numbers::{Index, MemberId};
use crate::snapshot::{Reader, write};

#[test]
fn time_continues_on_a_node_that_loaded_a_snapshot() {
    const MICROS: &str = "EVAL return(redis.call('TIME')[2]) 0";
    let mut engine = engine();
    engine.begin_batch_at(MemberId(1), 300);
    check(&mut engine, MICROS, "$3\r\n300\r\n");
    let mut reader = Reader::default();
    for chunk in write(&mut engine, Index(1)) {
        reader.read(chunk.as_slice()).unwrap();
    }
    let mut joined = reader.finish().unwrap().engine;
    joined.set_level(Level::HIGHEST);
    assert_eq!(joined.digest(), engine.digest());
    joined.begin_batch(MemberId(1));
    check(&mut joined, MICROS, "$3\r\n301\r\n");
}
