//! Logs connections that fail TLS or peer authentication, with a rate limit that no caller can
//! defeat.

use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use crate::limits::{RECENT_WARNINGS_MAX, WARNING_INTERVAL_MS};
use crate::net::ring::Failure;
use crate::numbers::Millis;
use crate::tls::Port;

/// The host, reason and time of the lines logged in the last [`WARNING_INTERVAL_MS`]. Within that
/// window, duplicates are suppressed and at most [`RECENT_WARNINGS_MAX`] lines are logged.
#[derive(Default)]
pub struct Refusals(Mutex<Vec<(Option<IpAddr>, String, Millis)>>);

impl Refusals {
    pub fn log(&self, failure: &Failure, now_ms: Millis) {
        if let Some(line) = self.line(failure, now_ms) {
            log::warn!("{line}");
        }
    }

    fn line(&self, failure: &Failure, now_ms: Millis) -> Option<String> {
        let (host, reason) = (failure.peer.map(|peer| peer.ip()), failure.to_string());
        let mut said = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        said.retain(|(.., said_ms)| now_ms.saturating_sub(*said_ms) < WARNING_INTERVAL_MS);
        let is_said = said.iter().any(|said| (said.0, &said.1) == (host, &reason));
        if is_said || said.len() == RECENT_WARNINGS_MAX {
            return None;
        }
        let peer = failure.peer.map_or("nowhere".to_owned(), |peer| peer.to_string());
        let line = match failure.port {
            None => format!("cannot establish a secure connection to the node at {peer}: {reason}"),
            Some(Port::Cluster) => format!("refusing {peer} at the cluster port: {reason}"),
            Some(Port::Plain | Port::Tls) => format!("refusing {peer} at a client port: {reason}"),
        };
        said.push((host, reason, now_ms));
        Some(line)
    }
}

#[test]
fn a_flood_fills_no_log() {
    let refusals = Refusals::default();
    let line = |host: u32, port, now_ms| {
        let (peer, refusal) = (Some((host.to_be_bytes(), port).into()), crate::tls::Refusal::Late);
        refusals.line(&Failure { refusal, peer, port: Some(Port::Tls), claims_node: false }, now_ms)
    };
    let first = "refusing 0.0.0.1:7 at a client port: the TLS handshake timed out";
    assert_eq!(line(1, 7, 0).as_deref(), Some(first));
    assert_eq!(line(1, 8, 1), None);
    assert_eq!((2..10_000).filter_map(|host| line(host, 7, 1)).count(), RECENT_WARNINGS_MAX - 1);
    assert_eq!(line(1, 7, WARNING_INTERVAL_MS).as_deref(), Some(first));
}
