//! When unblocked clients get their replies.

use super::*;
use crate::engine::command::batch::Caller;
use crate::engine::keyspace::SessionId;
use crate::engine::state::blocked::{Served, WaitEnd};
use crate::node::shared::mail::{ClientHandle, ClusterNews, Unblock};
use crate::numbers::MemberId;

/// Two clients block on one list each, and entry 4 pushes an element to the first list.
fn with_blocked_clients() -> Bench {
    let mut bench = Bench::new();
    // The first entry bootstraps a cluster at the lowest level.
    bench.send(tick(1));
    bench.role.machine.engine.set_level(Level::HIGHEST);
    let member = MemberId(9);
    // Makes the clients count as local.
    bench.role.machine.engine.begin_batch(member);
    bench.role.machine.engine.begin_own_batch();
    for (number, key) in [(1, b"a"), (2, b"b")] {
        let mut batch = Batch::default();
        let caller = Caller { session: number, protocol: Protocol::Resp2 };
        batch.push_for(caller, id("blpop"), 0, &[key, b"0"]);
        bench.send(theirs(number + 1, &batch));
        let client = ClientHandle { stream: 0, connection: bench.connection };
        bench.role.responder.blocked.insert(SessionId { member, number }, client, None);
    }
    bench.send(write(4, "rpush", &[b"a", b"x"]));
    assert_eq!(bench.ends(), [], "the element may still be requeued");
    bench
}

impl Bench {
    /// The sessions unblocked since the last call, with their replies.
    fn ends(&self) -> Vec<(u64, String)> {
        let served = self.to_net.try_iter().filter_map(|message| match message {
            ToNet::Unblock(Unblock::Served(served)) => Some(served),
            _ => None,
        });
        let reply = |served: Served| match served.end {
            WaitEnd::Reply(reply) | WaitEnd::Elements { reply, .. } => {
                (served.session.number, String::from_utf8(reply).unwrap().replace("\r\n", "|"))
            }
            WaitEnd::Again(_) | WaitEnd::Denied { .. } => panic!("{served:?}"),
        };
        let mut ends: Vec<_> = served.flatten().map(|(_, served)| reply(served)).collect();
        ends.sort_unstable();
        ends
    }
}

#[test]
fn elements_are_delivered_once_their_entry_is_settled() {
    let mut bench = with_blocked_clients();
    bench.send(ToApply::Run(Box::new(Run { settled: Index(3), ..Run::default() })));
    assert_eq!(bench.ends(), []);
    // No further entry has to come.
    bench.send(ToApply::Run(Box::new(Run { settled: Index(4), ..Run::default() })));
    assert_eq!(bench.ends(), [(1, "*2|$1|a|$1|x|".to_owned())]);
}

#[test]
fn a_removed_node_answers_all_its_blocked_clients() {
    let mut bench = with_blocked_clients();
    bench.send(ClusterNews::Removed);
    let refusal = format!("-{REMOVED}|");
    assert_eq!(bench.ends(), [(1, refusal.clone()), (2, refusal)]);
}
