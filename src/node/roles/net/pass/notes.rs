//! Adds the [notes](crate::engine::state::sessions::notes) about remote sessions to a pass.

use crate::engine::base::reply::Protocol;
use crate::engine::state::sessions::notes::{Event, Note, Notes, Span, Subject};
use crate::node::roles::net::client::Client;
use crate::node::roles::net::env::Env;
use crate::node::shared::mail::{Source, Step};

use super::{Pass, proposals};

/// The next pass reuses the room for this many notes.
const REUSED_NOTES_MAX: usize = 64;

#[derive(Default)]
pub(super) struct PassNotes {
    all: Notes,
    /// The number of steps that have been counted, and of their requests in the entry.
    counted: (usize, u32),
}

impl PassNotes {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.all.0.is_empty()
    }
}

impl Pass {
    /// The position in the entry of the next request that is assigned.
    fn next_position(&mut self) -> u32 {
        let logged =
            |it: &Step| it.count * u32::from(matches!(it.source, Source::Entry | Source::Quiet));
        let Some((last, earlier)) = self.pending.steps.split_last() else { return 0 };
        let (steps, requests) = &mut self.notes.counted;
        *requests += earlier[*steps..].iter().map(logged).sum::<u32>();
        *steps = earlier.len();
        *requests + logged(last)
    }

    fn add_note(&mut self, subject: Subject) {
        let at = self.next_position();
        self.notes.all.0.push(Note { at, subject });
    }

    /// Numbers the write that is assigned next. If `is_exact`, it is the request that is being
    /// dispatched, and otherwise an earlier one.
    #[inline(never)]
    pub(crate) fn number(&mut self, client: &mut Client, is_exact: bool) {
        let Some(numbering) = &mut client.numbering else { return };
        let (at, first) = (self.next_position(), client.requests + u64::from(is_exact));
        let (address, is_resp3) = (numbering.address, client.session.protocol == Protocol::Resp3);
        // The engine has only a part of the reply to an EXEC with denied commands.
        let is_exact = is_exact && client.exec.is_none();
        match self.notes.all.0.last_mut() {
            // An XREAD needs no number, since it can be repeated.
            Some(note) if note.at == at => {}
            Some(Note { at: start, subject: Subject::Span(it) })
                if (it.address, *start + it.count, it.first + u64::from(it.count))
                    == (address, at, first)
                    && it.is_exact
                    && is_exact =>
            {
                it.count += 1;
            }
            _ => {
                let acknowledges = std::mem::take(&mut numbering.is_acknowledged);
                let span = Span { address, first, count: 1, is_exact, is_resp3, acknowledges };
                self.notes.all.0.push(Note { at, subject: Subject::Span(span) });
                numbering.is_logged = true;
            }
        }
    }

    /// Numbers the write that is assigned next as a step of the client's last request. Its receipt
    /// replaces all earlier ones. Precondition: the entry node has the replies to earlier writes.
    pub(crate) fn number_step(&mut self, client: &mut Client) {
        let Some(numbering) = &mut client.numbering else { return };
        numbering.is_logged = true;
        self.add_note(Subject::Span(Span {
            address: numbering.address,
            first: client.requests,
            count: 1,
            is_exact: true,
            is_resp3: false,
            acknowledges: true,
        }));
    }

    /// Asks for the ids of a remote session's next command, if that is an XREAD with `$` or `+`.
    #[cold]
    pub(super) fn resolve_ids(&mut self, argv: &[&[u8]]) {
        if argv[0].eq_ignore_ascii_case(b"xread")
            && argv.iter().any(|it| matches!(*it, b"$" | b"+"))
        {
            self.add_note(Subject::Resolve);
        }
    }

    /// Pushes an event, which must then be assigned like a write.
    pub(crate) fn push_event(&mut self, event: Event) {
        self.add_note(Subject::Event(event));
        // The placeholder tells read leases whether any key may change.
        let name = if matches!(event, Event::Adopt { .. }) { "raft.return" } else { "exec" };
        self.writes.push(proposals::command_id(name.as_bytes()), 0, &[]);
    }

    /// Adds an event that has no reply.
    pub(crate) fn add_event(&mut self, event: Event, env: &Env) {
        // The other members close the links of one that has been removed.
        if env.is_serving() {
            self.push_event(event);
            self.assign_to_node(1);
            // If they were repeated, these would claim to precede, or to follow, later requests.
            if !matches!(event, Event::Open { .. } | Event::Release { .. }) {
                self.pending.session_events.push(event);
            }
        }
    }

    #[inline(never)]
    pub(super) fn write_notes(&mut self) {
        let PassNotes { all, counted } = &mut self.notes;
        self.writes.add_preamble(&all.encode());
        all.0.clear();
        all.0.shrink_to(REUSED_NOTES_MAX);
        *counted = (0, 0);
    }
}
