//! Histories of locks under SIGTERM, connection resets and renewals.
//!
//! Leases outlast the test, so a client owns a lock from receiving the token until it starts to
//! release it, whatever happens to its connection or node. These spans must not overlap, and their
//! tokens must increase.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use socket2::SockRef;

use super::fleet::{Fleet, PATIENCE};
use super::{OPTIONS, this_build};
use crate::client::{Client, Value, encode_line};
use crate::cluster::{Layout, check_digests};
use crate::process::variable;
use crate::random::Random;
use crate::wait;
use crate::writers::alongside;

const CLIENTS: usize = 12;
const KEYS: usize = 3;
const LEASE_MS: u64 = 86_400_000;

/// Locks that clients must obtain between two restarts.
const HOLDS_PER_RESTART: usize = 30;

/// A span in which a client was entitled to a lock.
#[derive(Debug)]
pub struct Hold {
    key: usize,
    owner: String,
    token: i64,
    from: Instant,
    until: Instant,
    /// A renewal or a read showed that the lock was gone.
    is_lost: bool,
}

/// A client that moves to another node whenever its connection breaks.
struct Contender<'a> {
    ports: &'a [u16],
    first_key: usize,
    /// The time between two holds. A retry waits for a part of it.
    pause: Duration,
    random: Random,
    client: Option<Client>,
}

impl Contender<'_> {
    fn connected(&mut self) -> &mut Client {
        let Self { ports, random, client, .. } = self;
        client.get_or_insert_with(|| {
            wait::until("a node", PATIENCE, || Client::try_connect(random.pick(ports)).ok())
        })
    }

    /// Retries a command until it gets a non-error reply.
    fn call(&mut self, command: &str) -> Value {
        wait::until(command, PATIENCE, || {
            let reply = self.connected().try_call(command).ok();
            let reply = reply.filter(|reply| !matches!(reply, Value::Error(_)));
            if reply.is_none() {
                self.client = None;
                wait::rest(self.pause / 4);
            }
            reply
        })
    }

    /// Sends a command, and resets the connection without reading the reply.
    fn abandon(&mut self, command: &str) {
        let client = self.connected();
        // These fail only if the node has closed the connection, which has the same effect.
        let _ = client.send(&encode_line(command));
        let _ = SockRef::from(client.socket()).set_linger(Some(Duration::ZERO));
        self.client = None;
    }

    /// Takes a lock, disturbs it, and releases it. `None` if the wait timed out.
    fn hold(&mut self, owner: String) -> Option<Hold> {
        let key = self.first_key + self.random.below(KEYS);
        let lock = format!("LOCK lock:{key} {owner} {LEASE_MS} WAIT 200");
        let Value::Integer(token) = self.call(&lock) else { return None };
        let (from, mut is_lost) = (Instant::now(), false);
        for _ in 0..self.random.below(3) {
            match self.random.below(5) {
                0 => is_lost |= self.call(&lock) != Value::Integer(token),
                1 => self.abandon(&lock),
                2 => self.abandon("BLPOP nothing 0"),
                3 => self.abandon(&format!("LOCK lock:{key} {owner} never WAIT 0")),
                _ => _ = self.call("BLPOP nothing 0.01"),
            }
        }
        is_lost |= self.call(&format!("GET lock:{key}")) != Value::bulk(&owner);
        let until = Instant::now();
        self.call(&format!("UNLOCK lock:{key} {owner}"));
        Some(Hold { key, owner, token, from, until, is_lost })
    }
}

/// Frees the locks of finished owners. An abandoned renewal may commit after its owner's UNLOCK,
/// leaving an orphaned lock.
fn free_leftovers(janitor: &mut Contender<'_>, rounds: &[AtomicUsize]) {
    for key in janitor.first_key..janitor.first_key + KEYS {
        let reply = janitor.call(&format!("GET lock:{key}"));
        if reply != Value::Null {
            let owner = reply.text();
            let (client, round) = owner.split_once('-').unwrap();
            if round.parse::<usize>().unwrap()
                < rounds[client.parse::<usize>().unwrap()].load(SeqCst)
            {
                janitor.call(&format!("UNLOCK lock:{key} {owner}"));
            }
        }
    }
}

