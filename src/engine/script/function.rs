//! FUNCTION and FCALL: loads libraries, and calls their functions.

use super::{Arguments, Job, Sha, keys_and_arguments, permit, run};
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Kind;
use crate::engine::command::batch::Commands;
use crate::engine::command::spec;
use crate::engine::export::rdb::{self, RdbError};
use crate::engine::handlers::Context;
use crate::engine::state::scripts::library::{Libraries, Library, is_name};
use crate::engine::state::scripts::portable;
use crate::engine::state::scripts::shebang::{self, ScriptFlags};

const NO_NAME: CommandError = CommandError::text(
    "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least \
     one character long",
);

/// FCALL and FCALL_RO. A library's local variables do not persist between calls: a snapshot
/// could not include them, nor a rollback restore them.
pub(crate) fn fcall(context: &mut Context<'_>, words: Arguments<'_, '_>, is_ro: bool) -> Outcome {
    context.local.script_log.note_script();
    let found = context.replicated.scripts.libraries.function(words[0]);
    let (library, function) = found.ok_or(CommandError::text("ERR Function not found"))?;
    let (sha, source, flags) = (library.sha, library.code.clone(), function.flags);
    let name = function.name.clone();
    let (keys, arguments) = match keys_and_arguments(&words[1..]) {
        Err(CommandError::NotInteger) => {
            return Err(CommandError::text("ERR Bad number of keys provided"));
        }
        other => other?,
    };
    let is_ro = is_ro || context.keyspace.are_reads_local();
    if !is_ro {
        context.local.read_only_scripts.note_function(words[0], flags);
    }
    permit(context, flags, is_ro)?;
    let job = Job::Function { sha, source: &source, name: &name, keys, arguments };
    run(context, &job, flags, is_ro).map(drop)
}

/// The name of the function, if the next command is FCALL.
pub(crate) fn next_function<'a>(commands: &Commands<'a>) -> Option<&'a [u8]> {
    commands.previews().next().filter(|it| spec(it.id).name == "fcall")?.arguments().next()
}

type Outcome = Result<(), CommandError>;

/// FUNCTION LOAD.
pub(crate) fn load_library(context: &mut Context<'_>, code: &[u8], replaces: bool) -> Outcome {
    let name = name_of(code)?;
    if !replaces && context.replicated.scripts.libraries.get(name.as_bytes()).is_some() {
        return Err(CommandError::Text(format!("ERR Library '{name}' already exists").into()));
    }
    let library = read_library(context, code)?;
    let old = context.replicated.scripts.libraries.footprint();
    let replaced =
        context.replicated.scripts.libraries.get(name.as_bytes()).map_or(0, Library::footprint);
    context.check_quota(Kind::Libraries, old, old - replaced + library.footprint())?;
    context.replicated.scripts.libraries.insert(library, replaces)?;
    let loaded = context.replicated.scripts.libraries.get(name.as_bytes());
    for function in loaded.iter().flat_map(|library| &library.functions) {
        context.local.read_only_scripts.note_function(function.name.as_bytes(), function.flags);
    }
    context.reply.bulk(name.as_bytes());
    Ok(())
}

/// The library name declared in the code.
fn name_of(code: &[u8]) -> Result<String, CommandError> {
    let head = shebang::of_library(code)?;
    let name = head.name.map(|name| match name {
        [b'"', inner @ .., b'"'] | [b'\'', inner @ .., b'\''] => inner,
        _ => name,
    });
    let Some(name) = name.filter(|name| is_name(name)) else { return Err(NO_NAME) };
    if !head.engine.eq_ignore_ascii_case(b"lua") {
        let engine = String::from_utf8_lossy(head.engine);
        return Err(CommandError::Text(format!("ERR Engine '{engine}' not found").into()));
    }
    Ok(String::from_utf8_lossy(name).into_owned())
}

/// Runs the code and returns its library, without registering it.
fn read_library(context: &mut Context<'_>, code: &[u8]) -> Result<Library, CommandError> {
    let name = name_of(code)?;
    let original = portable::original(code);
    let code = original.as_deref().unwrap_or(code);
    let job = Job::Library { sha: Sha::of(code), source: code };
    let functions = run(context, &job, ScriptFlags::NO_WRITES, true)?;
    let none = CommandError::text("ERR No functions registered");
    Library::new(&name, code, functions).ok_or(none)
}

/// The libraries in a FUNCTION DUMP payload.
fn read_payload(context: &mut Context<'_>, payload: &[u8]) -> Result<Libraries, CommandError> {
    let codes = rdb::load_libraries_within(payload, context.room().bytes());
    let codes = codes.map_err(|error| match error {
        RdbError::Footer => CommandError::text("ERR DUMP payload version or checksum are wrong"),
        RdbError::Format => CommandError::text("ERR given type is not a function"),
        RdbError::TooLarge => CommandError::OverBudget,
    })?;
    let mut libraries = Libraries::default();
    for code in codes {
        libraries.insert(read_library(context, &code)?, false)?;
        check_replacement(context, &libraries)?;
    }
    Ok(libraries)
}

fn check_replacement(context: &Context<'_>, new: &Libraries) -> Outcome {
    context.check_quota(
        Kind::Libraries,
        context.replicated.scripts.libraries.footprint(),
        new.footprint(),
    )
}

/// What FUNCTION RESTORE does with the existing libraries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestorePolicy {
    Flush,
    Append,
    Replace,
}

/// FUNCTION RESTORE. Restores either the whole payload or nothing.
pub(crate) fn restore(context: &mut Context<'_>, payload: &[u8], policy: RestorePolicy) -> Outcome {
    let restored = read_payload(context, payload)?;
    let mut all = match policy {
        RestorePolicy::Flush => Libraries::default(),
        RestorePolicy::Append | RestorePolicy::Replace => {
            context.replicated.scripts.libraries.clone()
        }
    };
    if policy == RestorePolicy::Replace {
        for library in restored.iter() {
            all.remove(library.name.as_bytes());
        }
    }
    for library in restored.iter() {
        all.insert(library.clone(), false)?;
    }
    check_replacement(context, &all)?;
    context.replicated.scripts.libraries = all;
    context.reply.ok();
    Ok(())
}

/// FUNCTION DUMP.
pub(crate) fn payload_of(libraries: &Libraries) -> Vec<u8> {
    let codes: Vec<_> = libraries.iter().map(|it| portable::for_redis(&it.code)).collect();
    rdb::dump_libraries(codes.iter().map(|code| &**code))
}
