//! Refuses a change of the users after which the nodes could not log in to each other. Forwarding
//! would stop, also for the command that would undo the change.

use crate::config::acl_file::read_file;
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Kind;
use crate::engine::state::acl::{Acl, AddedPasswords, working_bytes};
use crate::node::roles::net::env::Env;
use crate::node::shared::clients::users::with_default_user;
use crate::node::shared::contact::login::is_lockout;
use crate::node::shared::session::is_keyword;

use super::Forwarding;

const LOCKOUT: CommandError = CommandError::text(
    "ERR this change would lock the shards out of each other. First set a cluster-secret on all \
     nodes, or set their masteruser and masterauth to a user with all permissions",
);

impl Forwarding {
    /// Checks a command for all shards. An invalid one passes, and gets its usual error later.
    #[cold]
    pub(crate) fn check_lockout(
        &self,
        argv: &[&[u8]],
        users: &Acl,
        env: &Env,
    ) -> Result<(), CommandError> {
        let settings = env.settings.shared();
        if !is_keyword(argv[0], "ACL")
            || self.topology.members.len() < 2
            || !settings.needs_password()
        {
            return Ok(());
        }
        if working_bytes(argv) as u64 > env.shared.ledger.pools().client_input() {
            return Err(Kind::Users.refusal());
        }
        let (mut after, mut added) = (users.clone(), AddedPasswords::default());
        let is_valid = match argv {
            [_, action, name, rules @ ..] if is_keyword(action, "SETUSER") => {
                added.note(name, rules);
                after.set_user(name, rules).is_ok()
            }
            [_, action, names @ ..] if is_keyword(action, "DELUSER") => {
                after.remove_users(names).is_ok()
            }
            _ => read_file(&env.shared.clients.users.file).is_ok_and(|lines| {
                let lines = with_default_user(lines, users, settings);
                lines.iter().for_each(|(name, rules)| added.note(name, rules));
                after.replace_users(&lines).is_ok()
            }),
        };
        let is_refused = is_valid && is_lockout([users, &after], &added, &settings.credentials());
        if is_refused { Err(LOCKOUT) } else { Ok(()) }
    }
}
