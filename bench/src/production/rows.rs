//! The loads. Each is prepared once on a server, and then runs one step in every round.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use super::{Server, Setup};
use crate::client::{Client, ClientError, TIMEOUT};
use crate::error::{Error, Result};
use crate::fill::{fill, value_of_64_bytes};
use crate::process::{run_tool, wait_for};
use crate::redis_benchmark;
use crate::server::{START_TIME, loadgen_binary, mayfly_binary, words};
use crate::tls::tls_port;

pub const WORKERS_MAX: u32 = 8000;

/// The number of keys in a bulk load.
const KEYS: u32 = 500_000;

/// Returns the number of requests that it has made.
pub type Step<'a> = Box<dyn FnMut() -> Result<u32> + 'a>;

#[derive(Clone, Copy)]
pub enum Load {
    /// Pipelines of 100 pushes, each followed by this command.
    Pops(&'static str),
    /// Jobs that find this many workers blocked, while a group reader waits for another key.
    Jobs(Queue, u32),
    Broadcast,
    Set {
        bytes: u32,
        clients: u32,
    },
    Handshakes,
    /// This many clients repeat a command.
    Poll(&'static str, u32),
    Restore,
    Import,
}

#[derive(Clone, Copy)]
pub enum Queue {
    List,
    SortedSet,
    Group,
}

pub const ROWS: &[(&str, Load)] = &[
    ("RPUSH and LPOP, pipelined", Load::Pops("LPOP q")),
    ("RPUSH and BLPOP, pipelined", Load::Pops("BLPOP q 1")),
    ("job, 5 in BLPOP", Load::Jobs(Queue::List, 5)),
    ("job, 2,000 in BLPOP", Load::Jobs(Queue::List, 2000)),
    ("job, 8,000 in BLPOP", Load::Jobs(Queue::List, WORKERS_MAX)),
    ("job, 8,000 in BZPOPMIN", Load::Jobs(Queue::SortedSet, WORKERS_MAX)),
    ("job, 5 in XREADGROUP", Load::Jobs(Queue::Group, 5)),
    ("job, 500 in XREADGROUP", Load::Jobs(Queue::Group, 500)),
    ("job, 8,000 in XREADGROUP", Load::Jobs(Queue::Group, WORKERS_MAX)),
    ("write, 100 BCAST trackers", Load::Broadcast),
    ("SET 64 KiB", Load::Set { bytes: 64 << 10, clients: 50 }),
    ("SET 1 MB", Load::Set { bytes: 1_000_000, clients: 10 }),
    ("TLS handshake", Load::Handshakes),
    ("CLIENT LIST, one client", Load::Poll("CLIENT LIST", 1)),
    ("CLIENT LIST, 5 clients", Load::Poll("CLIENT LIST", 5)),
    ("INFO, 5 clients", Load::Poll("INFO", 5)),
    ("restore, per key", Load::Restore),
    ("import, per key", Load::Import),
];

impl Load {
    pub(super) fn prepare<'a>(self, setup: &'a Setup, server: &'a Server) -> Result<Step<'a>> {
        let port = server.leader.port;
        match self {
            Self::Pops(pop) => {
                let (mut client, lines) = (server.connect()?, format!("RPUSH q x;{pop};"));
                let lines = encode(&lines.repeat(100));
                Ok(Box::new(move || {
                    (0..40).try_for_each(|_| pipeline(&mut client, &lines, 200)).map(|()| 4000)
                }))
            }
            Self::Jobs(queue, workers) => jobs(server, queue, workers),
            Self::Broadcast => broadcast(server),
            Self::Set { bytes, clients } => {
                let keys = (128 << 20) / bytes;
                generated(port, 2 * keys, &format!("-t set -r {keys} -d {bytes} -c {clients}"))
            }
            Self::Handshakes => {
                let port = tls_port(port)?;
                Ok(Box::new(move || {
                    for _ in 0..100 {
                        // A new one has no session to resume.
                        let dialler = setup.certificates.dialler()?;
                        Client::connect_with(port, Some(&dialler))?.call(&["PING"])?;
                    }
                    Ok(100)
                }))
            }
            Self::Poll(command, clients) => {
                generated(port, 1500, &format!("-c {clients} {command}"))
            }
            Self::Restore => restore(setup, server),
            Self::Import => import(setup, server),
        }
    }
}

/// Encodes commands that each end with a semicolon.
fn encode(lines: &str) -> Vec<u8> {
    let request =
        |line: &str| mayfly::client::encode(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
    lines.split_terminator(';').flat_map(request).collect()
}

fn pipeline(client: &mut Client, requests: &[u8], replies: usize) -> Result<()> {
    client.send_encoded(requests)?;
    Ok((0..replies).try_for_each(|_| client.receive().map(drop))?)
}

fn generated(port: u16, requests: u32, load: &str) -> Result<Step<'static>> {
    let generator = loadgen_binary()?;
    let arguments = words(&format!("-p {port} -n {requests} --csv {load}"));
    Ok(Box::new(move || redis_benchmark::run(&generator, &arguments).map(|_| requests)))
}

/// A request is a push and a pop, and in a group also an XACK.
fn jobs(server: &Server, queue: Queue, count: u32) -> Result<Step<'_>> {
    let mut producer = server.connect()?;
    pipeline(
        &mut producer,
        &encode("XGROUP CREATE s g $ MKSTREAM;XGROUP CREATE t g $ MKSTREAM;"),
        2,
    )?;
    let pop = |number| match queue {
        _ if number == 0 => "XREADGROUP GROUP g c BLOCK 0 STREAMS t >".to_owned(),
        Queue::List => "BLPOP q 0".to_owned(),
        Queue::SortedSet => "BZPOPMIN q 0".to_owned(),
        Queue::Group => format!("XREADGROUP GROUP g c{number} COUNT 1 BLOCK 0 STREAMS s >"),
    };
    // Redis reruns every consumer of a group for each entry.
    let jobs = if matches!(queue, Queue::Group) { (500_000 / count).min(500) } else { 500 };
    let mut workers = Vec::new();
    for number in 0..=count {
        let (mut worker, request) = (server.connect()?, encode(&pop(number)));
        worker.send_encoded(&request)?;
        // They block one at a time, so that they are served in this order.
        await_blocked(&mut producer, number + 1)?;
        workers.push((worker, request));
    }
    let mut turns = (1..workers.len()).cycle();
    Ok(Box::new(move || {
        for at in turns.by_ref().take(jobs as usize) {
            let added = producer.call(match queue {
                Queue::List => &["RPUSH", "q", "x"],
                Queue::SortedSet => &["ZADD", "q", "1", "x"],
                Queue::Group => &["XADD", "s", "*", "field", "value"],
            })?;
            let (worker, request) = &mut workers[at];
            worker.receive()?;
            if matches!(queue, Queue::Group) {
                pipeline(
                    worker,
                    &[&encode(&format!("XACK s g {added}")), &request[..]].concat(),
                    1,
                )?;
            } else {
                worker.send_encoded(request)?;
            }
        }
        Ok(jobs)
    }))
}

fn await_blocked(client: &mut Client, count: u32) -> Result<()> {
    let mut is_blocked = || client.info("clients").map(|it| it.count("blocked_clients"));
    wait_for("blocking of a worker", START_TIME, || {
        // It takes far less than the interval between two of these calls.
        (0..20).find_map(|_| is_blocked().ok().flatten().filter(|it| *it == u64::from(count)))
    })?;
    Ok(())
}

fn broadcast(server: &Server) -> Result<Step<'_>> {
    let (mut writer, port) = (server.connect()?, server.leader.port);
    let failed = move |source| Error::from(ClientError::Io { port, source });
    let track = |_| -> io::Result<TcpStream> {
        let mut tracker = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        tracker.set_read_timeout(Some(TIMEOUT))?;
        tracker.set_nodelay(true)?;
        tracker.write_all(&encode("HELLO 3;CLIENT TRACKING on BCAST;"))?;
        drain(&mut tracker).map(|()| tracker)
    };
    let mut trackers = (0..100).map(track).collect::<io::Result<Vec<_>>>().map_err(failed)?;
    let writes = Vec::from_iter((0..100).flat_map(|key| encode(&format!("INCR k{key}"))));
    Ok(Box::new(move || {
        for _ in 0..20 {
            pipeline(&mut writer, &writes, 100)?;
            trackers.iter_mut().try_for_each(drain).map_err(failed)?;
        }
        Ok(2000)
    }))
}

