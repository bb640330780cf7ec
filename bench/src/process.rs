//! Child processes that never outlive this one: [`Guard`] stops its process when dropped, and the
//! kernel kills it if this process is killed. Also reads their CPU time.

use std::fs;
use std::io::Read;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

pub use mayfly_loadgen::protocol::server::cpu_time;
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::error::Error;
use crate::interrupt;

/// How long a server may take to stop by itself before it is killed.
const STOP_TIME: Duration = Duration::from_secs(5);

/// The polling interval, which is negligible compared with a measurement.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The unit of times in `/proc/PID/stat`: USER_HZ, which is 100 on all current architectures.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// The ports for servers: below the ephemeral range, even with 10000 added for the peer ports.
const PORTS: std::ops::Range<u16> = 11_000..21_000;

/// A node's peer port is its client port plus this.
pub const PEER_PORT_OFFSET: u16 = 10_000;

#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    #[error("cannot start {program}: {source}")]
    Start { program: String, source: std::io::Error },
    #[error("interrupted")]
    Interrupted,
    #[error("{program} failed ({status}): {text}")]
    Failed { program: String, status: ExitStatus, text: String },
    #[error("waiting for {program}: {source}")]
    Wait { program: String, source: std::io::Error },
    #[error("no {0} free ports in a row in {PORTS:?}")]
    NoPorts(u16),
    #[error("{what} did not happen within {seconds} s")]
    TimedOut { what: String, seconds: u64 },
}

/// A process that is stopped when this is dropped.
pub struct Guard {
    child: Child,
}

/// When the thread that spawns this command exits for any reason, the kernel sends the process
/// SIGKILL, the only signal that a stopped process acts on.
pub fn tethered(program: &str) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--", program]);
    command
}

