//! Parses MIGRATE host port key|"" destination-db timeout `[COPY] [REPLACE] [AUTH password] [AUTH2
//! username password] [KEYS key...]`.

use std::collections::HashSet;
use std::time::Duration;

use super::{Arguments, Outcome, Wait, is_keyword};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::node::redis::export::migrate::{Migration, Stage, Target};
use crate::node::shared::contact::Credentials;

/// The timeout that Redis uses if the given one is 0 or negative.
const TIMEOUT_MS: i64 = 1000;

const KEY_AND_KEYS: CommandError = CommandError::text(
    "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
);

/// Runs either end of a MIGRATE.
pub(super) fn run(argv: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    match argv[0].eq_ignore_ascii_case(b"migrate") {
        true => migrate(&argv[1..]),
        false => Ok(restore_asking(&argv[1..])),
    }
}

/// RESTORE-ASKING, which MIGRATE sends from a node of Redis Cluster. A slot is never half moved
/// here, so there is nothing to ask for.
fn restore_asking(arguments: Arguments<'_, '_>) -> Outcome {
    let argv = [&b"restore"[..]].into_iter().chain(arguments.iter().copied());
    Outcome::ThroughLog(argv.map(<[u8]>::to_vec).collect())
}

/// Precondition: the arity has been checked.
pub(crate) fn migrate(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    let [host, port, key, database, timeout, options @ ..] = arguments else {
        return Err(CommandError::Syntax);
    };
    let (mut copies, mut replaces) = (false, false);
    let mut credentials = Credentials::default();
    let mut keys = vec![key.to_vec()];
    let text = |argument: &[u8]| String::from_utf8_lossy(argument).into_owned();
    let mut remaining = options;
    while let [argument, rest @ ..] = remaining {
        remaining = match rest {
            _ if is_keyword(argument, "COPY") => {
                copies = true;
                rest
            }
            _ if is_keyword(argument, "REPLACE") => {
                replaces = true;
                rest
            }
            [password, rest @ ..] if is_keyword(argument, "AUTH") => {
                (credentials.user, credentials.password) = (String::new(), text(password));
                rest
            }
            [user, password, rest @ ..] if is_keyword(argument, "AUTH2") => {
                (credentials.user, credentials.password) = (text(user), text(password));
                rest
            }
            _ if is_keyword(argument, "KEYS") => {
                if !key.is_empty() {
                    return Err(KEY_AND_KEYS);
                }
                keys = deduplicated(rest);
                &[]
            }
            _ => return Err(CommandError::Syntax),
        };
    }
    let timeout_ms = integer(timeout)?;
    let timeout_ms = if timeout_ms <= 0 { TIMEOUT_MS } else { timeout_ms };
    let target = Target {
        host: text(host),
        port: text(port),
        credentials,
        database: integer(database)?,
        timeout: Duration::from_millis(timeout_ms.unsigned_abs()),
    };
    let stage = Stage::Reading;
    let migration = Migration { target, keys, copies, replaces, stage };
    Ok(Outcome::Wait(Wait::Migrate(Box::new(migration))))
}

fn deduplicated(keys: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut seen = HashSet::new();
    keys.iter().filter(|key| seen.insert(**key)).map(|key| key.to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses the arguments of MIGRATE; `-` stands for an empty argument.
    fn parse(line: &str) -> Result<Migration, String> {
        let argv: Vec<&[u8]> = line
            .split(' ')
            .map(|argument| if argument == "-" { "" } else { argument }.as_bytes())
            .collect();
        match migrate(&argv) {
            Ok(Outcome::Wait(Wait::Migrate(migration))) => Ok(*migration),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error.to_string()),
        }
    }

    fn keys(migration: &Migration) -> Vec<&str> {
        migration.keys.iter().map(|key| std::str::from_utf8(key).unwrap()).collect()
    }

    #[test]
    fn options_may_come_in_any_order_and_keys_are_the_last() {
        let plain = parse("h 7 k 3 0").unwrap();
        let Target { host, port, credentials, database, timeout } = &plain.target;
        assert_eq!((host.as_str(), port.as_str(), *database), ("h", "7", 3));
        assert_eq!((credentials.command(), timeout.as_millis()), (None, 1000));
        assert_eq!((keys(&plain), plain.copies, plain.replaces), (vec!["k"], false, false));
        let full = parse("h 7 - 3 5 replace AUTH2 u p copy KEYS a KEYS b a copy").unwrap();
        assert_eq!(full.target.credentials.command(), Some(vec!["AUTH", "u", "p"]));
        assert_eq!(full.target.timeout.as_millis(), 5);
        assert_eq!(keys(&full), ["a", "KEYS", "b", "copy"], "each is sent once");
        assert!(full.copies && full.replaces);
        let auth = parse("h 7 - 3 -5 AUTH p KEYS").unwrap();
        assert_eq!(auth.target.credentials.command(), Some(vec!["AUTH", "p"]));
        assert_eq!((keys(&auth), auth.target.timeout.as_millis()), (vec![], 1000));
        assert_eq!(parse("h 7 - 3 1").map(|it| it.keys), Ok(vec![Vec::new()]));
    }

    #[test]
    fn errors_match_redis() {
        let syntax = "ERR syntax error";
        let integer = "ERR value is not an integer or out of range";
        let both = "ERR When using MIGRATE KEYS option, the key argument must be set to the empty \
                    string";
        let cases = [
            ("h 7 k 0 5 FOO", syntax),
            ("h 7 k x 5 FOO", syntax),
            ("h 7 k 0 5 AUTH", syntax),
            ("h 7 k 0 5 AUTH2 u", syntax),
            ("h 7 - 0 5 AUTH x AUTH2 y KEYS a", syntax),
            ("h 7 k x 5", integer),
            ("h 7 k 0 x", integer),
            ("h 7 k 0 5 KEYS a", both),
        ];
        for (line, text) in cases {
            assert_eq!(parse(line), Err(text.to_owned()), "{line}");
        }
    }
}
