//! A proxy that lets a test control the network between nodes.
//!
//! Nodes listen on 127.0.0.1 but announce [`ANNOUNCED`], another loopback address, with the same
//! ports. There the proxy accepts all connections between nodes, both to peer ports and to client
//! ports (for join requests). It identifies the source node, and forwards or blocks the bytes
//! according to the [`Passage`] for that pair and direction. Test clients bypass the proxy. Root is
//! not required.
//!
//! The source is identified by the node name in the connection's first bytes: a peer's HELLO, or a
//! joining node's RAFT.NODE ADD. RAFT.NODE ENDS and the INFO before a join have no name, and always
//! get through. Neither have RAFT.SHARD, RAFT.FORWARD and SCRIPT, so all [other
//! shards](Network::other_shards) count as one node.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use mayfly::net::frame::{self, Frame, FrameReader};

use crate::process::PEER_PORT_OFFSET;
use crate::wait;

/// The address that the nodes announce.
pub const ANNOUNCED: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The name of a caller that belongs to another shard.
const OTHER_SHARDS: &str = "other shards";

/// Timeout for a connecting node to identify itself.
const GREETING_TIME: Duration = Duration::from_secs(10);

/// What happens to the bytes that one node sends to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passage {
    Open,
    /// Bytes are held until the route reopens, as in a short network outage.
    Stalled,
    /// Bytes are dropped, and the connection breaks once the network heals.
    Lost,
    /// Existing and new connections are closed at once.
    Refused,
    /// Bytes are delayed by this much.
    Slow(Duration),
}

struct Connection {
    traffic: Traffic,
    caller: usize,
    called: usize,
    near: TcpStream,
    far: TcpStream,
    /// Whether any of its bytes were dropped.
    spoiled: AtomicBool,
}

impl Connection {
    fn close(&self) {
        // Fails if the connection has ended by itself.
        let _ = self.near.shutdown(Shutdown::Both);
        let _ = self.far.shutdown(Shutdown::Both);
    }
}

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// Between the peer ports: consensus and snapshots.
    Links,
    /// Join requests and the requests of other shards, to the client port.
    Requests,
}

struct State {
    /// The passage for each kind of traffic, by sender and receiver.
    passages: [Vec<Vec<Passage>>; 2],
    connections: Vec<Arc<Connection>>,
    ended: bool,
}

struct Shared {
    ports: Vec<u16>,
    state: Mutex<State>,
    changed: Condvar,
    forwarded: AtomicU64,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

/// All proxies of a cluster. They stop on drop.
pub struct Network {
    shared: Arc<Shared>,
}

impl Network {
    /// Listens at the announced addresses of the nodes with these client ports.
    pub fn start(ports: &[u16]) -> Self {
        let open = vec![vec![Passage::Open; ports.len() + 1]; ports.len() + 1];
        let passages = [open.clone(), open];
        let state = State { passages, connections: Vec::new(), ended: false };
        let shared = Arc::new(Shared {
            ports: ports.to_vec(),
            state: Mutex::new(state),
            changed: Condvar::new(),
            forwarded: AtomicU64::new(0),
        });
        for (called, port) in ports.iter().enumerate() {
            for port in [*port, port + PEER_PORT_OFFSET] {
                let listener = TcpListener::bind((ANNOUNCED, port)).unwrap();
                let shared = Arc::clone(&shared);
                thread::spawn(move || listen(&shared, &listener, called, port));
            }
        }
        Self { shared }
    }

    /// The position that stands for the nodes of other shards, when they call these nodes.
    pub fn other_shards(&self) -> usize {
        self.shared.ports.len()
    }

    /// Sets the passage from each of `from` to each of `to`.
    pub fn set(&self, from: &[usize], to: &[usize], passage: Passage) {
        self.set_for(Traffic::Links, from, to, passage);
        self.set_for(Traffic::Requests, from, to, passage);
    }

