//! Which keys a command can read or modify, judging only by its arguments.

use super::batch::{Arguments, Command};
use super::keys::{Begin, keys_of};
use super::{CommandSpec, Flags, Handler, Keys, SessionCommand, State, spec};

/// Whether a list of keys covers everything that a command does to the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// The command uses only the listed keys, in any database. It may unblock clients, though.
    Listed,
    /// The command may use any key, or state other than keys.
    Unknown,
}

/// Calls `list` with each key of the command.
#[inline]
pub(crate) fn reach<'a>(command: &Command<'a>, mut list: impl FnMut(&'a [u8])) -> Reach {
    let (spec, arguments) = (spec(command.id), &command.arguments);
    let has_one_key = spec.keys == Keys::FIRST && spec.key_specs.len() <= 1;
    if has_one_key && !exceeds_its_keys(spec) {
        arguments.first().into_iter().for_each(|key| list(key));
        return Reach::Listed;
    }
    // The commands of a transaction follow its EXEC in the batch.
    let is_exec = matches!(spec.handler, Handler::Session(SessionCommand::Exec));
    let subcommand = arguments.first().and_then(|name| spec.subcommand(name));
    let is_about_clients = subcommand.unwrap_or(spec).touches == Some(State::Clients);
    if is_exec || is_about_clients || spec.flags.contains(Flags::PUBSUB) {
        return Reach::Listed;
    }
    if spec.name == "raft.evict" {
        // An index, then pairs of database and key.
        arguments.iter().skip(2).step_by(2).for_each(|key| list(key));
        return Reach::Listed;
    }
    if spec.name == "raft.compress" && arguments.first().is_some_and(|it| *it == b"VALUES") {
        // A database and a dictionary, then pairs of key and frame.
        arguments.iter().skip(3).step_by(2).for_each(|key| list(key));
        return Reach::Listed;
    }
    let argv: Arguments<'a> = [spec.name.as_bytes()].iter().chain(arguments).copied().collect();
    let positions = keys_of(spec, &argv);
    if positions.is_empty() || exceeds_its_keys(subcommand.unwrap_or(spec)) {
        return Reach::Unknown;
    }
    positions.into_iter().for_each(|position| list(argv[position]));
    Reach::Listed
}

#[inline]
fn exceeds_its_keys(spec: &CommandSpec) -> bool {
    spec.runs_script()
        || spec.writes_by_pattern
        || spec.flags.intersects(Flags::TOUCHES_ARBITRARY_KEYS.union(Flags::ADMIN))
        || spec.key_specs.iter().any(|it| it.begin == Begin::Unknown)
}
