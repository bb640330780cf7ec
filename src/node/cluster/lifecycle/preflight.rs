//! Startup checks, which run before the first thread starts: file limits, CPUs, memory and
//! addresses.
//!
//! A fatal problem stops the node here, with one line that says what to do. If an optional feature
//! is missing, the node starts anyway and logs the cost. The listening sockets opened here are
//! handed to the node, so no other process can take a port in between.

use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::process::parent_id;
use std::thread;
use std::time::Duration;

use rustix::io::Errno;
use socket2::Socket;

use super::ports::listen_with_retry;
use crate::base::limits::{RESERVE_CANDIDATES_MAX, RESERVED_CLIENTS_MAX};
use crate::config::{AccessError, BindAddress, HttpPort, NodeConfig, Presence, SystemCheck};
use crate::engine::base::pools::Pools;
use crate::logging;
use crate::net::ring::{self, Interface, Io, NoUring};
use crate::net::{socket, unix};
use crate::node::host::cpu;
use crate::node::host::placement::{self, Layout, PlacementError};
use crate::node::host::predecessor;
use crate::node::host::system_check::{self, Finding};
use crate::node::memory::{Memory, MemoryError, sockets};
use crate::sys::{self, Limit, Resource};

/// File descriptors needed in addition to one per client: standard streams, listeners, the rings
/// and eventfds of up to 66 cores, peer connections, and the connections beyond `maxclients`.
const FILES_RESERVED: u64 = 512;

const _: () = assert!(RESERVE_CANDIDATES_MAX + RESERVED_CLIENTS_MAX < FILES_RESERVED as usize / 4);

/// The locked memory that glommio needs.
const LOCKED_BYTES_WANTED: u64 = 512 << 10;

/// How often to poll the supervisor process if the kernel cannot signal its exit.
const SUPERVISOR_INTERVAL: Duration = Duration::from_millis(200);

/// A node that has passed all startup checks.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) config: NodeConfig,
    pub(crate) layout: Layout,
    pub(crate) listeners: Listeners,
    /// Empty without an HTTP port.
    pub(crate) http: Vec<Socket>,
    /// Whether the cores use io_uring or epoll.
    pub(crate) interface: Interface,
    /// Names of the machine's settings that are not as recommended.
    pub(crate) findings: Vec<&'static str>,
    /// Another process has recently used this node's ports, so this one may be its replacement.
    pub(crate) may_succeed: bool,
}

/// Listening sockets, blocking and close-on-exec; one for each address of `bind`.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    pub(crate) clients: Vec<Socket>,
    /// Empty without a Sentinel port.
    pub(crate) sentinels: Vec<Socket>,
    pub(crate) peers: Vec<Socket>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum PreflightError {
    #[error("the process {0} that started this node is gone")]
    Orphan(u32),
    #[error("cannot {call}: {source}")]
    SystemCall { call: &'static str, source: io::Error },
    #[error(
        "only {limit} open files are allowed (ulimit -n), too few for even one client; allow at \
         least {}", FILES_RESERVED + 1
    )]
    OpenFiles { limit: u64 },
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Ring(#[from] NoUring),
    #[error(transparent)]
    Placement(#[from] PlacementError),
    #[error(transparent)]
    Memory(#[from] MemoryError),
    #[error("{role} {port} is in use; choose another with {option}", role = .role.name(),
        option = .role.option())]
    PortInUse { role: PortRole, port: u16 },
    #[error("stopped while waiting for the ports to become free")]
    Stopped,
    #[error("{ip} is not an address of this machine; choose another with --bind")]
    NoSuchAddress { ip: IpAddr },
    #[error("{role} {port} is reserved for root; choose one above 1023 with {option}",
        role = .role.name(), option = .role.option())]
    PortReserved { role: PortRole, port: u16 },
    #[error("cannot listen on {address}: {source}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("cannot listen on {path} (--unixsocket): {source}")]
    UnixSocket { path: String, source: io::Error },
    #[error("none of the addresses in --bind belongs to this machine")]
    NoAddress,
    #[error("--http-bind names an address that this machine does not have")]
    NoHttpAddress,
    #[error("--system-check enforce: {}", .0.iter().map(Finding::to_string).collect::<Vec<_>>()
        .join("; "))]
    System(Vec<Finding>),
    #[error("cannot log to {path}: {source}")]
    LogFile { path: String, source: io::Error },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortRole {
    Client,
    Tls,
    Sentinel,
    Peer,
    Http,
}

