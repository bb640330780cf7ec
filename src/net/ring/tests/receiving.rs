//! Tests that input arrives complete, in order and only when wanted, and that EOF is reported.

use std::net::Shutdown;

use super::*;

on_every_driver!(
    every_connection_gets_its_own_bytes_back,
    half_closed_connection_still_gets_its_reply,
    paused_connection_backs_up_and_loses_nothing,
    eof_with_the_last_bytes_is_reported_once,
    eof_is_reported_after_a_pause,
    bytes_after_urgent_data_are_received,
    input_of_any_length_is_received_without_a_further_edge,
    a_flooding_client_does_not_starve_others,
    direct_receives_keep_the_order_of_the_input,
);

fn every_connection_gets_its_own_bytes_back(driver: Interface) {
    let (address, server) = echo_server(driver, 60);
    let clients: Vec<_> = (0..60_usize)
        .map(|number| {
            thread::spawn(move || {
                let mut stream = TcpStream::connect(address).unwrap();
                for round in 0..50 {
                    let bytes = pattern(1 + number * 37 + round * 101);
                    stream.write_all(&bytes).unwrap();
                    let mut back = vec![0; bytes.len()];
                    stream.read_exact(&mut back).unwrap();
                    assert_eq!(back, bytes);
                }
            })
        })
        .collect();
    for client in clients {
        client.join().unwrap();
    }
    server.join().unwrap();
}

fn half_closed_connection_still_gets_its_reply(driver: Interface) {
    let (address, server) = echo_server(driver, 1);
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(b"last words").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut back = Vec::new();
    stream.read_to_end(&mut back).unwrap();
    assert_eq!(back, b"last words");
    server.join().unwrap();
}

fn paused_connection_backs_up_and_loses_nothing(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, stream) = pair(ring);
        ring.pause(connection);
        let paused = |ring: &mut Ring| ring.endpoint(connection.index).uring.in_flight == 0;
        drive(ring, &mut (), |(), _, event| panic!("{event:?}"), |(), ring| paused(ring));
        let total = 8 << 20;
        stream.set_nonblocking(true).unwrap();
        let expected = pattern(total);
        let mut sent = 0;
        let mut received = Vec::new();
        let take = |received: &mut Vec<u8>, _: &mut Ring, event: Event<'_>| match event {
            Event::Received { bytes, .. } => received.extend_from_slice(bytes),
            event => panic!("{event:?}"),
        };
        // The socket buffers fill up, so the sender would block even though the ring keeps running.
        let mut refusals = 0;
        while refusals < 100 {
            match (&stream).write(&expected[sent..]) {
                Ok(len) => sent += len,
                Err(error) => {
                    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                    refusals += 1;
                }
            }
            ring.pass(|ring, event| take(&mut received, ring, event)).unwrap();
        }
        assert!(sent < total);
        assert!(received.is_empty());
        ring.resume(connection);
        let writer = thread::spawn(move || {
            stream.set_nonblocking(false).unwrap();
            (&stream).write_all(&pattern(total)[sent..]).unwrap();
            stream
        });
        // Rapid pauses and resumes in between must not lose anything either.
        let mut turn = 0;
        drive(ring, &mut received, take, |received, ring| {
            turn += 1;
            match turn % 3 {
                0 => ring.pause(connection),
                1 => ring.resume(connection),
                _ => {}
            }
            received.len() == total
        });
        assert!(received == expected);
        writer.join().unwrap();
    })
    .join()
    .unwrap();
}

/// The bytes received on a connection, and how many times EOF was reported.
#[derive(Default)]
struct Heard {
    bytes: Vec<u8>,
    ends: usize,
}

impl Heard {
    fn on_event(&mut self, _: &mut Ring, event: Event<'_>) {
        match event {
            Event::Received { bytes, .. } => self.bytes.extend_from_slice(bytes),
            Event::Ended { .. } => self.ends += 1,
            event => panic!("{event:?}"),
        }
    }
}

/// Both the data and EOF arrive before the first pass.
fn eof_with_the_last_bytes_is_reported_once(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, mut stream) = pair(ring);
        stream.write_all(b"last words").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let mut heard = Heard::default();
        drive(ring, &mut heard, Heard::on_event, |heard, _| heard.ends > 0);
        for _ in 0..10 {
            ring.pass(|ring, event| heard.on_event(ring, event)).unwrap();
        }
        assert_eq!((&heard.bytes[..], heard.ends), (&b"last words"[..], 1));
        append(ring, connection, b"heard");
        ring.close_after_flush(connection);
        ring.pass(|_, _| ()).unwrap();
        let mut back = Vec::new();
        stream.read_to_end(&mut back).unwrap();
        assert_eq!(back, b"heard");
    })
    .join()
    .unwrap();
}

/// Everything arrives while the connection is paused.
fn eof_is_reported_after_a_pause(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, mut stream) = pair(ring);
        ring.pause(connection);
        let paused = |ring: &mut Ring| ring.endpoint(connection.index).uring.in_flight == 0;
        drive(ring, &mut (), |(), _, event| panic!("{event:?}"), |(), ring| paused(ring));
        stream.write_all(b"meanwhile").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        for _ in 0..10 {
            ring.pass(|_, event| panic!("{event:?}")).unwrap();
            ring.wait(Duration::from_millis(1)).unwrap();
        }
        ring.resume(connection);
        let mut heard = Heard::default();
        drive(ring, &mut heard, Heard::on_event, |heard, _| heard.ends > 0);
        assert_eq!((&heard.bytes[..], heard.ends), (&b"meanwhile"[..], 1));
    })
    .join()
    .unwrap();
}

