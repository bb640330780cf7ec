//! CLIENT MAINT_NOTIFICATIONS. See [`crate::node::shared::session::maintenance`].

use super::{Arguments, CommandError, Reply, Session, is_keyword};
use crate::engine::base::reply::Protocol;
use crate::node::shared::session::maintenance::Maintenance;

/// A node advertises one address, so it serves for all of these.
const ENDPOINT_TYPES: [&str; 4] = ["internal-ip", "internal-fqdn", "external-ip", "external-fqdn"];

/// CLIENT MAINT_NOTIFICATIONS (ON|OFF) [MOVING-ENDPOINT-TYPE type]
pub(crate) fn run(
    arguments: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (switch, options) = arguments.split_first().ok_or(CommandError::Syntax)?;
    let wants_endpoint = match options {
        [] => true,
        [option, kind] if is_keyword(option, "MOVING-ENDPOINT-TYPE") => match kind {
            _ if is_keyword(kind, "none") => false,
            _ if ENDPOINT_TYPES.iter().any(|known| is_keyword(kind, known)) => true,
            _ => return Err(CommandError::Syntax),
        },
        _ => return Err(CommandError::Syntax),
    };
    session.maintenance = match super::client::parse_switch(switch)? {
        false => None,
        true if session.protocol != Protocol::Resp3 => {
            return Err(CommandError::text("ERR maintenance notifications require RESP3"));
        }
        true => Some(Box::new(Maintenance {
            wants_endpoint,
            database: session.database,
            user: session.user.name.clone(),
            is_notified: false,
        })),
    };
    reply.ok();
    Ok(())
}
