//! Finds the databases that a server's INFO leaves out. A proxy may have no keyspace section, and
//! Kvrocks reports the result of its last count, which is 0 until someone asks for one.

use super::source::{Primary, READER_RULES, Server, Source};
use super::store::{KeyCount, KeyCounts, number};
use crate::base::error_code::ErrorCode;
use crate::cli::job::console::Console;
use crate::cli::job::{Error, Result};
use crate::client::{Reply, encode};
use crate::engine::base::settings::DATABASES_MAX;
use crate::node::redis::import::sample::{Sampled, scan};

/// No server has this database, so one that accepts it ignores SELECT.
const IMPOSSIBLE_DATABASE: u64 = i32::MAX as u64;

/// Fills in [`Primary::unlisted`].
pub(crate) fn complete(console: &Console<'_>, source: &mut Source, all: &mut [Primary]) -> Result {
    for primary in all {
        primary.unlisted = unlisted(&mut source.server(console, primary), primary)?;
    }
    Ok(())
}

fn unlisted(server: &mut Server<'_>, primary: &Primary) -> Result<KeyCounts> {
    let mut counts = KeyCounts::new();
    // Going one beyond the cluster's limit lets the preflight refuse that database.
    let last =
        if refusal(server, IMPOSSIBLE_DATABASE)?.is_some() { DATABASES_MAX as u64 } else { 0 };
    let is_listed = |database: &u64| primary.listed.iter().any(|it| it.contains_key(database));
    for database in (0..=last).filter(|it| !is_listed(it)) {
        if let Some(why) = refusal(server, database)? {
            let code = ErrorCode::of(&why);
            let is_absent =
                database > 0 && matches!(code, ErrorCode::Other | ErrorCode::UnknownCommand);
            if is_absent || primary.listed.is_some() {
                break;
            }
            return Err(Error::Failed(format!(
                "the source's INFO has no key counts, and database {database} cannot be scanned: \
                 {why}; its user needs {READER_RULES}"
            )));
        }
        let all = count(server, primary, database)?;
        counts.extend((all > 0).then_some((database, KeyCount { all, persistent: 0 })));
    }
    Ok(counts)
}

/// Why a database cannot be selected or scanned.
fn refusal(server: &mut Server<'_>, database: u64) -> Result<Option<String>> {
    let reply = server.ask(database, &[encode(&[b"SCAN", b"0"])])?.remove(0);
    Ok(if let Reply::Error(why) = reply { Some(why) } else { None })
}

fn count(server: &mut Server<'_>, primary: &Primary, database: u64) -> Result<u64> {
    let size =
        |it: &mut Server<'_>| it.ask(database, &[encode(&[b"DBSIZE"])]).map(|it| number(&it[0]));
    let (before, mut count) = (size(server)?, 0);
    scan(server, database, usize::MAX, &mut |_, keys| {
        count += keys.len() as u64;
        Ok(())
    })?;
    // A proxy may scan only one of its servers. The margin is for keys that come and go meanwhile.
    let is_only_count = primary.listed.is_none() && !primary.is_kvrocks();
    match before.min(size(server)?) {
        Some(size) if is_only_count && count < size - size / 10 => Err(Error::Failed(format!(
            "SCAN finds only {count} of the {size} keys in database {database} of the source; \
             import from the servers behind it, or from their RDB files"
        ))),
        _ => Ok(count),
    }
}
