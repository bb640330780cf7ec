//! Released public items that have since been replaced.

use std::time::Duration;

use super::{Goal, Measure, ShardJob, StatusConfig, Task, Tunables};

/// A [`ShardJob`] that balances the number of slots.
#[derive(Clone, Debug)]
pub struct ShardCommand {
    pub goal: Goal,
    pub connection: StatusConfig,
    pub node_settings: Option<Tunables>,
    pub is_dry_run: bool,
    pub is_confirmed: bool,
    pub wait: Duration,
}

impl ShardCommand {
    pub(super) fn of(job: ShardJob) -> Option<Self> {
        let ShardJob { task, connection, node_settings, is_dry_run, is_confirmed, wait } = job;
        let Task::Reach(goal, Measure::Slots) = task else { return None };
        Some(Self { goal, connection, node_settings, is_dry_run, is_confirmed, wait })
    }

    pub(crate) fn to_job(&self) -> ShardJob {
        let Self { goal, connection, node_settings, is_dry_run, is_confirmed, wait } = self.clone();
        let task = Task::Reach(goal, Measure::Slots);
        ShardJob { task, connection, node_settings, is_dry_run, is_confirmed, wait }
    }
}
