//! Tests of connecting, accepting and releasing connections.

use std::fs::File;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};

use socket2::{Domain, Type};

use super::*;
use crate::sys::alone::alone;
use crate::sys::{self, Limit, Resource};

on_every_driver!(
    refused_connect_is_reported_once,
    retrying_failed_connects_does_not_prolong_a_pass,
    connecting_connection_can_be_closed,
    outgoing_connection_sends_what_was_queued_before_it_was_connected,
    many_simultaneous_connects_are_all_accepted,
    accepted_socket_moves_to_another_ring,
    closed_connections_leave_no_descriptor_behind,
    listener_without_descriptors_backs_off_and_resumes,
);

fn refused_connect_is_reported_once(driver: Interface) {
    on_core(driver, |ring| {
        // Bound but not listening: connections are refused, and no other process can take the port.
        let bound = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        bound.bind(&"127.0.0.1:0".parse::<SocketAddr>().unwrap().into()).unwrap();
        let address = bound.local_addr().unwrap().as_socket().unwrap();
        let connection = ring.connect(address);
        append(ring, connection, b"never sent");
        let mut errors = Vec::new();
        drive(
            ring,
            &mut errors,
            |errors, _, event| match event {
                Event::ConnectFailed { connection: failed, error } => {
                    assert_eq!(failed, connection);
                    errors.push(error.kind());
                }
                event => panic!("{event:?}"),
            },
            |errors, _| !errors.is_empty(),
        );
        assert_eq!(errors, [io::ErrorKind::ConnectionRefused]);
        assert!(ring.output(connection).is_none());
    })
    .join()
    .unwrap();
}

fn retrying_failed_connects_does_not_prolong_a_pass(driver: Interface) {
    on_core(driver, |ring| {
        let free = TcpListener::bind("127.0.0.1:0").unwrap();
        let refusing = free.local_addr().unwrap();
        drop(free);
        // The first address fails asynchronously. The second (the loopback broadcast address) fails
        // immediately.
        for address in [refusing, "127.255.255.255:9".parse().unwrap()] {
            let mut attempts = vec![ring.connect(address)];
            drive(
                ring,
                &mut attempts,
                |attempts, ring, event| match event {
                    Event::ConnectFailed { connection, .. } => {
                        assert_eq!(Some(&connection), attempts.last());
                        attempts.push(ring.connect(address));
                    }
                    event => panic!("{event:?}"),
                },
                |attempts, _| attempts.len() == 5,
            );
            let last = *attempts.last().unwrap();
            ring.close(last);
            let mut closed = Vec::new();
            drive(
                ring,
                &mut closed,
                |closed, _, event| match event {
                    Event::Closed { connection, .. } | Event::ConnectFailed { connection, .. } => {
                        closed.push(connection)
                    }
                    event => panic!("{event:?}"),
                },
                |closed, _| !closed.is_empty(),
            );
            assert_eq!(closed, [last]);
        }
    })
    .join()
    .unwrap();
}

fn connecting_connection_can_be_closed(driver: Interface) {
    on_core(driver, |ring| {
        // A full accept queue leaves the next connect without an answer.
        let socket = listen_socket("127.0.0.1:0".parse().unwrap(), 1).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        // Close once before the connect is submitted, and once while it is in progress.
        for passes in [0, 1] {
            let all: Vec<_> = (0..8).map(|_| ring.connect(address)).collect();
            for _ in 0..passes {
                ring.pass(|_, event| assert!(matches!(event, Event::Connected { .. }))).unwrap();
            }
            for connection in &all {
                ring.close(*connection);
            }
            let mut closed = 0;
            drive(
                ring,
                &mut (),
                |(), _, event| match event {
                    Event::Closed { reason: CloseReason::Local, .. } => closed += 1,
                    event => panic!("{event:?}"),
                },
                |(), ring| ring.free[0].len() == 8,
            );
            assert_eq!(closed, 8);
        }
    })
    .join()
    .unwrap();
}

fn outgoing_connection_sends_what_was_queued_before_it_was_connected(driver: Interface) {
    on_core(driver, |ring| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let connection = ring.connect(listener.local_addr().unwrap());
        append(ring, connection, b"early");
        let mut connected = false;
        drive(
            ring,
            &mut connected,
            |connected, _, event| *connected |= matches!(event, Event::Connected { .. }),
            |connected, ring| *connected && ring.queued_bytes(connection) == 0,
        );
        let (mut stream, _) = listener.accept().unwrap();
        let mut bytes = [0; 5];
        stream.read_exact(&mut bytes).unwrap();
        assert_eq!(&bytes, b"early");
        stream.write_all(b"hello").unwrap();
        let mut received = Vec::new();
        drive(
            ring,
            &mut received,
            |received, _, event| {
                if let Event::Received { bytes, .. } = event {
                    received.extend_from_slice(bytes);
                }
            },
            |received, _| received.len() == 5,
        );
    })
    .join()
    .unwrap();
}

fn many_simultaneous_connects_are_all_accepted(driver: Interface) {
    on_core(driver, |ring| {
        let (_, address) = listen(ring);
        let clients = thread::spawn(move || {
            let streams: Vec<_> = (0..300).map(|_| TcpStream::connect(address).unwrap()).collect();
            for (number, stream) in streams.iter().enumerate() {
                let mut stream = stream;
                stream.write_all(&(number as u32).to_le_bytes()).unwrap();
            }
            for (number, stream) in streams.iter().enumerate() {
                let mut back = [0; 4];
                let mut stream = stream;
                stream.read_exact(&mut back).unwrap();
                assert_eq!(u32::from_le_bytes(back), number as u32);
            }
        });
        let mut echo = Echo::default();
        drive(ring, &mut echo, Echo::on_event, |echo, _| echo.closed == 300);
        assert_eq!(echo.open, 300);
        clients.join().unwrap();
    })
    .join()
    .unwrap();
}

