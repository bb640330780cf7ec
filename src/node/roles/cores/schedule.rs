//! Decides which roles of a core take a turn, and whether the core is idle.
//!
//! A role runs when it has a message or a socket event. Whatever else it may wait for, such as a
//! timer or a flag in the shared status, it sees in a *full round* of all roles: in the first pass
//! of each millisecond, and after a wake-up that brought no socket event.

use crate::node::shared::mail::sender::ReadyFlag;
use crate::numbers::Millis;

/// A core is idle after this long without clients' requests, log entries or background work.
const IDLE_AFTER_MS: Millis = 200;

#[derive(Clone, Copy)]
pub(super) enum Role {
    Net,
    Raft,
    Apply,
}

pub(super) struct Schedule {
    /// Both are indexed by [`Role`].
    mail: [ReadyFlag; 3],
    due: [bool; 3],
    now_ms: Millis,
    active_ms: Millis,
    has_slept: bool,
}

impl Schedule {
    pub(crate) fn new(mail: [ReadyFlag; 3]) -> Self {
        Self { mail, due: [true; 3], now_ms: 0, active_ms: 0, has_slept: false }
    }

    #[inline]
    pub(crate) fn set_now(&mut self, now_ms: Millis) {
        if std::mem::replace(&mut self.now_ms, now_ms) != now_ms {
            self.due = [true; 3];
        }
    }

    /// Fails if a role has mail: senders on the same core do not ring the doorbell.
    #[inline]
    pub(crate) fn try_sleep(&mut self) -> bool {
        self.has_slept = !self.mail.iter().any(ReadyFlag::is_set);
        self.has_slept
    }

    #[inline]
    pub(crate) fn end_events(&mut self, has_any: bool) {
        if std::mem::take(&mut self.has_slept) && !has_any {
            self.due = [true; 3];
        }
    }

    #[inline]
    pub(crate) fn on_client_event(&mut self) {
        self.due[Role::Net as usize] = true;
        self.note_activity();
    }

    /// This is no activity, because the members of an idle cluster exchange heartbeats.
    #[inline]
    pub(crate) fn on_peer_event(&mut self) {
        self.due[Role::Raft as usize] = true;
    }

    /// Whether the role must run now.
    #[inline]
    pub(crate) fn take(&mut self, role: Role) -> bool {
        let has_mail = self.mail[role as usize].take();
        if has_mail {
            self.note_activity();
        }
        std::mem::take(&mut self.due[role as usize]) || has_mail
    }

    #[inline]
    pub(crate) fn note_activity(&mut self) {
        self.active_ms = self.now_ms;
    }

    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.now_ms >= self.active_ms + IDLE_AFTER_MS
    }
}

#[test]
fn a_role_runs_for_its_own_input_and_once_per_millisecond() {
    let mail: [ReadyFlag; 3] = Default::default();
    let mut schedule = Schedule::new(mail.clone());
    let round = |it: &mut Schedule| [Role::Net, Role::Raft, Role::Apply].map(|role| it.take(role));
    schedule.set_now(IDLE_AFTER_MS);
    assert_eq!(round(&mut schedule), [true; 3]);
    schedule.set_now(IDLE_AFTER_MS);
    schedule.on_peer_event();
    assert_eq!((round(&mut schedule), schedule.is_idle()), ([false, true, false], true));
    mail[Role::Apply as usize].set();
    assert!(!schedule.try_sleep());
    assert_eq!((round(&mut schedule), schedule.is_idle()), ([false, false, true], false));
    assert_eq!(round(&mut schedule), [false; 3]);
    assert!(schedule.try_sleep());
    schedule.end_events(false);
    assert_eq!(round(&mut schedule), [true; 3], "the doorbell has rung");
}
