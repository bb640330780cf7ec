//! Tests of output: ordering, slow readers, and closing at any point.

use rkyv::util::AlignedVec;

use super::*;

on_every_driver!(
    slow_reader_gets_all_of_a_large_output_in_order,
    close_after_flush_sends_everything_first,
    a_second_close_after_flush_changes_nothing,
    peer_that_vanishes_mid_send_closes_the_connection_once,
    close_cuts_a_send_that_no_one_reads,
    frames_and_output_arrive_as_queued,
    a_lent_value_is_free_until_only_rings_hold_it,
);

fn slow_reader_gets_all_of_a_large_output_in_order(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, mut stream) = pair(ring);
        let expected = pattern(9 << 20);
        for part in expected.chunks(3 << 20) {
            append(ring, connection, part);
            // Output queues up behind the send in flight.
            ring.pass(|_, event| assert!(!matches!(event, Event::Drained { .. }))).unwrap();
        }
        assert!(ring.queued_bytes(connection) > 4 << 20);
        let reader = thread::spawn(move || {
            let mut bytes = Vec::new();
            let mut buffer = [0; 4096];
            loop {
                match stream.read(&mut buffer).unwrap() {
                    0 => return bytes,
                    len => bytes.extend_from_slice(&buffer[..len]),
                }
            }
        });
        let mut drained = 0;
        drive(
            ring,
            &mut drained,
            |drained, _, event| *drained += usize::from(matches!(event, Event::Drained { .. })),
            |drained, _| *drained > 0,
        );
        assert_eq!(ring.queued_bytes(connection), 0);
        ring.close(connection);
        drive(ring, &mut 0, |closed, _, _| *closed += 1, |closed, _| *closed == 1);
        assert!(reader.join().unwrap() == expected);
    })
    .join()
    .unwrap();
}

fn close_after_flush_sends_everything_first(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, mut stream) = pair(ring);
        let expected = pattern(5 << 20);
        append(ring, connection, &expected);
        ring.close_after_flush(connection);
        assert!(ring.output(connection).is_none());
        let reader = thread::spawn(move || {
            let mut bytes = Vec::new();
            stream.read_to_end(&mut bytes).unwrap();
            bytes
        });
        let mut reasons = Vec::new();
        drive(
            ring,
            &mut reasons,
            |reasons, _, event| {
                if let Event::Closed { reason, .. } = event {
                    reasons.push(reason);
                }
            },
            |reasons, _| !reasons.is_empty(),
        );
        assert!(matches!(reasons[..], [CloseReason::Local]));
        assert_eq!(reader.join().unwrap(), expected);
    })
    .join()
    .unwrap();
}

fn a_second_close_after_flush_changes_nothing(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, mut stream) = pair(ring);
        // More than the socket buffer holds, so that the second call happens during the send.
        let expected = pattern(5 << 20);
        append(ring, connection, &expected);
        ring.close_after_flush(connection);
        ring.close_after_flush(connection);
        ring.pass(|_, event| panic!("{event:?}")).unwrap();
        ring.close_after_flush(connection);
        let reader = thread::spawn(move || {
            let mut bytes = Vec::new();
            stream.read_to_end(&mut bytes).unwrap();
            bytes
        });
        let mut reasons = Vec::new();
        drive(
            ring,
            &mut reasons,
            |reasons, _, event| match event {
                Event::Closed { reason, .. } => reasons.push(reason),
                event => panic!("{event:?}"),
            },
            |reasons, _| !reasons.is_empty(),
        );
        assert!(matches!(reasons[..], [CloseReason::Local]), "{reasons:?}");
        ring.close_after_flush(connection);
        ring.pass(|_, event| panic!("{event:?}")).unwrap();
        assert!(reader.join().unwrap() == expected);
    })
    .join()
    .unwrap();
}

