//! Sends published messages to one other shard.
//!
//! They are numbered by the index of their entry, and the receiver ignores repeats. So they arrive
//! once and in order across a failover on either side. A new leader says where it starts, and so
//! does one whose [backlog](crate::node::shared::shards::shard_backlog) has dropped messages. If
//! the receiver has not come that far, it disconnects its subscribers.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::link::{LinkError, ShardLink};
use super::peer::RETRY_PAUSE;
use super::{Local, hex};
use crate::node::host::tasks::{sleep, timeout};
use crate::node::shared::shards::shard_backlog::Cursor;
use crate::numbers::ClusterId;

/// How long a new leader waits for its senders to start. A shard that is joining has none.
const START_TIMEOUT: Duration = Duration::from_secs(1);

/// Logs which messages the other shards have received, so that publishers on all nodes can resume.
pub(super) async fn confirm(local: &Local) {
    let backlog = &local.shared.shards.bus.backlog;
    timeout(START_TIMEOUT, backlog.until_any_destination()).await;
    loop {
        backlog.until_confirmable().await;
        let Some(index) = backlog.confirmable().map(|it| it.to_string()) else { continue };
        let request = ["RAFT.SHARD", "DELIVERED", &index].map(str::as_bytes);
        if local.own().call(&request).await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
    }
}

pub(super) struct Sender {
    local: Local,
    to: ClusterId,
    /// The next message to send.
    pub(crate) cursor: Cursor,
    /// Why the receiver must be told where the messages continue.
    skip: Option<Skip>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Skip {
    Start,
    Gap,
}

impl Sender {
    pub(crate) fn new(local: &Local, to: ClusterId, cursor: Cursor) -> Self {
        Self { local: local.clone(), to, cursor, skip: Some(Skip::Start) }
    }

    /// Sends the next messages in one request.
    pub(crate) async fn send(&mut self, link: &mut ShardLink) -> Result<(), LinkError> {
        let entries = self.local.shared.shards.bus.backlog.read(self.cursor);
        entries.first().into_iter().for_each(|first| self.drop_before(first.start));
        let (to, from) = (hex(self.to), hex(self.local.shard()?.view().own().incarnation.cluster));
        let partial = entries.iter().rfind(|entry| entry.is_partial);
        if let Some(skip) = partial.map(|_| Skip::Gap).or(self.skip) {
            let cursor = partial.map_or(self.cursor, |entry| entry.end);
            let index = self.local.shared.shards.bus.backlog.index_before(cursor).to_string();
            let reason = if skip == Skip::Gap { "GAP" } else { "START" };
            link.call(&["RAFT.SHARD", "SKIP", &to, &from, &index, reason].map(str::as_bytes))
                .await?;
            self.skip = None;
        }
        let Some(last) = entries.last() else { return Ok(()) };
        let indexes: Vec<_> = entries.iter().map(|entry| entry.index.to_string()).collect();
        let mut argv: Vec<&[u8]> = vec![b"RAFT.SHARD", b"PUBLISH", to.as_bytes(), from.as_bytes()];
        argv.extend(
            indexes.iter().zip(&entries).flat_map(|(at, it)| [at.as_bytes(), &it.messages]),
        );
        link.count_in(|bus| &bus.forwarding);
        match link.call(&argv).await {
            Ok(_) => self.cursor = last.end,
            // Another attempt would be refused too, and would hold up later messages.
            Err(LinkError::Refused(error)) if error.starts_with("ERR") => {
                self.drop_before(last.end)
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Drops the messages before `cursor`.
    pub(crate) fn drop_before(&mut self, cursor: Cursor) {
        if cursor > self.cursor {
            self.local.shared.shards.bus.dropped_messages.fetch_add(cursor - self.cursor, Relaxed);
            (self.cursor, self.skip) = (cursor, Some(Skip::Gap));
        }
    }
}
