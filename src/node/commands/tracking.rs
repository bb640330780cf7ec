//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO. They set and show the session's
//! [`Tracking`] mode.

use std::collections::BTreeSet;

use super::{
    Arguments, CommandError, NodeView, Outcome, Reply, Session, Wait, excerpt, failure, is_keyword,
    scope,
};
use crate::engine::base::number::integer;
use crate::node::shared::mail::survey::{Findings, Scope};
use crate::node::shared::session::tracking::{Mode, Redirect, Tracking};

/// The parsed options of CLIENT TRACKING.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Request {
    is_on: bool,
    opts_in: bool,
    opts_out: bool,
    broadcasts: bool,
    is_noloop: bool,
    prefixes: Vec<Vec<u8>>,
}

/// CLIENT TRACKING with REDIRECT, which waits until its target is found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingRedirect {
    pub(crate) id: i64,
    pub(crate) scope: Scope,
    /// The other options. An error in them is reported only if the redirect target exists.
    request: Result<Request, CommandError>,
}

/// CLIENT TRACKING (ON|OFF) [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]
pub(crate) fn run(
    arguments: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let mut redirect = None;
    let request = parse(arguments, &mut redirect);
    match redirect {
        // Ids of clients start at 1.
        Some(..=0) => Err(NO_SUCH_CLIENT),
        Some(id) => {
            let scope = scope::of_ids(&[id.unsigned_abs()], view);
            Ok(Outcome::Wait(Wait::Redirect(PendingRedirect { id, scope, request })))
        }
        None => {
            follow(request?, None, session)?;
            reply.ok();
            Ok(Outcome::Replied)
        }
    }
}

/// Writes the reply to a command that waited for the target of its redirection.
pub(crate) fn finish_redirect(
    redirecting: &PendingRedirect,
    findings: &Findings,
    session: &mut Session,
    reply: &mut Reply,
) {
    let PendingRedirect { id, request, .. } = redirecting;
    let redirect = |target| Redirect { id: *id, target, member: findings.found_at };
    let redirect = findings.sum.found.map(redirect).ok_or(NO_SUCH_CLIENT);
    let done = redirect.and_then(|redirect| follow(request.clone()?, Some(redirect), session));
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(&error),
    }
}

const NO_SUCH_CLIENT: CommandError =
    CommandError::text("ERR The client ID you want redirect to does not exist");

fn parse(
    arguments: Arguments<'_, '_>,
    redirect: &mut Option<i64>,
) -> Result<Request, CommandError> {
    let mut request = Request::default();
    let (switch, mut rest) = arguments.split_first().ok_or(CommandError::Syntax)?;
    while let Some((argument, tail)) = rest.split_first() {
        rest = tail;
        match tail {
            [id, tail @ ..] if is_keyword(argument, "REDIRECT") => {
                if redirect.is_some() {
                    return Err(CommandError::text(
                        "ERR A client can only redirect to a single other client",
                    ));
                }
                *redirect = Some(integer(id)?);
                rest = tail;
            }
            [prefix, tail @ ..] if is_keyword(argument, "PREFIX") => {
                request.prefixes.push(prefix.to_vec());
                rest = tail;
            }
            _ if is_keyword(argument, "BCAST") => request.broadcasts = true,
            _ if is_keyword(argument, "OPTIN") => request.opts_in = true,
            _ if is_keyword(argument, "OPTOUT") => request.opts_out = true,
            _ if is_keyword(argument, "NOLOOP") => request.is_noloop = true,
            _ => return Err(CommandError::Syntax),
        }
    }
    request.is_on = match switch {
        _ if is_keyword(switch, "ON") => true,
        _ if is_keyword(switch, "OFF") => false,
        _ => return Err(CommandError::Syntax),
    };
    Ok(request)
}

fn follow(
    request: Request,
    redirect: Option<Redirect>,
    session: &mut Session,
) -> Result<(), CommandError> {
    if !request.is_on {
        session.stop_tracking();
        return Ok(());
    }
    let previous = session.tracking.as_deref();
    let mode = request.mode(previous)?;
    check_prefixes(&request.prefixes, previous.map_or(&BTreeSet::new(), |it| &it.prefixes))?;
    let Request { is_noloop, prefixes: mut added, .. } = request;
    if mode == Mode::Broadcast && added.is_empty() {
        added.push(Vec::new());
    }
    let new =
        added.iter().filter(|prefix| previous.is_none_or(|it| !it.prefixes.contains(*prefix)));
    let prefix_bytes = previous.map_or(0, |it| it.prefix_bytes)
        + new.map(|prefix| Tracking::bytes_of(prefix)).sum::<usize>();
    let previous = session.tracking.take().map(|it| (it.prefixes, it.unreported, it.is_reported));
    let (mut prefixes, mut unreported, is_reported) = previous.unwrap_or_default();
    prefixes.extend(added.iter().cloned());
    unreported.extend(added);
    let (is_broken, caching) = (false, None);
    let tracking = Tracking {
        mode,
        is_noloop,
        prefixes,
        prefix_bytes,
        unreported,
        is_reported,
        redirect,
        is_broken,
        caching,
    };
    session.tracking = Some(Box::new(tracking));
    session.tracking_changed = true;
    Ok(())
}