impl Guard {
    /// Starts a [`tethered`] process, and discards its standard output.
    pub fn start(program: &str, arguments: &[String]) -> Result<Self, ProcessError> {
        let child = tethered(program)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .map_err(|source| ProcessError::Start { program: program.to_owned(), source })?;
        Ok(Self { child })
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) -> std::io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
    }

    pub fn signal(&self, signal: Signal) -> std::io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Sends SIGTERM, and SIGKILL if the process has not ended after `STOP_TIME`.
    pub fn stop(&mut self) {
        if !self.is_running() {
            return;
        }
        // These calls fail only if the process has already exited. A stopped process handles
        // SIGTERM once it is continued.
        let _ = self.signal(Signal::TERM);
        let _ = self.signal(Signal::CONT);
        let deadline = Instant::now() + STOP_TIME;
        while self.is_running() {
            if Instant::now() > deadline {
                let _ = self.kill();
                return;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Runs a tool to completion and returns its standard output.
pub fn run_tool(program: &str, arguments: &[String]) -> Result<String, ProcessError> {
    run_tool_with_errors(program, arguments).map(|(printed, _)| printed)
}

/// Runs a tool to completion and returns its standard output and standard error.
pub fn run_tool_with_errors(
    program: &str,
    arguments: &[String],
) -> Result<(String, String), ProcessError> {
    let start = |source| ProcessError::Start { program: program.to_owned(), source };
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(start)?;
    let wait = |source| ProcessError::Wait { program: program.to_owned(), source };
    let readers = [read_all(child.stdout.take()), read_all(child.stderr.take())];
    while child.try_wait().map_err(wait)?.is_none() {
        if interrupt::is_interrupted() {
            child.kill().map_err(wait)?;
            child.wait().map_err(wait)?;
            return Err(ProcessError::Interrupted);
        }
        thread::sleep(POLL_INTERVAL);
    }
    let status = child.wait().map_err(wait)?;
    interrupt::check()?;
    let [printed, errors] = readers.map(|reader| reader.join().unwrap_or_default());
    if status.success() {
        return Ok((printed, errors));
    }
    let text = format!("{printed}{errors}").trim().to_owned();
    Err(ProcessError::Failed { program: program.to_owned(), status, text })
}

/// Drains a pipe on its own thread, since a full pipe would block the writer.
fn read_all(pipe: Option<impl Read + Send + 'static>) -> thread::JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let _cut_short = pipe.map(|mut pipe| pipe.read_to_end(&mut bytes));
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Raises the open file limit for child processes, since redis-benchmark does not raise its own.
pub fn allow_all_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If this fails, a tool that runs out of descriptors reports that itself.
    let _refused = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// Polls `condition` until it yields a value.
pub fn wait_for<T>(
    what: &str,
    limit: Duration,
    mut condition: impl FnMut() -> Option<T>,
) -> Result<T, ProcessError> {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(found) = condition() {
            return Ok(found);
        }
        interrupt::check()?;
        if Instant::now() > deadline {
            return Err(ProcessError::TimedOut { what: what.to_owned(), seconds: limit.as_secs() });
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// User and system time of all child processes that have ended and were waited for.
pub fn children_cpu_time() -> Option<Duration> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The name, in brackets, may itself hold spaces and brackets. After it comes field 3, and the
    // times are fields 16 and 17 (proc_pid_stat(5)).
    let after_name = stat.rsplit_once(')')?.1;
    let mut fields = after_name.split_whitespace().skip(13);
    let ticks: u32 = fields.next()?.parse::<u32>().ok()? + fields.next()?.parse::<u32>().ok()?;
    Some(CLOCK_TICK * ticks)
}

/// Sums the scheduler's statistics of all threads, for times that clock ticks are too coarse for.
pub fn cpu_nanos(pid: u32) -> Result<u64, Error> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).map_err(|_| Error::Gone)?.flatten();
    let stats = threads.filter_map(|it| fs::read_to_string(it.path().join("schedstat")).ok());
    let nanos = stats.filter_map(|it| it.split(' ').next()?.parse::<u64>().ok());
    Some(nanos.sum()).filter(|sum| *sum > 0).ok_or(Error::NoCpuTime)
}

/// Whether a node can listen at `port` and at its peer port.
pub fn is_free(port: u16) -> bool {
    [port, port + PEER_PORT_OFFSET]
        .iter()
        .all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
}

/// The first of `count` ports in a row that are free, with their peer ports.
pub fn free_ports(count: u16) -> Result<u16, ProcessError> {
    // Concurrent runs start their search at different ports.
    let offset = (std::process::id() as u16).wrapping_mul(37) % (PORTS.end - PORTS.start - count);
    let starts = (PORTS.start + offset..PORTS.end - count).chain(PORTS.start..PORTS.end - count);
    starts
        .step_by(usize::from(count))
        .find(|start| (*start..start + count).all(is_free))
        .ok_or(ProcessError::NoPorts(count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_of_a_live_process_grows_and_a_dead_one_has_none() {
        let own = std::process::id();
        let before = cpu_time(own).unwrap();
        wait_for("CPU time", Duration::from_secs(20), || {
            (0..1_000_000u64).map(std::hint::black_box).sum::<u64>();
            (cpu_time(own)? > before).then_some(())
        })
        .unwrap();
        // Above the largest process id that Linux gives (PID_MAX_LIMIT, 2^22).
        assert_eq!(cpu_time(1 << 23), None);
    }

    #[test]
    fn the_time_of_children_counts_when_they_have_ended() {
        let before = children_cpu_time().unwrap();
        let work = "n=0; while [ $n -lt 300000 ]; do n=$((n+1)); done";
        run_tool("sh", &["-c".into(), work.into()]).unwrap();
        assert!(children_cpu_time().unwrap() > before);
    }

    #[test]
    fn a_dropped_guard_leaves_no_process() {
        let guard = Guard::start("sleep", &["1000".into()]).unwrap();
        let pid = guard.pid();
        assert!(cpu_time(pid).is_some());
        drop(guard);
        assert!(cpu_time(pid).is_none());
    }

    #[test]
    fn a_paused_process_is_stopped_as_well() {
        let guard = Guard::start("sleep", &["1000".into()]).unwrap();
        let pid = guard.pid();
        guard.signal(Signal::STOP).unwrap();
        drop(guard);
        assert!(cpu_time(pid).is_none());
    }

    #[test]
    fn free_ports_are_free_with_their_peer_ports() {
        let first = free_ports(3).unwrap();
        for port in first..first + 3 {
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
            TcpListener::bind((Ipv4Addr::LOCALHOST, port + PEER_PORT_OFFSET)).unwrap();
        }
    }

    #[test]
    fn a_tool_that_fails_says_why() {
        let error = run_tool("sh", &["-c".into(), "echo no; exit 3".into()]).unwrap_err();
        assert!(matches!(&error, ProcessError::Failed { text, .. } if text == "no"), "{error}");
    }
}
