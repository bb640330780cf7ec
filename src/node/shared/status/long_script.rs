//! Handles a script that runs longer than `busy-reply-threshold`: other clients get `BUSY`, and may
//! kill the script if that cannot affect replicated state.
//!
//! Any other batch, here or on the leader, counts as a *stall* once it has run for too long. New
//! commands get `BUSY` then too. Those that are already submitted wait for their real replies.
//!
//! Both occupy the apply role's thread, so the engine's hooks run passes of the other roles on that
//! core. Apart from that, they only set the flags in [`LongScript`].

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::engine::base::error::CommandError;
use crate::engine::command::{CommandSpec, Flags};
use crate::engine::script::Running;
use crate::node::host::clock::nanoseconds;
use crate::node::host::panics;
use crate::node::shared::Shared;
use crate::node::shared::settings::Live;

/// How long the script runs between two passes of the other roles.
const BETWEEN_PASSES: Duration = Duration::from_millis(1);

/// Once a batch has run for this long, new commands wait in their connections, where they can still
/// be refused.
const SLOW_AFTER: Duration = Duration::from_millis(100);

const BUSY: u8 = 1;
const OF_LIBRARY: u8 = 2;
const MAY_WRITE: u8 = 4;
const SCRIPT: u8 = BUSY | OF_LIBRARY | MAY_WRITE;
const KILLED: u8 = 8;
/// A hook has been called during the current batch.
const TIMED: u8 = 64;
const SLOW: u8 = 128;

pub(crate) const STALLED: CommandError =
    CommandError::text("BUSY the cluster is running slow commands; try again later");

/// Whose engine is stalled.
#[derive(Clone, Copy)]
pub(crate) enum Stall {
    Local = 16,
    Leader = 32,
}

/// How long slow commands may run before new commands are refused.
pub(crate) fn stall_timeout(settings: &Live) -> Option<Duration> {
    let threshold = Duration::from_millis(settings.busy_reply_ms);
    (!threshold.is_zero()).then(|| threshold.max(settings.no_leader_timeout))
}

/// The state of the script, as net roles see it.
#[derive(Default)]
pub(crate) struct LongScript(AtomicU8);

impl LongScript {
    /// Whether new commands may be refused.
    #[inline]
    pub(crate) fn is_busy(&self) -> bool {
        self.has(!(TIMED | SLOW))
    }

    /// Whether this node's engine takes no new commands.
    #[inline]
    pub(crate) fn is_refusing(&self) -> bool {
        self.has(BUSY | Stall::Local as u8)
    }

    /// Whether new commands wait until the running batch ends or they are refused.
    #[inline]
    pub(crate) fn is_slow(&self) -> bool {
        self.0.load(Relaxed) & (SLOW | BUSY | Stall::Local as u8) == SLOW
    }

    /// Whether a batch that was running `ago_ms` ago may be yet to count as slow.
    pub(crate) fn may_turn_slow(&self, ago_ms: u64) -> bool {
        self.has(TIMED) && Duration::from_millis(ago_ms) < 5 * SLOW_AFTER
    }

    pub(crate) fn is_stalled(&self, stall: Stall) -> bool {
        self.has(stall as u8)
    }

    pub(crate) fn set_stall(&self, stall: Stall, is_stalled: bool) {
        match is_stalled {
            true => _ = self.0.fetch_or(stall as u8, Relaxed),
            false => self.clear(stall as u8),
        }
    }

    /// Called after each entry, pass and message. A stall of the leader ends too, since this
    /// may be the entry that caused it. If not, the raft role's next tick sets it again.
    #[inline]
    pub(crate) fn end_batch(&self) {
        if self.has(TIMED) {
            self.0.store(0, Relaxed);
        }
    }

    fn has(&self, bits: u8) -> bool {
        self.0.load(Relaxed) & bits != 0
    }

    fn clear(&self, bits: u8) {
        if self.has(bits) {
            self.0.fetch_and(!bits, Relaxed);
        }
    }

