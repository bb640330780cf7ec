//! `mayfly node --dry-run`: checks that a node with this configuration could start and rejoin its
//! cluster, before the running node is stopped. It opens no port and changes nothing.

use std::time::Duration;

use super::preflight::{self, PreflightError};
use crate::base::address::host_of;
use crate::base::error_code::ErrorCode;
use crate::client::Reply;
use crate::config::{NodeConfig, Start, is_loopback};
use crate::level::Feature;
use crate::node::cluster::bootstrap::conflicts::{Candidate, Conflict, old_cluster};
use crate::node::cluster::bootstrap::denial;
use crate::node::cluster::bootstrap::discovery::identity;
use crate::node::overview::{Info, address_of};
use crate::node::shared::contact::alone;
use crate::node::shared::contact::{self, Credentials, Unreachable, contact};
use crate::numbers::MemberId;
use crate::shard::{self, Shard};

/// Timeout for connecting to a node, and for each request.
const TIMEOUT: Duration = Duration::from_secs(3);

const ROTATION: &str = ". To rotate the cluster secret, set it on all nodes to 'OLD NEW', then to \
    'NEW OLD', then to 'NEW'";

#[derive(Debug, thiserror::Error)]
pub(crate) enum DryRunError {
    #[error(transparent)]
    Preflight(#[from] PreflightError),
    #[error(
        "this node could not join: {address} rejects its user or password ({reply}). To change \
         the password, first add the new one to the running cluster with 'ACL SETUSER {user} \
         >NEW', and remove the old one last"
    )]
    Login { address: String, reply: String, user: String },
    #[error(
        "this node could not join: peer authentication with {address} failed ({reason}){}",
        if *.has_secret { ROTATION } else { "" }
    )]
    PeerAuth { address: String, reason: Unreachable, has_secret: bool },
    #[error(
        "this node could not load the data: the cluster holds {} MB, but the memory limit leaves \
         room for {} MB; raise the limit, or delete data first", .data >> 20, .room >> 20
    )]
    DataTooLarge { data: u64, room: u64 },
    #[error("this node could not join {0}: {1}")]
    Denied(String, String),
    #[error("this node could not join: {0}")]
    Conflict(Conflict),
    #[error("--shard is '{given}', but {address} belongs to the shard '{actual}'")]
    OtherShard { given: String, address: String, actual: String },
    #[error("this node could not join {address}: {}", alone::REFUSAL.trim_start_matches("ERR "))]
    StaysAlone { address: String },
    #[error(
        "this node could bootstrap a second, empty cluster: it has --init-now or a peer list of \
         only itself, but the running cluster has {0} members. {advice}", advice = alone::ADVICE
    )]
    SecondCluster(u64),
    #[error(
        "this node could not rejoin: it has no --peers or --join, and sends its password only to \
         members that prove that they know it, which those before 0.9 cannot. Upgrade another node \
         first, or add '--join {0}', in place of any --init"
    )]
    UntrustedMembers(String),
}

/// The outcome of asking one node.
enum Answer {
    /// It is in a cluster with this many bytes of data, and accepts this node's credentials.
    Member(u64),
    Rejects(DryRunError),
    /// It is down or has no cluster.
    Nothing,
}

/// Returns a line that says what was verified.
///
/// One member that accepts the credentials is enough, since a node that rejects them may be the
/// misconfigured one that this configuration is about to fix.
pub(crate) fn run(mut config: NodeConfig) -> Result<String, DryRunError> {
    let room = preflight::rehearse(&mut config)?.room_for_data();
    let credentials = Credentials::of(&config.settings.tunables());
    let candidate = Candidate::new(&config.settings, &config.users);
    let seeds = config.shard.iter().flat_map(|shard| &shard.seeds);
    let seeds: Vec<_> = seeds.map(ToString::to_string).collect();
    if let Some(old) = old_cluster::find_at_seeds(&seeds, &credentials) {
        return Err(DryRunError::Conflict(Conflict::Level(old)));
    }
    for seed in &seeds {
        if let Ok(true) = candidate.would_lose_password(seed, &credentials, TIMEOUT) {
            return Err(DryRunError::Conflict(Conflict::Password));
        }
    }
    let others = match &config.start {
        Start::Join(others) | Start::Listed { others, .. } => &others[..],
        _ => &[],
    };
    // The seeds come first, because DNS may have stale answers for all the others.
    let addresses = config.seeds.iter().chain(others).map(ToString::to_string);
    let (own, mut rejection) = (&config.client_address, None);
    for address in addresses.chain([own.clone()]) {
        match ask(&address, &credentials) {
            Answer::Member(data) if data > room => {
                return Err(DryRunError::DataTooLarge { data, room });
            }
            Answer::Member(_) => {
                match candidate.find_conflict(&address, own, &credentials, TIMEOUT) {
                    Ok(None) => {}
                    Ok(Some(conflict)) => return Err(DryRunError::Conflict(conflict)),
                    Err(_) => continue,
                }
                // The process that this one replaces accepts it only as a local client.
                if address == *own
                    && let Some(denied @ DryRunError::Denied(..)) = rejection
                {
                    return Err(denied);
                }
                check_shard(&config, &address, &credentials)?;
                let remark = check_alone(&config, &address, &credentials)?;
                if others.is_empty() && candidate.has_password(&credentials) {
                    check_callers(&address, &credentials)?;
                }
                return Ok(format!(
                    "the configuration is valid, and {address} accepts this node{remark}"
                ));
            }
            Answer::Rejects(error) => rejection = rejection.or(Some(error)),
            Answer::Nothing => {}
        }
    }
    let unchecked = "the configuration is valid; no running cluster was found to log in to";
    rejection.map_or_else(|| Ok(unchecked.to_owned()), Err)
}