impl PortRole {
    pub(crate) fn name(self) -> &'static str {
        match self {
            PortRole::Client => "port",
            PortRole::Tls => "TLS port",
            PortRole::Sentinel => "sentinel port",
            PortRole::Peer => "cluster port",
            PortRole::Http => "HTTP port",
        }
    }

    fn option(self) -> &'static str {
        match self {
            PortRole::Client => "--port",
            PortRole::Tls => "--tls-port",
            PortRole::Sentinel => "--sentinel-port",
            PortRole::Peer => "--cluster-port",
            PortRole::Http => "--http-port",
        }
    }
}

/// Checks the machine, raises limits, opens the ports and starts the log.
///
/// Precondition: this is the only thread.
pub(crate) fn prepare(mut config: NodeConfig) -> Result<Prepared, PreflightError> {
    // This is slow once the log's thread runs.
    let membarrier = sys::register_membarrier();
    config.check_access()?;
    start_log(&config)?;
    if let Some(supervisor) = config.supervisor {
        tie_to(supervisor)?;
    }
    let layout = plan_layout(&config)?;
    // glommio falls back to a slower mechanism.
    if let Err(error) = membarrier {
        log::debug!("membarrier cannot be registered: {error}");
    }
    sys::keep_freed_memory();
    fit_memory(&mut config, &layout)?;
    allow_locked_memory();
    allow_files(&mut config)?;
    let interface = config.io.choose()?;
    if let Some(why) = epoll_instead(config.io) {
        log::info!("{why}");
    }
    let may_succeed = predecessor::are_left(&[config.port, config.cluster_port]);
    let listeners = listen_with_retry(|| listen(&config))?;
    let pools = Pools::of(Memory::find(&config.settings, &layout).limit.bytes);
    for listener in listeners.clients.iter().chain(&listeners.sentinels) {
        sockets::prepare_listener(listener, pools);
    }
    let http = listen_with_retry(|| listen_http(&mut config))?;
    let findings = check_system(config.system_check)?;
    Ok(Prepared { config, layout, listeners, http, interface, findings, may_succeed })
}

/// Runs the checks of [`prepare`] that do not disturb a running node with the same configuration.
pub(super) fn rehearse(config: &mut NodeConfig) -> Result<Memory, PreflightError> {
    config.check_access()?;
    if let Some(path) = &config.log_file {
        try_log_file(path)
            .map_err(|source| PreflightError::LogFile { path: path.clone(), source })?;
    }
    let layout = plan_layout(config)?;
    fit_memory(config, &layout)?;
    config.io.choose()?;
    check_system(config.system_check)?;
    Ok(Memory::find(&config.settings, &layout))
}

/// Leaves no new file behind, since it might belong to another user than the node's.
fn try_log_file(path: &str) -> io::Result<()> {
    match File::options().append(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            File::create_new(path).and_then(|_| fs::remove_file(path))
        }
        opened => opened.map(drop),
    }
}

