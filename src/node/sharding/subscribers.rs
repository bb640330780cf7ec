//! Keeps this shard's copy of another shard's subscriber counts current, with `plain-clients`.
//! While they do not change, that appends no entries.

use std::time::Duration;

use super::Local;
use super::link::{LinkError, ShardLink, Target};
use crate::client::Reply;
use crate::engine::state::pubsub::directory::copies::{Page, Position};
use crate::node::host::tasks::sleep;
use crate::numbers::ClusterId;
use crate::shard;

const INTERVAL: Duration = Duration::from_secs(1);

/// With many channels, the copy gets older instead of more expensive.
const PAGE_PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn follow(
    local: &Local,
    name: &str,
    cluster: ClusterId,
    is_stopped: impl Fn() -> bool,
) {
    let mut link = local.link(Target::Shard(name.to_owned()));
    let (mut version, mut layout) = (None, None);
    while !is_stopped() {
        let shard = local.shard().ok().filter(|it| it.layout().is_plain() && it.is_reachable(name));
        if let Some(rank) = shard.map(|it| it.view().layout_rank()) {
            // A change of the layout may have dropped the copy.
            let is_intact = layout.replace(rank) == Some(rank);
            let known = version.filter(|_| is_intact);
            // Gossip reports a shard that fails.
            version = copy(local, &mut link, cluster, known).await.ok().flatten();
        }
        sleep(INTERVAL).await;
    }
}

/// Returns the version of the copy, or `None` if the counts have changed between two pages.
async fn copy(
    local: &Local,
    link: &mut ShardLink,
    cluster: ClusterId,
    mut known: Option<i64>,
) -> Result<Option<i64>, LinkError> {
    let (cluster, mut own) = (format!("{cluster:032x}").into_bytes(), local.own());
    let (mut start, mut first, mut is_uniform) = (Position::default(), None, true);
    loop {
        let request = shard::encode(&(known, start));
        let reply = link.call(&[b"RAFT.SHARD", b"COUNTS", &cluster, &request]).await?;
        let Reply::Bulk(bytes) = reply else { return Ok(known) };
        let (version, page): (i64, Page) =
            shard::decode(&bytes).map_err(|_| link.fail_unexpected())?;
        if local.shared.shards.bus.leadership().is_none() {
            return Ok(None);
        }
        own.call(&[b"RAFT.SHARD", b"COUNTED", &cluster, &shard::encode(&page)]).await?;
        is_uniform &= *first.get_or_insert(version) == version;
        let Some(next) = page.next else { return Ok(first.filter(|_| is_uniform)) };
        (start, known) = (next, None);
        sleep(PAGE_PAUSE).await;
    }
}
