//! The time that scripts see, and the steps of the clock.

use crate::engine::Engine;
use crate::engine::base::steps::Direction;
use crate::engine::testing::{START_MS, check, engine, flat};
use crate::level::Level;
use crate::numbers::{Index, MemberId};
use crate::snapshot::{Reader, write};

fn reloaded(engine: &mut Engine) -> Engine {
    let mut reader = Reader::default();
    for chunk in write(engine, Index(1)) {
        reader.read(chunk.as_slice()).unwrap();
    }
    let mut joined = reader.finish().unwrap().engine;
    joined.set_level(Level::HIGHEST);
    assert_eq!(joined.digest(), engine.digest());
    joined
}

#[test]
fn time_continues_on_a_node_that_loaded_a_snapshot() {
    const MICROS: &str = "EVAL return(redis.call('TIME')[2]) 0";
    let mut engine = engine();
    engine.begin_batch_at(MemberId(1), 300);
    check(&mut engine, MICROS, "$3\r\n300\r\n");
    let mut joined = reloaded(&mut engine);
    joined.begin_batch(MemberId(1));
    check(&mut joined, MICROS, "$3\r\n301\r\n");
}

#[test]
fn steps_and_absolute_deadlines_survive_a_snapshot() {
    let (mut engine, later) = (engine(), START_MS + 900_000);
    for (name, ttl) in [("a", format!("PXAT {later}")), ("r", "PX 5000".to_owned())] {
        flat(&mut engine, &format!("SET {name} v {ttl}"));
        flat(&mut engine, &format!("HSETEX small {ttl} FIELDS 1 {name} v"));
        for number in 0..200 {
            flat(&mut engine, &format!("SADDEX large {ttl} MEMBERS 1 {name}{number}"));
        }
    }
    engine.step_clock(Direction::Back, 60_000);
    let mut joined = reloaded(&mut engine);
    for engine in [&mut engine, &mut joined] {
        engine.step_clock(Direction::Back, 100_000);
        check(engine, "PTTL a", ":1000000\r\n");
        assert_eq!(flat(engine, "HPTTL small FIELDS 2 a r"), ":1000000 :5000");
        assert_eq!(flat(engine, "SPTTL large MEMBERS 2 a7 r7"), ":1000000 :5000");
    }
    assert_eq!(joined.digest(), engine.digest());
}
