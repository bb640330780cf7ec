//! Internal commands that make the clients of all nodes look like those of one server.

use super::Context;
use crate::base::limits::{DIRECTORY_NAME_BYTES_MAX, NODE_MESSAGE_BYTES_MAX};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::pools::Kind;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::{CommandSpec, Docs, Flags, Forward, Keys, State};
use crate::engine::state::pause::{Pause, Paused};
use crate::engine::state::pubsub::directory::{self, Owner, Row};
use crate::engine::state::pubsub::{Question, Topic};
use crate::level::Feature;
use crate::numbers::MemberId;

/// RAFT.SUBSCRIBERS changes the subscriber directory:
///
/// - `ADD|REMOVE net topic name`: a client of the sender has subscribed or unsubscribed.
/// - `RESET net`: that net role of the sender is about to report all its subscribers again.
/// - `DROP member`: the leader cannot reach that member.
fn subscribers(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let origin = context.entry.origin;
    let owner = |net| Ok::<_, CommandError>(Owner { member: origin, net: number(net)? });
    match *arguments {
        [action, net, topic, name] if name.len() <= DIRECTORY_NAME_BYTES_MAX => {
            let topic = *Topic::ALL.get(number::<usize>(topic)?).ok_or(CommandError::Syntax)?;
            let row = Row { topic, name, owner: owner(net)?, count: 1 };
            if is_word(action, "ADD") {
                let bytes_max = directory_bytes_max(context);
                let fits = context.replicated.directory.add(row, bytes_max);
                context.local.inbox.has_overflowed |= !fits && context.local.inbox.is_for(origin);
            } else if is_word(action, "REMOVE") {
                context.replicated.directory.remove(row);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        [action, net] if is_word(action, "RESET") => {
            let reset = owner(net)?;
            context.replicated.directory.retain(|owner| owner != reset);
        }
        [action, member] if is_word(action, "DROP") => {
            let member = MemberId(number(member)?);
            context.replicated.directory.retain(|owner| owner.member != member);
            context.local.inbox.was_dropped |= context.local.inbox.is_for(member);
        }
        _ => return Err(CommandError::Syntax),
    }
    context.reply.ok();
    Ok(())
}

pub(super) fn directory_bytes_max(context: &Context<'_>) -> usize {
    directory::bytes_max(context.keyspace.ceiling().bytes())
        .min(context.keyspace.usable_quota(Kind::Directory))
}

/// RAFT.PAUSE WRITE|ALL milliseconds, or RAFT.PAUSE END
fn pause(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let log_ms = context.keyspace.steps.log_time(context.now_ms);
    let started = |paused, timeout| {
        let until_ms = log_ms.saturating_add(number(timeout)?);
        let pause = Pause { until_ms, paused }.after(*context.replicated.pause, log_ms);
        Ok::<_, CommandError>(Some(pause))
    };
    *context.replicated.pause = match *arguments {
        [mode, timeout] if is_word(mode, "WRITE") => started(Paused::Writes, timeout)?,
        [mode, timeout] if is_word(mode, "ALL") => started(Paused::All, timeout)?,
        [action] if is_word(action, "END") => None,
        _ => return Err(CommandError::Syntax),
    };
    context.local.inbox.has_pause_changed = true;
    context.reply.ok();
    Ok(())
}

/// RAFT.PUBSUB: a subcommand of PUBSUB, answered for the whole cluster.
fn pubsub(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let name = String::from_utf8_lossy(arguments[0]).to_lowercase();
    let question = Question::parse(&name, &arguments[1..]).ok_or(CommandError::Syntax)?;
    let mut matcher = context.matcher(None);
    context.replicated.directory.answer(&question, matcher.budget(), context.reply);
    matcher.finish(&context.request.work)
}

/// RAFT.SEND message member...
fn send(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    if arguments[0].len() > NODE_MESSAGE_BYTES_MAX {
        return Err(CommandError::Syntax);
    }
    let mut is_addressed = false;
    for member in &arguments[1..] {
        is_addressed |= context.local.inbox.is_for(MemberId(number(member)?));
    }
    if is_addressed {
        context.local.inbox.messages.push((context.entry.origin, arguments[0].to_vec()));
    }
    context.reply.ok();
    Ok(())
}

fn number<T: TryFrom<i64>>(argument: &[u8]) -> Result<T, CommandError> {
    T::try_from(integer(argument)?).map_err(|_| CommandError::NotInteger)
}

const INTERNAL: Flags = Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::NO_MULTI]);
const LOGGED: Flags = INTERNAL.union(Flags::LOGGED);

const fn docs(summary: &'static str) -> Docs {
    Docs::new("cluster", "1.0.0", "O(1)", summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("raft.pause", -2, LOGGED, Keys::NONE, pause,
        docs("Internal: records CLIENT PAUSE and UNPAUSE for all nodes."))
        .since(Feature::ReplicatedPause.level())
        .touches(State::Clients).costs(Plain).sends(Nothing).samples(&["WRITE 1000", "END"])
        .forwards(Forward::Local),
    CommandSpec::engine("raft.pubsub", -2, INTERNAL, Keys::NONE, pubsub,
        docs("Internal: answers PUBSUB for all nodes."))
        .costs(Plain).samples(&["NUMSUB channel"])
        .forwards(Forward::Local),
    CommandSpec::engine("raft.send", -3, LOGGED, Keys::NONE, send,
        docs("Internal: carries a message about clients to other nodes."))
        .touches(State::Clients).costs(Plain).sends(Nothing).samples(&["message 1"])
        .forwards(Forward::Local),
    CommandSpec::engine("raft.subscribers", -3, LOGGED, Keys::NONE, subscribers,
        docs("Internal: updates the subscriber counts."))
        .touches(State::Clients).costs(Plain).sends(Nothing).samples(&["ADD 0 0 channel"])
        .forwards(Forward::Local),
];

#[cfg(test)]
mod tests;
