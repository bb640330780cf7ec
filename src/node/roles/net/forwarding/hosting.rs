//! The host's part in sessions that [another node can take over](super::takeover).
//!
//! Elements that are popped for a blocked client leave only if the entry node has just been heard
//! from. Until then it cannot have delivered them, so they can be put back.

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::base::pools::Pool;
use crate::engine::state::blocked::{Served, WaitEnd};
use crate::engine::state::sessions::notes::{Address, Event};
use crate::net::ring::{Connection, Ring};
use crate::node::commands::delmatch::Progress;
use crate::node::memory::Charge;
use crate::node::roles::net::client::plain::Numbering;
use crate::node::roles::net::client::{Client, Clients};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::roles::net::upstream::protocol::{Mode, SCRIPT_LINE};
use crate::node::roles::net::upstream::reader::error;
use crate::node::shared::mail::{Pending, Source};
use crate::node::shared::status::state::{OUTCOME_UNKNOWN, REMOVED};
use crate::numbers::Millis;

use super::Forwarding;
use super::remote::parse;

/// An entry node that has been heard from within this time is taken to be alive.
const RECENT_MS: Millis = 50;

/// A reply with popped elements that waits for a sign of life.
pub(crate) struct Withheld {
    link: Connection,
    pub(crate) channel: Connection,
    pub(crate) served: Served,
    _charge: Charge,
}

impl Forwarding {
    /// Runs [`NAME`](crate::node::roles::net::upstream::protocol::NAME). Fails if it is invalid.
    pub(super) fn name_session(&self, client: &mut Client, arguments: &[&[u8]]) -> Option<()> {
        let [name, number, logs_reads, is_monitored] = arguments else { return None };
        let link = self.links.multiplexer.link_of(client.connection)?;
        let address = Address {
            link: self.links.name_of(link)?,
            name: parse(name)?,
            client: client.session.id,
        };
        client.requests = parse::<i64>(number)?.unsigned_abs().checked_sub(1)?;
        let wanted = Mode { logs_reads: parse(logs_reads)?, is_monitored: parse(is_monitored)? };
        let (mode, is_acknowledged, is_logged, is_ended, resumed) = Default::default();
        let new = || {
            Box::new(Numbering {
                link,
                address,
                mode,
                is_acknowledged,
                has_script_read: false,
                mixed_pipelines: 0,
                is_logged,
                is_ended,
                resumed,
            })
        };
        client.numbering.get_or_insert_with(new).mode = wanted;
        Some(())
    }

    /// Logs the end of a session, unless it may continue on another node. Returns whether it may.
    pub(crate) fn detach(
        &self,
        client: &Client,
        is_stopping: bool,
        pass: &mut Pass,
        env: &Env,
    ) -> bool {
        let Some(numbering) = client.numbering.as_ref().filter(|it| it.is_logged) else {
            return false;
        };
        let may_continue = !numbering.is_ended && (is_stopping || !self.is_link(numbering.link));
        if !may_continue {
            pass.add_event(
                Event::End { client: client.session.id, is_agreed: numbering.is_ended },
                env,
            );
        }
        may_continue
    }

    /// Returns the outcome of a blocked command, unless it must wait for the entry node.
    #[inline(never)]
    pub(crate) fn screen(
        &mut self,
        ring: &mut Ring,
        client: Option<&Client>,
        served: Served,
        env: &Env,
    ) -> Option<Served> {
        let both = client.and_then(|it| Some((it.numbering.as_ref()?.link, it.connection)));
        let Some((link, channel)) = both else { return Some(served) };
        match &served.end {
            WaitEnd::Elements { reply, .. }
                if self
                    .links
                    .heard_at_ms(link)
                    .is_some_and(|it| it + RECENT_MS < env.now.monotonic_ms) =>
            {
                self.links.multiplexer.ping(ring, link);
                let mut charge = env.shared.ledger.charge(Pool::Clients);
                charge.set(size_of::<Withheld>() + reply.capacity());
                self.withheld.push(Withheld { link, channel, served, _charge: charge });
                return None;
            }
            // The other nodes know the outcome.
            WaitEnd::Reply(reply)
                if reply.starts_with(b"-")
                    && [OUTCOME_UNKNOWN, REMOVED].map(error).contains(reply) =>
            {
                ring.close(link);
            }
            _ => {}
        }
        Some(served)
    }

    pub(crate) fn take_withheld(&mut self, link: Connection) -> Vec<Withheld> {
        self.withheld.extract_if(.., |it| it.link == link).collect()
    }
}

/// Runs [`ADOPT`](crate::node::roles::net::upstream::protocol::ADOPT). Fails if it is invalid.
pub(super) fn adopt(client: &mut Client, arguments: &[&[u8]], pass: &mut Pass) -> Option<()> {
    let ([from, unanswered, fences, is_repeated], Some(numbering)) =
        (arguments, &mut client.numbering)
    else {
        return None;
    };
    let (from, fences, is_repeated) = (parse(from)?, parse(fences)?, parse(is_repeated)?);
    let (to, number, unanswered) = (numbering.address, client.requests + 1, parse(unanswered)?);
    (numbering.is_logged, client.session.is_known, client.session.locks) = (true, true, true);
    // Its reply returns data, like that of a pop.
    client.window.writes.add();
    pass.push_event(Event::Adopt { to, from, number, unanswered, fences, is_repeated });
    pass.assign_untracked(client, Source::Entry);
    Some(())
}

/// Runs [`RESUME`](crate::node::roles::net::upstream::protocol::RESUME). Fails if it is invalid.
pub(super) fn resume(client: &mut Client, start: &[u8], cursor: &[u8]) -> Option<()> {
    let progress = Progress { start: parse(start)?, cursor: parse(cursor)?, deleted: 0 };
    // This command has not been counted yet.
    client.numbering.as_mut()?.resumed = Some((client.requests + 2, progress));
    Some(())
}

/// Closes the links of an aborted pass if its shard still works, so that other nodes answer it.
#[cold]
pub(crate) fn hand_off(ring: &mut Ring, aborted: &Pending, clients: &Clients, env: &Env) {
    if env.leaderless_ms.is_none() && !env.shared.raft.is_leader_out_of_memory.load(Relaxed) {
        let sessions = aborted.steps.iter().filter_map(|step| clients.get(step.connection));
        sessions.filter_map(|it| it.numbering.as_ref()).for_each(|it| ring.close(it.link));
    }
}

/// Sends the MONITOR lines of a session's scripts to its entry node, if that wants them.
#[cold]
pub(crate) fn send_script_lines(ring: &mut Ring, client: Option<&Client>, lines: &[u8]) {
    if let Some(Client { connection, numbering: Some(numbering), .. }) = client
        && numbering.mode.is_monitored
    {
        let lines = if lines.is_empty() { b"\r\n" } else { lines };
        for line in lines.split_inclusive(|it| *it == b'\n') {
            [SCRIPT_LINE, line].into_iter().for_each(|it| ring.send_copy(*connection, it));
        }
    }
}
