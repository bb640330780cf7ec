//! Usage reports on links.

use super::*;
use crate::base::limits::USAGE_QUEUE_BYTES_MAX;

fn is_usage(event: &LinkEvent) -> bool {
    matches!(event, LinkEvent::Usage(_))
}

#[test]
fn usage_reports_are_sent_and_counted() {
    for level in [Level::LOWEST, Level::HIGHEST] {
        let mut pair = Pair::up_at(level);
        pair.acceptor.share_usage(&mut pair.ring, &UsageBatch::new(&[[1; 12]; 2]));
        pair.acceptor.send(&mut pair.ring, message(1, 9));
        pair.run(|pair| pair.has(9, is_message));
        assert!(pair.has(9, is_usage));
        let counters = pair.acceptor.counters;
        assert_eq!((counters.usage_reports_sent, counters.usage_reports_dropped), (2, 0));
    }
}

#[test]
fn a_full_queue_drops_usage_reports_but_no_raft_messages() {
    let (mut pair, batch) = (Pair::up(), UsageBatch::new(&[[1; 12]; 1000]));
    // Nothing leaves the queue until the ring runs.
    for _ in 0..10_000 {
        pair.acceptor.share_usage(&mut pair.ring, &batch);
    }
    let counters = pair.acceptor.counters;
    assert_eq!(counters.usage_reports_sent + counters.usage_reports_dropped, 10_000_000);
    assert!(counters.usage_reports_sent as usize * 12 <= USAGE_QUEUE_BYTES_MAX + batch.bytes());
    pair.acceptor.send(&mut pair.ring, message(1, 9));
    pair.run(|pair| pair.has(9, is_message));
    assert_eq!(pair.acceptor.counters.dropped_messages, 0);
}