/// Reads all that a client has been sent so far, which is in RESP3.
fn drain(tracker: &mut TcpStream) -> io::Result<()> {
    tracker.write_all(&encode("PING END"))?;
    let (mut seen, mut buffer) = (Vec::new(), [0; 16 << 10]);
    while !seen.ends_with(b"END\r\n") {
        match tracker.read(&mut buffer)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            len => seen.extend_from_slice(&buffer[..len]),
        }
    }
    Ok(())
}

/// Redis loads its own file instead.
fn restore<'a>(setup: &Setup, server: &'a Server) -> Result<Step<'a>> {
    fill(server.leader.port, KEYS, value_of_64_bytes)?;
    let folder = setup.folder.path().join("backups").display().to_string();
    match server.is_mayfly {
        true => tool(server, &["backup", &folder])?,
        false => drop(server.connect()?.call(&["SAVE"])?),
    }
    Ok(Box::new(move || {
        match server.is_mayfly {
            true => tool(server, &["restore", &folder, "--yes"])?,
            false => drop(server.connect()?.call(&["DEBUG", "RELOAD", "NOSAVE"])?),
        }
        check_loaded(server)
    }))
}

/// Redis becomes a replica instead.
fn import<'a>(setup: &Setup, server: &'a Server) -> Result<Step<'a>> {
    let source = setup.start_redis("source")?;
    fill(source.endpoint.port, KEYS, value_of_64_bytes)?;
    Ok(Box::new(move || {
        // The closure owns the whole source, which stops when it is dropped.
        let (source, mut client) = (&source, server.connect()?);
        let port = source.endpoint.port.to_string();
        if server.is_mayfly {
            tool(server, &["import", &format!("127.0.0.1:{port}"), "--yes"])?;
        } else {
            client.call(&["REPLICAOF", "127.0.0.1", &port])?;
            wait_for("full sync", START_TIME, || {
                let info = client.info("replication").ok()?;
                (info.field("master_link_status") == Some("up")).then_some(())
            })?;
        }
        client.call(&["REPLICAOF", "NO", "ONE"])?;
        check_loaded(server)
    }))
}

fn tool(server: &Server, arguments: &[&str]) -> Result<()> {
    let mut arguments = Vec::from_iter(arguments.iter().map(|it| (*it).to_owned()));
    arguments.extend(words(&format!("-p {}", server.leader.port)));
    Ok(run_tool(&mayfly_binary()?, &arguments).map(drop)?)
}

fn check_loaded(server: &Server) -> Result<u32> {
    match server.connect()?.call(&["DBSIZE"])? {
        held if held == KEYS.to_string() => Ok(KEYS),
        held => Err(Error::Loaded { name: "the server", keys: KEYS, held }),
    }
}
