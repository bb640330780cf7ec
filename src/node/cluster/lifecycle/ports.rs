//! Retries binding a port that is still in use, up to a timeout.
//!
//! The kernel frees the ports of a killed node only after reclaiming its memory, which can take
//! seconds. A port in the ephemeral range may also be held by an outgoing connection, and then by
//! its TIME_WAIT state for a minute.

use std::time::{Duration, Instant};

use super::preflight::PreflightError;
use crate::node::host::signals::Signals;
use crate::node::host::tcp_table::tables;

/// How long to wait for a port that another process listens on.
const LISTENER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for a port that a connection holds: TIME_WAIT plus a margin.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(65);

const PAUSE: Duration = Duration::from_millis(100);

/// Calls `listen` again while the port is in use and may still become free.
pub(crate) fn listen_with_retry<T>(
    mut listen: impl FnMut() -> Result<T, PreflightError>,
) -> Result<T, PreflightError> {
    let mut result = listen();
    let Err(PreflightError::PortInUse { role, port }) = &result else { return result };
    let timeout = if is_listened_on(*port) { LISTENER_TIMEOUT } else { CONNECTION_TIMEOUT };
    let (name, seconds) = (role.name(), timeout.as_secs());
    let failed = |source| PreflightError::SystemCall { call: "wait for signals", source };
    let signals = Signals::of_stop().map_err(failed)?;
    log::warn!("{name} {port} is in use; trying again for {seconds} s");
    let deadline = Instant::now() + timeout;
    while matches!(result, Err(PreflightError::PortInUse { .. })) && Instant::now() < deadline {
        signals.wait(PAUSE).map_err(failed)?;
        if signals.stop_requested() {
            return Err(PreflightError::Stopped);
        }
        result = listen();
    }
    result
}

/// Whether the port is held by a listener rather than by a connection, according to `/proc`.
fn is_listened_on(port: u16) -> bool {
    let lists = tables();
    let is_hidden = lists.iter().all(Result::is_err);
    is_hidden || lists.iter().flatten().any(|list| lists_listener(list, port))
}

/// A line is `number: address:port address:port state ...` in hexadecimal digits.
fn lists_listener(list: &str, port: u16) -> bool {
    const LISTEN: &str = "0A";
    let end = format!(":{port:04X}");
    list.lines().any(|line| {
        let words: Vec<&str> = line.split_whitespace().take(4).collect();
        matches!(words[..], [_, local, _, LISTEN] if local.ends_with(&end))
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::node::cluster::lifecycle::preflight::PortRole;

    fn in_use() -> PreflightError {
        PreflightError::PortInUse { role: PortRole::Client, port: 1 }
    }

    #[test]
    fn the_owner_of_a_port_is_identified() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert!(is_listened_on(address.port()));
        let connection = TcpStream::connect(address).unwrap();
        assert!(!is_listened_on(connection.local_addr().unwrap().port()));
    }

    #[test]
    fn only_a_port_in_use_is_tried_again() {
        let mut results = vec![Ok(7), Err(in_use()), Err(in_use())];
        assert_eq!(listen_with_retry(|| results.pop().unwrap()).unwrap(), 7);
        let mut results = vec![Ok(7), Err(PreflightError::NoAddress)];
        let result = listen_with_retry(|| results.pop().unwrap());
        assert!(matches!(result, Err(PreflightError::NoAddress)));
    }
}
