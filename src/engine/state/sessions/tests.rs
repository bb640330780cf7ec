//! A model of one entry node and three real engines. Hosts fail at any point, and what they had
//! submitted commits arbitrarily late.

use std::collections::VecDeque;
use std::sync::Arc;

use memchr::memmem;

use super::notes::{Address, Event, Note, Notes, Span, Subject};
use super::receipts::{Allowance, History, NOT_RUN, Receipts, Spill, Spilled, copy_of};
use crate::base::random::Random;
use crate::base::resp::{self, Header};
use crate::base::shared_bytes::SharedBytes;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply, ReplyBound};
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::lookup;
use crate::engine::handlers::context::node_memory::MemoryHooks;
use crate::engine::testing::{advance, engine, flat};
use crate::numbers::{Index, MemberId};
use crate::snapshot::{Reader, WriteProgress, Writer};

const GRACE_MS: u64 = 1000;

/// Link `n` leads to node `n % 3`, where the session has the client id `n`.
struct Shard([Engine; 3]);

fn address(link: u64) -> Address {
    Address { link, name: 7, client: link }
}

fn span(link: u64, first: u64, acknowledges: bool) -> Subject {
    let address = address(link);
    Subject::Span(Span { address, first, count: 1, is_exact: true, is_resp3: false, acknowledges })
}

fn adoption(from: u64, to: u64, number: u64, is_repeated: bool) -> Subject {
    Subject::Event(Event::Adopt {
        to: address(to),
        from,
        number,
        unanswered: 1,
        fences: true,
        is_repeated,
    })
}

fn history_in(mut reply: &[u8]) -> Option<History> {
    let (header, bytes) = resp::next(&mut reply).unwrap();
    matches!(header, Header::Bulk(_)).then(|| History::decode(bytes).unwrap())
}

impl Shard {
    fn new() -> Self {
        let mut shard = Self([0; 3].map(|_| engine()));
        shard.0.iter_mut().for_each(|it| it.set_reply_bound(ReplyBound::FreeMemory(|_| true)));
        shard.open(0);
        shard
    }

    /// Commits a request, and returns its host's reply.
    fn commit(&mut self, link: u64, subject: Option<Subject>, line: &str) -> Vec<u8> {
        let argv = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let (mut batch, mut reply) = (Batch::default(), Reply::default());
        let caller = Caller { session: link, protocol: Protocol::Resp2 };
        batch.push_for(caller, lookup(argv[0]).unwrap(), 0, &argv[1..]);
        let notes = subject.map(|subject| Notes(vec![Note { at: 0, subject }]).encode());
        for (node, engine) in (0..).zip(&mut self.0) {
            advance(engine, 0);
            engine.expire_due(100);
            engine.begin_batch(MemberId(link % 3 + 1));
            engine.set_notes(notes.as_deref());
            let now_ms = engine.keyspace.clock_ms();
            if node == link % 3 {
                engine.begin_own_batch();
                engine.run_next(&mut batch.commands(), &mut reply, now_ms, &mut Random::new(1));
            } else {
                engine.apply_batch(batch.commands(), 1, now_ms, &mut Reply::default());
            }
            engine.end_batch();
            engine.take_served();
        }
        reply.buffer
    }

    fn open(&mut self, link: u64) {
        self.commit(link, Some(Subject::Event(Event::Open { link, grace_ms: GRACE_MS })), "EXEC");
    }

    fn adopt(&mut self, from: u64, to: u64) -> Option<History> {
        self.open(to);
        history_in(&self.commit(to, Some(adoption(from, to, 100 * to, false)), "EXEC"))
    }

    fn wait(&mut self, millis: u64) {
        self.0.iter_mut().for_each(|engine| advance(engine, millis));
        self.commit(0, None, "DEL nothing");
    }

