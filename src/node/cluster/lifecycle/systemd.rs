//! `supervised systemd`: notifies the service manager when the node is ready.
//!
//! Ready means that PING returns PONG, so `systemctl restart` returns when the next node may be
//! restarted. Shutdown is not announced, because a node may restart under the same process id, and
//! systemd would then kill it.
//!
//! While the node loads data, it keeps extending the start timeout, which would otherwise kill
//! every attempt to load a large dataset. A node that makes no progress still times out.
//! Likewise, it extends the stop timeout while a replacement makes progress. That needs only the
//! unit's `NotifyAccess`, because a kill at that point can lose all data.

use std::ffi::{OsStr, OsString};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{env, io, thread};

use crate::node::shared::Shared;
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::status::state::NodeState;
use crate::sys;

/// How often readiness is polled during startup.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The shortest time between two extensions of a timeout.
pub(super) const EXTENSION_INTERVAL: Duration = Duration::from_secs(1);

/// Each extension is as long as systemd's default start timeout.
const LOADING: &str = "STATUS=Loading data\nEXTEND_TIMEOUT_USEC=90000000\n";
const READY: &str = "STATUS=Ready to accept connections\nREADY=1\n";

/// The notification socket, if the node should notify systemd.
fn manager(settings: &SharedSettings) -> Option<OsString> {
    let is_asked = matches!(settings.get("supervised").as_str(), "systemd" | "auto");
    env::var_os("NOTIFY_SOCKET").filter(|_| is_asked)
}

/// The value of `process_supervised` in INFO.
pub(crate) fn name(settings: &SharedSettings) -> &'static str {
    if manager(settings).is_some() { "systemd" } else { "no" }
}

/// Starts the thread that waits until the node is ready, if there is a manager.
pub(crate) fn begin(shared: &Arc<Shared>, settings: &SharedSettings) -> io::Result<()> {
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
    sys::spawn("supervised", move || report_startup(&shared, &socket)).map(drop)
}

fn report_startup(shared: &Shared, socket: &OsStr) {
    let (mut reported, mut due) = ([0; 3], Instant::now());
    while shared.ping_refusal().is_some() {
        let progress = [
            &shared.raft.snapshot_chunks_read,
            &shared.jobs.importing.transfer.read_bytes,
            &shared.apply.applied_index,
        ]
        .map(|counter| counter.load(Relaxed));
        if progress != reported && Instant::now() >= due {
            (reported, due) = (progress, Instant::now() + EXTENSION_INTERVAL);
            if let Err(error) = notify(socket, LOADING) {
                log::debug!("cannot extend systemd's start timeout: {error}");
            }
        }
        thread::sleep(POLL_INTERVAL);
    }
    let is_stopping = matches!(shared.lifecycle.state(), NodeState::Stopping | NodeState::Stopped);
    if !is_stopping && let Err(error) = notify(socket, READY) {
        log::warn!("cannot notify systemd at {}: {error}", socket.display());
    }
}

/// Asks the service manager, if there is one, not to kill this process within `time`.
pub(super) fn extend_stop_timeout(time: Duration) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET") else { return };
    let notice = format!(
        "STATUS=Waiting for a replacement to copy the data\nEXTEND_TIMEOUT_USEC={}\n",
        time.as_micros()
    );
    if let Err(error) = notify(&socket, &notice) {
        log::debug!("cannot extend systemd's stop timeout: {error}");
    }
}

fn notify(socket: &OsStr, notice: &str) -> io::Result<()> {
    let address = match socket.as_encoded_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    // A manager that does not read must not block a shutdown.
    sender.set_write_timeout(Some(EXTENSION_INTERVAL))?;
    sender.send_to_addr(notice.as_bytes(), &address).map(drop)
}

#[test]
fn the_start_timeout_is_extended_only_while_data_arrives() {
    let shared = Arc::new(Shared::new(crate::node::shared::identity::Identity::for_test()));
    shared.lifecycle.set_state(NodeState::Joining);
    let name = format!("mayfly-systemd-{:x}", crate::node::shared::random_id());
    let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    manager.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let next_notice = || {
        let mut notice = [0; 128];
        let len = manager.recv(&mut notice).unwrap();
        String::from_utf8_lossy(&notice[..len]).into_owned()
    };
    let node = Arc::clone(&shared);
    let report = move || report_startup(&node, OsStr::new(&format!("@{name}")));
    sys::spawn("supervised", report).unwrap();
    for counter in [&shared.raft.snapshot_chunks_read, &shared.jobs.importing.transfer.read_bytes] {
        counter.fetch_add(1, Relaxed);
        assert_eq!(next_notice(), LOADING);
    }
    thread::sleep(EXTENSION_INTERVAL + 2 * POLL_INTERVAL);
    shared.lifecycle.set_state(NodeState::Up);
    assert_eq!(next_notice(), READY);
}
