//! The source's nodes that an unfinished cut-over has made refuse writes. The record outlives both
//! the tool and the import, because the source stays fenced without them.

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::limits::SHARD_TEXT_BYTES_MAX;

/// Twice the size that Redis recommends as the limit of a cluster.
const NODES_MAX: usize = 2000;

#[derive(Archive, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Fence(Vec<FencedNode>);

#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FencedNode {
    pub(crate) address: String,
    /// Its earlier `min-replicas-to-write` and `min-replicas-max-lag`.
    pub(crate) settings: [u64; 2],
}

impl FencedNode {
    /// The address becomes part of a record in INFO.
    fn is_valid(&self) -> bool {
        (1..=SHARD_TEXT_BYTES_MAX).contains(&self.address.len())
            && self.address.bytes().all(|it| it.is_ascii_graphic() && !b",=".contains(&it))
    }
}

impl Fence {
    pub(crate) fn nodes(&self) -> &[FencedNode] {
        &self.0
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.0.len() <= NODES_MAX && self.0.iter().all(FencedNode::is_valid)
    }

    /// Counts each address at its greatest length, because every entry asks for this.
    pub(in crate::engine) fn footprint(&self) -> usize {
        const OWN_BYTES: usize = 192;
        self.0.len() * (OWN_BYTES + SHARD_TEXT_BYTES_MAX)
    }

    /// Adds or replaces a node. Returns false if it is invalid, or one too many.
    pub(in crate::engine) fn record(&mut self, node: FencedNode) -> bool {
        self.forget(node.address.as_bytes());
        let is_accepted = node.is_valid() && self.0.len() < NODES_MAX;
        self.0.extend(is_accepted.then_some(node));
        is_accepted
    }

    pub(in crate::engine) fn forget(&mut self, address: &[u8]) {
        self.0.retain(|it| it.address.as_bytes() != address);
        self.0.shrink_to_fit();
    }
}
