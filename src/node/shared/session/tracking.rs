//! A client's tracking mode for client-side caching. The table of tracked keys belongs to the apply
//! role ([`crate::engine::state::tracking`]).

use std::collections::BTreeSet;

use super::{Session, is_keyword};
use crate::engine::base::heap::allocated;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::state::pubsub::Subscriber;
use crate::engine::state::tracking::Terms;
use crate::numbers::MemberId;

/// The mode that CLIENT TRACKING ON has set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tracking {
    pub(crate) mode: Mode,
    pub(crate) is_noloop: bool,
    /// For [`Mode::Broadcast`]. The empty prefix matches all keys.
    pub(crate) prefixes: BTreeSet<Vec<u8>>,
    /// The memory that they take here and in the apply role.
    pub(crate) prefix_bytes: usize,
    /// The prefixes that have not been reported to the apply role yet.
    pub(crate) unreported: BTreeSet<Vec<u8>>,
    /// Whether the apply role already has the remaining prefixes.
    pub(crate) is_reported: bool,
    pub(crate) redirect: Option<Redirect>,
    /// The redirect target has disconnected.
    pub(crate) is_broken: bool,
    /// The last CLIENT CACHING, which applies to the next command or transaction.
    pub(crate) caching: Option<bool>,
}

/// The keys whose changes are reported to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// All keys that the client reads.
    Reads,
    /// Keys read by a command that follows CLIENT CACHING YES.
    OptIn,
    /// Keys read by any command that does not follow CLIENT CACHING NO.
    OptOut,
    /// All keys that start with one of the client's prefixes.
    Broadcast,
}

/// The client that receives the invalidations instead of the tracking client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub(crate) id: i64,
    pub(crate) target: Subscriber,
    /// The target's node, unless it is this one.
    pub(crate) member: Option<MemberId>,
}

impl Tracking {
    pub(crate) fn bytes_of(prefix: &[u8]) -> usize {
        3 * allocated(prefix.len()) + 390
    }

    /// Whether the keys that the next command reads are tracked.
    pub(crate) fn remembers(&self) -> bool {
        match self.mode {
            Mode::Reads => true,
            Mode::OptIn => self.caching == Some(true),
            Mode::OptOut => self.caching != Some(false),
            Mode::Broadcast => false,
        }
    }

    pub(crate) fn broadcasts(&self) -> bool {
        self.mode == Mode::Broadcast
    }

    /// Invalidations for a target on another node come to the tracking client's net role first.
    pub(crate) fn local_target(&self) -> Option<Subscriber> {
        self.redirect.filter(|it| it.member.is_none()).map(|it| it.target)
    }

    /// The arguments of a CLIENT TRACKING that sets this mode, without its redirect.
    pub(crate) fn arguments(&self) -> impl Iterator<Item = &[u8]> {
        let mode = match self.mode {
            Mode::Reads => None,
            Mode::OptIn => Some("OPTIN"),
            Mode::OptOut => Some("OPTOUT"),
            Mode::Broadcast => Some("BCAST"),
        };
        let options = [Some("ON"), mode, self.is_noloop.then_some("NOLOOP")];
        let prefixes = self.prefixes.iter().flat_map(|prefix| [b"PREFIX", &prefix[..]]);
        options.into_iter().flatten().map(str::as_bytes).chain(prefixes)
    }

    fn take_terms(&mut self, session: u64) -> Terms {
        let added = std::mem::take(&mut self.unreported);
        Terms {
            session,
            is_noloop: self.is_noloop,
            prefixes: (self.mode == Mode::Broadcast).then_some(added),
            adds_prefixes: std::mem::replace(&mut self.is_reported, true),
            target: self.local_target(),
        }
    }

    /// The tracking flags of CLIENT LIST, and whether each is set.
    pub(crate) fn marks(&self) -> [(&'static str, bool); 3] {
        [("t", true), ("R", self.is_broken), ("B", self.mode == Mode::Broadcast)]
    }
}

impl Session {
    /// Whether the keys that the next command reads are tracked.
    #[inline]
    pub(crate) fn tracks_next(&self) -> bool {
        self.tracking.as_ref().is_some_and(|tracking| tracking.remembers())
    }

    /// The new mode for the apply role, if it has changed since the last call.
    #[inline]
    pub(crate) fn take_tracking_change(&mut self) -> Option<Option<Terms>> {
        let has_changed = std::mem::take(&mut self.tracking_changed);
        has_changed.then(|| self.tracking.as_mut().map(|tracking| tracking.take_terms(self.id)))
    }

    /// Ends the effect of CLIENT CACHING after a command, or after the whole transaction.
    #[cold]
    pub(crate) fn end_caching(&mut self, command: &[u8]) {
        let is_over = self.transaction.is_none() && !is_keyword(command, "client");
        if let Some(tracking) = self.tracking.as_mut().filter(|_| is_over) {
            tracking.caching = None;
        }
    }

    /// Applies a queued CLIENT CACHING YES to the whole transaction.
    #[cold]
    pub(crate) fn note_queued_caching(&mut self, queued: &[super::LocalCommand]) {
        let opts_in = |work: &super::LocalWork| match work {
            super::LocalWork::Run { words: argv, .. } => match &argv[..] {
                [name, subcommand, yes] => {
                    is_keyword(name, "client")
                        && is_keyword(subcommand, "caching")
                        && is_keyword(yes, "yes")
                }
                _ => false,
            },
            super::LocalWork::Refuse(_) => false,
        };
        if let Some(tracking) = &mut self.tracking
            && tracking.mode == Mode::OptIn
            && queued.iter().any(|local| opts_in(&local.work))
        {
            tracking.caching = Some(true);
        }
    }

    pub(crate) fn stop_tracking(&mut self) {
        self.tracking_changed |= self.tracking.take().is_some();
    }

    /// Records that the redirect target has disconnected, and writes a push message about it in
    /// RESP3.
    pub(crate) fn break_redirect(&mut self, reply: &mut Reply) {
        let Some(tracking) = &mut self.tracking else { return };
        let Some(redirect) = tracking.redirect else { return };
        tracking.is_broken = true;
        if self.protocol == Protocol::Resp3 {
            reply.push(2);
            reply.bulk(b"tracking-redir-broken");
            reply.integer(redirect.id);
        }
    }

    /// The redirect target, if it is a client of another node.
    pub(crate) fn remote_target(&self) -> Option<(MemberId, Subscriber)> {
        let redirect = self.tracking.as_ref()?.redirect?;
        Some((redirect.member?, redirect.target))
    }

    /// The reply to CLIENT GETREDIR.
    pub(crate) fn redirects_to(&self) -> i64 {
        self.tracking.as_ref().map_or(-1, |it| it.redirect.map_or(0, |redirect| redirect.id))
    }
}