/// Opens the HTTP port, if the node has one.
fn listen_http(config: &mut NodeConfig) -> Result<Vec<Socket>, PreflightError> {
    let open = |port| listen_all(&config.http.bind, PortRole::Http, port, config.tcp_backlog);
    let opened = match config.http.port {
        HttpPort::Off => return Ok(Vec::new()),
        HttpPort::Required(port) => open(port),
        HttpPort::Preferred(port) => open(port).or_else(|_| open(0)),
    };
    let sockets = opened.map_err(|error| match error {
        PreflightError::NoSuchAddress { .. } | PreflightError::NoAddress => {
            PreflightError::NoHttpAddress
        }
        error => error,
    })?;
    if let Some(address) = sockets[0].local_addr().ok().and_then(|it| it.as_socket()) {
        log::info!("live page, metrics and probes at http://{address}/");
        config.show_http_port(address.port());
    }
    if config.http.password.is_none() && config.http.bind.iter().any(|it| !it.ip.is_loopback()) {
        log::warn!(
            "no http-password is set: other machines can reach only the probes on the HTTP port"
        );
    }
    Ok(sockets)
}

/// Places the roles on the CPUs that this process may use. Cores are not pinned where the machine
/// does not permit it.
fn plan_layout(config: &NodeConfig) -> Result<Layout, PreflightError> {
    let mut layout = placement::choose(&cpu::topology(), &config.placement)?;
    if layout.cores.iter().all(|core| core.cpu.is_none()) {
        return Ok(layout);
    }
    // Setting the current affinity again is a harmless test of whether pinning is permitted.
    if let Err(error) = sys::available_cpus().and_then(|cpus| sys::run_on(&cpus)) {
        log::warn!(
            "cannot set the CPU affinity ({error}); cores are not pinned, which may increase \
             latency"
        );
        layout.unpin();
    }
    Ok(layout)
}

/// Explains why epoll is used although io_uring was preferred; `None` if that is not the case.
pub(crate) fn epoll_instead(io: Io) -> Option<String> {
    let reason = ring::probe().err().filter(|_| io == Io::Auto)?;
    Some(through_epoll(&reason))
}

/// The log line for falling back to epoll.
pub(crate) fn through_epoll(reason: &dyn Display) -> String {
    format!("{reason}. Falling back to epoll, which takes more CPU time per request")
}

/// Compares the machine's settings with `tuning/settings.conf`. A difference is logged as a warning
/// for a required setting, and as information for a recommended one.
fn check_system(strictness: SystemCheck) -> Result<Vec<&'static str>, PreflightError> {
    if strictness == SystemCheck::Off {
        return Ok(Vec::new());
    }
    let findings = system_check::findings();
    if strictness == SystemCheck::Enforce && !findings.is_empty() {
        return Err(PreflightError::System(findings));
    }
    for finding in &findings {
        let level = if finding.is_required { log::Level::Warn } else { log::Level::Info };
        log::log!(level, "system check: {finding}");
    }
    let mut names: Vec<_> = findings.iter().map(|finding| finding.name).collect();
    names.dedup();
    Ok(names)
}

fn failed(call: &'static str) -> impl FnOnce(io::Error) -> PreflightError {
    move |source| PreflightError::SystemCall { call, source }
}

fn tie_to(supervisor: u32) -> Result<(), PreflightError> {
    if let Err(error) = sys::die_with_parent() {
        log::info!(
            "cannot request a signal when the supervisor exits ({error}); polling for that \
             instead"
        );
        let watch = move || {
            while parent_id() == supervisor {
                thread::sleep(SUPERVISOR_INTERVAL);
            }
            logging::flush();
            std::process::exit(1)
        };
        let thread = sys::spawn("supervisor", watch);
        thread.map_err(failed("watch the supervisor"))?;
    }
    // The parent may have exited before the call above took effect.
    if parent_id() != supervisor {
        return Err(PreflightError::Orphan(supervisor));
    }
    Ok(())
}

fn start_log(config: &NodeConfig) -> Result<(), PreflightError> {
    let file = config.log_file.as_deref();
    logging::start(config.settings.tunables().loglevel, file).map_err(|source| {
        PreflightError::LogFile { path: file.unwrap_or("stderr").to_owned(), source }
    })
}

