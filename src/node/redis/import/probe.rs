//! RAFT.PROBE: tries this node's own connection to a source, before `mayfly import` changes
//! anything. Connecting blocks, so a thread does it, and the tool repeats the command until the
//! result is there.

use std::sync::PoisonError;
use std::task::Poll;
use std::time::Duration;

use super::topology::{Access, SourceError};
use crate::base::error_code::ErrorCode;
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::status::importing::Importing;
use crate::sys;

/// At this many, a new probe replaces a result that nobody has fetched, or else waits.
const PROBES_MAX: usize = 4;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the probe with this id, or takes its result.
pub(crate) fn poll(
    importing: &Importing,
    settings: &SharedSettings,
    id: i64,
    [user, password]: [&[u8]; 2],
    addresses: Vec<String>,
) -> Poll<Result<(), String>> {
    let mut probes = importing.probes.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(at) = probes.iter().position(|it| it.0 == id) {
        if !probes[at].1.is_finished() {
            return Poll::Pending;
        }
        return Poll::Ready(
            probes.remove(at).1.join().expect("invariant: a panic ends the process"),
        );
    }
    if probes.len() >= PROBES_MAX {
        let Some(at) = probes.iter().position(|it| it.1.is_finished()) else {
            return Poll::Pending;
        };
        probes.remove(at);
    }
    let tls = settings.locks().keys().for_replication().cloned();
    let access = Access { user: user.to_vec(), password: password.to_vec(), tls, timeout: TIMEOUT };
    let work =
        move || addresses.iter().try_for_each(|it| probe(&access, it).map_err(|it| it.message));
    match sys::spawn("probe", work) {
        Ok(thread) => probes.push((id, thread)),
        Err(error) => return Poll::Ready(Err(format!("cannot start a thread: {error}"))),
    }
    Poll::Pending
}

/// Stops short of PSYNC, which would make the source fork.
fn probe(access: &Access, address: &str) -> Result<(), SourceError> {
    match access.connect(address)?.call(&[b"REPLCONF", b"capa", b"eof"]) {
        // Like the handshake, it accepts a source that lacks the command or the option.
        Err(why) if why.code == Some(ErrorCode::UnknownCommand) => Ok(()),
        Err(why) if why.message.contains("REPLCONF option") => Ok(()),
        outcome => outcome.map(drop),
    }
}
