//! Recognizes Redis Cluster clients, and announces their
//! [sources](crate::node::runtime::client_sources) to the other nodes.

use crate::level::Feature;
use crate::node::commands::ReportKind;
use crate::node::net_role::client::Clients;
use crate::node::net_role::env::Env;
use crate::node::net_role::pass::Pass;
use crate::node::runtime::client_sources::{self, Source};
use crate::node::session::Session;

use super::node_messages;

/// The libraries that fetch the map with CLUSTER NODES. From others, an operator has sent it.
const NODES_LIBRARIES: [&[u8]; 3] = [b"Lettuce", b"Redisson", b"SE.Redis"];

/// Starts the name of Lettuce's connection for fetching the map. Old versions send no `lib-name`.
const LETTUCE: &[u8] = b"lettuce#";

/// Call before a client gets a report. Returns whether the report must wait until the other nodes
/// have received an announcement, because the client may ask them next.
pub(crate) fn on_report(
    kind: &ReportKind,
    session: &mut Session,
    pass: &mut Pass,
    env: &Env,
) -> bool {
    let is_cluster_client = match kind {
        ReportKind::ClusterSlots | ReportKind::ClusterShards => true,
        ReportKind::ClusterNodes => {
            NODES_LIBRARIES.iter().any(|it| session.library_name.starts_with(it))
                || session.name.starts_with(LETTUCE)
        }
        _ => return false,
    };
    session.knows_nodes = true;
    let (known, source) = (&env.shared.net.cluster_clients, session.source());
    if !is_cluster_client || session.is_direct || known.contains(source) || !is_needed(env) {
        return false;
    }
    known.add(source, env.now.monotonic_ms);
    // Clients need the map most during an election.
    announce(&[source], pass, env) && env.leaderless_ms.is_none()
}

/// Announces the sources of this role's clients again when that is due.
#[cold]
pub(crate) fn renew(clients: &Clients, pass: &mut Pass, env: &Env) {
    let connected = clients.iter().map(|client| client.session.source());
    let due = env.shared.net.cluster_clients.renew(connected, env.now.monotonic_ms);
    if !due.is_empty() && is_needed(env) {
        announce(&due, pass, env);
    }
}

/// Announces all sources before this node stops. Otherwise a quick rolling restart would lose them.
pub(crate) fn hand_over(pass: &mut Pass, env: &Env) {
    let all = env.shared.net.cluster_clients.all();
    if env.is_first() && !all.is_empty() && env.leaderless_ms.is_none() && is_needed(env) {
        announce(&all, pass, env);
    }
}

/// Returns false if the message is not an announcement.
pub(crate) fn on_message(message: &[u8], env: &Env) -> bool {
    let Some(sources) = client_sources::decode(message) else { return false };
    sources.for_each(|it| env.shared.net.cluster_clients.add(it, env.now.monotonic_ms));
    true
}

/// Whether counts depend on the kind of client.
fn is_needed(env: &Env) -> bool {
    env.settings.shared().cluster_enabled().is_none() && env.shared.sharding.get().is_none()
}

/// Returns whether it has proposed a message.
fn announce(sources: &[Source], pass: &mut Pass, env: &Env) -> bool {
    let to = Vec::from_iter(env.shared.other_members.get().iter().map(|member| member.id));
    !to.is_empty()
        && env.is_serving()
        && env.shared.level().has(Feature::ClientSources)
        && node_messages::send_bytes(&client_sources::encode(sources), &to, pass, env)
}