    fn reload(&mut self, node: usize) {
        let (engine, mut reader) = (&mut self.0[node], Reader::default());
        let (index, level) = (Index(engine.keyspace.entry_index()), engine.level());
        let mut writer = Writer::begin_for_member(engine, index);
        while writer.write_some(engine, usize::MAX) == WriteProgress::Writing {}
        writer.take_chunks().iter().for_each(|it| _ = reader.read(it.as_slice()).unwrap());
        engine.replace_state(reader.finish().unwrap().engine);
        engine.set_level(level);
    }

    fn read(&mut self, line: &str) -> String {
        assert!(self.0.iter().all(|it| it.digest() == self.0[0].digest()));
        flat(&mut self.0[0], line)
    }
}

/// The entry node, whose client appends 1, 2, 3 and so on to a list.
#[derive(Default)]
struct Entry {
    /// What the host of each link has submitted. The last link is in use.
    submitted: Vec<VecDeque<(Subject, String)>>,
    replies: VecDeque<Vec<u8>>,
    sent: u64,
    answered: usize,
    in_flight: VecDeque<u64>,
    moving_from: Option<u64>,
}

impl Entry {
    fn send(&mut self) {
        self.sent += 1;
        let (link, job) = (self.submitted.len() - 1, self.answered + self.in_flight.len() + 1);
        let subject = span(link as u64, self.sent, self.in_flight.is_empty());
        self.submitted[link].push_back((subject, format!("RPUSH jobs {job}")));
        self.in_flight.push_back(self.sent);
    }

    fn lose_link(&mut self, shard: &mut Shard, last_words: Option<Event>) {
        let link = self.submitted.len() as u64 - 1;
        self.submitted[link as usize]
            .extend(last_words.map(|it| (Subject::Event(it), "EXEC".into())));
        self.replies.clear();
        self.sent += 1;
        let is_repeated = self.moving_from.is_some();
        let subject =
            adoption(*self.moving_from.get_or_insert(link), link + 1, self.sent, is_repeated);
        shard.open(link + 1);
        self.submitted.push([(subject, "EXEC".into())].into());
    }

    fn commit(&mut self, shard: &mut Shard, link: usize) -> Option<()> {
        let (subject, line) = self.submitted[link].pop_front()?;
        let reply = shard.commit(link as u64, Some(subject), &line);
        self.replies.extend((link + 1 == self.submitted.len()).then_some(reply));
        Some(())
    }

    /// Returns `None` if an outcome is unknown.
    fn receive(&mut self) -> Option<()> {
        let Some(reply) = self.replies.pop_front() else { return Some(()) };
        let replies = if self.moving_from.take().is_some() {
            let History { last, mut replies } = history_in(&reply)?;
            let ran = self.in_flight.drain(..).filter(|number| *number <= last);
            ran.map(|number| replies.remove(&number)).collect::<Option<_>>()?
        } else {
            self.in_flight.pop_front();
            vec![reply]
        };
        for reply in replies {
            self.answered += 1;
            assert_eq!(str::from_utf8(&reply).unwrap(), format!(":{}\r\n", self.answered));
        }
        Some(())
    }
}