/// The kernel stops a read at an urgent byte, even if more bytes follow it.
fn bytes_after_urgent_data_are_received(driver: Interface) {
    on_core(driver, |ring| {
        let (_, stream) = pair(ring);
        let stream = Socket::from(stream);
        stream.send(b"before").unwrap();
        stream.send_out_of_band(b"!").unwrap();
        stream.send(b"after").unwrap();
        let mut heard = Heard::default();
        drive(ring, &mut heard, Heard::on_event, |heard, _| heard.bytes.len() >= 11);
        assert_eq!(heard.bytes, b"beforeafter");
    })
    .join()
    .unwrap();
}

/// Lengths close to the buffer sizes, each sent in one write with nothing after it.
fn input_of_any_length_is_received_without_a_further_edge(driver: Interface) {
    on_core(driver, |ring| {
        let (_, mut stream) = pair(ring);
        for buffers in [1, 2, 4, 8, 16, 17, 64] {
            for len in [buffers * 1024 - 1, buffers * 1024, buffers * 1024 + 1] {
                let sent = pattern(len);
                stream.write_all(&sent).unwrap();
                let mut heard = Heard::default();
                drive(ring, &mut heard, Heard::on_event, |heard, _| heard.bytes.len() >= len);
                assert!(heard.bytes == sent, "{len} bytes");
            }
        }
    })
    .join()
    .unwrap();
}

fn a_flooding_client_does_not_starve_others(driver: Interface) {
    on_core(driver, |ring| {
        let (busy, mut flood) = pair(ring);
        let flood = thread::spawn(move || {
            let bytes = pattern(1 << 20);
            // Ends when the ring has closed the connection.
            while flood.write_all(&bytes).is_ok() {}
        });
        let mut flooded = 0;
        let note = |flooded: &mut usize, _: &mut Ring, event: Event<'_>| match event {
            Event::Received { bytes, .. } => *flooded += bytes.len(),
            event => panic!("{event:?}"),
        };
        drive(ring, &mut flooded, note, |flooded, _| *flooded > 4 << 20);
        let (quiet, mut stream) = pair(ring);
        for round in 0..20 {
            stream.write_all(b"ping").unwrap();
            let mut flooded = 0;
            let mut heard = false;
            while !heard {
                ring.pass(|_, event| match event {
                    Event::Received { connection, .. } if connection == quiet => heard = true,
                    Event::Received { bytes, .. } => flooded += bytes.len(),
                    event => panic!("{event:?}"),
                })
                .unwrap();
                assert!(flooded < 8 << 20, "round {round}: it waits for the other's bytes");
            }
        }
        ring.close(busy);
        ring.pass(|_, _| ()).unwrap();
        ring.pass(|_, _| ()).unwrap();
        drop(stream);
        let mut closed = 0;
        let ended = |closed: &mut usize, _: &mut Ring, event: Event<'_>| {
            *closed += usize::from(matches!(event, Event::Closed { .. } | Event::Ended { .. }));
        };
        drive(ring, &mut closed, ended, |closed, _| *closed >= 1);
        flood.join().unwrap();
    })
    .join()
    .unwrap();
}

fn direct_receives_keep_the_order_of_the_input(driver: Interface) {
    #[derive(Default)]
    struct Input {
        bytes: Vec<u8>,
        direct_bytes: usize,
        has_ended: bool,
    }
    on_core(driver, |ring| {
        let (connection, mut stream) = pair(ring);
        let (mut input, mut sent, mut requests) = (Input::default(), Vec::new(), 0);
        // Short input between the bursts makes io_uring switch back to a multishot receive.
        for len in [[40_000; 20], [7; 20], [40_001; 20]].concat() {
            sent.extend(pattern(len));
            stream.write_all(&sent[sent.len() - len..]).unwrap();
            let is_last = sent.len() == 20 * (40_000 + 7 + 40_001);
            if is_last {
                stream.shutdown(Shutdown::Write).unwrap();
            }
            let take = |input: &mut Input, ring: &mut Ring, event: Event<'_>| match event {
                Event::Received { bytes, .. } => {
                    input.bytes.extend_from_slice(bytes);
                    requests += 1;
                    let (count, ahead) = (requests % 5 * 3001, requests % 3 * 700);
                    let received = ring.receive_into(connection, &mut input.bytes, count, ahead);
                    assert!(received <= count);
                    assert_eq!(ring.receive_into(connection, &mut input.bytes, 1, 1), 0);
                    input.direct_bytes += received;
                }
                Event::Ended { .. } => input.has_ended = true,
                event => panic!("{event:?}"),
            };
            let is_all = |input: &Input| input.bytes.len() >= sent.len();
            drive(ring, &mut input, take, |input, _| is_all(input) && input.has_ended == is_last);
        }
        assert!(input.bytes == sent && input.direct_bytes > sent.len() / 4);
    })
    .join()
    .unwrap();
}
