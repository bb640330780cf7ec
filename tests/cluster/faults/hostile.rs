//! Hostile requests ([`support::hostile`]) against three nodes that restart now and then: no node
//! exits, panics or exceeds its memory limit, and all hold the same data.
//!
//! `MAYFLY_HOSTILE_SECONDS` runs for that long, with nodes of 1 GiB and larger requests.
//! `MAYFLY_HOSTILE_SEED` picks other requests.

use std::io::{self, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::hostile::{Command, Hostile};

use crate::client::encode;
use crate::cluster::Cluster;
use crate::memory::budgets::{check_unharmed, start};
use crate::permit;
use crate::process::{cap_address_space, peak_memory, variable};

const BRIEF_REQUESTS: usize = 400;
const REQUESTS_BETWEEN_RESTARTS: usize = 150;

/// A reply that takes longer counts as a hang.
const REPLY_TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn hostile_requests_harm_no_node() {
    let _permit = permit::heavy();
    let seed = variable("MAYFLY_HOSTILE_SEED").unwrap_or(1);
    let end = variable("MAYFLY_HOSTILE_SECONDS").map(|it| Instant::now() + Duration::from_secs(it));
    let (megabytes, request_bytes) = if end.is_some() { (1024, 16 << 20) } else { (400, 1 << 20) };
    // Most endless scripts would otherwise take seconds each.
    let options = "--script-max-instructions 2000000";
    let mut cluster = start([megabytes; 3], options);
    let mut hostile = Hostile::new(seed, request_bytes);
    let mut count = 0;
    while end.map_or(count < BRIEF_REQUESTS, |end| Instant::now() < end) {
        count += 1;
        let request = hostile.request();
        let began = Instant::now();
        let outcome = send(cluster.nodes[count % 3].port, &request);
        let what = || format!("seed {seed}, request {count}: {}", describe(&request));
        if began.elapsed() > Duration::from_secs(5) {
            println!("hostile: {:?} for {}", began.elapsed(), what());
        }
        outcome.unwrap_or_else(|error| panic!("{}: {error}", what()));
        for node in &mut cluster.nodes {
            assert!(node.is_running(), "a node exited ({}) at {}", node.wait("its exit"), what());
            let peak = peak_memory(node.pid()) >> 20;
            assert!(peak <= megabytes, "a node took {peak} MB at {}", what());
        }
        if count % REQUESTS_BETWEEN_RESTARTS == 0 {
            check(&mut cluster, megabytes);
            let position = count / REQUESTS_BETWEEN_RESTARTS % 3;
            cluster.nodes[position].signal(if position == 1 { Signal::KILL } else { Signal::TERM });
            cluster.nodes[position].wait("the node exits");
            let options = format!("--layout folded --memory-limit {megabytes}mb {options}");
            cluster.restart(position, &options);
            cluster.nodes[position].wait_ready();
            cap_address_space(cluster.nodes[position].pid());
        }
    }
    check(&mut cluster, megabytes);
    println!("hostile: {count} requests");
}

fn check(cluster: &mut Cluster, megabytes: u64) {
    check_unharmed(cluster, megabytes);
    for node in &cluster.nodes {
        let log = node.log();
        let is_bad =
            |line: &&str| line.contains("panic") || line.contains("consistency check failed");
        assert_eq!(log.lines().find(is_bad), None);
    }
}

fn describe(request: &[Command]) -> String {
    let command = &request[request.len() / 2];
    let shown = |word: &Vec<u8>| match word.len() {
        ..400 => word.escape_ascii().to_string(),
        len => format!("{}...({len} bytes)", word[..20].escape_ascii()),
    };
    let words: Vec<String> = command.iter().take(12).map(shown).collect();
    let first = request[0][0].escape_ascii();
    format!(
        "{} commands from {first}, of {} words: {}",
        request.len(),
        command.len(),
        words.join(" ")
    )
}

/// Sends a pipeline, and reads its replies without keeping them.
fn send(port: u16, request: &[Command]) -> io::Result<()> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    stream.set_write_timeout(Some(REPLY_TIMEOUT))?;
    let encoded =
        |command: &Command| encode(&command.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let bytes: Vec<u8> = request.iter().flat_map(encoded).collect();
    let outcome = thread::scope(|scope| {
        // The node stops reading while its replies are unread.
        scope.spawn(|| (&stream).write_all(&bytes));
        let mut input = BufReader::with_capacity(1 << 16, &stream);
        request.iter().try_for_each(|_| support::resp::skip(&mut input))
    });
    match outcome {
        // A node may close a client whose buffers take too much of its memory.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
            ) =>
        {
            Ok(())
        }
        outcome => outcome,
    }
}
