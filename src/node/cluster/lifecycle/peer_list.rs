//! Keeps track of the peer list and the sharding options of the node's next start.
//!
//! A cluster that is scaled keeps running with its old peer list, which only matters at startup.
//! Admission and the health model must use the list that the operator has written since.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::SystemTime;

use crate::config::{NodeConfig, Start, options};
use crate::node::shared::Shared;
use crate::node::shared::lifecycle::Lifecycle;

pub(crate) struct PeerListWatch {
    shared: Arc<Shared>,
    /// The files that may hold the list. Empty if nothing depends on them.
    files: Vec<PathBuf>,
    modified: Option<Vec<SystemTime>>,
}

impl PeerListWatch {
    pub(crate) fn new(config: &NodeConfig, shared: Arc<Shared>) -> Self {
        let list = config.settings.get("cluster-config-file").filter(|path| !path.is_empty());
        let files = config.config_file.iter().cloned().chain(list.map(PathBuf::from));
        let is_watched =
            listed(config) > 0 || config.start.bootstraps_alone() || config.shard.is_some();
        let files = files.filter(|_| is_watched).collect();
        publish(config, &shared.lifecycle);
        let watch = Self { shared, files, modified: None };
        Self { modified: watch.modified(), ..watch }
    }

    /// Reads the configuration again if a file has changed, or if `is_asked`.
    pub(crate) fn refresh(&mut self, is_asked: bool) {
        let Some(modified) = self.modified().filter(|times| !times.is_empty()) else { return };
        if self.modified.replace(modified) == self.modified && !is_asked {
            return;
        }
        match options::reread() {
            Some(config) => {
                publish(&config, &self.shared.lifecycle);
                self.shared.shards.bus.set_next_options(config.shard);
            }
            // The error is not logged, because it may quote a line with a password.
            None => {
                log::debug!("the configuration is not valid now; keeping the previous peer list")
            }
        }
    }

    /// `None` unless all files are regular ones. A pipe cannot be read twice.
    fn modified(&self) -> Option<Vec<SystemTime>> {
        let time = |path: &PathBuf| path.metadata().ok().filter(|it| it.is_file())?.modified().ok();
        self.files.iter().map(time).collect()
    }
}

fn publish(config: &NodeConfig, lifecycle: &Lifecycle) {
    lifecycle.voters_configured.store(listed(config), Relaxed);
    lifecycle.bootstraps_alone.store(config.bootstraps_alone_again(), Relaxed);
}

fn listed(config: &NodeConfig) -> usize {
    match &config.start {
        Start::Listed { others, .. } => others.len() + 1,
        _ => 0,
    }
}
