//! How a ring sleeps, wakes and is dropped.

use super::*;

on_every_driver!(
    doorbell_of_another_thread_ends_a_wait,
    bell_rung_before_the_owner_sleeps_is_not_lost,
    wait_ends_at_its_time_limit,
    the_earliest_alarm_ends_a_wait_every_time,
    dropped_ring_waits_for_the_kernel_to_let_go,
);

fn doorbell_of_another_thread_ends_a_wait(driver: Interface) {
    let (send, receive) = mpsc::channel::<Doorbell>();
    let (inbox, mailbox) = mpsc::channel();
    let rounds = 500_u32;
    let owner = on_core(driver, move |ring| {
        send.send(ring.doorbell()).unwrap();
        let start = Instant::now();
        let mut expected = 0;
        while expected < rounds {
            ring.pass(|_, event| panic!("{event:?}")).unwrap();
            let before = expected;
            while let Ok(number) = mailbox.try_recv() {
                assert_eq!(number, expected);
                expected += 1;
            }
            if expected == before {
                ring.wait(PATIENCE).unwrap();
            }
        }
        assert!(start.elapsed() < PATIENCE, "a wait lasted to its end");
    });
    let bell = receive.recv().unwrap();
    for number in 0..rounds {
        inbox.send(number).unwrap();
        bell.ring();
        if number % 7 == 0 {
            thread::yield_now();
        }
    }
    owner.join().unwrap();
}

fn bell_rung_before_the_owner_sleeps_is_not_lost(driver: Interface) {
    on_core(driver, |ring| {
        let start = Instant::now();
        ring.pass(|_, _| ()).unwrap();
        ring.doorbell().ring();
        ring.wait(PATIENCE).unwrap();
        assert!(start.elapsed() < PATIENCE);
    })
    .join()
    .unwrap();
}

fn the_earliest_alarm_ends_a_wait_every_time(driver: Interface) {
    on_core(driver, |ring| {
        let start = Instant::now();
        for millis in [0, 1, 2, 0, 1] {
            ring.pass(|_, event| panic!("{event:?}")).unwrap();
            ring.wake_within(2 * PATIENCE).unwrap();
            ring.wake_within(Duration::from_millis(millis)).unwrap();
            ring.wait(PATIENCE).unwrap();
        }
        assert!(start.elapsed() < PATIENCE);
    })
    .join()
    .unwrap();
}

fn wait_ends_at_its_time_limit(driver: Interface) {
    on_core(driver, |ring| {
        ring.pass(|_, _| ()).unwrap();
        let start = Instant::now();
        ring.wait(Duration::from_millis(5)).unwrap();
        assert!(start.elapsed() >= Duration::from_millis(4));
    })
    .join()
    .unwrap();
}

fn dropped_ring_waits_for_the_kernel_to_let_go(driver: Interface) {
    on_core(driver, move |_| {
        for _ in 0..3 {
            let mut ring = small_ring(driver);
            let mut held = Vec::new();
            let (_, address) = listen(&mut ring);
            for _ in 0..4 {
                let (connection, stream) = pair(&mut ring);
                append(&mut ring, connection, &vec![7; 8 << 20]);
                held.push(stream);
            }
            ring.connect(address);
            ring.pass(|_, _| ()).unwrap();
            let start = Instant::now();
            drop(ring);
            assert!(start.elapsed() < PATIENCE);
            for mut stream in held {
                stream.set_read_timeout(Some(PATIENCE)).unwrap();
                // The error may be a reset. What matters is that the socket was released.
                if let Err(error) = stream.read_to_end(&mut Vec::new()) {
                    assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
                }
            }
        }
    })
    .join()
    .unwrap();
}
