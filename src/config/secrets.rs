//! Identifies directives that hold secrets, and hides all secrets from the process list.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::sync::OnceLock;

use super::directives::{DIRECTIVES, find};
use crate::base::address;
use crate::sys;

static GIVEN: OnceLock<Vec<OsString>> = OnceLock::new();

/// Whether the value of a directive is, or can contain, a password.
pub(crate) fn is_secret(name: &[u8]) -> bool {
    let directive = std::str::from_utf8(name).ok().and_then(find);
    directive.map(|index| DIRECTIVES[index].name).is_some_and(|name| {
        ["pass", "password", "secret"].iter().any(|end| name.ends_with(end))
            || ["masterauth", "masteruser", "loadmodule"].contains(&name)
    })
}

/// The value of a directive as an error may show it.
pub(super) fn shown<'a>(name: &str, value: &'a str) -> &'a str {
    let has_login = address::userinfo(value.as_bytes()).is_some();
    if has_login || is_secret(name.as_bytes()) { "***" } else { value }
}

/// The original command line. The first call overwrites the secrets in the copy that `ps` shows.
///
/// Precondition: the first call comes before there is a second thread.
pub(crate) fn command_line() -> &'static [OsString] {
    GIVEN.get_or_init(|| {
        let given: Vec<OsString> = std::env::args_os().collect();
        let words: Vec<&[u8]> = given.iter().map(|word| word.as_bytes()).collect();
        let (before, after) = (words.join(&0), concealed(&words).join(&0));
        if before != after {
            // SAFETY: this runs once, at the start of `main`, when there is no other thread.
            unsafe { sys::overwrite_command_line(&before, &after) };
        }
        given
    })
}

/// Like [`command_line`], but safe on any thread: it is empty until that has been called.
pub(crate) fn given_arguments() -> &'static [OsString] {
    GIVEN.get().map_or(&[], Vec::as_slice)
}

/// The arguments, with each byte of a secret replaced by `*`.
fn concealed(words: &[&[u8]]) -> Vec<Vec<u8>> {
    // How many of the next arguments are secret. A new option resets it.
    let mut values = 0;
    let conceal = |word: &&[u8]| {
        let mut shown = word.to_vec();
        if let Some(option) = word.strip_prefix(b"--") {
            let name = option.split(|byte| *byte == b'=').next().unwrap_or_default();
            values = match shown.get_mut("--=".len() + name.len()..) {
                _ if !is_secret(name) && name != b"pass" && name != b"source-pass" => 0,
                Some(value) => {
                    value.fill(b'*');
                    0
                }
                None if name == b"loadmodule" => usize::MAX,
                None => 1,
            };
        } else if values > 0 {
            values -= 1;
            shown.fill(b'*');
        } else if *word == b"-a" {
            values = 1;
        }
        shown[address::userinfo(word).unwrap_or_default()].fill(b'*');
        shown
    };
    words.iter().map(conceal).collect()
}

#[test]
fn only_secrets_are_concealed() {
    for (given, expected) in [
        ("node --requirepass abc a.conf --port 7", "node --requirepass *** a.conf --port 7"),
        (
            "--cluster-secret=a=c x --tls-key-file-pass=",
            "--cluster-secret=*** x --tls-key-file-pass=",
        ),
        ("--raft.cluster-password ab --init", "--raft.cluster-password ** --init"),
        ("--loadmodule a.so k v --name n", "--loadmodule **** * * --name n"),
        ("-u redis://a:b@c --address=rediss://:@/@h", "-u redis://***@c --address=rediss://***@h"),
        ("-a b --pass c --source-pass=d redis://e", "-a * --pass * --source-pass=* redis://e"),
        ("-u redis://a?password=b@c", "-u redis://**************"),
        ("--cluster-secret-file path -- x", "--cluster-secret-file path -- x"),
    ] {
        let words: Vec<&[u8]> = given.split(' ').map(str::as_bytes).collect();
        assert_eq!(concealed(&words).join(&b' '), expected.as_bytes(), "{given}");
    }
}
