//! Lock commands. A lock has an owner, a lease and a fencing token; see
//! [`crate::engine::state::locks`] for how they are stored.

use super::Context;
use super::blocking::deadline_of_millis;
use super::options::TimeForm;
use crate::engine::base::bytes::SmallBytes;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Journaled;
use crate::engine::command::{
    Awaited, CommandSpec, Docs, Flags, Forward, Keys, State, Timeout, access,
};
use crate::engine::keyspace::Deadline;
use crate::engine::state::handover::{Elements, Taken};
use crate::engine::state::locks::{Holder, is_owned};
use crate::engine::types::string::StringValue;

type Result<T = ()> = std::result::Result<T, CommandError>;

const NO_CONNECTION: CommandError =
    CommandError::text("ERR ONCLOSE is not allowed in transactions and scripts");

#[derive(Default)]
struct Options<'a> {
    wait: Option<&'a [u8]>,
    ends_with_connection: bool,
}

impl<'a> Options<'a> {
    /// Parses the options. Each may be given once.
    fn parse(mut args: &[&'a [u8]]) -> Result<Self> {
        let mut options = Self::default();
        while let [arg, rest @ ..] = args {
            args = rest;
            if is_word(arg, "ONCLOSE") && !options.ends_with_connection {
                options.ends_with_connection = true;
            } else if is_word(arg, "WAIT")
                && options.wait.is_none()
                && let [time, rest @ ..] = args
            {
                options.wait = Some(time);
                args = rest;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }
}

fn timeout<'a>(arguments: &[&'a [u8]]) -> Option<&'a [u8]> {
    Options::parse(arguments.get(3..)?).ok()?.wait
}

fn lock(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, owner) = (arguments[0], arguments[1]);
    let options = Options::parse(&arguments[3..])?;
    // The lease starts when the lock is granted, not when the client blocked.
    let lease_end_ms = TimeForm::MillisFromNow.deadline(arguments[2], context.now_ms, "lock")?;
    let wait_end_ms =
        options.wait.map(|time| deadline_of_millis(time, context.now_ms)).transpose()?;
    let on_close = options.ends_with_connection;
    let session = context.request.waiter.or(context.session);
    match session {
        Some(session) => context.replicated.locks.note_answered(session),
        None if on_close => return Err(NO_CONNECTION),
        None => {}
    }
    let is_new = context.keyspace.read::<StringValue>(context.database, key)?.is_none();
    let place = (context.database, SmallBytes::new(key));
    if !is_new && !is_owned(context.keyspace, &place, owner) {
        let waits = match wait_end_ms {
            Some(end_ms) => context.wait_for(&[key], end_ms, arguments)?,
            None => false,
        };
        if !waits {
            context.reply.null();
        }
        return Ok(());
    }
    context.admit_lock(&place, owner)?;
    let mut holder = session.map(|session| Holder { session, on_close });
    if !is_new {
        // This is a renewal, so the owner relies on the lock even if this reply is lost.
        holder = holder.filter(|holder| holder.on_close);
        if let Some(session) = session {
            context.replicated.waiting.handovers.forget_lock(session, &place);
        }
    }
    let token = context.replicated.locks.grant(context.keyspace, place.clone(), owner, holder);
    let token = token.map_err(|error| CommandError::Text(error.to_string().into()))?;
    if context.request.is_retry {
        context.request.taken = Some(Taken { place, elements: Elements::Lock });
    }
    let lease = Deadline::At(lease_end_ms);
    if is_new {
        context.keyspace.store_string(context.database, key, owner, lease);
        context.notify(EventClasses::STRING, "set", key);
    } else {
        context.keyspace.set_deadline(context.database, key, lease);
    }
    context.notify(EventClasses::GENERIC, "expire", key);
    context.reply.integer(token as i64);
    Ok(())
}

fn unlock(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, owner) = (arguments[0], arguments[1]);
    context.keyspace.read::<StringValue>(context.database, key)?;
    let place = (context.database, SmallBytes::new(key));
    let is_owner = is_owned(context.keyspace, &place, owner);
    if is_owner {
        context.replicated.locks.remove(context.keyspace, &place);
        context.keyspace.remove(context.database, key);
        context.notify(EventClasses::GENERIC, "del", key);
    }
    context.reply.integer(is_owner.into());
    Ok(())
}

/// RAFT.UNLOCK: releases the ONCLOSE locks of a client that has disconnected. With UNANSWERED, also
/// releases the lock from its last LOCK, whose reply it never received.
fn unlock_closed(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let has_reply = match arguments {
        [] => true,
        [word] if is_word(word, "UNANSWERED") => false,
        _ => return Err(CommandError::Syntax),
    };
    let places = match context.session {
        Some(session) => context.replicated.locks.end_session(context.keyspace, session, has_reply),
        None => Vec::new(),
    };
    for (database, key) in &places {
        context.keyspace.remove(*database, key);
        context.notify_of(EventClasses::GENERIC, "del", *database, key);
    }
    context.reply.count(places.len());
    Ok(())
}

const fn docs(summary: &'static str) -> Docs {
    Docs::new("string", "1.0.0", "O(log(N)) where N is the number of locks.", summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("lock", -4, Flags::of(&[Flags::WRITE, Flags::DENYOOM]), Keys::FIRST, lock,
        docs("Acquires or renews a leased lock, and returns its fencing token."))
        .takes("key:key#0 owner:string milliseconds:integer timeout:integer?='WAIT' \
            onclose:token?='ONCLOSE'")
        .awaits(Awaited::Lock, Timeout::Option(timeout))
        .notifies(&["set", "expire"]).brief()
        .touches(State::Lock).costs(Plain).sends(Journaled)
        .samples(&["l owner 9999", "l{} owner 9999 ONCLOSE", "k owner 9999 WAIT 9999"]),
    CommandSpec::engine("raft.unlock", -1, Flags::of(&[Flags::ADMIN, Flags::LOGGED]), Keys::NONE,
        unlock_closed,
        Docs::new("cluster", "1.0.0", "O(N) where N is the number of these locks.",
            "Internal: releases the ONCLOSE locks of a closed connection."))
        .notifies(&["del"])
        .costs(Plain).sends(Journaled).samples(&[""])
        .forwards(Forward::Local),
    CommandSpec::engine("unlock", 3, Flags::of(&[Flags::WRITE, Flags::FAST]), Keys::FIRST, unlock,
        docs("Releases a lock if the given owner holds it."))
        .takes("key:key#0 owner:string")
        .uses(access::READ_REMOVE).notifies(&["del"])
        .touches(State::Lock).costs(Plain).sends(Journaled)
        .samples(&["l owner | LOCK l owner 9999"]),
];

#[cfg(test)]
mod tests;
