//! Runs a workload on a fresh cluster under Callgrind, and reads the profiles.

use std::fs;
use std::ops::Range;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::Duration;

use crate::client::{Client, Info};
use crate::error::{Error, Result, file_error};
use crate::process::{Guard, run_tool, wait_for};
use crate::scratch::Scratch;
use crate::server::words;

use super::Cost;
use super::lockstep::{Lockstep, START_COUNT, WRITE_PROFILE};
use super::workloads::Workload;

const START_TIME: Duration = Duration::from_secs(120);

/// The simulated time between two checks of a node that is starting.
const START_STEP: Duration = Duration::from_millis(10);

/// Valgrind shows the same CPU model on all hosts with AVX2, so libc picks the same functions. But
/// it counts each byte of a `rep movsb` as an instruction.
const ENVIRONMENT: &str = "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x40000000\
    :glibc.cpu.x86_rep_stosb_threshold=0x40000000";

const VALGRIND: &str = "valgrind --tool=callgrind --quiet --vgdb=no --instr-atstart=no \
    --collect-atstart=no --compress-strings=no --separate-threads=yes";

/// The memory limit is fixed, since other bounds follow from it.
const NODE: &str = "node --bind 127.0.0.1 --layout folded --io epoll \
    --memory-limit 4gb --loglevel warning";

/// The size of the largest workload's cluster.
pub const NODES_MAX: u16 = 3;

pub struct Callgrind {
    folder: Scratch,
    /// The first of [`NODES_MAX`] ports.
    first_port: u16,
}

