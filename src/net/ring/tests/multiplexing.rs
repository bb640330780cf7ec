//! Channels, with both ends in one ring.

use std::collections::HashMap;

use crate::net::ring::channels::{Allowance, ChannelEvent, LOOPBACK, Multiplexer};
use crate::net::ring::{Connection, OwnedRing, Ring};

struct Looped {
    ring: OwnedRing,
    multiplexer: Multiplexer,
    accepted: Vec<Connection>,
    /// What each channel has received, with `$` for its end and `!` for its close.
    input: HashMap<Connection, Vec<u8>>,
}

impl Looped {
    fn new() -> Self {
        let (multiplexer, accepted, input) = Default::default();
        Self { ring: Ring::new(8).unwrap(), multiplexer, accepted, input }
    }

    fn pair(&mut self) -> (Connection, Connection) {
        let near = self.multiplexer.open(&mut self.ring, LOOPBACK);
        self.settle(0);
        (near, self.accepted.pop().unwrap())
    }

    fn write(&mut self, connection: Connection, bytes: &[u8]) {
        self.ring.output(connection).unwrap().extend_from_slice(bytes);
        self.ring.flush(connection);
    }

    /// Delivers frames in pieces that cut their headers. Returns the number of rounds.
    fn settle(&mut self, lendable: usize) -> usize {
        let (Self { ring, multiplexer, accepted, input }, mut rounds) = (self, 0);
        while multiplexer.is_due(ring) {
            rounds += 1;
            multiplexer.flush(ring, Allowance { window: None, lendable }, &mut Vec::new());
            for mut piece in std::mem::take(&mut multiplexer.loopback).chunks(13) {
                while let Some(event) = multiplexer.next_event(ring, LOOPBACK, &mut piece) {
                    match event {
                        ChannelEvent::Opened(it) => accepted.push(it),
                        ChannelEvent::Received(it, new) => input.entry(it).or_default().extend(new),
                        ChannelEvent::Ended(it) => input.entry(it).or_default().push(b'$'),
                        ChannelEvent::Closed(it) => input.entry(it).or_default().push(b'!'),
                        ChannelEvent::Wanted(it) => input.entry(it).or_default().push(b'?'),
                        ChannelEvent::GoAway | ChannelEvent::Ping | ChannelEvent::Urgent(..) => {
                            panic!("nobody has sent that")
                        }
                    }
                }
            }
        }
        rounds
    }
}

#[test]
fn a_paused_channel_takes_only_its_window_and_delays_no_other() {
    let mut looped = Looped::new();
    let [(slow, paused), (fast, open)] = [looped.pair(), looped.pair()];
    let bytes: Vec<u8> = (0..300_000).map(|it| (it % 251) as u8).collect();
    looped.ring.pause(paused);
    looped.write(slow, &bytes);
    looped.write(fast, &bytes);
    let with_loans = looped.settle(usize::MAX);
    assert!(looped.input[&open] == bytes);
    looped.multiplexer.want(&mut looped.ring, paused);
    looped.settle(usize::MAX);
    assert_eq!((looped.input[&paused].len(), &looped.input[&slow][..]), (16 << 10, &b"?"[..]));
    looped.ring.resume(paused);
    assert!(looped.settle(0) > 4 * with_loans);
    assert!(looped.input[&paused] == bytes);
}

#[test]
fn only_a_channel_that_has_sent_everything_ends_before_it_closes() {
    let mut looped = Looped::new();
    let [(first, flushed), (second, aborted)] = [looped.pair(), looped.pair()];
    looped.write(flushed, &[b'x'; 40_000]);
    looped.write(aborted, b"lost");
    looped.ring.close_after_flush(flushed);
    looped.ring.close(aborted);
    // The slot of a closed channel can be released before the multiplexer sees it.
    looped.ring.pass(|_, _| {}).unwrap();
    looped.settle(0);
    assert_eq!(&looped.input[&first][39_999..], b"x$!");
    assert_eq!(looped.input[&second], b"!");
    assert!(looped.multiplexer.is_unused(LOOPBACK) && !looped.ring.is_live(first));
}