fn ask(address: &str, credentials: &Credentials) -> Answer {
    let replies = contact(address, credentials, TIMEOUT).and_then(|mut client| {
        // An authenticated peer needs no password, but clients and tools are going to rely on it.
        if let Some(login) = credentials.command()
            && let Reply::Error(why) = client.call(&login)?
            && ErrorCode::of(&why) == ErrorCode::WrongPass
        {
            return Ok((Reply::Error(why), Reply::Nil));
        }
        // Only a node may send the first command, so it is what tests the credentials.
        let state = contact::unless_denied(client.call(&["RAFT.CLUSTER", "STATE"])?)?;
        Ok((state, client.call(&["INFO", "memory"])?))
    });
    let address = address.to_owned();
    match replies {
        Err(Unreachable::Denied(reply)) => {
            let reason = denial::explain(&reply, credentials).unwrap_or(reply);
            Answer::Rejects(DryRunError::Denied(address, reason))
        }
        Ok((Reply::Error(reply), _)) if is_login_error(&reply) => {
            let user = if credentials.user.is_empty() { "default" } else { &credentials.user };
            Answer::Rejects(DryRunError::Login { address, reply, user: user.to_owned() })
        }
        Ok((state, info)) if identity(&state).is_some_and(|it| it.cluster.is_some()) => {
            Answer::Member(data_bytes(&info))
        }
        Ok(_) | Err(Unreachable::Name(_) | Unreachable::Absent | Unreachable::Silent) => {
            Answer::Nothing
        }
        Err(Unreachable::Other(error)) if error.raw_os_error().is_some() => Answer::Nothing,
        Err(reason) => {
            let has_secret = credentials.locks.keys().proof_name() == "secret";
            Answer::Rejects(DryRunError::PeerAuth { address, reason, has_secret })
        }
    }
}

/// Fails if the cluster at `address` is a shard other than that of `--shard`.
fn check_shard(
    config: &NodeConfig,
    address: &str,
    credentials: &Credentials,
) -> Result<(), DryRunError> {
    let Some(given) = config.shard.as_ref().map(|it| it.name.clone()) else { return Ok(()) };
    let state = match contact::ask(address, credentials, TIMEOUT, &["RAFT.SHARD", "STATE"]) {
        Ok(Reply::Bulk(state)) => shard::decode::<Option<Shard>>(&state).ok().flatten(),
        _ => None,
    };
    match state.map(|shard| shard.name().to_owned()) {
        Some(actual) if !given.is_empty() && actual != given => {
            Err(DryRunError::OtherShard { given, address: address.to_owned(), actual })
        }
        _ => Ok(()),
    }
}

/// Fails if the member at `address` admits no others, or if this node would bootstrap alone
/// although the cluster has several members. For `--init`, that is only a remark.
fn check_alone(
    config: &NodeConfig,
    address: &str,
    credentials: &Credentials,
) -> Result<String, DryRunError> {
    let request = ["INFO", "raft", "health"];
    let Ok(Reply::Bulk(text)) = contact::ask(address, credentials, TIMEOUT, &request) else {
        return Ok(String::new());
    };
    let info = Info::parse(&String::from_utf8_lossy(&text));
    let [id, members] = ["raft_node_id", "raft_num_nodes"].map(|it| info.number(it).unwrap_or(0));
    // The member may be the process that this one is going to replace.
    let is_applicant =
        !config.start.bootstraps_alone() && info.text("health_address") != config.client_address;
    if is_applicant
        && info.text("health_bootstraps_alone") == "yes"
        && alone::admits_nobody(MemberId(id), members as usize)
    {
        return Err(DryRunError::StaysAlone { address: address.to_owned() });
    }
    let is_at_risk = config.start.bootstraps_alone() && members > 1;
    match config.start {
        _ if !is_at_risk => Ok(String::new()),
        Start::Init => Ok(format!(", but {}", alone::warning())),
        _ => Err(DryRunError::SecondCluster(members)),
    }
}

/// Fails if a node that waits for the other members to dial it would trust none of them.
fn check_callers(address: &str, credentials: &Credentials) -> Result<(), DryRunError> {
    let info = |address: &str| match contact::ask(address, credentials, TIMEOUT, &["INFO", "raft"])
    {
        Ok(Reply::Bulk(text)) => Info::parse(&String::from_utf8_lossy(&text)),
        _ => Info::default(),
    };
    let is_trusted = |member: &String| {
        let needed = Feature::ClusterKey.level().number();
        is_loopback(host_of(member))
            || credentials.locks.keys().demands_proof()
            || info(member).number("raft_level_max") >= Some(needed.into())
    };
    let members: Vec<_> = info(address).numbered("raft_node").map(address_of).collect();
    if members.is_empty() || members.iter().any(is_trusted) {
        return Ok(());
    }
    Err(DryRunError::UntrustedMembers(members.join(",")))
}

fn is_login_error(reply: &str) -> bool {
    ErrorCode::of(reply).is_denial()
}

/// The size of the keys and values; 0 if this user may not run INFO.
fn data_bytes(info: &Reply) -> u64 {
    let Reply::Bulk(text) = info else { return 0 };
    Info::parse(&String::from_utf8_lossy(text)).number("used_memory").unwrap_or(0)
}

#[test]
fn rotation_is_advised_only_with_a_secret() {
    for has_secret in [false, true] {
        let (address, reason) = ("a:1".to_owned(), Unreachable::Closed);
        let text = DryRunError::PeerAuth { address, reason, has_secret }.to_string();
        assert_eq!(text.contains("rotate the cluster secret"), has_secret, "{text}");
    }
}
