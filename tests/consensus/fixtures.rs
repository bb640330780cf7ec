//! Inputs for the Raft core that several suites use. `support` cannot depend on `mayfly`, so each
//! suite includes this file.

#![allow(dead_code, reason = "no suite uses all of it")]

use mayfly::raft::types::{Applicant, Boot, Configuration, Member, MemberId, Millis, Payload};
use mayfly::raft::{Config, FreshNode, Now};
use rkyv::util::AlignedVec;

/// An election starts after one to two times this long without a message from the leader.
pub const ELECTION_TIMEOUT_MS: Millis = 100;
pub const HEARTBEAT_MS: Millis = 20;

pub fn config() -> Config {
    Config {
        election_timeout_ms: ELECTION_TIMEOUT_MS,
        heartbeat_interval_ms: HEARTBEAT_MS,
        append_bytes_max: 1 << 20,
        inflight_messages_max: 8,
        inflight_bytes_max: 1 << 20,
        no_leader_timeout_ms: 500,
        seed: 1,
    }
}

pub fn at(ms: u64) -> Now {
    Now { monotonic_ms: ms, unix_ms: 1_000_000 + ms }
}

/// A process that asks to join under the node name `slot`.
pub fn applicant(slot: &str, boot: Boot) -> Applicant {
    Applicant {
        slot: slot.to_owned(),
        boot,
        client_address: String::new(),
        peer_address: String::new(),
        observer: false,
    }
}

/// A configuration in which each member `id` has incarnation id `id` and node name `slot-id`.
pub fn configuration(voters: &[u64], outgoing: &[u64], learners: &[u64]) -> Configuration {
    let mut all = [voters, outgoing, learners].concat();
    all.sort_unstable();
    all.dedup();
    let member = |id: u64| applicant(&format!("slot-{id}"), u128::from(id)).admitted(MemberId(id));
    let members: Vec<Member> = all.into_iter().map(member).collect();
    Configuration {
        voters: ids(voters),
        voters_outgoing: ids(outgoing),
        learners: ids(learners),
        members,
    }
}

fn ids(numbers: &[u64]) -> Vec<MemberId> {
    numbers.iter().map(|number| MemberId(*number)).collect()
}

pub fn fresh_node(slot: &str, boot: Boot) -> FreshNode {
    let Applicant { slot, client_address, peer_address, .. } = applicant(slot, boot);
    FreshNode { slot, boot, client_address, peer_address }
}

pub fn payload(bytes: &[u8]) -> Payload {
    let mut buffer = AlignedVec::new();
    buffer.extend_from_slice(bytes);
    Payload::new(buffer)
}
