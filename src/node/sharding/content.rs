//! Copies the users, functions and settings to a shard that is new, or has missed a change.

use std::time::Duration;

use super::link::{LinkError, ShardLink, Target};
use super::{Local, hex};
use crate::client::Reply;
use crate::config::raw;
use crate::engine::handlers::shard::exports_open_users;
use crate::node::cluster::bootstrap::conflicts::OpenCluster;
use crate::node::shared::contact::login::user_name;
use crate::node::shared::lifecycle::Ending;
use crate::numbers::ClusterId;
use crate::shard::{self, Revision};

/// A repair may have to compile all libraries.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);

async fn export(source: &mut ShardLink) -> Result<Vec<u8>, LinkError> {
    match source.call(&[b"RAFT.SHARD", b"EXPORT"]).await? {
        Reply::Bulk(content) => Ok(content),
        _ => Err(source.fail_unexpected()),
    }
}

/// Separates an error with one of these codes, which another attempt would get too.
fn lasting_refusal<T>(
    outcome: Result<T, LinkError>,
    codes: &[&str],
) -> Result<Option<String>, LinkError> {
    match outcome {
        Err(LinkError::Refused(it)) if codes.iter().any(|code| it.starts_with(code)) => {
            Ok(Some(it))
        }
        outcome => outcome.map(|_| None),
    }
}

/// Gives this shard, which is new, the content and the revision of another.
pub(super) async fn copy(local: &Local, mut source: ShardLink) -> Result<(), LinkError> {
    // If a change comes between these two reads, a repair follows.
    let revision = source.standing().await?.revision;
    let mut own = local.own();
    let adopt = async {
        let content = export(&mut source).await?;
        let has_password =
            local.settings.current().requires_password(&local.shared.clients.users.lines);
        if has_password && exports_open_users(&content) {
            local.shared.lifecycle.end(Ending::NotAdmitted(OpenCluster.to_string()));
            return Err(LinkError::Failed(OpenCluster.to_string()));
        }
        own.call(&[b"RAFT.SHARD", b"ADOPT", &content]).await
    };
    match lasting_refusal(adopt.await, &["ERR"])? {
        None => log::info!("copied the users, functions and settings of another shard"),
        Some(error) => log::warn!(
            "cannot copy the users, functions and settings of another shard ({error}); set them \
             on this shard before you move slots to it"
        ),
    }
    if revision.number > 0 {
        own.call(&[b"RAFT.SHARD", b"REPAIR", b"", &shard::encode(&revision), b""]).await?;
    }
    Ok(())
}

/// Brings one other shard up to this shard's revision. The shard that is ahead acts, because the
/// other may have missed the password that it would need to ask.
pub(super) struct Repairer {
    local: Local,
    name: String,
    link: ShardLink,
    cluster: ClusterId,
    /// The other shard's revision at the last look, and this shard's just before that.
    theirs: Revision,
    ours: Revision,
}

impl Repairer {
    pub(crate) fn new(local: Local, name: &str, cluster: ClusterId) -> Self {
        let (theirs, ours) = Default::default();
        let link = local.link(Target::Shard(name.to_owned())).with_timeout(REPAIR_TIMEOUT);
        Self { local, name: name.to_owned(), link, cluster, theirs, ours }
    }

    /// Repairs a shard that still lacks a revision of the last step. Until then, the change itself
    /// is probably in flight.
    pub(crate) async fn step(&mut self) -> Result<(), LinkError> {
        let (ours, shard) = (self.local.shared.shards.bus.revision(), self.local.shard()?);
        if ours <= self.theirs || shard.has_left() {
            return Ok(());
        }
        let due = std::mem::replace(&mut self.ours, ours);
        let link = &mut self.link;
        // This fails at an address that another cluster has taken over.
        link.call(&[b"RAFT.SHARD", b"DIGEST", hex(self.cluster).as_bytes()]).await?;
        self.theirs = link.standing().await?.revision;
        if self.theirs < due {
            self.repair().await?;
        }
        Ok(())
    }

    async fn repair(&mut self) -> Result<(), LinkError> {
        let (name, mut own) = (self.name.clone(), self.local.own());
        let content = export(&mut own).await;
        if own.standing().await?.revision != self.ours {
            return Ok(());
        }
        let outcome = async { self.send(content?).await }.await;
        let Some(error) = lasting_refusal(outcome, &["ERR", "OOM"])? else {
            log::info!("sent shard '{name}' the users, functions or settings that it had missed");
            return Ok(());
        };
        log::warn!(
            "shard '{name}' has missed a change to the users, functions or settings, and cannot \
             catch up ({error}); repeat the change"
        );
        // Otherwise no further change could start, not even one that removes the cause.
        self.send(Vec::new()).await
    }

    async fn send(&mut self, content: Vec<u8>) -> Result<(), LinkError> {
        let mut arguments =
            vec![hex(self.cluster).into_bytes(), shard::encode(&self.ours), content];
        for login in self.local.settings.learned_credentials().iter().rev() {
            arguments.extend([user_name(login), raw::bytes(&format!(">{}", login.password))]);
        }
        let mut argv: Vec<&[u8]> = vec![b"RAFT.SHARD", b"REPAIR"];
        argv.extend(arguments.iter().map(Vec::as_slice));
        self.link.call(&argv).await.map(drop)
    }
}
