//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO: the mode in which a client tracks keys. The
//! apply role remembers the keys that it reads ([`crate::engine::tracking`]).

use std::collections::BTreeSet;

use super::{Arguments, CommandError, Outcome, Reply, Session, Wait, excerpt, failure, is_word};
use crate::engine::number::integer;
use crate::engine::pubsub::Subscriber;
use crate::node::session::tracking::{Mode, Redirect, Tracking};

/// The parsed options of CLIENT TRACKING.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    is_on: bool,
    opts_in: bool,
    opts_out: bool,
    broadcasts: bool,
    is_noloop: bool,
    prefixes: Vec<Vec<u8>>,
}

/// CLIENT TRACKING with REDIRECT, which waits until its target is found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRedirect {
    pub id: i64,
    /// The other options. Their errors come after those of REDIRECT.
    request: Result<Request, CommandError>,
}

/// CLIENT TRACKING (ON|OFF) [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]
pub fn run(
    arguments: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let mut redirect = None;
    let request = parse(arguments, &mut redirect);
    match redirect {
        // Ids of clients start at 1.
        Some(..=0) => Err(NO_SUCH_CLIENT),
        Some(id) => Ok(Outcome::Wait(Wait::Redirect(PendingRedirect { id, request }))),
        None => {
            follow(request?, None, session)?;
            reply.ok();
            Ok(Outcome::Replied)
        }
    }
}

/// Writes the reply to a command that waited for the target of its redirection.
pub fn finish_redirect(
    redirecting: &PendingRedirect,
    target: Option<Subscriber>,
    session: &mut Session,
    reply: &mut Reply,
) {
    let PendingRedirect { id, request } = redirecting;
    let redirect = target.map(|target| Redirect { id: *id, target }).ok_or(NO_SUCH_CLIENT);
    let done = redirect.and_then(|redirect| follow(request.clone()?, Some(redirect), session));
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(&error),
    }
}

const NO_SUCH_CLIENT: CommandError =
    CommandError::text("ERR The client ID you want redirect to does not exist");

fn parse(words: Arguments<'_, '_>, redirect: &mut Option<i64>) -> Result<Request, CommandError> {
    let mut request = Request::default();
    let (switch, mut rest) = words.split_first().ok_or(CommandError::Syntax)?;
    while let Some((word, tail)) = rest.split_first() {
        rest = tail;
        match tail {
            [id, tail @ ..] if is_word(word, "REDIRECT") => {
                if redirect.is_some() {
                    return Err(CommandError::text(
                        "ERR A client can only redirect to a single other client",
                    ));
                }
                *redirect = Some(integer(id)?);
                rest = tail;
            }
            [prefix, tail @ ..] if is_word(word, "PREFIX") => {
                request.prefixes.push(prefix.to_vec());
                rest = tail;
            }
            _ if is_word(word, "BCAST") => request.broadcasts = true,
            _ if is_word(word, "OPTIN") => request.opts_in = true,
            _ if is_word(word, "OPTOUT") => request.opts_out = true,
            _ if is_word(word, "NOLOOP") => request.is_noloop = true,
            _ => return Err(CommandError::Syntax),
        }
    }
    request.is_on = match switch {
        _ if is_word(switch, "ON") => true,
        _ if is_word(switch, "OFF") => false,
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
    let former = session.tracking.as_deref();
    let mode = request.mode(former)?;
    check_prefixes(&request.prefixes, former.map_or(&BTreeSet::new(), |it| &it.prefixes))?;
    let Request { is_noloop, prefixes: mut added, .. } = request;
    if mode == Mode::Broadcast && added.is_empty() {
        added.push(Vec::new());
    }
    let former = session.tracking.take().map(|it| (it.prefixes, it.unreported, it.is_reported));
    let (mut prefixes, mut unreported, is_reported) = former.unwrap_or_default();
    prefixes.extend(added.iter().cloned());
    unreported.extend(added);
    let (is_broken, caching) = (false, None);
    let tracking = Tracking {
        mode,
        is_noloop,
        prefixes,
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
    /// The requested mode, if the present one allows a change to it.
    fn mode(&self, former: Option<&Tracking>) -> Result<Mode, CommandError> {
        if !self.broadcasts && !self.prefixes.is_empty() {
            return Err(CommandError::text("ERR PREFIX option requires BCAST mode to be enabled"));
        }
        let former = former.map(|former| former.mode);
        if former.is_some_and(|former| (former == Mode::Broadcast) != self.broadcasts) {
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
            (false, true, false) if former == Some(Mode::OptOut) => Err(OTHER_OPTION),
            (false, false, true) if former == Some(Mode::OptIn) => Err(OTHER_OPTION),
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

/// No key may match two prefixes of one client, which would get two invalidations.
fn check_prefixes(new: &[Vec<u8>], former: &BTreeSet<Vec<u8>>) -> Result<(), CommandError> {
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
        let before = former.range::<Vec<u8>, _>(..prefix).next_back();
        let after = former.range::<Vec<u8>, _>(prefix..).next();
        let mut candidates = [former.first(), before, after].into_iter().flatten();
        if let Some(other) = candidates.find(|former| overlap(prefix, former)) {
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

/// The prefixes that begin with another one, and those. Looks only at neighbours in sorted order.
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
pub fn caching(word: &[u8], session: &mut Session, reply: &mut Reply) -> Result<(), CommandError> {
    let Some(tracking) = session.tracking.as_deref_mut() else {
        return Err(CommandError::text(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
             or OPTOUT mode enabled",
        ));
    };
    let is_yes = match word {
        _ if is_word(word, "YES") => true,
        _ if is_word(word, "NO") => false,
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
pub fn info(session: &Session, reply: &mut Reply) {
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