impl Request {
    /// The requested mode, if the client may switch to it from its current one.
    fn mode(&self, previous: Option<&Tracking>) -> Result<Mode, CommandError> {
        if !self.broadcasts && !self.prefixes.is_empty() {
            return Err(CommandError::text("ERR PREFIX option requires BCAST mode to be enabled"));
        }
        let previous = previous.map(|previous| previous.mode);
        if previous.is_some_and(|previous| (previous == Mode::Broadcast) != self.broadcasts) {
            return Err(CommandError::text(
                "ERR You can't switch BCAST mode on/off before disabling tracking for this client, \
                 and then re-enabling it with a different mode.",
            ));
        }
        match (self.broadcasts, self.opts_in, self.opts_out) {
            (true, false, false) => Ok(Mode::Broadcast),
            (true, ..) => {
                Err(CommandError::text("ERR OPTIN and OPTOUT are not compatible with BCAST"))
            }
            (false, true, true) => {
                Err(CommandError::text("ERR You can't specify both OPTIN mode and OPTOUT mode"))
            }
            (false, true, false) if previous == Some(Mode::OptOut) => Err(OTHER_OPTION),
            (false, false, true) if previous == Some(Mode::OptIn) => Err(OTHER_OPTION),
            (false, true, false) => Ok(Mode::OptIn),
            (false, false, true) => Ok(Mode::OptOut),
            (false, false, false) => Ok(Mode::Reads),
        }
    }
}

const OTHER_OPTION: CommandError = CommandError::text(
    "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then \
     re-enabling it with a different mode.",
);

/// A client's prefixes must not overlap, or one key would cause two invalidations.
fn check_prefixes(new: &[Vec<u8>], previous: &BTreeSet<Vec<u8>>) -> Result<(), CommandError> {
    let overlap = |one: &[u8], other: &[u8]| one.starts_with(other) || other.starts_with(one);
    let refuse = |one: &[u8], what: &str, other: &[u8]| {
        let (one, other) = (excerpt(one, one.len()), excerpt(other, other.len()));
        Err(failure(format!(
            "ERR Prefix '{one}' overlaps with {what} prefix '{other}'. Prefixes for a single \
             client must not overlap."
        )))
    };
    let overlapping = overlapping(new.iter());
    for (place, prefix) in new.iter().enumerate() {
        // Among the existing prefixes only the empty one, which sorts first, can overlap another.
        let before = previous.range::<Vec<u8>, _>(..prefix).next_back();
        let after = previous.range::<Vec<u8>, _>(prefix..).next();
        let mut candidates = [previous.first(), before, after].into_iter().flatten();
        if let Some(other) = candidates.find(|previous| overlap(prefix, previous)) {
            return refuse(prefix, "an existing", other);
        }
        if !overlapping.contains(prefix) {
            continue;
        }
        if let Some(other) = new[place + 1..].iter().find(|other| overlap(prefix, other)) {
            return refuse(prefix, "another provided", other);
        }
    }
    Ok(())
}

/// The prefixes that overlap another one. Sorts them to avoid comparing all pairs.
fn overlapping<'a>(prefixes: impl Iterator<Item = &'a Vec<u8>>) -> BTreeSet<&'a Vec<u8>> {
    let mut sorted: Vec<&Vec<u8>> = prefixes.collect();
    sorted.sort_unstable();
    let (mut found, mut beginnings) = (BTreeSet::new(), Vec::<&Vec<u8>>::new());
    for prefix in sorted {
        while beginnings.pop_if(|last| !prefix.starts_with(last)).is_some() {}
        if let Some(beginning) = beginnings.last() {
            found.extend([beginning, prefix]);
        }
        beginnings.push(prefix);
    }
    found
}

/// CLIENT CACHING (YES|NO)
pub(crate) fn caching(
    argument: &[u8],
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let Some(tracking) = session.tracking.as_deref_mut() else {
        return Err(CommandError::text(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
             or OPTOUT mode enabled",
        ));
    };
    let is_yes = match argument {
        _ if is_keyword(argument, "YES") => true,
        _ if is_keyword(argument, "NO") => false,
        _ => return Err(CommandError::Syntax),
    };
    match (is_yes, tracking.mode) {
        (true, Mode::OptIn) | (false, Mode::OptOut) => {
            tracking.caching = Some(is_yes);
            reply.ok();
            Ok(())
        }
        (true, _) => Err(CommandError::text(
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        )),
        (false, _) => Err(CommandError::text(
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        )),
    }
}

/// CLIENT TRACKINGINFO
pub(crate) fn info(session: &Session, reply: &mut Reply) {
    let tracking = session.tracking.as_deref();
    let is = |mode: Mode| tracking.is_some_and(|it| it.mode == mode);
    let says = |caching: bool| tracking.is_some_and(|it| it.caching == Some(caching));
    let flags = [
        ("off", tracking.is_none()),
        ("on", tracking.is_some()),
        ("bcast", is(Mode::Broadcast)),
        ("optin", is(Mode::OptIn)),
        ("caching-yes", says(true)),
        ("optout", is(Mode::OptOut)),
        ("caching-no", says(false)),
        ("noloop", tracking.is_some_and(|it| it.is_noloop)),
        ("broken_redirect", tracking.is_some_and(|it| it.is_broken)),
    ];
    let flags: Vec<&str> =
        flags.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| *name).collect();
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"redirect");
    reply.integer(session.redirects_to());
    reply.bulk(b"prefixes");
    reply.array(tracking.map_or(0, |it| it.prefixes.len()));
    tracking.iter().flat_map(|it| &it.prefixes).for_each(|prefix| reply.bulk(prefix));
}
