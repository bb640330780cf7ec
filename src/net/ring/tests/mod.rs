//! Tests of the ring. Each runs with every driver.

mod connecting;
mod encrypting;
mod multiplexing;
mod receiving;
mod sending;
mod waking;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use socket2::Socket;

use super::*;
use crate::net::socket::listen_socket;

/// Long enough for any machine. A test that waits this long has failed.
const PATIENCE: Duration = Duration::from_secs(20);

/// Generates one test per driver for each function.
macro_rules! on_every_driver {
    ($($test:ident),+ $(,)?) => {
        mod uring {
            $(#[test]
            fn $test() {
                if crate::net::ring::tests::has_uring() {
                    super::$test(crate::net::ring::Interface::Uring);
                }
            })+
        }
        mod epoll {
            $(#[test]
            fn $test() {
                super::$test(crate::net::ring::Interface::Epoll);
            })+
        }
    };
}
use on_every_driver;

/// If io_uring is unavailable, only the epoll tests run, and the skip is reported.
fn has_uring() -> bool {
    let answer = probe();
    if let Err(reason) = &answer {
        support::skip::report(&format!("io_uring is not available: {reason}"));
    }
    answer.is_ok()
}

#[test]
fn a_handler_cannot_exchange_the_ring() {
    // `mem::swap` requires a sized type, and a reference to one would be a thin pointer.
    assert_eq!(size_of::<&mut Ring>(), 2 * size_of::<usize>());
}

/// Runs a closure with its own ring on a new thread.
fn on_core<T: Send + 'static>(
    driver: Interface,
    owner: impl FnOnce(&mut OwnedRing) -> T + Send + 'static,
) -> thread::JoinHandle<T> {
    thread::spawn(move || owner(&mut small_ring(driver)))
}

/// A few small buffers and a short queue, so that every test exhausts them.
fn small_ring(driver: Interface) -> OwnedRing {
    Ring::through(driver, 16, BufferShape { count: 8, bytes: 1024 }).unwrap()
}

fn listen(ring: &mut Ring) -> (Listener, SocketAddr) {
    let socket = listen_socket("127.0.0.1:0".parse().unwrap(), 1024).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap();
    (ring.listen(socket), address)
}

/// Alternates passes and short waits until `done`, passing every event to `handle`.
fn drive<S>(
    ring: &mut OwnedRing,
    state: &mut S,
    mut handle: impl FnMut(&mut S, &mut Ring, Event<'_>),
    mut done: impl FnMut(&mut S, &mut Ring) -> bool,
) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let events = ring.pass(|ring, event| handle(state, ring, event)).unwrap();
        if done(state, ring) {
            return;
        }
        assert!(Instant::now() < deadline, "the ring did not come to the expected state");
        if events == 0 {
            ring.wait(Duration::from_millis(100)).unwrap();
        }
    }
}

/// A connection of `ring`, and the blocking socket at its other end.
fn pair(ring: &mut Ring) -> (Connection, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (accepted, _) = listener.accept().unwrap();
    (ring.adopt(accepted.into()), stream)
}

fn pattern(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at * 31 % 251) as u8).collect()
}

fn append(ring: &mut Ring, connection: Connection, bytes: &[u8]) {
    ring.output(connection).unwrap().extend_from_slice(bytes);
    ring.flush(connection);
}

#[derive(Default)]
struct Echo {
    open: usize,
    closed: usize,
}

impl Echo {
    fn on_event(&mut self, ring: &mut Ring, event: Event<'_>) {
        match event {
            Event::Accepted { socket, .. } => {
                self.open += 1;
                ring.adopt(socket);
            }
            Event::Received { connection, bytes } => append(ring, connection, bytes),
            Event::Ended { connection } => ring.close_after_flush(connection),
            Event::Closed { .. } => self.closed += 1,
            Event::Drained { .. } => {}
            Event::Connected { .. } | Event::ConnectFailed { .. } => unreachable!(),
        }
    }
}

/// Serves `count` connections until they close, sleeping when idle.
fn echo_server(driver: Interface, count: usize) -> (SocketAddr, thread::JoinHandle<()>) {
    let (send, receive) = mpsc::channel();
    let server = on_core(driver, move |ring| {
        send.send(listen(ring).1).unwrap();
        let mut echo = Echo::default();
        while echo.closed < count {
            if ring.pass(|ring, event| echo.on_event(ring, event)).unwrap() == 0 {
                ring.wait(PATIENCE).unwrap();
            }
        }
    });
    (receive.recv().unwrap(), server)
}