    /// Like [`Network::set`], for one kind of traffic.
    pub fn set_for(&self, traffic: Traffic, from: &[usize], to: &[usize], passage: Passage) {
        let mut state = self.shared.state();
        for (from, to) in from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to))) {
            if from != to {
                state.passages[traffic as usize][from][to] = passage;
            }
        }
        if passage == Passage::Refused {
            let is_cut = |end: usize, other: usize| from.contains(&end) && to.contains(&other);
            let cut = |one: &&Arc<Connection>| {
                let is_cut = is_cut(one.caller, one.called) || is_cut(one.called, one.caller);
                is_cut && one.traffic == traffic
            };
            state.connections.iter().filter(cut).for_each(|one| one.close());
        }
        self.shared.changed.notify_all();
    }

    /// Sets both directions between each of `some` and each of `others`.
    pub fn set_between(&self, some: &[usize], others: &[usize], passage: Passage) {
        self.set(some, others, passage);
        self.set(others, some, passage);
    }

    /// How often bytes were forwarded so far. Messages that arrive together count once.
    pub fn forwarded(&self) -> u64 {
        self.shared.forwarded.load(Ordering::SeqCst)
    }

    /// Opens all passages.
    pub fn heal(&self) {
        let mut state = self.shared.state();
        state.passages.iter_mut().flatten().flatten().for_each(|passage| *passage = Passage::Open);
        let is_spoiled = |one: &&Arc<Connection>| one.spoiled.load(Ordering::SeqCst);
        state.connections.iter().filter(is_spoiled).for_each(|one| one.close());
        self.shared.changed.notify_all();
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.ended = true;
        state.connections.iter().for_each(|one| one.close());
        drop(state);
        self.shared.changed.notify_all();
        for port in &self.shared.ports {
            for port in [*port, port + PEER_PORT_OFFSET] {
                // Wake the listener so that it notices the shutdown.
                let _ = TcpStream::connect((ANNOUNCED, port));
            }
        }
    }
}

fn listen(shared: &Arc<Shared>, listener: &TcpListener, called: usize, port: u16) {
    for near in listener.incoming() {
        if shared.state().ended {
            return;
        }
        let Ok(near) = near else { continue };
        let shared = Arc::clone(shared);
        // An error on a connection ends only that connection.
        thread::spawn(move || serve(&shared, near, called, port));
    }
}

/// Forwards the bytes of one connection, until it ends.
fn serve(shared: &Arc<Shared>, mut near: TcpStream, called: usize, port: u16) -> Option<()> {
    near.set_read_timeout(Some(GREETING_TIME)).ok()?;
    near.set_nodelay(true).ok()?;
    let traffic = match port >= PEER_PORT_OFFSET + shared.ports[0] {
        true => Traffic::Links,
        false => Traffic::Requests,
    };
    let (caller, greeting) = match traffic {
        Traffic::Links => read_hello(&mut near).map(|(name, bytes)| (Some(name), bytes))?,
        Traffic::Requests => read_request(&mut near)?,
    };
    let Some(caller) = caller else { return pass_through(near, port, &greeting) };
    let caller = match caller.as_str() {
        OTHER_SHARDS => shared.ports.len(),
        _ => shared.ports.iter().position(|port| caller.ends_with(&format!(":{port}")))?,
    };
    near.set_read_timeout(None).ok()?;
    let refuses = |state: &State| {
        let passages = &state.passages[traffic as usize];
        [passages[caller][called], passages[called][caller]].contains(&Passage::Refused)
    };
    if refuses(&shared.state()) {
        return None;
    }
    let far = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    far.set_nodelay(true).ok()?;
    let spoiled = AtomicBool::new(false);
    let connection = Arc::new(Connection { traffic, caller, called, near, far, spoiled });
    {
        let mut state = shared.state();
        if state.ended || refuses(&state) {
            return None;
        }
        state.connections.push(Arc::clone(&connection));
    }
    let back = {
        let (shared, connection) = (Arc::clone(shared), Arc::clone(&connection));
        thread::spawn(move || {
            let Connection { near, far, .. } = &*connection;
            pass_on(&shared, &connection, (called, caller), (far, near), Vec::new());
        })
    };
    let Connection { near, far, .. } = &*connection;
    pass_on(shared, &connection, (caller, called), (near, far), greeting);
    let _ = back.join();
    connection.close();
    shared.state().connections.retain(|one| !Arc::ptr_eq(one, &connection));
    Some(())
}