    /// The reply to a command while a long script runs; `None` if the command is handled as usual.
    #[cold]
    pub(crate) fn answer(
        &self,
        spec: &CommandSpec,
        words: &[&[u8]],
    ) -> Option<Result<(), CommandError>> {
        let state = self.0.load(Relaxed);
        let meant = words.get(1).and_then(|name| spec.subcommand(name)).unwrap_or(spec);
        let is_allowed = meant.flags.contains(Flags::ALLOW_BUSY) && meant.name != "kill";
        // Other nodes send RAFT.* commands, which do not depend on the script.
        if is_allowed || spec.name.starts_with("raft.") {
            return None;
        }
        if state & BUSY == 0 {
            return (state & Stall::Local as u8 != 0).then_some(Err(STALLED));
        }
        let family = if state & OF_LIBRARY == 0 { "script" } else { "function" };
        if (spec.name, meant.name, words.len()) != (family, "kill", 2) {
            let text = format!(
                "BUSY Redis is busy running a script. You can only call {} KILL or SHUTDOWN \
                 NOSAVE.",
                family.to_uppercase()
            );
            return Some(Err(CommandError::Text(text.into())));
        }
        if state & MAY_WRITE != 0 {
            return Some(Err(CommandError::text(
                "UNKILLABLE The script may write, and other nodes may have finished it. It ends by \
                 itself at 'script-max-instructions'.",
            )));
        }
        let kill = |now: u8| (now & SCRIPT == state & SCRIPT).then_some(now | KILLED);
        self.0.fetch_update(Relaxed, Relaxed, kill).ok().map(|_| Ok(()))
    }
}

/// What the engine's hooks can reach of the node.
pub(crate) struct Overseer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) settings: Live,
    pass: Box<dyn FnMut()>,
    /// When a hook was first called during the current batch.
    batch_began: Duration,
    /// When the running script was first seen, and when the other roles last had a pass.
    seen: Option<(Duration, Duration)>,
}

thread_local! {
    static OVERSEER: RefCell<Option<Overseer>> = const { RefCell::new(None) };
}

/// Watches the scripts that run on the calling thread. `pass` runs the other roles of its core
/// once.
pub(crate) fn oversee(shared: Arc<Shared>, settings: Live, pass: impl FnMut() + 'static) {
    let (pass, batch_began) = (Box::new(pass), Duration::ZERO);
    OVERSEER.set(Some(Overseer { shared, settings, pass, batch_began, seen: None }));
}

fn uptime() -> Duration {
    Duration::from_nanos(nanoseconds())
}

/// Stops watching in a forked process, which must not touch its parent's sockets.
pub(crate) fn abandon() {
    std::mem::forget(OVERSEER.take());
}

/// The [`crate::engine::script::Look`] of a node.
pub(crate) fn look(running: Option<Running>) -> bool {
    with_overseer(|it| it.look(running)).unwrap_or(false)
}

/// The node's [busy hook](crate::engine::Engine::set_busy_hook).
pub(crate) fn between_commands() {
    with_overseer(|it| {
        it.settings.refresh();
        it.serve_if_overdue(uptime());
    });
}

/// Does nothing in a forked process.
pub(crate) fn with_overseer<T>(work: impl FnOnce(&mut Overseer) -> T) -> Option<T> {
    OVERSEER.with_borrow_mut(|overseer| overseer.as_mut().map(work))
}

impl Overseer {
    pub(crate) fn run_other_roles(&mut self) {
        let _scope = panics::Scope::aborting();
        (self.pass)();
    }

    fn serve_if_overdue(&mut self, now: Duration) {
        let state = &self.shared.jobs.long_script;
        if !state.has(TIMED) {
            state.0.fetch_or(TIMED, Relaxed);
            self.batch_began = now;
        }
        let elapsed = now - self.batch_began;
        if elapsed >= SLOW_AFTER {
            state.0.fetch_or(SLOW, Relaxed);
        }
        let is_overdue = stall_timeout(&self.settings).is_some_and(|timeout| elapsed >= timeout);
        if is_overdue && !state.is_stalled(Stall::Local) {
            log::warn!(
                "slow commands have blocked this node for {} ms; new commands get BUSY. See \
                 SLOWLOG on each node",
                elapsed.as_millis()
            );
            state.set_stall(Stall::Local, true);
        }
        if state.is_busy() {
            self.run_other_roles();
        }
    }

    fn look(&mut self, running: Option<Running>) -> bool {
        let script = &self.shared.jobs.long_script;
        let Some(Running { is_of_library, may_write }) = running else {
            self.seen = None;
            script.clear(SCRIPT | KILLED);
            return false;
        };
        let now = uptime();
        let (began, passed) = *self.seen.get_or_insert((now, now));
        if now - passed < BETWEEN_PASSES {
            return false;
        }
        self.settings.refresh();
        let threshold = Duration::from_millis(self.settings.busy_reply_ms);
        if !script.has(BUSY) && !threshold.is_zero() && now - began >= threshold {
            log::warn!(
                "a script has been running for {} ms; replying BUSY to other clients",
                (now - began).as_millis()
            );
            let kind = (OF_LIBRARY * u8::from(is_of_library)) | (MAY_WRITE * u8::from(may_write));
            script.0.fetch_or(BUSY | kind, Relaxed);
        }
        self.serve_if_overdue(now);
        self.seen = Some((began, uptime()));
        self.shared.jobs.long_script.0.load(Relaxed) & KILLED != 0
    }
}
