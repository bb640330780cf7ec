//! Virtual time for the simulation of cores.
//!
//! The threads on a [`Timeline`] run one at a time, always the one that is furthest behind. Each
//! *step*, such as reading the stopwatch or sending a message, takes a random time that depends on
//! the thread's speed. Any number of threads thus interleave as if each had a CPU of its own.
//! A thread can also be paused right after it has read a clock, so that it acts on an old reading.

use std::cell::RefCell;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use crate::base::random::Random;

const ENDED: Duration = Duration::MAX;

/// The wall clock at the start of a timeline. A clock that shows a date before 2026 has no vote.
pub(crate) const START_UNIX_MS: u64 = 1_800_000_000_000;

pub(crate) struct Timeline {
    /// The time that each thread has reached.
    reached: Mutex<Vec<Duration>>,
    turns: Vec<Condvar>,
    pause: Mutex<Option<Pause>>,
}

pub(crate) struct Pause {
    pub(crate) thread: usize,
    /// How many readings of a clock still pass without it.
    pub(crate) readings: u64,
    pub(crate) length: Duration,
}

struct Actor {
    timeline: Arc<Timeline>,
    number: usize,
    random: Random,
    mean_step: Duration,
    now: Duration,
    cpu: Duration,
}

thread_local!(static ACTOR: RefCell<Option<Actor>> = const { RefCell::new(None) });

/// Takes its thread off the timeline when it is dropped.
pub(crate) struct Membership(());

impl Drop for Membership {
    fn drop(&mut self) {
        if let Some(actor) = ACTOR.take() {
            drop(actor.timeline.reach(actor.number, ENDED));
        }
    }
}

fn furthest_behind(reached: &[Duration]) -> usize {
    (0..reached.len()).min_by_key(|number| reached[*number]).unwrap()
}

impl Timeline {
    pub(crate) fn new(threads: usize) -> Arc<Self> {
        let turns = (0..threads).map(|_| Condvar::new()).collect();
        let reached = Mutex::new(vec![Duration::ZERO; threads]);
        Arc::new(Self { reached, turns, pause: Mutex::default() })
    }

    pub(crate) fn schedule(&self, pause: Pause) {
        assert!(self.pause.lock().unwrap().replace(pause).is_none(), "the last pause never began");
    }

    /// Counts a reading by this thread, and returns the length of the pause that follows it.
    fn pause_after_reading(&self, thread: usize) -> Option<Duration> {
        let mut scheduled = self.pause.lock().unwrap();
        let pause = scheduled.as_mut().filter(|it| it.thread == thread)?;
        if pause.readings == 0 {
            return scheduled.take().map(|it| it.length);
        }
        pause.readings -= 1;
        None
    }

    /// Puts the calling thread on the timeline, and waits for its first turn.
    pub(crate) fn join(
        self: &Arc<Self>,
        number: usize,
        seed: u64,
        mean_step: Duration,
    ) -> Membership {
        let (timeline, random) = (Arc::clone(self), Random::new(seed << 8 | number as u64));
        let (now, cpu) = Default::default();
        ACTOR.set(Some(Actor { timeline, number, random, mean_step, now, cpu }));
        idle(Duration::ZERO);
        Membership(())
    }

    /// Whether any thread has finished or panicked.
    pub(crate) fn has_ended(&self) -> bool {
        self.reached.lock().unwrap().contains(&ENDED)
    }

    fn reach(&self, number: usize, time: Duration) -> MutexGuard<'_, Vec<Duration>> {
        let mut reached = self.reached.lock().unwrap();
        reached[number] = time;
        self.turns[furthest_behind(&reached)].notify_one();
        reached
    }
}

impl Actor {
    fn advance(&mut self, mean: Duration) -> Duration {
        let time = mean * (self.random.next() % 201) as u32 / 100;
        self.spend(time);
        time
    }

    fn spend(&mut self, time: Duration) {
        self.now += time;
        let reached = self.timeline.reach(self.number, self.now);
        let is_ahead = |reached: &mut Vec<_>| furthest_behind(reached) != self.number;
        drop(self.timeline.turns[self.number].wait_while(reached, is_ahead));
    }
}

/// `None` on a thread that runs in real time, as for the other functions.
pub(crate) fn now() -> Option<Duration> {
    ACTOR.with_borrow(|actor| Some(actor.as_ref()?.now))
}

/// Like [`now`], but a [`Pause`] may follow before it returns.
pub(crate) fn read() -> Option<Duration> {
    ACTOR.with_borrow_mut(|actor| {
        let actor = actor.as_mut()?;
        let reading = actor.now;
        if let Some(length) = actor.timeline.pause_after_reading(actor.number) {
            actor.spend(length);
        }
        Some(reading)
    })
}

pub(crate) fn cpu_time() -> Option<Duration> {
    ACTOR.with_borrow(|actor| Some(actor.as_ref()?.cpu))
}

/// Takes a step, and returns the time after it.
pub(crate) fn step() -> Option<Duration> {
    ACTOR.with_borrow_mut(|actor| {
        let actor = actor.as_mut()?;
        let time = actor.advance(actor.mean_step);
        actor.cpu += time;
        Some(actor.now)
    })
}

/// Lets the other threads run for about this long.
pub(crate) fn idle(mean: Duration) {
    ACTOR.with_borrow_mut(|actor| actor.as_mut().map(|it| it.advance(mean)));
}
