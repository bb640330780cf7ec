//! Child processes that cannot outlive their test, their ports, and their statistics from `/proc`.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{LazyLock, Mutex};
use std::thread;
use std::time::Instant;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, prlimit, setrlimit};
use socket2::{Domain, Socket, Type};

use crate::starvation;
use crate::wait::{self, LONG};

/// The server under test: `MAYFLY_BIN`, or else the binary that cargo built with the tests.
pub fn binary() -> String {
    std::env::var("MAYFLY_BIN").unwrap_or_else(|_| {
        let program = built().join("mayfly");
        assert!(program.exists(), "{} is missing: set MAYFLY_BIN", program.display());
        program.into_os_string().into_string().unwrap()
    })
}

/// The directory of the binaries that cargo built. Test binaries are in its subdirectory `deps`.
pub(crate) fn built() -> PathBuf {
    let suite = std::env::current_exe().unwrap();
    suite.parent().and_then(Path::parent).expect("cargo puts it into a folder").to_owned()
}

/// Environment variables that give every node an option, unless the test sets it itself.
const OPTION_VARIABLES: [(&str, &str); 2] =
    [("MAYFLY_IO", "--io"), ("MAYFLY_READ_LEASES", "--raft.read-leases")];

fn options_from_environment(program: &str, arguments: &str) -> Vec<String> {
    let is_server = || [program, arguments].iter().any(|text| text.contains(&binary()));
    let option = |(variable, name): (&str, &str)| {
        let applies = |_: &String| is_server() && !arguments.contains(&format!("{name} "));
        Some([name.to_owned(), std::env::var(variable).ok().filter(applies)?])
    };
    OPTION_VARIABLES.into_iter().filter_map(option).flatten().collect()
}

/// Lets this process and its children open as many files as the system allows.
pub fn raise_open_files() -> u64 {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
    limit.current.unwrap_or(u64::MAX)
}

/// Client ports. These and their peer ports, 10000 higher, are below the ephemeral range. They also
/// avoid 19,500 to 22,700 and the corresponding peer ports, which the Redis test suite, the load
/// generator and the tests of the first release use without reserving them.
const PORTS: std::ops::Range<u16> = 12_700..19_400;
pub const PEER_PORT_OFFSET: u16 = 10_000;

/// Whether a port and its peer port are free.
pub fn is_free(port: u16) -> bool {
    // The probe must not listen. A process that another test is spawning holds a copy of the socket
    // until it calls exec, and a listener would keep the port from its real user for that long.
    let can_bind = |port| {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()).is_ok()
    };
    can_bind(port) && can_bind(port + PEER_PORT_OFFSET)
}

/// Reserves a port until this process exits, by binding the UDP port of the same number. All suites
/// do this and no server uses UDP. Probing the TCP port is not enough, because it is briefly free
/// while its node starts or restarts.
fn reserve(port: u16) -> bool {
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    let bind = |port| UdpSocket::bind((Ipv4Addr::LOCALHOST, port));
    let (Ok(own), Ok(peer)) = (bind(port), bind(port + PEER_PORT_OFFSET)) else { return false };
    RESERVED.lock().unwrap().extend([own, peer]);
    true
}

/// Reserves `count` consecutive ports and their peer ports, and returns the first.
pub fn free_ports(count: u16) -> u16 {
    static NEXT: Mutex<u16> = Mutex::new(0);
    let mut next = NEXT.lock().unwrap();
    let span = PORTS.end - PORTS.start;
    if *next == 0 {
        // Each reservation keeps two sockets open.
        raise_open_files();
        *next = PORTS.start + (std::process::id() as u16).wrapping_mul(13) % span;
    }
    for _ in 0..span {
        let first = *next;
        *next = if first + 2 * count >= PORTS.end { PORTS.start } else { first + count };
        if (first..first + count).all(|port| is_free(port) && reserve(port)) {
            return first;
        }
    }
    panic!("no {count} free ports in a row in {PORTS:?}");
}

/// Reserves `count` consecutive ports and their peer ports.
pub fn ports(count: u16) -> Vec<u16> {
    (free_ports(count)..).take(count.into()).collect()
}

/// The loopback addresses of `ports`, separated by commas.
pub fn addresses(ports: &[u16]) -> String {
    ports.iter().map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",")
}

/// The number in an environment variable, if it is set.
pub fn variable<T: std::str::FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is {text}, not a number")))
}

/// A name for a file or a namespace that no other running test uses.
pub fn unique_name(prefix: &str) -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!("{prefix}-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed))
}

/// A process that is killed on drop. Its standard error goes to a file. If the test fails, the last
/// lines are printed, with the time that the process has waited for a CPU.
pub struct Process {
    child: Child,
    log: PathBuf,
    started: Instant,
}

impl Process {
    pub fn start(program: &str, arguments: &str) -> Self {
        Self::start_logging(program, arguments, Stdio::null(), None)
    }