/// Scales the defaults to the available memory, and warns if explicit settings exceed it.
fn fit_memory(config: &mut NodeConfig, layout: &Layout) -> Result<(), MemoryError> {
    let memory = Memory::find(&config.settings, layout);
    config.settings.fit_memory(memory.limit.bytes);
    let bytes_of = |name: &str| {
        let value = config.settings.get(name).expect("invariant: the table has sizes");
        value.parse().expect("invariant: sizes are numbers")
    };
    if let Some(warning) = memory.check(&memory.reach(bytes_of))? {
        log::warn!("{warning}");
    }
    // The trimmer allows them once there is enough data.
    sys::allow_huge_pages(false);
    Ok(())
}

/// Raises the locked memory limit as far as permitted. If that is not enough, background tasks run
/// on tokio.
fn allow_locked_memory() {
    let resource = Resource::Memlock;
    let Ok(limit) = sys::limit(resource) else { return };
    // A privileged process may raise the hard limit too.
    let wanted = [limit.hard.max(LOCKED_BYTES_WANTED), limit.hard];
    let _is_raised = wanted
        .iter()
        .any(|hard| sys::set_limit(resource, Limit { soft: *hard, hard: *hard }).is_ok());
}

/// Raises the open file limit for `maxclients`. If that fails, lowers `maxclients` with a warning.
fn allow_files(config: &mut NodeConfig) -> Result<(), PreflightError> {
    let wanted = config.settings.tunables().maxclients as u64;
    let allowed = allow_clients(wanted)?;
    if let Err(error) =
        sys::reserve_files((allowed + FILES_RESERVED).try_into().unwrap_or(u16::MAX))
    {
        log::debug!(
            "cannot preallocate the file descriptor table; it will grow as clients connect: \
             {error}"
        );
    }
    if allowed < wanted {
        config.settings.lower_maxclients(allowed);
        log::warn!(
            "maxclients is lowered from {wanted} to {allowed} because of the open file limit; \
             raise it (ulimit -n) to {} to avoid this",
            wanted + FILES_RESERVED
        );
    }
    Ok(())
}

/// Raises the open file limit for `wanted` clients, as far as permitted; returns how many clients
/// fit. Called at startup and when `maxclients` changes.
pub(crate) fn allow_clients(wanted: u64) -> Result<u64, PreflightError> {
    let resource = Resource::Nofile;
    let needed = wanted.saturating_add(FILES_RESERVED);
    // If the limit cannot be read, assume that it suffices. Clients beyond it wait to be accepted.
    let Ok(limit) = sys::limit(resource) else { return Ok(wanted) };
    if limit.soft >= needed {
        return Ok(wanted);
    }
    // A privileged process may raise the hard limit too.
    let raised = [needed, limit.hard.min(needed)].into_iter().find(|soft| {
        let raised = Limit { soft: *soft, hard: limit.hard.max(*soft) };
        sys::set_limit(resource, raised).is_ok()
    });
    let allowed = raised.unwrap_or(limit.soft);
    let clients = clients_for(allowed).ok_or(PreflightError::OpenFiles { limit: allowed })?;
    Ok(clients.min(wanted))
}

/// How many clients a limit of open files allows; `None` if it allows none.
fn clients_for(files: u64) -> Option<u64> {
    files.checked_sub(FILES_RESERVED).filter(|clients| *clients > 0)
}

fn listen(config: &NodeConfig) -> Result<Listeners, PreflightError> {
    let backlog = config.tcp_backlog;
    let mut clients = Vec::new();
    for (role, port) in [(PortRole::Client, config.plain_port), (PortRole::Tls, config.tls_port)] {
        if port != 0 {
            clients.extend(listen_all(&config.bind, role, port, backlog)?);
        }
    }
    if let Some((path, mode)) = config.unix_socket() {
        let failed =
            |source| PreflightError::UnixSocket { path: path.display().to_string(), source };
        clients.push(unix::listen(path, mode, backlog).map_err(failed)?);
    }
    Ok(Listeners {
        clients,
        sentinels: match config.sentinel_port {
            0 => Vec::new(),
            port => listen_all(&config.bind, PortRole::Sentinel, port, backlog)?,
        },
        peers: listen_all(&config.bind, PortRole::Peer, config.cluster_port, backlog)?,
    })
}

