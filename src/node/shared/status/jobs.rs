//! The work that outlasts a pass.

use super::backups::Backups;
use super::importing::Importing;
use super::long_script::LongScript;

/// The progress of long-running work, and the requests that steer it.
#[derive(Default)]
pub(crate) struct Jobs {
    pub(crate) importing: Importing,
    pub(crate) backups: Backups,
    pub(crate) long_script: LongScript,
}
