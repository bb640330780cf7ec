//! Decides how a recorded command is replayed, with the server's command table. PURE.

use mayfly::engine::command::Flags;
use mayfly::engine::command::table::{lookup, resolve, spec};

/// Commands that are skipped even without the `admin` flag.
#[rustfmt::skip]
const SKIPPED: &[&str] = &[
    // They administer the server, delete whole databases, or reach other servers.
    "ACL", "CLUSTER", "CONFIG", "DEBUG", "FLUSHALL", "FLUSHDB", "FUNCTION DELETE", "FUNCTION FLUSH",
    "FUNCTION KILL", "FUNCTION RESTORE", "MEMORY PURGE", "MIGRATE", "MODULE", "SCRIPT DEBUG",
    "SCRIPT FLUSH", "SCRIPT KILL", "SENTINEL", "SFLUSH", "SWAPDB", "TRIMSLOTS",
    // The generator sets up its own connections.
    "ASKING", "AUTH", "CLIENT", "HELLO", "QUIT", "READONLY", "READWRITE", "RESET", "SELECT",
    // After these, replies no longer match requests one to one.
    "PSUBSCRIBE", "PUNSUBSCRIBE", "SSUBSCRIBE", "SUBSCRIBE", "SUNSUBSCRIBE", "UNSUBSCRIBE",
];

/// The names under which skipped scripts are reported.
pub const SCRIPT_COMMANDS: &str = "issued by scripts";
pub const UNKNOWN_SCRIPTS: &str = "calls of unknown scripts";

/// Follows the name of a command whose requests fail because the recording lacks their setup.
pub const WITHOUT_SETUP: &str = "for missing keys, groups or functions";

/// How the errors of those requests start.
const MISSING: [&str; 5] = [
    "ERR Function not found",
    "ERR index out of range",
    "ERR no such key",
    "ERR The XGROUP subcommand requires the key to exist",
    "NOGROUP ",
];

const NAME_BYTES_MAX: usize = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Ordinary,
    /// It may wait for another client, unless it is in a transaction.
    Blocking,
    Multi,
    /// EXEC or DISCARD.
    End,
    Skipped,
}

/// The name under which a command is reported, and its kind. An unknown command is sent, so that
/// the report shows whether the server has it. Precondition: `arguments` has the name.
pub fn classify(arguments: &[&[u8]]) -> (String, Kind) {
    let printable = |byte: &u8| if byte.is_ascii_graphic() { char::from(*byte) } else { '?' };
    let mut name: String = arguments[0].iter().take(NAME_BYTES_MAX).map(printable).collect();
    name.make_ascii_uppercase();
    let mut command = lookup(arguments[0]).map(spec);
    if let Some(parent) = command.filter(|it| !it.subcommands.is_empty() && arguments.len() > 1)
        && !SKIPPED.contains(&&name[..])
    {
        name.push(' ');
        name.extend(arguments[1].iter().take(NAME_BYTES_MAX).map(printable));
        name.make_ascii_uppercase();
        command = Some(resolve(parent, &arguments[1..]).map_or(parent, |it| it.0));
    }
    let kind = match &name[..] {
        "MULTI" => Kind::Multi,
        "EXEC" | "DISCARD" => Kind::End,
        name if SKIPPED.contains(&name) || name.starts_with("RAFT.") => Kind::Skipped,
        _ if command.is_some_and(|it| it.flags.contains(Flags::ADMIN)) => Kind::Skipped,
        _ if command.is_some_and(|it| it.may_block(arguments)) => Kind::Blocking,
        _ => Kind::Ordinary,
    };
    (name, kind)
}

/// `name` is from [`classify`].
pub fn calls_script(name: &str) -> bool {
    name.starts_with("EVAL") || name.starts_with("FCALL")
}

pub fn is_about_missing_setup(error: &[u8]) -> bool {
    MISSING.iter().any(|start| error.starts_with(start.as_bytes()))
}
