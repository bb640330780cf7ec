//! Logs connections that fail TLS or peer authentication, with a rate limit that no caller can
//! defeat.

use std::io::ErrorKind::{BrokenPipe, ConnectionReset};
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use crate::base::limits::{RECENT_WARNINGS_MAX, WARNING_INTERVAL_MS};
use crate::net::ring::Failure;
use crate::numbers::Millis;
use crate::tls::{Port, Refusal};

/// A node also closes a connection during the handshake when it becomes a member, exits, or finds
/// that both sides have dialed. Only this many of those from one host are worth a warning.
const CLOSED_TO_WARN: u32 = 4;

/// The lines logged in the last [`WARNING_INTERVAL_MS`]. Within that window, duplicates are
/// suppressed and at most [`RECENT_WARNINGS_MAX`] different lines are logged.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<Vec<Logged>>);

struct Logged {
    host: Option<IpAddr>,
    reason: String,
    at_ms: Millis,
    count: u32,
}

impl Refusals {
    pub(crate) fn log(&self, failure: &Failure, now_ms: Millis) {
        if let Some((level, line)) = self.line(failure, now_ms) {
            log::log!(level, "{line}");
        }
    }

    /// How often this failure has happened in its window; `None` if there are too many others.
    fn count(&self, failure: &Failure, now_ms: Millis) -> Option<u32> {
        let (host, reason) = (failure.peer.map(|peer| peer.ip()), failure.to_string());
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|it| now_ms.saturating_sub(it.at_ms) < WARNING_INTERVAL_MS);
        if let Some(same) = logged.iter_mut().find(|it| it.host == host && it.reason == reason) {
            same.count = same.count.saturating_add(1);
            return Some(same.count);
        }
        (logged.len() < RECENT_WARNINGS_MAX).then(|| {
            logged.push(Logged { host, reason, at_ms: now_ms, count: 1 });
            1
        })
    }

    fn line(&self, failure: &Failure, now_ms: Millis) -> Option<(log::Level, String)> {
        let is_closed = match &failure.refusal {
            Refusal::Io(error) => matches!(error.kind(), ConnectionReset | BrokenPipe),
            refusal => matches!(refusal, Refusal::Closed),
        };
        let may_be_routine = is_closed && matches!(failure.port, None | Some(Port::Cluster));
        let level = match (self.count(failure, now_ms)?, may_be_routine) {
            (1, true) => log::Level::Info,
            (1, false) | (CLOSED_TO_WARN, true) => log::Level::Warn,
            _ => return None,
        };
        let reason = failure.to_string();
        let peer = failure.peer.map_or("nowhere".to_owned(), |peer| peer.to_string());
        let line = match failure.port {
            None => format!("cannot establish a secure connection to the node at {peer}: {reason}"),
            Some(Port::Cluster) => format!("refusing {peer} at the cluster port: {reason}"),
            Some(Port::Plain | Port::Tls) => format!("refusing {peer} at a client port: {reason}"),
        };
        Some((level, line))
    }
}

#[test]
fn a_flood_fills_no_log() {
    let refusals = Refusals::default();
    let line = |host: u32, port, now_ms| {
        let (peer, refusal) = (Some((host.to_be_bytes(), port).into()), Refusal::Late);
        let failure = Failure { refusal, peer, port: Some(Port::Tls), claims_node: false };
        refusals.line(&failure, now_ms).map(|(_, line)| line)
    };
    let first = "refusing 0.0.0.1:7 at a client port: the TLS handshake timed out";
    assert_eq!(line(1, 7, 0).as_deref(), Some(first));
    assert_eq!(line(1, 8, 1), None);
    assert_eq!((2..10_000).filter_map(|host| line(host, 7, 1)).count(), RECENT_WARNINGS_MAX - 1);
    assert_eq!(line(1, 7, WARNING_INTERVAL_MS).as_deref(), Some(first));
}

#[test]
fn a_peer_that_closes_during_the_handshake_is_a_warning_only_if_it_keeps_doing_so() {
    let refusals = Refusals::default();
    let failure = Failure { refusal: Refusal::Closed, peer: None, port: None, claims_node: false };
    let levels = [0, 1, 2, 3, 4].map(|now_ms| refusals.line(&failure, now_ms).map(|it| it.0));
    assert_eq!(levels, [Some(log::Level::Info), None, None, Some(log::Level::Warn), None]);
}