    /// Like [`Process::start`], and also streams the lines of standard output.
    pub fn start_with_lines(program: &str, arguments: &str) -> (Self, Receiver<String>) {
        let mut process = Self::start_logging(program, arguments, Stdio::piped(), None);
        let stdout = BufReader::new(process.child.stdout.take().unwrap());
        let (sender, lines) = channel();
        thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                // Fails if the test has ended before the process.
                let _ = sender.send(line);
            }
        });
        (process, lines)
    }

    /// Like [`Process::start`], with both standard output and standard error going to `output`.
    pub fn start_with_output(program: &str, arguments: &str, output: &OwnedFd) -> Self {
        let [stdout, stderr] = [(); 2].map(|()| output.try_clone().unwrap().into());
        Self::start_logging(program, arguments, stdout, Some(stderr))
    }

    fn start_logging(program: &str, arguments: &str, stdout: Stdio, stderr: Option<Stdio>) -> Self {
        let name = format!("{}.log", unique_name("process"));
        let log = built().with_file_name("tmp").join(name);
        let child = bound_to_thread(program)
            .args(arguments.split(' ').map(|word| if word == "''" { "" } else { word }))
            .args(options_from_environment(program, arguments))
            .stdin(Stdio::null())
            .stdout(stdout)
            .stderr(stderr.unwrap_or_else(|| File::create(&log).unwrap().into()))
            .spawn()
            .unwrap_or_else(|error| panic!("{program}: {error}"));
        Self { child, log, started: Instant::now() }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends SIGTERM, and checks that the process exits successfully.
    #[track_caller]
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        let status = self.wait("the exit after SIGTERM");
        assert!(status.success(), "{status}");
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub fn wait(&mut self, what: &str) -> ExitStatus {
        wait::until(what, LONG, || self.child.try_wait().unwrap())
    }

    /// Its standard error, with every line that it has logged so far.
    pub fn complaints(&self) -> String {
        wait_for_log(self.pid());
        fs::read_to_string(&self.log).unwrap()
    }
}

/// Waits until a server has written all that it has logged so far. Logging a line wakes the thread
/// that writes it, and that thread sleeps again only once its queue is empty.
pub fn wait_for_log(pid: u32) {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return };
    for thread in threads.flatten() {
        wait::until_true("the log is written", LONG, || {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            !stat.contains(" (log) R ") && !stat.contains(" (log) D ")
        });
    }
}

/// A command whose process the kernel kills when the calling thread ends, even if no destructor
/// runs. Without the `setpriv` of util-linux, only the destructor of [`Process`] kills it.
fn bound_to_thread(program: &str) -> Command {
    fn setpriv(program: &str) -> Command {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--", program]);
        command
    }
    static HAS_SETPRIV: LazyLock<bool> =
        LazyLock::new(|| setpriv("true").output().is_ok_and(|output| output.status.success()));
    if *HAS_SETPRIV { setpriv(program) } else { Command::new(program) }
}

impl Drop for Process {
    fn drop(&mut self) {
        if thread::panicking() && self.is_running() {
            starvation::report(self.pid(), self.started.elapsed());
        }
        // This fails only if the process has exited, and then `wait` returns at once.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            let text = fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let last = &lines[lines.len().saturating_sub(20)..];
            println!("process {} printed at last:\n{}", self.pid(), last.join("\n"));
        }
        // If this fails, the log is removed together with the target folder.
        let _ = fs::remove_file(&self.log);
    }
}

/// A process that is killed when the test ends, even if the test fails.
pub struct Killed(pub Child);

impl Drop for Killed {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a node that must refuse to start, and returns its output.
pub fn refusal(arguments: &str) -> String {
    let mut process = Process::start(&binary(), arguments);
    let status = process.wait("the node refuses to start");
    assert!(!status.success(), "{arguments}: {status}");
    process.complaints()
}

/// Whether the process exists and is not a zombie.
pub fn is_alive(pid: u32) -> bool {
    let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else { return false };
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

/// Keeps a runaway node from exhausting the machine's memory. The allocator reserves gigabytes of
/// address space that it never touches, so the cap is far above any memory limit in a test.
pub fn cap_address_space(pid: u32) {
    const BYTES: Option<u64> = Some(6 << 30);
    let limit = Rlimit { current: BYTES, maximum: BYTES };
    prlimit(Pid::from_raw(pid.cast_signed()), Resource::As, limit).unwrap();
}

/// The peak memory of a process, in bytes.
pub fn peak_memory(pid: u32) -> u64 {
    status_bytes(pid, "VmHWM:")
}

/// The resident memory of a process that the kernel cannot reclaim, in bytes.
pub fn anonymous_memory(pid: u32) -> u64 {
    status_bytes(pid, "RssAnon:")
}

/// The peak memory of a process without the pages of its binary, which the kernel can reclaim.
pub fn peak_anonymous_memory(pid: u32) -> u64 {
    peak_memory(pid) - status_bytes(pid, "RssFile:")
}

fn status_bytes(pid: u32, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
}

/// Runs a tool to completion. Returns whether it succeeded, and its output.
pub fn run_tool(program: &str, arguments: &str) -> (bool, String) {
    let output = Command::new(program).args(arguments.split(' ')).output();
    let output = output.unwrap_or_else(|error| panic!("{program}: {error}"));
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&text).into_owned())
}
