//! The conditions of one member.

use super::cluster::wait_reason;
use super::{Condition, Warning, percent_if_full};
use crate::node::overview::{Member, NOT_ASKED, Overview, Role, age, part};
use crate::node::shared::contact::alone;

/// The lag, in entries, above which a member gets a warning.
const LAG_MAX: u64 = 10_000;

const CLOCK_OFFSET_MS_MAX: u64 = 1000;

pub(super) fn warnings(member: &Member, overview: &Overview) -> impl Iterator<Item = Warning> {
    let checks = [low_memory, relayed, certificate, optional_auth, bootstraps_alone];
    let slow = slow(member, overview);
    // A follower reads the cluster clock from the entries that it receives, so lag looks like skew.
    let skew = clock_skew(member).filter(|_| slow.is_none());
    let unavailable = unavailable(member, overview);
    let first = [unavailable, slow, lagging(member), skew].into_iter().flatten();
    first.chain(checks.into_iter().filter_map(move |check| check(member)))
}

fn unavailable(member: &Member, overview: &Overview) -> Option<Warning> {
    let (id, name) = (member.id, member.name());
    let kind = if member.votes() { "Voter" } else { "Member" };
    let warning = |fact: &str, advice: &str| {
        Condition::MEMBER_UNAVAILABLE.warning(format!("{kind} {id} ({name}) {fact}."), advice)
    };
    let replaced = "It is removed once its replacement has joined.";
    Some(match (&member.answer, member.state()) {
        _ if member.role == Role::Outside => return None,
        (Err(why), "gone") => {
            let fact = format!("is unreachable: {why}");
            match overview.leader() {
                None => warning(
                    &fact,
                    "Check its process and its network. It can rejoin once there is a leader.",
                ),
                Some(_) if is_being_replaced(member, overview) => warning(&fact, replaced),
                Some(_) => warning(&fact, "Restart it. Only if it is gone for good, remove it:")
                    .run(overview.call(&["RAFT.NODE", "REMOVE", &id.to_string()])),
            }
        }
        (Err(why), _) if why == NOT_ASKED => return None,
        (Err(why), _) if member.has_restarted => warning(&format!("is gone: {why}"), replaced),
        (Err(why), _) => warning(
            &format!("is connected to the cluster, but INFO failed: {why}"),
            "Check that it is not busy or out of file descriptors, that its client port is open, \
             and that INFO is allowed.",
        ),
        (Ok(info), "joining") => {
            let wait = "Wait for it before restarting another node.";
            match (info.get("raft_join_refusal"), overview.join_progress(member)) {
                (Some(why), _) => warning(
                    &format!("cannot join: {why}"),
                    "Waiting does not help. Do not restart another node until it has joined.",
                ),
                (None, Some(progress)) => warning(&format!("is joining: {progress}"), wait),
                (None, None) => warning(&format!("is joining{}", wait_reason(info)), wait),
            }
        }
        (_, "stopping") => warning("is shutting down", "Start it again once it has exited."),
        (_, "removed") => {
            warning("was removed from the cluster", "Stop it, or restart it to rejoin.")
        }
        _ if !member.is_linked => warning(
            "is running, but is cut off from the cluster",
            "Check that the other nodes can reach its cluster port.",
        ),
        _ => return None,
    })
}

/// A replacement has the same node name, and usually the same address.
fn is_being_replaced(member: &Member, overview: &Overview) -> bool {
    let is_successor = |it: &Member| it.id > member.id && it.address == member.address;
    member.has_restarted
        || member.has_namesake
        || overview.members.iter().any(|it| is_successor(it) && !it.is_gone())
}

fn slow(member: &Member, overview: &Overview) -> Option<Warning> {
    let (id, name) = (member.id.to_string(), member.name());
    let mut reports = [Some(&overview.view), member.info()].into_iter().flatten();
    let report = reports.find(|it| !part(it.text("health_slow_members"), &id).is_empty())?;
    let lag = match part(report.text("health_lag_ms"), &id).parse::<u64>() {
        Ok(ms @ 500..) => format!(" and {:.1} s behind the majority", ms as f64 / 1000.0),
        _ => String::new(),
    };
    let (resource, advice) = match part(report.text("health_slow_members"), &id) {
        _ if member.text("mem_is_stalled") == Some("yes") => ("memory", "Give it more memory."),
        "cpu" => ("CPU", "Check its CPU limit, other load on its machine, swapping, and SLOWLOG."),
        _ => ("network", "Check the bandwidth and packet loss between it and the leader."),
    };
    let text = format!("Member {id} ({name}) is slow{lag}, probably because of its {resource}.");
    Some(Condition::MEMBER_SLOW.warning(text, advice))
}

