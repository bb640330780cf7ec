//! Tests of locks in snapshots, including their tokens, holders and waiters.

use super::*;

#[test]
fn a_snapshot_has_the_locks() {
    let mut engine = Engine::new(1);
    engine.set_level(Level::HIGHEST);
    engine.begin_entry(1, START_MS);
    let lock = |engine: &mut Engine, session: u64, line: &str| {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (mut batch, mut reply) = (Batch::default(), Reply::default());
        let caller = Caller { session, protocol: Protocol::Resp2 };
        batch.push_for(caller, lookup(words[0]).unwrap(), 0, &words[1..]);
        engine.begin_batch(MemberId(2));
        engine.run_next(&mut batch.commands(), &mut reply, START_MS, &mut Random::new(1));
        reply.buffer
    };
    for number in 0..3000 {
        let key = format!("{}{number}", "a lock with a long name ".replace(' ', ":"));
        lock(&mut engine, number, &format!("LOCK {key} ann 60000 ONCLOSE"));
    }
    lock(&mut engine, 1, "LOCK l ann 60000 ONCLOSE");
    lock(&mut engine, 2, "LOCK m bob 60000 WAIT 0");
    assert!(lock(&mut engine, 3, "LOCK l cid 60000 WAIT 0").is_empty());
    let mut loaded = reloaded(&mut engine, 1);
    for engine in [&mut engine, &mut loaded] {
        for (session, line) in
            [(4, "LOCK m bob 5"), (1, "RAFT.UNLOCK"), (2, "RAFT.UNLOCK UNANSWERED"), (3, "GET l")]
        {
            lock(engine, session, line);
        }
        assert_eq!(engine.take_served().len(), 1);
    }
    assert_eq!(loaded.digest(), engine.digest());
    assert_eq!(lock(&mut loaded, 5, "GET l"), b"$3\r\ncid\r\n");
}
