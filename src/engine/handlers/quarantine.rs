//! RAFT.QUARANTINE: lists and clears the requests that have crashed nodes.

use super::Context;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::{CommandSpec, Docs, Flags, Forward, Keys};
use crate::engine::state::quarantine::Request;

fn id(argument: &[u8]) -> Result<u64, CommandError> {
    let digits = std::str::from_utf8(argument).map_err(|_| CommandError::Syntax)?;
    u64::from_str_radix(digits, 16).map_err(|_| CommandError::Syntax)
}

/// `LIST`, `CLEAR [id]` and `RESUME` are for operators. A surviving node appends `ADD id summary`
/// during recovery.
fn quarantine(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    let (quarantine, reply) = (&mut context.replicated.quarantine, &mut context.reply);
    match arguments {
        [action] if is_word(action, "LIST") => {
            reply.array(quarantine.requests.len());
            for request in &quarantine.requests {
                reply.array(2);
                reply.bulk(format!("{:016x}", request.id).as_bytes());
                reply.bulk(request.summary.as_bytes());
            }
        }
        [action] if is_word(action, "CLEAR") => {
            reply.count(std::mem::take(&mut quarantine.requests).len());
        }
        [action, cleared] if is_word(action, "CLEAR") => {
            let cleared = id(cleared)?;
            reply.count(quarantine.requests.extract_if(.., |it| it.id == cleared).count());
        }
        [action] if is_word(action, "RESUME") => {
            quarantine.pauses_writes = false;
            reply.ok();
        }
        [action, added, summary] if is_word(action, "ADD") && context.entry.origin.is_none() => {
            let summary = String::from_utf8_lossy(summary).into_owned();
            quarantine.add(Request { id: id(added)?, summary });
            reply.ok();
        }
        _ => return Err(CommandError::Syntax),
    }
    Ok(())
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("raft.quarantine", -2,
        Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::NO_MULTI, Flags::LOGGED]),
        Keys::NONE, quarantine,
        Docs::new("cluster", "1.0.0", "O(1)",
            "Lists or clears the requests that are refused because they have crashed nodes."))
        .takes("action:oneof(list:token='LIST' clear:block='CLEAR'(id:string?) \
            resume:token='RESUME')")
        .costs(Plain).sends(Nothing).samples(&["CLEAR 1"])
        .forwards(Forward::Local),
];
