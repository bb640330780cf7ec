//! Fetches the messages of a shard whose leader cannot reach this one, from any of its nodes.
//!
//! They enter the log just as if that leader had sent them. Both continue from a position that this
//! shard has reached, and it ignores repeats, so the two can overlap.

use std::time::Duration;

use super::link::{LinkError, ShardLink};
use super::{Local, hex};
use crate::client::Reply;
use crate::numbers::ClusterId;

/// While no messages come, the pause between two attempts doubles from this.
const PAUSE_MIN: Duration = Duration::from_millis(5);

pub(super) struct Fetcher {
    local: Local,
    name: String,
    from: ClusterId,
    /// The indexes of the last entry that the other shard has published, and of the last that this
    /// one has received, as of the previous step.
    published: u64,
    received: u64,
    /// Set while it stands in for the other shard's leader.
    pub(crate) pause: Option<Duration>,
}

impl Fetcher {
    pub(crate) fn new(local: &Local, name: &str, from: ClusterId) -> Self {
        let (local, name) = (local.clone(), name.to_owned());
        Self { local, name, from, published: 0, received: 0, pause: None }
    }

    /// Starts to fetch if messages were due at the previous step and none has come since, and stops
    /// once the other shard has sent one itself.
    pub(crate) async fn step(&mut self, link: &mut ShardLink) -> Result<(), LinkError> {
        self.pause = self.pause.map(|it| it.saturating_mul(2));
        let id = format!("{:x}", self.from);
        let request = [b"RAFT.FORWARD", &b"MESSAGES"[..], id.as_bytes()];
        let Reply::Integer(published) = link.call(&request).await? else {
            return Err(link.fail_unexpected());
        };
        let due = std::mem::replace(&mut self.published, published.unsigned_abs());
        if self.published <= self.received {
            return Ok(());
        }
        let mut own = self.local.own();
        let standing = own.standing().await?;
        // Only the sender knows where its messages to a new shard begin.
        let position = standing.messages.received.get(&self.name).filter(|it| it.0 == self.from);
        let Some(&(_, received)) = position else { return Ok(()) };
        if std::mem::replace(&mut self.received, received) != received {
            self.pause = None;
        } else if self.pause.is_some() || received < due {
            let after = received.to_string();
            let reply = link.call(&[&request[..], &[after.as_bytes()]].concat()).await?;
            let Reply::Array(items) = reply else { return Err(link.fail_unexpected()) };
            self.deliver(&mut own, &items).await?;
            self.pause = Some(PAUSE_MIN);
        }
        Ok(())
    }

    async fn deliver(&mut self, own: &mut ShardLink, items: &[Reply]) -> Result<(), LinkError> {
        let to = hex(self.local.shard()?.view().own().incarnation.cluster);
        let (from, mut last) = (hex(self.from), None);
        let command = |name: &'static str| ["RAFT.SHARD", name, &to, &from].map(str::as_bytes);
        if let Some(Reply::Bulk(gap)) = items.first() {
            own.call(&[&command("SKIP")[..], &[&gap[..], b"GAP"]].concat()).await?;
            last = Some(gap);
        }
        let mut argv = command("PUBLISH").to_vec();
        for entry in items.get(1..).unwrap_or_default().chunks(2) {
            let [Reply::Bulk(index), Reply::Bulk(messages)] = entry else { break };
            argv.extend([&index[..], messages]);
            last = Some(index);
        }
        if argv.len() > 4 {
            own.call(&argv).await?;
        }
        let last = last.and_then(|it| str::from_utf8(it).ok()?.parse().ok());
        self.received = last.unwrap_or(self.received);
        Ok(())
    }
}
