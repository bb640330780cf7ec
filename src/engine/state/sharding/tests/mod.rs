//! Tests of two engines that are the shards `a` and `b`. The error texts are those of Redis 8.8.
//!
//! At first `a` owns the slots 0-8191, with the keys `b` and `c`, and `b` owns the rest, with the
//! keys `a` and `d`.

mod clients;
mod databases;
mod hidden;
mod import;
mod routing;
pub(crate) mod transfer;

use crate::base::random::Random;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::lookup;
use crate::engine::state::blocked::WaitEnd;
use crate::engine::testing::{advance, engine, run_words, words};
use crate::engine::{Engine, Ran};
use crate::numbers::MemberId;
use crate::shard::{self, Details, Enrollment, Health, Incarnation, Node, Request, Shard, SlotSet};

/// The slot of the key `b`, and the redirections to both shards.
const SLOT_OF_B: &str = "3300";
const B_HAS_MOVED: &str = "-MOVED 3300 ::1:7002|";
const A_IS_ELSEWHERE: &str = "-MOVED 15495 ::1:7002|";
const CROSS_SLOT: &str = "-CROSSSLOT Keys in request don't hash to the same slot|";
const JOB: u128 = 77;

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace("\r\n", "|")
}

/// Runs a command for a session of member 3. Returns "blocked" if it blocks.
fn say_in(engine: &mut Engine, (session, database): (u64, u8), line: &str) -> String {
    let words = words(line);
    let arguments: Vec<&[u8]> = words[1..].iter().map(Vec::as_slice).collect();
    let (mut batch, caller) = (Batch::default(), Caller { session, protocol: Protocol::Resp2 });
    batch.push_for(caller, lookup(&words[0]).unwrap(), database, &arguments);
    let (now_ms, mut reply) = (engine.keyspace.clock_ms(), Reply::default());
    engine.begin_batch(MemberId(3));
    match engine.run_next(&mut batch.commands(), &mut reply, now_ms, &mut Random::new(1)) {
        Some(Ran::Waits(_)) => "blocked".to_owned(),
        _ => text(&reply.buffer),
    }
}

fn say(engine: &mut Engine, line: &str) -> String {
    say_in(engine, (99, 0), line)
}

/// Checks that each reply starts with the expected text.
#[track_caller]
pub(crate) fn expect(engine: &mut Engine, cases: &[(&str, &str)]) {
    for (line, expected) in cases {
        let reply = say(engine, line);
        assert!(reply.starts_with(expected), "{line}\n  got      {reply}\n  expected {expected}");
    }
}

/// The clients that were unblocked since the last call, as `session=reply`.
fn served(engine: &mut Engine) -> Vec<String> {
    let describe = |it: crate::engine::state::blocked::Served| match it.end {
        WaitEnd::Again(_) => format!("{} again", it.session.number),
        WaitEnd::Reply(reply) | WaitEnd::Elements { reply, .. } | WaitEnd::Denied { reply, .. } => {
            format!("{}={}", it.session.number, text(&reply))
        }
    };
    engine.take_served().into_iter().map(describe).collect()
}

/// Starts the next entry, as the state machine does. If time passes, it is also a deletion step.
pub(crate) fn tick(engine: &mut Engine, millis: u64) {
    advance(engine, millis);
    engine.expire_due(1000);
    engine.delete_garbage(millis > 0);
}

fn try_apply(engine: &mut Engine, request: &Request) -> String {
    text(&run_words(engine, Protocol::Resp2, &[b"RAFT.SHARD", b"APPLY", &shard::encode(request)]))
}

#[track_caller]
fn apply(engine: &mut Engine, request: &Request) {
    tick(engine, 0);
    let reply = try_apply(engine, request);
    assert!(reply.starts_with('$'), "{request:?}: {reply}");
}

fn state(engine: &Engine) -> &Shard {
    engine.sharding.shard().unwrap()
}

fn enrollment(name: &str, slots: &str, has_seeds: bool) -> Request {
    Request::Enroll(Enrollment {
        name: name.to_owned(),
        incarnation: Incarnation { number: 1, cluster: name.as_bytes()[0].into() },
        initial_slots: slots.parse().unwrap(),
        expected: Vec::new(),
        has_seeds,
    })
}

fn description(nodes: &[(&str, Health)]) -> Request {
    let node = |(address, health): &(&str, Health)| Node {
        id: "0".to_owned(),
        address: (*address).to_owned(),
        peer_port: 1,
        health: *health,
    };
    Request::Describe(Details { nodes: nodes.iter().map(node).collect(), ..Details::default() })
}

fn learn(engine: &mut Engine, from: &Engine) {
    apply(engine, &Request::Learn { view: state(from).view().clone(), to: None });
}

pub(crate) struct Shards {
    pub(crate) a: Engine,
    pub(crate) b: Engine,
}

impl Shards {
    fn new() -> Self {
        Self::with(engine())
    }

    /// `a` is an unsharded engine, which may have keys.
    pub(crate) fn with(a: Engine) -> Self {
        Self::owning(a, "0-8191", "8192-16383")
    }

    fn owning(mut a: Engine, slots_of_a: &str, slots_of_b: &str) -> Self {
        let mut b = engine();
        apply(&mut a, &enrollment("a", slots_of_a, true));
        apply(&mut b, &enrollment("b", slots_of_b, true));
        apply(&mut a, &description(&[("one:7001", Health::Online)]));
        apply(&mut b, &description(&[("dead:1", Health::Failed), ("[::1]:7002", Health::Online)]));
        let mut shards = Self { a, b };
        (0..3).for_each(|_| shards.gossip());
        shards
    }

    fn gossip(&mut self) {
        learn(&mut self.b, &self.a);
        learn(&mut self.a, &self.b);
    }

    /// Starts to move slots from `a` to `b`.
    fn start(&mut self, slots: &str) {
        let slots: SlotSet = slots.parse().unwrap();
        let (id, target) = (JOB, "b".to_owned());
        apply(&mut self.a, &Request::Migrate { id, target, slots: slots.clone() });
        apply(&mut self.a, &Request::Start { id });
        let (epoch, view) =
            (state(&self.a).sending().unwrap().epoch, state(&self.a).view().clone());
        apply(&mut self.b, &Request::Accept { id, slots, epoch, view, to: b'b'.into() });
    }

    fn freeze(&mut self) {
        apply(&mut self.a, &Request::Freeze { id: JOB });
    }

    fn seal(&mut self) {
        apply(&mut self.b, &Request::Seal { id: JOB, units: 0 });
    }

    fn hand_over(&mut self) {
        self.seal();
        learn(&mut self.a, &self.b);
    }
}
