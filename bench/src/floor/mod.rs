//! The relay floor: three processes that move the bytes of each write and store nothing. No
//! replicated server can do much better on the same machine.
//!
//! The leader forwards what its clients send to two followers, and replies `+OK` to a request once
//! either has acknowledged its last byte. It only finds where requests end, so it can stand in for
//! SET alone.

mod leader;
mod requests;

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

use clap::Args;

use crate::client::Client;
use crate::error::{Error, Result};
use crate::process::{Guard, free_ports, wait_for};
use crate::server::{Endpoint, START_TIME, words};

/// The most bytes that a process reads or forwards at once.
const BUFFER_BYTES: usize = 512 << 10;

/// A follower's acknowledgement: the number of bytes that it has received so far.
type Ack = [u8; 8];

#[derive(Args)]
pub struct Options {
    /// Listen on this loopback port
    #[arg(long)]
    port: u16,
    /// Run as the leader of the followers at these ports
    #[arg(long, value_delimiter = ',')]
    followers: Vec<u16>,
}

/// Runs one of the three processes, until it is killed or loses a link.
pub fn run(options: &Options) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, options.port))?;
    if options.followers.is_empty() {
        return follow(&listener);
    }
    let connect = |port: &u16| {
        let attempt = || TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).ok();
        wait_for("start of a follower", START_TIME, attempt).map_err(io::Error::other)
    };
    leader::run(listener, options.followers.iter().map(connect).collect::<Result<_, _>>()?)
}

fn follow(listener: &TcpListener) -> io::Result<()> {
    let (mut link, _) = listener.accept()?;
    link.set_nodelay(true)?;
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut received = 0u64;
    loop {
        match link.read(&mut buffer)? {
            0 => return Ok(()),
            count => received += count as u64,
        }
        let ack: Ack = received.to_le_bytes();
        link.write_all(&ack)?;
    }
}

/// The three processes. Dropping it stops them.
pub struct Floor {
    pub leader: Endpoint,
    /// The leader is first, so that it stops before it loses a link.
    processes: Vec<Guard>,
}

impl Floor {
    pub fn start() -> Result<Self> {
        let program = std::env::current_exe().map_err(Error::OwnPath)?;
        let port = free_ports(3)?;
        let (first, second) = (port + 1, port + 2);
        let mut processes = Vec::new();
        for role in
            [format!("{port} --followers {first},{second}"), first.to_string(), second.to_string()]
        {
            let arguments = words(&format!("floor --port {role}"));
            let program = program.to_string_lossy();
            processes.push(Guard::start(&program, &arguments)?);
        }
        wait_for("start of the floor", START_TIME, || {
            Client::connect(port).ok()?.call(&["PING"]).ok()
        })?;
        Ok(Self { leader: Endpoint { port, pid: processes[0].pid() }, processes })
    }

    pub fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Guard::pid).collect()
    }
}

#[test]
fn a_request_is_answered_only_after_a_follower_has_acknowledged_all_of_it() {
    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
    let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let connect = |to: &TcpListener| TcpStream::connect(to.local_addr().unwrap()).unwrap();
    let (clients, followers) = (listen(), listen());
    let mut client = connect(&clients);
    let links = vec![connect(&followers), connect(&followers)];
    let mut followers = [(); 2].map(|()| followers.accept().unwrap().0);
    let leader = std::thread::spawn(move || leader::run(clients, links));
    for follower in &followers {
        follower.set_read_timeout(Some(START_TIME)).unwrap();
    }
    for _ in 0..2 {
        client.write_all(SET).unwrap();
        for follower in &mut followers {
            let mut forwarded = [0; SET.len()];
            follower.read_exact(&mut forwarded).unwrap();
            assert_eq!(forwarded, SET);
        }
    }
    followers[1].write_all(&(2 * SET.len() as u64 - 1).to_le_bytes()).unwrap();
    let mut reply = [0; 5];
    client.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+OK\r\n");
    drop(followers);
    assert!(leader.join().unwrap().is_err());
    assert_eq!(client.read(&mut reply).unwrap(), 0, "the second request has no reply");
}