fn peer_that_vanishes_mid_send_closes_the_connection_once(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, stream) = pair(ring);
        append(ring, connection, &pattern(32 << 20));
        ring.pass(|_, _| ()).unwrap();
        // With unread bytes, closing the socket resets the connection.
        drop(stream);
        let mut reasons = Vec::new();
        let note = |reasons: &mut Vec<_>, _: &mut Ring, event: Event<'_>| match event {
            Event::Closed { reason, connection: closed } => {
                assert_eq!(closed, connection);
                reasons.push(reason);
            }
            event => assert!(matches!(event, Event::Ended { .. }), "{event:?}"),
        };
        drive(ring, &mut reasons, note, |reasons, _| !reasons.is_empty());
        assert!(matches!(reasons[..], [CloseReason::Failed(_)]), "{reasons:?}");
        for _ in 0..10 {
            ring.pass(|_, event| panic!("{event:?} after the end")).unwrap();
        }
        // The stale handle does nothing, even after its slot is reused.
        let (next, mut stream) = pair(ring);
        assert_eq!(next.index(), connection.index());
        assert!(ring.output(connection).is_none());
        ring.flush(connection);
        ring.close(connection);
        ring.send_frame(connection, b"nothing".to_vec(), []);
        append(ring, next, b"alive");
        ring.close_after_flush(next);
        drive(ring, &mut 0, |count, _, _| *count += 1, |count, _| *count > 0);
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes, b"alive");
    })
    .join()
    .unwrap();
}

fn close_cuts_a_send_that_no_one_reads(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, stream) = pair(ring);
        append(ring, connection, &pattern(32 << 20));
        ring.pass(|_, _| ()).unwrap();
        assert_ne!(ring.queued_bytes(connection), 0);
        ring.close(connection);
        let mut closed = 0;
        drive(
            ring,
            &mut closed,
            |closed, _, event| {
                assert!(matches!(event, Event::Closed { reason: CloseReason::Local, .. }));
                *closed += 1;
            },
            |closed, _| *closed == 1,
        );
        assert_eq!(ring.queued_bytes(connection), 0);
        drop(stream);
    })
    .join()
    .unwrap();
}

fn frames_and_output_arrive_as_queued(driver: Interface) {
    on_core(driver, |ring| {
        let (connection, mut stream) = pair(ring);
        let mut expected = Vec::new();
        for round in 0..300_usize {
            let text = format!("reply {round};");
            ring.output(connection).unwrap().extend_from_slice(text.as_bytes());
            expected.extend_from_slice(text.as_bytes());
            let lens = [0, 1, 15, 16, 17, round * 53, if round % 100 == 7 { 3 << 20 } else { 32 }];
            let payloads = lens.map(|len| {
                let mut buffer = AlignedVec::new();
                buffer.extend_from_slice(&pattern(len));
                Payload::new(buffer)
            });
            let header = vec![b'H'; round % 40];
            expected.extend_from_slice(&header);
            for payload in &payloads {
                expected.extend_from_slice(payload.as_slice());
                let padded = expected.len() + payload.len().next_multiple_of(16) - payload.len();
                expected.resize(padded, 0);
            }
            ring.send_frame(connection, header, payloads);
            if round % 5 == 0 {
                ring.pass(|_, _| ()).unwrap();
            }
        }
        let len = expected.len();
        assert!(ring.queued_bytes(connection) > 0);
        let reader = thread::spawn(move || {
            let mut bytes = vec![0; len];
            stream.read_exact(&mut bytes).unwrap();
            bytes
        });
        drive(ring, &mut (), |(), _, _| (), |(), ring| ring.queued_bytes(connection) == 0);
        assert!(reader.join().unwrap() == expected);
    })
    .join()
    .unwrap();
}

fn a_lent_value_is_free_until_only_rings_hold_it(driver: Interface) {
    let value = std::sync::Arc::new(vec![0; 1 << 20]);
    // The link that delivered an attachment keeps a weak reference to it.
    let _observer = std::sync::Arc::downgrade(&value);
    let mut rings = [(); 2].map(|()| small_ring(driver));
    let mut peers = Vec::new();
    for at in [0, 0, 1] {
        let (connection, peer) = pair(&mut rings[at]);
        rings[at].start_metering(connection, 0);
        rings[at].send_lent(connection, SharedBytes::whole(&value));
        peers.push(peer);
    }
    let mut lent_bytes = || {
        rings.iter_mut().for_each(|ring| ring.charge_orphans());
        rings.each_ref().map(|ring| ring.lent_bytes())
    };
    assert_eq!(lent_bytes(), [1 << 20; 2]);
    drop(value);
    assert_eq!(lent_bytes(), [0; 2]);
}
