//! REPLICAOF and SLAVEOF: start or stop importing into the whole cluster from a Redis server.

use std::task::Poll;

use super::{Arguments, NodeView, Outcome, is_keyword};
use crate::base::address;
use crate::config::raw;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Reply;
use crate::engine::state::import::Source;
use crate::node::redis::import::probe;

/// Bounds what a probe keeps in memory.
const PROBE_BYTES_MAX: usize = 128 << 10;

/// REPLICAOF. It goes through the log, so that all nodes know.
pub(crate) fn replica_of(
    arguments: Arguments<'_, '_>,
    view: &NodeView<'_>,
) -> Result<Outcome, CommandError> {
    let [host, port] = arguments else { return Err(CommandError::Syntax) };
    if let Some(refusal) = view.shared.lifecycle.state().refusal() {
        return Err(CommandError::text(refusal));
    }
    let argv = |argv: &[&[u8]]| {
        let command = std::iter::once(&b"raft.import"[..]).chain(argv.iter().copied());
        Ok(Outcome::ThroughLog(command.map(<[u8]>::to_vec).collect()))
    };
    if is_keyword(host, "NO") && is_keyword(port, "ONE") {
        return argv(&[b"STOP"]);
    }
    let number = parse_integer(port).filter(|port| (0..=65535).contains(port));
    let number = number.ok_or(CommandError::text("ERR Invalid master port"))?;
    let address = address::join(&String::from_utf8_lossy(host), number);
    if address == view.shared.identity.client_address
        || view.shared.jobs.importing.is_member(&address)
    {
        return Err(CommandError::text(
            "ERR that address is a node of this cluster: REPLICAOF imports from an external \
             server; use RAFT.CLUSTER JOIN to add a member",
        ));
    }
    let [user, password] = ["masteruser", "masterauth"].map(|name| view.settings.get(name));
    let number = number.to_string();
    argv(&[b"FOLLOW", host, number.as_bytes(), user.as_bytes(), &raw::bytes(&password)])
}

/// `RAFT.PROBE id user password address...` replies with null while the probe runs, and then with
/// OK or the reason for its failure.
pub(crate) fn probe_source(
    arguments: Arguments<'_, '_>,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let [id, user, password, addresses @ ..] = arguments else { return Err(CommandError::Syntax) };
    let id = parse_integer(id).ok_or(CommandError::Syntax)?;
    if arguments.iter().map(|it| size_of::<String>() + it.len()).sum::<usize>() > PROBE_BYTES_MAX {
        return Err(CommandError::text("ERR the arguments are too long"));
    }
    let addresses = addresses.iter().map(|it| String::from_utf8_lossy(it).into_owned()).collect();
    match probe::poll(&view.shared.jobs.importing, view.settings, id, [user, password], addresses) {
        Poll::Pending => reply.null(),
        Poll::Ready(Ok(())) => reply.ok(),
        Poll::Ready(Err(why)) => reply.bulk(why.as_bytes()),
    }
    Ok(())
}

/// The value of `replicaof` in CONFIG GET.
pub(crate) fn source_address(view: &NodeView<'_>) -> String {
    let import = view.shared.jobs.importing.state();
    import.source().map_or(String::new(), |Source { host, port, .. }| {
        format!("{} {port}", String::from_utf8_lossy(host))
    })
}