#[test]
fn each_write_runs_once_and_in_order_however_hosts_fail() {
    let mut answered = 0;
    for seed in 0..600 {
        // Without timeouts and evicted sessions, every outcome must also be known.
        let (mut random, forgets) = (Random::new(seed), seed % 2 == 0);
        let (mut shard, mut entry) = (Shard::new(), Entry { sent: 1, ..Entry::default() });
        entry.submitted.push(VecDeque::new());
        if !forgets {
            shard.commit(0, Some(span(0, 1, true)), "LOCK lock me 999999 ONCLOSE");
        }
        let is_known = (0..120).all(|_| {
            let (link, pick) = (entry.submitted.len() as u64 - 1, random.next() as usize);
            let evicted = Event::End { client: link, is_agreed: false };
            match random.next() % 40 {
                0 | 1 => entry.lose_link(&mut shard, None),
                2 | 3 => entry.lose_link(&mut shard, Some(Event::Close { link })),
                4 if forgets => entry.lose_link(&mut shard, Some(evicted)),
                5 => shard.reload(pick % 3),
                6 if forgets => shard.wait(GRACE_MS),
                7..14 if entry.moving_from.is_none() => entry.send(),
                14..22 => _ = entry.commit(&mut shard, link as usize),
                22..30 => _ = entry.commit(&mut shard, pick % entry.submitted.len()),
                _ => return entry.receive().is_some(),
            }
            true
        });
        for link in 0..entry.submitted.len() {
            while entry.commit(&mut shard, link).is_some() {}
        }
        let jobs = shard.read("LRANGE jobs 0 -1");
        assert!(
            jobs.split_whitespace().zip(1..).all(|it| it.0 == it.1.to_string()),
            "{seed}: {jobs}"
        );
        assert!(forgets || is_known && shard.read("GET lock") == "me", "{seed}");
        answered += entry.answered;
    }
    assert!(answered > 1000, "{answered}");
}

#[test]
fn an_element_that_the_entry_node_lacks_goes_back_once() {
    let (push, put_back) = ("RPUSH q job", "RAFT.RETURN MEMBER 1 0");
    for (before, reply, left) in [
        (&[][..], NOT_RUN, ""),
        (&[push], NOT_RUN, "job"),
        (&[push, put_back], NOT_RUN, "job"),
        (&["RESET", push], NOT_RUN, "job"),
        (&["CLIENT UNBLOCK 0"], b"*-1\r\n", ""),
    ] {
        let mut shard = Shard::new();
        shard.commit(0, Some(span(0, 1, true)), "BLPOP q 0");
        shard.reload(1);
        before.iter().for_each(|line| _ = shard.commit(0, None, line));
        for link in [1, 2] {
            assert_eq!(shard.adopt(0, link).unwrap().replies[&1], reply, "{before:?}");
            shard.commit(1, None, put_back);
        }
        assert_eq!(shard.read("LRANGE q 0 -1"), left, "{before:?}");
        assert!(shard.0[0].waiting().waiters().is_empty());
    }
}

#[test]
fn an_element_that_was_delivered_or_moved_stays_taken() {
    for (number, command) in [(2, "BLPOP q 0"), (1, "BLMOVE q taken LEFT LEFT 0")] {
        let mut shard = Shard::new();
        shard.commit(0, Some(span(0, number, true)), command);
        shard.commit(2, None, "RPUSH q job");
        assert!(shard.adopt(0, 1).unwrap().replies[&number].ends_with(b"job\r\n"));
        shard.commit(1, None, "RAFT.RETURN MEMBER 1 0");
        assert_eq!(shard.read("LLEN q"), ":0");
    }
}

#[test]
fn a_lock_ends_with_the_grace_period_unless_its_session_has_moved() {
    for moves in [false, true] {
        let mut shard = Shard::new();
        shard.commit(0, Some(span(0, 1, true)), "LOCK lock me 999999 ONCLOSE");
        shard.wait(10 * GRACE_MS);
        shard.0.iter_mut().for_each(|it| it.keep_members(|member| member.0 != 1));
        shard.wait(GRACE_MS - 1);
        shard.reload(2);
        assert_eq!(shard.read("GET lock"), "me");
        assert!(!moves || shard.adopt(0, 1).is_some());
        shard.wait(1);
        assert_eq!(shard.read("GET lock") == "me", moves);
        assert_eq!(shard.0[0].sharding.sessions.is_empty(), !moves);
        assert!(shard.adopt(0, 2).is_none());
        shard.commit(1, None, "RAFT.UNLOCK");
        assert_eq!(shard.read("EXISTS lock"), ":0");
    }
}