fn listen_all(
    bind: &[BindAddress],
    role: PortRole,
    port: u16,
    backlog: i32,
) -> Result<Vec<Socket>, PreflightError> {
    let mut listeners = Vec::with_capacity(bind.len());
    for BindAddress { ip, presence } in bind {
        let address = SocketAddr::new(*ip, port);
        match listen_on(address, role, backlog) {
            Ok(listener) => listeners.push(listener),
            Err(error) if *presence == Presence::Optional && is_absent(&error) => {}
            Err(error) => return Err(listen_refusal(role, address, error)),
        }
    }
    if listeners.is_empty() { Err(PreflightError::NoAddress) } else { Ok(listeners) }
}

/// SO_REUSEADDR allows binding while a predecessor's connections are in TIME_WAIT, but still fails
/// if another process listens. With SO_REUSEPORT, two nodes would silently share the port.
fn listen_on(address: SocketAddr, role: PortRole, backlog: i32) -> io::Result<Socket> {
    let socket = socket::listen_socket(address, backlog)?;
    if role == PortRole::Peer {
        socket::set_peer_options(&socket)?;
    }
    Ok(socket)
}

fn is_absent(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::ADDRNOTAVAIL | Errno::AFNOSUPPORT))
}

fn listen_refusal(role: PortRole, address: SocketAddr, source: io::Error) -> PreflightError {
    let port = address.port();
    match source.kind() {
        io::ErrorKind::AddrInUse => PreflightError::PortInUse { role, port },
        io::ErrorKind::AddrNotAvailable => PreflightError::NoSuchAddress { ip: address.ip() },
        io::ErrorKind::PermissionDenied => PreflightError::PortReserved { role, port },
        _ => PreflightError::Listen { address, source },
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_listening_port_is_found_and_named_by_its_option() {
        let localhost = IpAddr::from([127, 0, 0, 1]);
        let bind = [BindAddress { ip: localhost, presence: Presence::Required }];
        let taken = TcpListener::bind((localhost, 0)).unwrap();
        let port = taken.local_addr().unwrap().port();
        for (role, expected) in [
            (PortRole::Client, format!("port {port} is in use; choose another with --port")),
            (
                PortRole::Peer,
                format!("cluster port {port} is in use; choose another with --cluster-port"),
            ),
        ] {
            let refusal = listen_all(&bind, role, port, 1).unwrap_err();
            assert_eq!(refusal.to_string(), expected);
        }
        // Not the port just freed, which any new connection may have taken in the meantime.
        listen_all(&bind, PortRole::Client, 0, 1).unwrap();
    }

    #[test]
    fn a_foreign_address_is_refused_unless_it_may_be_absent() {
        // 192.0.2.0/24 is reserved for documentation, so no machine has this address.
        let foreign = IpAddr::from([192, 0, 2, 1]);
        let required = BindAddress { ip: foreign, presence: Presence::Required };
        let optional = BindAddress { ip: foreign, presence: Presence::Optional };
        let local = BindAddress { ip: IpAddr::from([127, 0, 0, 1]), presence: Presence::Required };
        let refusal = listen_all(&[local, required], PortRole::Client, 0, 1).unwrap_err();
        assert!(matches!(refusal, PreflightError::NoSuchAddress { ip } if ip == foreign));
        let listeners = listen_all(&[local, optional], PortRole::Client, 0, 1).unwrap();
        assert_eq!(listeners.len(), 1);
        let refusal = listen_all(&[optional], PortRole::Client, 0, 1).unwrap_err();
        assert!(matches!(refusal, PreflightError::NoAddress));
    }

    #[test]
    fn clients_are_what_the_reserve_leaves_of_the_files() {
        assert_eq!(clients_for(FILES_RESERVED + 3), Some(3));
        assert_eq!(clients_for(FILES_RESERVED), None);
        assert_eq!(clients_for(10), None);
    }
}
