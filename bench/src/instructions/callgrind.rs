//! Runs a workload on a fresh node under Callgrind, and reads the profile.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use crate::client::Client;
use crate::error::{Error, Result, file_error};
use crate::interrupt;
use crate::process::{Guard, free_ports, run_tool, wait_for};
use crate::scratch::Scratch;
use crate::server::words;

use super::Cost;
use super::workloads::Workload;

const START_TIME: Duration = Duration::from_secs(120);

/// Valgrind shows the same CPU model on all hosts with AVX2, so libc picks the same functions. But
/// it counts each byte of a `rep movsb` as an instruction.
const ENVIRONMENT: &str = "GLIBC_TUNABLES=glibc.cpu.x86_rep_movsb_threshold=0x40000000\
    :glibc.cpu.x86_rep_stosb_threshold=0x40000000";

const VALGRIND: &str = "valgrind --tool=callgrind --quiet --vgdb=no --instr-atstart=no \
    --collect-atstart=no --compress-strings=no";

/// The memory limit is fixed, since other bounds follow from it.
const NODE: &str = "node --init-now --bind 127.0.0.1 --layout folded --io epoll \
    --memory-limit 4gb --loglevel warning";

pub struct Callgrind(Scratch);

impl Callgrind {
    /// Compiles `lockstep.c`.
    pub fn new() -> Result<Self> {
        run_tool("valgrind", &words("--version"))?;
        let this = Self(Scratch::new().map_err(Error::Scratch)?);
        let source = this.file("lockstep.c");
        fs::write(&source, include_str!("lockstep.c")).map_err(file_error(&source))?;
        let files = vec![this.file("lockstep.so"), source];
        run_tool("cc", &[words("-O2 -shared -fPIC -o"), files].concat())?;
        Ok(this)
    }

    fn file(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Also saves the profile in the folder `profiles`, if there is one.
    pub fn measure(
        &self,
        server: &str,
        workload: &Workload,
        profiles: Option<&Path>,
    ) -> Result<Cost> {
        let port = free_ports(1)?;
        let output = self.file(workload.name);
        // The server takes settings from its environment.
        let path = format!("PATH={}", std::env::var("PATH").unwrap_or_default());
        let line = [
            vec!["-i".to_owned(), path, format!("LD_PRELOAD={}", self.file("lockstep.so"))],
            words(&format!("{ENVIRONMENT} {VALGRIND}")),
            vec![format!("--callgrind-out-file={output}"), server.to_owned()],
            words(&format!("{NODE} --port {port}")),
        ];
        let mut node = Guard::start("env", &line.concat())?;
        let outcome = connect(&mut node, port).and_then(|client| run(client, workload));
        // A graceful shutdown would wait for the simulated clock.
        let _already_gone = node.kill();
        outcome?;
        let output = format!("{output}.1");
        let profile = fs::read_to_string(&output).map_err(file_error(&output))?;
        if let Some(folder) = profiles {
            let save = |()| fs::write(folder.join(workload.name), &profile);
            fs::create_dir_all(folder).and_then(save).map_err(file_error(folder))?;
        }
        cost(&profile, workload.requests).ok_or(Error::EmptyProfile(workload.name))
    }
}

/// Returns once the node has reached its highest level.
fn connect(node: &mut Guard, port: u16) -> Result<Client> {
    let mut client = wait_for("start of the node", START_TIME, || match node.is_running() {
        true => Client::connect(port).ok().map(Ok),
        false => Some(Err(Error::Ended(port))),
    })??;
    wait_for("rise to the highest level", START_TIME, || match client.info("raft") {
        Ok(info) => (info.field("raft_role") == Some("leader")
            && info.count("raft_level") == info.count("raft_level_max"))
        .then_some(Ok(())),
        Err(error) => Some(Err(error)),
    })??;
    Ok(client)
}

fn run(mut client: Client, workload: &Workload) -> Result<()> {
    let Workload { setup, keyspace, requests, pipeline, .. } = *workload;
    let setup_reply = if setup.is_empty() { String::new() } else { client.call(setup)? };
    for Range { start, end } in [0..keyspace, keyspace..keyspace + requests] {
        for first in (start..end).step_by(pipeline) {
            interrupt::check()?;
            let batch = first..end.min(first + pipeline as u64);
            for position in batch.clone() {
                let arguments = workload.arguments(position, &setup_reply);
                client.queue(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
            }
            client.send()?;
            for _ in batch {
                client.receive()?;
            }
        }
        // Starts or ends the count: see `lockstep.c`.
        client.call(&["PING"])?;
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