fn accepted_socket_moves_to_another_ring(driver: Interface) {
    let (send, receive) = mpsc::channel::<Socket>();
    let (bells, bell) = mpsc::channel::<Doorbell>();
    let other = on_core(driver, move |ring| {
        bells.send(ring.doorbell()).unwrap();
        let mut echo = Echo::default();
        while echo.closed == 0 {
            let events = ring.pass(|ring, event| echo.on_event(ring, event)).unwrap();
            if let Ok(socket) = receive.try_recv() {
                ring.adopt(socket);
            } else if events == 0 {
                ring.wait(PATIENCE).unwrap();
            }
        }
    });
    on_core(driver, move |ring| {
        let (_, address) = listen(ring);
        let bell = bell.recv().unwrap();
        let client = thread::spawn(move || {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(b"moved").unwrap();
            let mut back = [0; 5];
            stream.read_exact(&mut back).unwrap();
            assert_eq!(&back, b"moved");
        });
        let mut moved = 0;
        drive(
            ring,
            &mut moved,
            |moved, _, event| {
                let Event::Accepted { socket, peer, .. } = event else { panic!("{event:?}") };
                assert!(peer.ip().is_loopback());
                send.send(socket).unwrap();
                bell.ring();
                *moved += 1;
            },
            |moved, _| *moved == 1,
        );
        client.join().unwrap();
    })
    .join()
    .unwrap();
    other.join().unwrap();
}

fn closed_connections_leave_no_descriptor_behind(driver: Interface) {
    on_core(driver, |ring| {
        let (listener, address) = listen(ring);
        let mut echo = Echo::default();
        let first_port = address.port();
        for round in 0..100 {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(b"ping").unwrap();
            drive(ring, &mut echo, Echo::on_event, |echo, _| echo.open == round + 1);
            drop(stream);
            drive(ring, &mut echo, Echo::on_event, |echo, _| echo.closed == round + 1);
        }
        assert_eq!(ring.slots.len(), 1, "a slot is used again");
        assert_eq!(sockets_of_port(first_port), 1, "the listener alone is left");
        ring.stop_listening(listener);
        drive(ring, &mut echo, Echo::on_event, |_, ring| ring.listeners[0].is_none());
        assert_eq!(sockets_of_port(first_port), 0);
    })
    .join()
    .unwrap();
}

/// The number of this process's descriptors that are sockets bound to `port`.
fn sockets_of_port(port: u16) -> usize {
    let links = std::fs::read_dir("/proc/self/fd").unwrap();
    let bound = |fd: RawFd| {
        // The descriptor may belong to another test, and may be closed by now or not be a socket.
        let file = std::fs::File::open(format!("/proc/self/fdinfo/{fd}")).ok()?;
        drop(file);
        let duplicate = duplicate(fd)?;
        Some(Socket::from(duplicate).local_addr().ok()?.as_socket()?.port() == port)
    };
    links
        .filter_map(|link| link.ok()?.file_name().to_str()?.parse().ok())
        .filter(|fd| bound(*fd) == Some(true))
        .count()
}

fn duplicate(fd: RawFd) -> Option<OwnedFd> {
    // SAFETY: the descriptor is only duplicated; a closed one makes the call fail.
    let copy = unsafe { libc::fcntl(fd, libc::F_DUPFD_CLOEXEC, 0) };
    // SAFETY: the call succeeded, so we own the new descriptor.
    (copy >= 0).then(|| unsafe { OwnedFd::from_raw_fd(copy) })
}

fn listener_without_descriptors_backs_off_and_resumes(driver: Interface) {
    let name = if driver == Interface::Uring { "uring" } else { "epoll" };
    let path =
        format!("{}::{name}::listener_without_descriptors_backs_off_and_resumes", module_path!());
    alone(&path, || on_core(driver, run_out_of_descriptors).join().unwrap());
}

fn run_out_of_descriptors(ring: &mut OwnedRing) {
    const CLIENTS: usize = 6;
    let (_, address) = listen(ring);
    let clients: Vec<_> = (0..CLIENTS).map(|_| TcpStream::connect(address).unwrap()).collect();
    let limit = sys::limit(Resource::Nofile).unwrap();
    sys::set_limit(Resource::Nofile, Limit { soft: 128, ..limit }).unwrap();
    let open = || File::open("/dev/null").ok();
    let mut taken: Vec<_> = std::iter::from_fn(open).collect();
    taken.truncate(taken.len() - 2);
    let mut accepted = Vec::new();
    let accept = |accepted: &mut Vec<Socket>, _: &mut Ring, event: Event<'_>| match event {
        Event::Accepted { socket, .. } => accepted.push(socket),
        event => panic!("{event:?}"),
    };
    drive(ring, &mut accepted, accept, |accepted, _| accepted.len() == 2);
    // The listener must back off between attempts.
    let start = Instant::now();
    let mut passes = 0;
    while start.elapsed() < Duration::from_millis(200) {
        ring.pass(|_, event| panic!("{event:?}")).unwrap();
        ring.wait(Duration::from_millis(100)).unwrap();
        passes += 1;
    }
    assert!(passes < 50, "{passes} passes in 200 ms");
    taken.clear();
    drive(ring, &mut accepted, accept, |accepted, _| accepted.len() == CLIENTS);
    drop(clients);
}