/// Forwards requests and their replies, whatever the passages are.
fn pass_through(mut near: TcpStream, port: u16, request: &[u8]) -> Option<()> {
    let mut far = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    far.set_read_timeout(Some(GREETING_TIME)).ok()?;
    far.write_all(request).ok()?;
    let (mut requests, mut server) = (near.try_clone().ok()?, far.try_clone().ok()?);
    thread::spawn(move || {
        _ = io::copy(&mut requests, &mut server);
        server.shutdown(Shutdown::Both)
    });
    _ = io::copy(&mut far, &mut near);
    near.shutdown(Shutdown::Both).ok()
}

/// Forwards one direction: from `ends.0` to `ends.1`.
fn pass_on(
    shared: &Shared,
    connection: &Connection,
    route: (usize, usize),
    mut ends: (&TcpStream, &TcpStream),
    greeting: Vec<u8>,
) {
    let (mut bytes, mut buffer) = (greeting, vec![0; 1 << 16]);
    loop {
        if !bytes.is_empty() {
            match wait_for_passage(shared, connection.traffic, route, true) {
                Verdict::Pass if connection.spoiled.load(Ordering::SeqCst) => break,
                Verdict::Pass => {}
                Verdict::Lose => {
                    connection.spoiled.store(true, Ordering::SeqCst);
                    bytes.clear();
                }
                Verdict::Break => break,
            }
            shared.forwarded.fetch_add(1, Ordering::SeqCst);
            if ends.1.write_all(&bytes).is_err() {
                break;
            }
        }
        bytes.clear();
        match ends.0.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => bytes.extend_from_slice(&buffer[..count]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => break,
        }
    }
    // Closing a connection is delayed like its data.
    wait_for_passage(shared, connection.traffic, route, false);
    connection.close();
}

enum Verdict {
    Pass,
    Lose,
    Break,
}

/// Waits until data may be forwarded or, without `may_lose`, until a close may be.
fn wait_for_passage(
    shared: &Shared,
    traffic: Traffic,
    (from, to): (usize, usize),
    may_lose: bool,
) -> Verdict {
    let mut state = shared.state();
    loop {
        if state.ended {
            return Verdict::Break;
        }
        match state.passages[traffic as usize][from][to] {
            Passage::Open => return Verdict::Pass,
            Passage::Refused => return Verdict::Break,
            Passage::Lost if may_lose => return Verdict::Lose,
            Passage::Slow(time) => {
                drop(state);
                wait::rest(time);
                return Verdict::Pass;
            }
            Passage::Lost | Passage::Stalled => state = shared.changed.wait(state).unwrap(),
        }
    }
}

/// Returns the name of the node that opens a link, and the bytes read to find it.
fn read_hello(near: &mut TcpStream) -> Option<(String, Vec<u8>)> {
    let mut greeting = Vec::new();
    let mut reader = FrameReader::for_hello();
    let mut chunk = [0; 4096];
    loop {
        let count = near.read(&mut chunk).ok().filter(|count| *count > 0)?;
        greeting.extend_from_slice(&chunk[..count]);
        let mut input = &chunk[..count];
        if let Some(frame) = reader.read(&mut input).ok()? {
            let Frame::Hello(hello, _) = frame::decode(frame).ok()? else { return None };
            return Some((hello.slot, greeting));
        }
    }
}

/// Returns the name of the node that asks to join, and the bytes read to find it. Other requests
/// give no name.
fn read_request(near: &mut TcpStream) -> Option<(Option<String>, Vec<u8>)> {
    let mut greeting = Vec::new();
    let mut chunk = [0; 4096];
    loop {
        let count = near.read(&mut chunk).ok().filter(|count| *count > 0)?;
        greeting.extend_from_slice(&chunk[..count]);
        let text = String::from_utf8_lossy(&greeting);
        let has = |name| text.contains(&format!("\r\n{name}\r\n"));
        if ["RAFT.SHARD", "RAFT.FORWARD", "SCRIPT"].into_iter().any(has) {
            return Some((Some(OTHER_SHARDS.to_owned()), greeting));
        }
        if has("ENDS") || has("INFO") {
            return Some((None, greeting));
        }
        let mut words = text.split("\r\n").skip_while(|word| *word != "SLOT").skip(2);
        // An argument is complete once another follows it.
        if let (Some(slot), Some(_)) = (words.next(), words.next()) {
            return Some((Some(slot.to_owned()), greeting));
        }
    }
}