/// Lets clients contend while each node is restarted once, or for `MAYFLY_HISTORY_SECONDS`.
fn record(fleet: &mut Fleet, seed: u64) -> Vec<Hold> {
    let end = Instant::now()
        + Duration::from_secs(variable::<u64>("MAYFLY_HISTORY_SECONDS").unwrap_or(0));
    contend(&fleet.ports(), seed, Duration::ZERO, |held| {
        let mut restarts = 0;
        while restarts < fleet.len() || Instant::now() < end {
            let goal = held.load(SeqCst) + HOLDS_PER_RESTART;
            wait::until_true("locks that change hands", PATIENCE, || held.load(SeqCst) >= goal);
            fleet.terminate(restarts % fleet.len());
            fleet.settle();
            restarts += 1;
        }
    })
}

/// Lets clients contend until `disturb` returns, which sees how many locks they have held. Each
/// seed has keys of its own.
pub fn contend(
    ports: &[u16],
    seed: u64,
    pause: Duration,
    disturb: impl FnOnce(&AtomicUsize),
) -> Vec<Hold> {
    let (stop, held) = (AtomicBool::new(false), AtomicUsize::new(0));
    let rounds: [AtomicUsize; CLIENTS] = Default::default();
    let contender = |number: usize| Contender {
        ports,
        first_key: seed as usize * KEYS,
        pause,
        random: Random::new(seed << 8 | number as u64),
        client: None,
    };
    let compete = |number: usize| {
        let (mut contender, mut holds) = (contender(number), Vec::new());
        while !stop.load(SeqCst) {
            wait::rest(pause);
            let hold = contender.hold(format!("{number}-{}", rounds[number].load(SeqCst)));
            rounds[number].fetch_add(1, SeqCst);
            match hold {
                Some(hold) => {
                    held.fetch_add(1, SeqCst);
                    holds.push(hold);
                }
                None => free_leftovers(&mut contender, &rounds),
            }
        }
        holds
    };
    alongside(&stop, 0..CLIENTS, compete, || disturb(&held)).into_iter().flatten().collect()
}

/// Describes the first violation of mutual exclusion, if there is one.
pub fn violation(mut holds: Vec<Hold>) -> Option<String> {
    if let Some(hold) = holds.iter().find(|hold| hold.is_lost) {
        return Some(format!("lost within its lease: {hold:?}"));
    }
    holds.sort_by_key(|hold| (hold.key, hold.from));
    let collide = |pair: &&[Hold]| {
        pair[0].key == pair[1].key
            && (pair[1].from < pair[0].until || pair[1].token <= pair[0].token)
    };
    let pair = holds.windows(2).find(collide)?;
    Some(format!("{} and {} collide: {pair:?}", pair[0].owner, pair[1].owner))
}

fn run(layout: Layout) {
    let seed = variable::<u64>("MAYFLY_HISTORY_SEED").unwrap_or(1);
    let mut fleet = Fleet::start(3, layout, OPTIONS, &this_build());
    let holds = record(&mut fleet, seed);
    println!("history: locks: {} holds, MAYFLY_HISTORY_SEED={seed}", holds.len());
    assert_eq!(violation(holds), None);
    check_digests(&fleet.ports());
}

#[test]
fn locks_of_folded_nodes_exclude_under_restarts_and_resets() {
    run(Layout::Folded);
}

#[test]
fn locks_of_split_nodes_exclude_under_restarts_and_resets() {
    run(Layout::Split);
}

#[test]
fn overlapping_holds_and_falling_tokens_are_detected() {
    let start = Instant::now();
    let at = |ms| start + Duration::from_millis(ms);
    let hold = |key, token, from, until| Hold {
        key,
        owner: String::new(),
        token,
        from: at(from),
        until: at(until),
        is_lost: false,
    };
    let cases = [
        (hold(0, 6, 20, 30), false),
        (hold(1, 1, 15, 30), false),
        (hold(0, 6, 15, 30), true),
        (hold(0, 5, 25, 30), true),
        (Hold { is_lost: true, ..hold(1, 6, 25, 30) }, true),
    ];
    for (second, is_wrong) in cases {
        assert_eq!(violation(vec![second, hold(0, 5, 10, 20)]).is_some(), is_wrong);
    }
}
