//! Tests of which pipelined commands share an entry, and that each of them runs exactly once.

use crate::base::random::Random;
use crate::engine::base::reply::Reply;
use crate::engine::command::batch::ArchivedBatch;
use crate::engine::command::prefetch::Prefetched;
use crate::engine::testing::{engine, flat};
use crate::engine::{Engine, Quota, Ran};
use crate::level::Level;
use crate::node::roles::net::tests::Fixture;
use crate::node::shared::mail::{Pending, Replies, Segment, Source, ToApply, ToRaft};
use crate::raft::GiveUpReason;

/// A net role whose passes run on an engine.
struct Node {
    net: Fixture,
    engine: Engine,
}

impl Node {
    /// Its client has sent enough pipelines for long chains.
    fn warm(level: Level) -> Self {
        let mut node = Self { net: Fixture::new(), engine: engine() };
        node.net.role.env.shared.apply.set_level(level);
        (0..5).for_each(|_| _ = node.run(&"RPUSH q x;BLPOP q 0;".repeat(50)));
        node
    }

    fn send(&mut self, pipeline: &str) {
        self.net.receive(pipeline.replace(';', "\r\n").as_bytes());
    }

    /// Returns the number of entries that it takes until the client is idle or blocked.
    fn run(&mut self, pipeline: &str) -> usize {
        self.send(pipeline);
        let mut entries = 0;
        while let Some(pending) = self.submit() {
            entries += usize::from(self.answer(pending));
        }
        entries
    }

    fn submit(&mut self) -> Option<Pending> {
        self.net.role.pass.submit(&self.net.role.env);
        self.net.to_apply.try_iter().find_map(|message| match message {
            ToApply::Pending(pending) => Some(*pending),
            _ => None,
        })
    }

    /// Runs the writes of a pass. Returns whether there were any.
    fn answer(&mut self, mut pending: Pending) -> bool {
        let payload = self.net.to_raft.try_iter().find_map(|message| match message {
            ToRaft::Submit { payload, .. } => Some(payload),
            _ => None,
        });
        let writes = payload.as_ref().map(|it| ArchivedBatch::commands(it.as_slice()));
        let mut writes = Prefetched::new(writes.unwrap_or_default());
        let (mut reply, mut segments, random) = (Reply::default(), Vec::new(), &mut Random::new(1));
        for step in &pending.steps {
            let (start, mut waits) = (reply.buffer.len(), None);
            let mut left = if step.source == Source::Entry { step.count } else { 0 };
            while left > 0 {
                let (quota, now_ms) = (Quota::of(left), self.engine.keyspace.clock_ms());
                let ran = self.engine.run_some(&mut writes, quota, &mut reply, now_ms, random);
                let ran = ran.unwrap();
                left -= ran.requests;
                waits = matches!(ran.last, Ran::Waits(_)).then_some(ran.skipped as u8);
            }
            Segment::push(&mut segments, step, reply.buffer.len() - start, false, waits);
        }
        pending.client_nanos.push((self.net.connection, 1));
        let (bytes, lent, undone, published) = (reply.buffer, Vec::new(), Vec::new(), None);
        let replies =
            Replies { given_up: false, bytes, lent, segments, undone, published, pending };
        self.net.role.deliver(&mut self.net.ring, replies);
        payload.is_some()
    }

    /// Unblocks the client with an element from another node.
    fn push(&mut self, key: &str) {
        crate::engine::handlers::blocking::tests::say(
            &mut self.engine,
            0,
            &format!("RPUSH {key} x"),
        );
        let served = self.engine.take_served().remove(0);
        self.net.role.on_unblocked(&mut self.net.ring, self.net.connection, served);
    }
}

#[test]
fn pops_that_do_not_block_share_an_entry_from_the_level_of_chains() {
    for (level, entries) in [(Level::LOWEST, 50), (Level::HIGHEST, 1)] {
        let mut node = Node::warm(level);
        assert_eq!(node.run(&"INCR n;RPUSH q x;BLPOP q 0;".repeat(50)), entries);
        assert_eq!(flat(&mut node.engine, "GET n"), "50");
        assert_eq!(flat(&mut node.engine, "LLEN q"), ":0");
        let client = node.net.client();
        assert_eq!((client.session.commands, client.input.capacity()), (650, 0));
    }
}

#[test]
fn the_commands_behind_one_that_blocks_run_once_it_is_unblocked() {
    let mut node = Node::warm(Level::HIGHEST);
    let pipeline = "RPUSH q x;BLPOP q 0;APPEND s a;BLPOP q 0;APPEND s b;BLPOP q 0;APPEND s c;";
    assert_eq!(node.run(pipeline), 1);
    for (before, commands) in [("a", 504), ("ab", 506)] {
        assert_eq!(flat(&mut node.engine, "GET s"), before);
        let session = &node.net.client().session;
        assert_eq!((session.is_blocked, session.commands), (true, commands));
        node.push("q");
        assert_eq!(node.run(""), 1);
    }
    assert_eq!(flat(&mut node.engine, "GET s"), "abc");
    assert_eq!((node.net.client().outstanding, node.net.client().input_bytes()), (0, 0));
}

#[test]
fn a_client_that_keeps_blocking_gets_no_chains() {
    let mut node = Node::warm(Level::HIGHEST);
    node.run(&"BLPOP q 0;".repeat(20));
    node.push("q");
    assert_eq!(node.submit().unwrap().steps[0].count, 1);
}

#[test]
fn large_replies_shorten_the_chain() {
    let mut node = Node::warm(Level::HIGHEST);
    let push = format!("RPUSH q {}", "x".repeat(600 << 10));
    (0..4).for_each(|_| _ = flat(&mut node.engine, &push));
    node.run("BLPOP q 0;");
    node.send("BLPOP q 0;BLPOP q 0;BLPOP q 0;");
    assert_eq!(node.submit().unwrap().steps[0].count, 1);
}

#[test]
fn the_chain_of_an_aborted_pass_is_not_sent_again() {
    let mut node = Node::warm(Level::HIGHEST);
    node.send("BLPOP q 0;INCR n;BLPOP q 0;");
    let pending = node.submit().unwrap();
    assert_eq!(pending.steps[0].count, 3);
    node.net.role.on_aborted(&mut node.net.ring, pending, GiveUpReason::OutcomeUnknown);
    assert_eq!((node.net.client().outstanding, node.net.client().input_bytes()), (0, 0));
}

#[test]
fn only_plain_writes_of_plain_sessions_are_chained() {
    for (before, pipeline, count) in [
        ("", "BLPOP q 0;INCR n;GET n;INCR n;", 2),
        ("", "BLPOP q 0;SELECT 1;INCR n;", 1),
        ("", "BLPOP q 0;MULTI;INCR n;EXEC;", 1),
        ("", "BLPOP q 0;EVAL return 0;", 1),
        ("", "BLPOP q 0;INCR;INCR n;", 1),
        ("", "BLPOP q 0;NOSUCH;INCR n;", 1),
        ("", "BLPOP q 0;INCR n", 1),
        ("", "BLPOP q 0;LOCK l me 1000 WAIT 0;", 1),
        ("", "LOCK l me 1000 WAIT 0;INCR n;", 1),
        ("CLIENT REPLY OFF;", "BLPOP q 0;INCR n;", 1),
        ("CLIENT TRACKING ON;", "BLPOP q 0;INCR n;", 1),
    ] {
        let mut node = Node::warm(Level::HIGHEST);
        node.run(before);
        node.send(pipeline);
        let steps = node.submit().unwrap().steps;
        assert_eq!((steps.len(), steps[0].count), (1, count), "{before}{pipeline}");
    }
}