fn lagging(member: &Member) -> Option<Warning> {
    let entries = member.lag.unwrap_or(0).saturating_add(member.apply_lag().unwrap_or(0));
    (entries > LAG_MAX && matches!(member.state(), "up" | "silent")).then(|| {
        Condition::MEMBER_BEHIND.warning(
            format!("{} is {entries} entries behind.", member.name()),
            "Check its CPU load and its connection to the leader.",
        )
    })
}

fn low_memory(member: &Member) -> Option<Warning> {
    if member.text("mem_is_stalled") == Some("yes") {
        return Some(Condition::OUT_OF_MEMORY.warning(
            format!("{} is out of memory and has stopped applying writes.", member.name()),
            "If no node serves reads, set raft.quorum-reads to no on it and take a backup. Then \
             restart the stalled nodes one at a time, followers first.",
        ));
    }
    let (condition, fact) = match (member.text("mem_is_short"), member.text("mem_refuses_writes")) {
        (Some("yes"), Some("no")) => (
            Condition::MEMORY_HIGH,
            "is low on memory, so the cache is shrinking and writes are slowed".to_owned(),
        ),
        (Some("yes"), _) => {
            (Condition::OUT_OF_MEMORY, "is out of memory and is rejecting writes".to_owned())
        }
        _ => {
            let percent = percent_if_full(member.info()?, "used_memory_rss", "mem_limit")?;
            (Condition::MEMORY_HIGH, format!("is using {percent}% of its memory limit"))
        }
    };
    Some(condition.warning(
        format!("{} {fact}.", member.name()),
        "Delete keys, lower maxmemory, or do a rolling restart with more memory.",
    ))
}

fn clock_skew(member: &Member) -> Option<Warning> {
    let offset_ms = member.text("raft_clock_offset_ms")?.parse::<i64>().ok()?.unsigned_abs();
    (offset_ms > CLOCK_OFFSET_MS_MAX && member.state() == "up").then(|| {
        let (name, seconds) = (member.name(), offset_ms as f64 / 1000.0);
        Condition::CLOCK_OFF.warning(
            format!("The clock on {name} differs from the cluster clock by {seconds:.1} s."),
            "Check time synchronisation (NTP) on all machines. Key expiry uses the cluster clock.",
        )
    })
}

fn relayed(member: &Member) -> Option<Warning> {
    let line = member.info()?.numbered("raft_node").find(|it| !part(it, "via").is_empty())?;
    let (name, other, relay) = (member.name(), part(line, "id"), part(line, "via"));
    Some(Condition::PATH_BROKEN.warning(
        format!("{name} can reach member {other} only through member {relay}."),
        "Fix the network between their cluster ports. Snapshots cannot be relayed.",
    ))
}

fn certificate(member: &Member) -> Option<Warning> {
    member.text("health_certificate_due").filter(|due| *due == "yes")?;
    let seconds_left: i64 = member.text("health_certificate_seconds_left")?.parse().ok()?;
    let (condition, time) = (Condition::of_expiry(seconds_left), age(seconds_left.unsigned_abs()));
    let (name, file) = (member.name(), member.text("health_certificate_file")?);
    let (fact, caution) = match condition {
        Condition::CERTIFICATE_EXPIRED => (
            format!("expired {time} ago, so new TLS connections fail"),
            " Until then, do not restart any node: it could not rejoin.",
        ),
        _ => (format!("expires in {time}"), ""),
    };
    Some(condition.warning(
        format!("A certificate in {file} on {name} {fact}."),
        format!(
            "Renew it with your CA or 'mayfly certificates --renew', then send the node \
             SIGHUP.{caution}"
        ),
    ))
}

/// Without a secret or `tls-cluster`, the setting has no effect.
fn optional_auth(member: &Member) -> Option<Warning> {
    let is_optional = member.text("health_cluster_auth")? == "optional";
    (is_optional && member.text("cluster_proof")? != "none").then(|| {
        Condition::CLUSTER_AUTH_OPTIONAL.warning(
            format!("{} accepts unauthenticated peers (cluster-auth optional).", member.name()),
            "Once all nodes have the secret or tls-cluster, set cluster-auth required on each.",
        )
    })
}

fn bootstraps_alone(member: &Member) -> Option<Warning> {
    member.text("health_bootstraps_alone")?;
    (member.number("raft_num_nodes")? > 1).then(|| {
        Condition::BOOTSTRAPS_ALONE
            .warning(format!("{} {}.", member.name(), alone::RISK), format!("{}.", alone::ADVICE))
    })
}
