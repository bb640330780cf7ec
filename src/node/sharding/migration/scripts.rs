//! Copies the cached scripts of a shard along with its last slots, with `plain-clients`.
//!
//! A client may rely on a script that it has sent once. Entry nodes copy it from any member that
//! has it, but a shard without slots can be removed at any time.

use std::collections::BTreeSet;

use super::Node;
use super::job::{Result, at_source, at_target};
use crate::client::Reply;
use crate::engine::state::scripts::cache::Sha;
use crate::node::sharding::link::{LinkError, ShardLink};
use crate::shard::Outgoing;

pub(super) struct Scripts {
    target: ShardLink,
    copied: BTreeSet<Sha>,
}

impl Scripts {
    /// `None` if the job need not copy them.
    pub(crate) fn of(node: &Node, job: &Outgoing, target: ShardLink) -> Option<Self> {
        let shard = node.shared.shards.own.get().filter(|it| it.layout().is_plain())?;
        let is_last = shard.view().map.slots_of(shard.name()).without(&job.slots).is_empty();
        is_last.then(|| Self { target, copied: BTreeSet::new() })
    }

    /// Copies those that are new since the last call.
    pub(crate) async fn copy(&mut self, own: &mut ShardLink) -> Result {
        let listed = own.call(&[b"RAFT.SHARD", b"SCRIPTS"]).await.map_err(at_source)?;
        let Reply::Bulk(digests) = listed else { return Err(at_source(own.fail_unexpected())) };
        let mut refusal = None;
        for &digest in digests.as_chunks().0 {
            if !self.copied.insert(Sha(digest)) {
                continue;
            }
            let source =
                match own.call(&[b"SCRIPT", b"SHOW", Sha(digest).to_string().as_bytes()]).await {
                    Ok(Reply::Bulk(source)) => source,
                    // It has just been evicted or flushed.
                    Ok(_) | Err(LinkError::Refused(_)) => continue,
                    Err(error) => return Err(at_source(error)),
                };
            match self.target.call(&[b"SCRIPT", b"LOAD", &source]).await {
                Ok(_) => {}
                // A full cache must not keep the shard from being removed.
                Err(LinkError::Refused(error)) => refusal = Some(error),
                Err(error) => return Err(at_target(error)),
            }
        }
        if let Some(error) = refusal {
            log::warn!("cannot copy some scripts to the target shard ({error}); load them again");
        }
        Ok(())
    }
}
