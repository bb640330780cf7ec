//! `supervised systemd`: notifies the service manager when the node is ready.
//!
//! Ready means that PING returns PONG, so `systemctl restart` returns when the next node may be
//! restarted. Shutdown is not announced, because a node may restart under the same process id, and
//! systemd would then kill it.

use std::ffi::{OsStr, OsString};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;
use std::{env, io, thread};

use crate::node::runtime::settings::SharedSettings;
use crate::node::runtime::shared::Shared;
use crate::node::runtime::state::NodeState;
use crate::sys;

/// How often readiness is polled during startup.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The notification socket, if the node should notify systemd.
fn manager(settings: &SharedSettings) -> Option<OsString> {
    let is_asked = matches!(settings.get("supervised").as_str(), "systemd" | "auto");
    env::var_os("NOTIFY_SOCKET").filter(|_| is_asked)
}

/// The value of `process_supervised` in INFO.
pub fn name(settings: &SharedSettings) -> &'static str {
    if manager(settings).is_some() { "systemd" } else { "no" }
}

/// Starts the thread that waits until the node is ready, if there is a manager.
pub fn begin(shared: &Arc<Shared>, settings: &SharedSettings) -> io::Result<()> {
    let Some(socket) = manager(settings) else {
        match settings.get("supervised").as_str() {
            "systemd" => log::warn!("systemd supervision requested, but NOTIFY_SOCKET not found"),
            "upstart" => {
                log::warn!("ignoring the value of supervised: only systemd is supported")
            }
            _ => {}
        }
        return Ok(());
    };
    let shared = Arc::clone(shared);
    let work = move || {
        while shared.ping_refusal().is_some() {
            thread::sleep(POLL_INTERVAL);
        }
        let has_given_up = matches!(shared.state(), NodeState::Stopping | NodeState::Stopped);
        if !has_given_up && let Err(error) = tell_ready(&socket) {
            log::warn!("cannot notify systemd at {}: {error}", socket.display());
        }
    };
    sys::spawn("supervised", work).map(drop)
}

fn tell_ready(socket: &OsStr) -> io::Result<()> {
    let address = match socket.as_encoded_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let notice = b"STATUS=Ready to accept connections\nREADY=1\n";
    UnixDatagram::unbound()?.send_to_addr(notice, &address).map(drop)
}
