//! The work limit of a request: a command, a transaction or a script.
//!
//! Every node runs every write, so a slow request stalls the whole cluster. Work is counted in
//! steps, the unit of `script-max-instructions`; a step takes at most about 100 ns. The counts
//! decide whether an entry runs, so they depend only on replicated state and arguments, and
//! changing them requires a new level.
//!
//! [`Cost`] says whether a command's work is estimated in advance or reported by its handler. A
//! script charges that work to its own limit (`script::call`). A transaction adds up the work of
//! its commands and rejects those that would exceed the limit.

use crate::base::limits::REQUEST_STEPS_MAX;
use crate::engine::base::error::CommandError;
use crate::engine::base::settings::SettingKey;
use crate::engine::base::work::{Matcher, Scope, TOO_MUCH_WORK};
use crate::engine::command::Cost;
use crate::engine::handlers::Context;

impl Context<'_> {
    /// The steps that the running command may take. In a script this is the full limit, because the
    /// remainder differs between a reused and a fresh Lua state.
    pub(in crate::engine) fn work_left(&self) -> u64 {
        // An imported command has already run on the source, and a retried one has already been
        // admitted.
        if self.request.is_imported || self.request.is_retry {
            return u64::MAX;
        }
        let of_script = self.settings.amount(SettingKey::ScriptMaxInstructions);
        match self.request.work.scope {
            Scope::Script => of_script,
            _ => of_script.max(REQUEST_STEPS_MAX).saturating_sub(self.request.work.spent()),
        }
    }

    pub(in crate::engine) fn matcher<'p>(&self, pattern: Option<&'p [u8]>) -> Matcher<'p> {
        Matcher::new(pattern, self.work_left())
    }

    /// Rejects a command that exceeds the work limit. Scripts check their own commands.
    #[inline]
    pub(in crate::engine) fn admit_work(
        &self,
        cost: Cost,
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        match (cost, self.request.work.scope) {
            (Cost::Plain, _) | (_, Scope::Script) => Ok(()),
            (Cost::Metered | Cost::Linear(_), Scope::Command) => Ok(()),
            _ => self.admit_estimate(cost, arguments),
        }
    }

    #[inline(never)]
    fn admit_estimate(&self, cost: Cost, arguments: &[&[u8]]) -> Result<(), CommandError> {
        let left = self.work_left();
        if left == u64::MAX {
            return Ok(());
        }
        // A rejection uses up the remaining limit, so a transaction cannot waste time on estimates.
        let steps = if left == 0 { u64::MAX } else { cost.due_before(self, arguments) };
        self.request.work.add(steps);
        if steps > left { Err(TOO_MUCH_WORK) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests;
