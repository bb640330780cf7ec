//! The commands and options of the references that Mayfly does not have.

/// The start of the summary of a command that always replies with an error.
pub const REFUSED: &str = "Not supported";

/// A command that is not in the command table.
pub struct Command {
    pub name: &'static str,
    pub group: &'static str,
    pub since: &'static str,
    /// `no` (unknown), `refused` (always an error) or `Sentinel port`.
    pub status: &'static str,
}

/// An option that a supported command lacks.
pub struct CommandOption {
    pub command: &'static str,
    pub token: &'static str,
    pub reason: &'static str,
}

pub fn commands() -> impl Iterator<Item = Command> {
    include_str!("missing_commands.tsv").lines().map(|line| {
        let [name, group, since, status] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("missing_commands.tsv: expected four columns: {line}");
        };
        Command { name, group, since, status }
    })
}

pub fn options() -> impl Iterator<Item = CommandOption> {
    let lines = include_str!("missing_options.txt").lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| {
        let parts = line.split_once(": ").and_then(|(it, why)| Some((it.split_once(' ')?, why)));
        let Some(((command, token), reason)) = parts else {
            panic!("missing_options.txt: expected `command TOKEN: reason`: {line}");
        };
        CommandOption { command, token, reason }
    })
}
