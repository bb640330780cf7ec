//! Redacts secrets from a command's arguments, and quotes arguments for display.

use std::borrow::Cow;
use std::io::Write;

use crate::config::is_secret;

const REDACTED: &[u8] = b"(redacted)";

fn is(argument: &[u8], name: &str) -> bool {
    argument.eq_ignore_ascii_case(name.as_bytes())
}

/// Returns the arguments with secrets redacted.
pub(crate) fn shown<'a>(arguments: &[&'a [u8]]) -> Vec<Cow<'a, [u8]>> {
    let mut shown: Vec<Cow<'a, [u8]>> =
        arguments.iter().map(|argument| Cow::Borrowed(*argument)).collect();
    let mut redact = |positions: std::ops::Range<usize>| {
        for position in positions {
            if let Some(argument) = shown.get_mut(position) {
                *argument = Cow::Borrowed(REDACTED);
            }
        }
    };
    match arguments {
        [name, ..] if is(name, "auth") => redact(1..arguments.len()),
        [name, ..] if is(name, "hello") => {
            if let Some(at) = arguments.iter().skip(2).position(|argument| is(argument, "auth")) {
                redact(at + 3..at + 5);
            }
        }
        [name, subcommand, ..] if is(name, "acl") && is(subcommand, "setuser") => {
            redact(2..arguments.len());
        }
        [name, subcommand, ..] if is(name, "config") && is(subcommand, "set") => {
            for at in (2..arguments.len()).step_by(2) {
                if is_secret(arguments[at]) {
                    redact(at + 1..at + 2);
                }
            }
        }
        // REPLICAOF is written to the Raft log as this command.
        [name, subcommand, ..] if is(name, "raft.import") => {
            redact(if is(subcommand, "follow") { 4..6 } else { 2..arguments.len() });
        }
        [name, ..] if is(name, "raft.probe") => redact(2..4),
        // Binary data, which may hold users and values.
        [name, ..] if is(name, "raft.shard") || is(name, "raft.compress") => {
            redact(2..arguments.len())
        }
        [name, ..] if is(name, "migrate") => {
            for (at, argument) in arguments.iter().enumerate().skip(6) {
                match argument {
                    argument if is(argument, "auth") => redact(at + 1..at + 2),
                    argument if is(argument, "auth2") => redact(at + 1..at + 3),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    shown
}

/// Writes an argument in double quotes, as MONITOR does. Bytes other than printable ASCII are
/// escaped.
pub(crate) fn quote(argument: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in argument {
        match byte {
            b'\\' | b'"' => out.extend_from_slice(&[b'\\', *byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x07 => out.extend_from_slice(b"\\a"),
            0x08 => out.extend_from_slice(b"\\b"),
            b' '..=b'~' => out.push(*byte),
            _ => write!(out, "\\x{byte:02x}").expect("invariant: writing to a Vec cannot fail"),
        }
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let cases = [
            ("auth pw", "auth #"),
            ("AUTH user pw", "AUTH # #"),
            ("hello 3 AUTH user pw SETNAME n", "hello 3 AUTH # # SETNAME n"),
            ("hello 3 setname auth", "hello 3 setname auth"),
            ("config set requirepass pw timeout 0", "config set requirepass # timeout 0"),
            ("CONFIG SET timeout 0 MasterAuth pw", "CONFIG SET timeout 0 MasterAuth #"),
            ("acl setuser joe on >pw", "acl setuser # # #"),
            ("migrate h 1 k 0 9 auth pw", "migrate h 1 k 0 9 auth #"),
            ("migrate h 1 k 0 9 copy auth2 u pw keys k", "migrate h 1 k 0 9 copy auth2 # # keys k"),
            ("raft.import follow h 1 u pw", "raft.import follow h 1 # #"),
            ("raft.import credentials u pw", "raft.import credentials # #"),
            ("raft.probe 7 u pw h:1", "raft.probe 7 # # h:1"),
            ("raft.import stop", "raft.import stop"),
            ("RAFT.SHARD APPLY request", "RAFT.SHARD APPLY #"),
            ("raft.compress DICTIONARY 0 7 bytes", "raft.compress DICTIONARY # # #"),
            ("set auth pw", "set auth pw"),
            ("auth", "auth"),
            ("hello 3 auth", "hello 3 auth"),
        ];
        for (line, expected) in cases {
            let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let shown = shown(&arguments).join(&b' ');
            assert_eq!(String::from_utf8(shown).unwrap(), expected.replace('#', "(redacted)"));
        }
    }

    #[test]
    fn arguments_are_quoted_as_in_redis() {
        let mut out = Vec::new();
        quote(b"a\x01b\"\\\n\r\t\x07\x08 ~\x7f\xc3", &mut out);
        assert_eq!(out, br#""a\x01b\"\\\n\r\t\a\b ~\x7f\xc3""#);
    }
}