impl Callgrind {
    /// Compiles `lockstep.c`.
    pub fn new(first_port: u16) -> Result<Self> {
        run_tool("valgrind", &words("--version"))?;
        let this = Self { folder: Scratch::new().map_err(Error::Scratch)?, first_port };
        let source = this.file("lockstep.c");
        fs::write(&source, include_str!("lockstep.c")).map_err(file_error(&source))?;
        let files = vec![this.file("lockstep.so"), source];
        run_tool("cc", &[words("-O2 -shared -fPIC -o"), files].concat())?;
        Ok(this)
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// Returns a named cost for a lone node, or else for the leader and for the busier follower.
    /// Also saves their profiles in the folder `profiles`, if there is one.
    pub fn measure(
        &self,
        server: &str,
        workload: &Workload,
        profiles: Option<&Path>,
    ) -> Result<Vec<(String, Cost)>> {
        assert!(workload.nodes <= NODES_MAX);
        let first = self.first_port;
        let ports = first..first + workload.nodes;
        // The lockstep is dropped first, which ends the nodes. A graceful shutdown would wait for
        // the simulated clock.
        let (mut nodes, mut lockstep, mut clients) = (Vec::new(), Lockstep::default(), Vec::new());
        for port in ports.clone() {
            nodes.push(self.start(server, first, port, &mut lockstep)?);
            clients.push(connect(first, port, &mut lockstep)?);
        }
        lockstep.align_timers()?;
        run(&mut clients[usize::from(workload.is_forwarded)], workload, &mut lockstep)?;
        let found: Option<Vec<_>> =
            ports.map(|it| self.take_profile(it, workload.requests)).collect();
        let mut found = found.ok_or(Error::EmptyProfile(workload.name))?;
        found[1..].sort_by(|a, b| b.0.instructions.total_cmp(&a.0.instructions));
        let roles: &[&str] = if found.len() == 1 { &[""] } else { &[".leader", ".follower"] };
        let mut rows = Vec::new();
        for (role, (cost, profile)) in roles.iter().zip(found) {
            let name = format!("{}{role}", workload.name);
            if let Some(folder) = profiles {
                let save = |()| fs::write(folder.join(&name), &profile);
                fs::create_dir_all(folder).and_then(save).map_err(file_error(folder))?;
            }
            rows.push((name, cost));
        }
        Ok(rows)
    }

    /// Callgrind numbers its files by thread, and only a core's has instructions.
    fn take_profile(&self, port: u16, requests: u64) -> Option<(Cost, String)> {
        (1..100).find_map(|thread| {
            let path = self.file(&format!("{port}.1-{thread:02}"));
            let profile = fs::read_to_string(&path).ok()?;
            fs::remove_file(path).ok()?;
            Some((cost(&profile, requests)?, profile))
        })
    }

    /// Starts a node of the cluster whose leader has the port `first`.
    fn start(&self, server: &str, first: u16, port: u16, lockstep: &mut Lockstep) -> Result<Guard> {
        let socket = self.file("socket");
        let listener = UnixListener::bind(&socket).map_err(file_error(&socket))?;
        listener.set_nonblocking(true).map_err(file_error(&socket))?;
        // The server takes settings from its environment.
        let path = format!("PATH={}", std::env::var("PATH").unwrap_or_default());
        let join = format!("--join 127.0.0.1:{first}");
        let line = [
            vec!["-i".to_owned(), path, format!("LD_PRELOAD={}", self.file("lockstep.so"))],
            vec![format!("LOCKSTEP_SOCKET={socket}"), format!("LOCKSTEP_SEED={}", port - first)],
            words(&format!("{ENVIRONMENT} {VALGRIND}")),
            vec![format!("--callgrind-out-file={}", self.file(&port.to_string())), server.into()],
            words(&format!("{NODE} --port {port}")),
            if port == first { Vec::new() } else { words(&join) },
        ];
        let mut node = Guard::start("env", &line.concat())?;
        let (core, _) = wait_for("start of the node", START_TIME, || match node.is_running() {
            true => listener.accept().ok().map(Ok),
            false => Some(Err(Error::Ended(port))),
        })??;
        fs::remove_file(&socket).map_err(file_error(&socket))?;
        lockstep.add(port, core).map(|()| node)
    }
}

/// Returns once the node is a voter at its highest level.
fn connect(first: u16, port: u16, lockstep: &mut Lockstep) -> Result<Client> {
    let mut client = Client::connect(port)?;
    if port == first {
        lockstep.call(&mut client, &["RAFT.CLUSTER", "INIT", "NOW"])?;
    }
    let mut check = || -> Result<Option<()>> {
        lockstep.advance(START_STEP)?;
        let info = Info(lockstep.call(&mut client, &["INFO", "raft"])?);
        let is_ready = info.field("raft_state") == Some("up")
            && info.field("raft_is_voting") == Some("yes")
            && info.count("raft_level") == info.count("raft_level_max");
        Ok(is_ready.then_some(()))
    };
    wait_for("rise to the highest level", START_TIME, || check().transpose())??;
    Ok(client)
}

fn run(client: &mut Client, workload: &Workload, lockstep: &mut Lockstep) -> Result<()> {
    let Workload { setup, keyspace, requests, pipeline, .. } = *workload;
    let mut reply =
        if setup.is_empty() { Vec::new() } else { lockstep.call(client, setup)?.into_bytes() };
    let phases = [(0..keyspace, START_COUNT), (keyspace..keyspace + requests, WRITE_PROFILE)];
    for (Range { start, end }, order) in phases {
        for first in (start..end).step_by(pipeline) {
            let count = (end - first).min(pipeline as u64);
            for position in first..first + count {
                client.queue_bytes(&workload.arguments(position, &reply));
            }
            lockstep.exchange(client, count)?;
        }
        if let Some(key) = workload.dumped.filter(|_| order == START_COUNT) {
            client.queue(&["DUMP", key]);
            reply = lockstep.exchange_with(client, Client::receive_bytes)?;
        }
        lockstep.order(order)?;
    }
    Ok(())
}

/// An allocation is a call into mimalloc that allocates or resizes a block. `None` if the profile
/// has no instructions or no such call.
fn cost(profile: &str, requests: u64) -> Option<Cost> {
    let is_mimalloc = |name: &str| name.trim_start_matches('_').starts_with("mi_");
    let (mut caller, mut callee, mut instructions, mut allocations) = ("", "", 0, 0);
    let count = |text: &str| text.split_whitespace().next()?.parse::<u64>().ok();
    for line in profile.lines() {
        match line.split_once(['=', ':']) {
            Some(("fn", name)) => caller = name,
            Some(("cfn", name)) => callee = name,
            Some(("calls", calls))
                if is_mimalloc(callee) && callee.contains("alloc") && !is_mimalloc(caller) =>
            {
                allocations += count(calls)?;
            }
            Some(("totals", total)) => instructions = count(total)?,
            _ => {}
        }
    }
    (instructions > 0 && allocations > 0).then(|| Cost {
        instructions: instructions as f64 / requests as f64,
        allocations: allocations as f64 / requests as f64,
    })
}

#[test]
fn only_calls_into_the_allocator_are_allocations() {
    let profile = "fn=a::b\ncfn=mi_malloc\ncalls=3 0\n0 9\ncfn=mi_free\ncalls=5 0\n0 9\n\
        cfn=mi_realloc\ncalls=1 0\n0 9\nfn=mi_malloc\ncfn=_mi_malloc_generic\ncalls=2 0\n0 9\n\
        totals: 100\n";
    assert_eq!(cost(profile, 2), Some(Cost { instructions: 50.0, allocations: 2.0 }));
    assert_eq!(cost("totals: 100\n", 2), None);
}