#[test]
fn a_reply_that_is_too_large_to_keep_is_unknown() {
    let mut shard = Shard::new();
    shard.commit(0, Some(span(0, 1, true)), "SETRANGE k 20000000 x");
    shard.commit(0, Some(span(0, 2, false)), "GETDEL k");
    let History { last, replies } = shard.adopt(0, 1).unwrap();
    assert_eq!((last, Vec::from_iter(replies.into_keys())), (2, vec![1]));
    assert_eq!(shard.read("EXISTS k"), ":0");
}

#[test]
fn a_session_beyond_the_quota_runs_but_cannot_move() {
    let (mut shard, Subject::Span(span)) = (Shard::new(), span(0, 1, true)) else { unreachable!() };
    assert_eq!(shard.0[1].sharding.sessions.admit(&span, MemberId(1), 0), Some(false));
    assert!(shard.adopt(0, 1).is_none() && shard.adopt(0, 2).is_some());
}

/// Records that stay until their handle is dropped, unless they contain `freed`.
impl Spilled for SharedBytes {
    fn get(&self) -> Option<SharedBytes> {
        Some(self.clone()).filter(|it| memmem::find(it, b"freed").is_none())
    }

    fn append(&self, _: &[u8]) {
        unreachable!("no snapshot here has spilled records");
    }
}

const SPILL: Spill = |_, build| Some(Arc::new(SharedBytes::from(build())));

fn numbers_in(receipts: &Receipts, name: u64) -> Vec<u64> {
    let mut reply = Reply::default();
    receipts.write_history(name, 9, &mut reply);
    history_in(&reply.buffer).unwrap().replies.into_keys().collect()
}

#[test]
fn a_large_reply_is_kept_until_its_own_host_releases_it() {
    for (releasing_link, kept) in [(0, 0), (2, 2)] {
        let mut shard = Shard::new();
        let receipt_bound = ReplyBound::FreeMemory(|_| true);
        let hooks = MemoryHooks { receipt_bound, spill: SPILL, ..MemoryHooks::NONE };
        shard.0.iter_mut().for_each(|it| it.set_memory_hooks(hooks));
        shard.commit(0, Some(span(0, 1, true)), "SETRANGE k 20000000 x");
        let reply = shard.commit(0, Some(span(0, 2, false)), "GETDEL k");
        shard.commit(releasing_link, Some(Subject::Event(Event::Release { client: 0 })), "EXEC");
        assert!(shard.0.iter().all(|it| it.sharding.sessions.receipts.bytes() < 4096));
        let History { last, replies } = shard.adopt(0, 1).unwrap();
        assert_eq!((last, replies.len()), (2, kept));
        assert!(replies.get(&2).is_none_or(|it| *it == reply));
    }
}

#[test]
fn large_receipts_make_room_for_small_ones() {
    let never: Spill = |_, _| None;
    for (spill, kept) in [(never, [1, 0, 1]), (SPILL, [1, 1, 1])] {
        let (mut receipts, allowance) =
            (Receipts::default(), Allowance { bytes_max: 100_000, spill });
        let large = format!("+{}\r\n", "x".repeat(10_000));
        for name in 0..100 {
            let reply = if name == 0 { "+OK\r\n" } else { &large };
            receipts.add((name, 1), copy_of(reply.as_bytes()), true, allowance);
            assert!(receipts.bytes() <= 100_000);
        }
        assert_eq!([0, 1, 99].map(|name| numbers_in(&receipts, name).len()), kept);
        (0..100).for_each(|name| receipts.remove(name));
        assert_eq!(receipts.bytes(), 0);
    }
}

#[test]
fn a_freed_receipt_voids_those_that_it_may_have_replaced() {
    let (mut receipts, allowance) =
        (Receipts::default(), Allowance { bytes_max: 4096, spill: SPILL });
    for (number, word) in (1..).zip(["early", "freed", "later", ""]) {
        let reply = format!("+{}\r\n", word.repeat(20_000));
        receipts.add((0, number), copy_of(reply.as_bytes()), false, allowance);
    }
    assert_eq!(numbers_in(&receipts, 0), [3, 4]);
}
