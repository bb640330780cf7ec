//! What the net roles of different nodes tell each other about their clients, and whom they can
//! reach.
//!
//! A message is an rkyv archive in a RAFT.SEND command ([`crate::engine::state::inbox`]). Changing
//! its layout needs a level. Every net role of the addressed nodes receives it.
//!
//! Going through the log needs no protocol of its own, and works over any path on which the cluster
//! does. These messages change no state. Subscriber counts are replicated state instead, because a
//! script can store what PUBLISH returns. So is CLIENT PAUSE, because it must hold on a node that
//! joins meanwhile.

use std::sync::Mutex;

use rkyv::rancor::Error;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::survey::{Response, Survey};
use crate::engine::state::pubsub::Subscriber;
use crate::node::shared::stats::lock;
use crate::numbers::{MemberId, Stream};

/// Starts the messages in which 0.8 nodes announce their cluster clients. An archive is read from
/// its end, so one of these could pass for a valid one.
const ANNOUNCEMENT: &[u8] = b"\xffclient sources\xff";

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodeMessage {
    Survey(SurveyId, Survey),
    /// A part of one net role's response. The last part has the number of its node's net roles.
    Response {
        id: SurveyId,
        response: Response,
        nets: Option<Stream>,
    },
    /// An invalidation for the redirect target of a tracking client: the keys of each push message,
    /// or `None` to flush the whole cache.
    Invalidate {
        tracker: Subscriber,
        target: Subscriber,
        keys: Option<Vec<Vec<Vec<u8>>>>,
    },
    /// The redirect target of this tracking client has disconnected.
    RedirectBroken(Subscriber),
    /// Lines for MONITOR. Empty if lines were lost.
    Monitored(Vec<u8>),
    /// Since [`Feature::OutputRoom`](crate::level::Feature::OutputRoom), like the next.
    OutputRoom(OutputRoom),
    /// The sender holds publishers, and has just been offered room by the receiver.
    PublishersHeld,
}

/// The bytes of messages, and of large jobs, that a node can take beside those that its clients
/// have yet to read. `None` is unlimited.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OutputRoom {
    pub(crate) for_messages: Option<u32>,
    pub(crate) for_jobs: Option<u32>,
}

impl OutputRoom {
    pub(crate) fn divided_by(self, count: usize) -> Self {
        let [for_messages, for_jobs] =
            [self.for_messages, self.for_jobs].map(|room| room.map(|it| it / count as u32));
        Self { for_messages, for_jobs }
    }
}

/// Identifies a survey among those of one node.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SurveyId {
    pub(crate) net: Stream,
    pub(crate) number: u64,
}

impl NodeMessage {
    pub(crate) fn encode(&self) -> AlignedVec {
        rkyv::to_bytes::<Error>(self).expect("invariant: it holds only numbers and vectors")
    }

    /// The bytes are untrusted, since an administrator can call RAFT.SEND.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.starts_with(ANNOUNCEMENT) {
            return None;
        }
        let mut aligned = AlignedVec::<16>::with_capacity(bytes.len());
        aligned.extend_from_slice(bytes);
        rkyv::from_bytes::<Self, Error>(&aligned).ok()
    }
}

/// The other members of the cluster, as the raft role has last seen them.
#[derive(Default)]
pub(crate) struct OtherMembers(Mutex<Vec<OtherMember>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OtherMember {
    pub(crate) id: MemberId,
    /// Directly or through a relay.
    pub(crate) is_reachable: bool,
    /// It is not still joining.
    pub(crate) may_serve: bool,
    /// It has been heard from within an election timeout, or has a relay.
    pub(crate) is_heard: bool,
}

impl OtherMembers {
    pub(crate) fn set(&self, members: impl Iterator<Item = OtherMember>) {
        let mut known = lock(&self.0);
        known.clear();
        known.extend(members);
    }

    pub(crate) fn get(&self) -> Vec<OtherMember> {
        lock(&self.0).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_is_ignored_even_if_it_ends_like_a_message() {
        let message = NodeMessage::Survey(SurveyId { net: 0, number: 1 }, Survey::Unpause);
        let after = |prefix: &[u8]| NodeMessage::decode(&[prefix, &message.encode()].concat());
        assert_eq!(after(&[0; ANNOUNCEMENT.len()]), Some(message.clone()));
        assert_eq!(after(ANNOUNCEMENT), None);
    }
}
