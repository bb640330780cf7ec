//! The conditions of a shard, and of the shards together as this one knows them.
//!
//! None forbids a restart: what happens to other shards must not hold up work on this one.

use std::collections::BTreeMap;

use super::{Condition, Warning};
use crate::node::overview::{Info, Member, Overview, age, part};

/// A handover takes milliseconds, or a few seconds if a leader dies during it.
const HANDOVER_SECONDS_MAX: u64 = 30;

/// For how long a failed migration is reported, unless another one follows.
const FAILURE_SECONDS: u64 = 600;

const LOGIN_ADVICE: &str = "Give the nodes a login that may run the RAFT commands on all shards. \
    Set the shell variables LOGIN and PASSWORD, and run:";

impl Condition {
    /// Whether all shards report the condition in the same words.
    pub(in crate::node::overview) fn spans_shards(self) -> bool {
        [Self::SLOTS_UNOWNED, Self::SHARD_UNREACHABLE, Self::SHARDS_DIFFER].contains(&self)
    }
}

pub(super) fn warnings(overview: &Overview) -> Vec<Warning> {
    let view = &overview.view;
    let mut all: Vec<_> =
        overview.members.iter().filter_map(|it| wrong_option(it, overview)).collect();
    match view.text("shard_phase") {
        "joining" => all.push(joining(view)),
        "superseded" => all.push(Condition::SHARD_SUPERSEDED.warning(
            "Another cluster has taken this shard's name and slots, so these nodes serve no keys.",
            "They still hold the old data. Back it up if you need it, then stop all of them.",
        )),
        "member" => {
            all.extend(view.numbered("shard_dispute").map(disputed));
            all.extend(overview.members.iter().flat_map(|it| unrestored(it, overview)));
            all.extend(unowned(view));
            all.extend(closed(view));
            all.extend(view.numbered("shard").filter_map(|line| unreachable(line, overview)));
            let kinds = ["users", "functions", "settings"];
            all.extend(kinds.iter().filter_map(|it| differ(it, overview)));
            all.extend(view.numbered("shard_migration").filter_map(stuck));
            all.extend(failed(view));
            all.extend(view.numbered("shard_link_error").filter_map(|line| denied(line, overview)));
            all.extend(locked_out(overview));
            all.extend(outdated_list(overview));
        }
        _ => {}
    }
    all
}

/// A shard that its peers still reach, but that has answered no query of this overview.
pub(in crate::node::overview) fn silent_shard(why: &str) -> Warning {
    Condition::MEMBER_UNAVAILABLE.warning(
        format!("No node answers INFO ({why})."),
        "Check that the nodes are running, and that their client ports can be reached from here.",
    )
}

fn joining(view: &Info) -> Warning {
    let awaited = match view.get("shard_awaited") {
        Some(names) => format!("the shards {names}"),
        None => "a seed".to_owned(),
    };
    let errors = view.numbered("shard_link_error").take(3);
    let errors: String =
        errors.map(|it| format!(" {}: {}.", part(it, "to"), part(it, "error"))).collect();
    Condition::SHARD_JOINING.warning(
        format!("The shard serves no keys until it has heard from {awaited}."),
        format!("Start the missing shards, and check shard-seeds and initial-shards.{errors}"),
    )
}

fn disputed(line: &str) -> Warning {
    let [rival, address] = ["rival", "address"].map(|name| part(line, name));
    let sides = [("yielded", "this"), ("kept", "that")].into_iter().filter_map(|(name, side)| {
        let slots = part(line, name).replace(' ', ",");
        (!slots.is_empty()).then(|| format!("{slots}, which {side} shard has stopped serving"))
    });
    let slots = sides.collect::<Vec<_>>().join(", and ");
    Condition::SLOTS_DISPUTED.warning(
        format!("Shard {rival} at {address} also claims the slots {slots}."),
        "The cluster has split, and both parts may have accepted writes. Back up the part that has \
         stopped serving, stop all its shards, and start them with shard-seeds in the other part.",
    )
}

fn unrestored(member: &Member, overview: &Overview) -> impl Iterator<Item = Warning> {
    member.info().into_iter().flat_map(|it| it.numbered("shard_restore_missing")).map(|line| {
        let why = match part(line, "owner") {
            "" => "no shard owns their slots".to_owned(),
            owner => format!("shard {owner} owns their slots, and has not loaded them"),
        };
        let warning = Condition::RESTORE_INCOMPLETE.warning(
            format!("{} keys of the backup are missing: {why}.", part(line, "keys")),
            "Once their slots have an owner, add them:",
        );
        let accept = overview.tool("cold-start", overview.address_of(member), &["--accept"]);
        let restore = overview.subcommand("restore", &["BACKUP", "--keep-existing"]);
        warning.run(restore).step("Then, or to accept the loss, run:", accept)
    })
}

fn unowned(view: &Info) -> Option<Warning> {
    let ranges = view.get("shard_unowned_ranges")?;
    Some(Condition::SLOTS_UNOWNED.warning(
        format!("No shard owns the slots {ranges}, so requests for their keys fail."),
        "Start a shard whose initial-shards or shard-slots covers them.",
    ))
}

fn closed(view: &Info) -> Option<Warning> {
    let (closed, awaited) =
        (view.get("shard_databases_closed")?, view.text("shard_layout_awaited"));
    Some(Condition::DATABASES_CLOSED.warning(
        format!(
            "The databases {closed} serve no keys until the shards {awaited} confirm a change of \
             plain-clients or spread-databases."
        ),
        "Those shards must be reachable.",
    ))
}

fn unreachable(line: &str, overview: &Overview) -> Option<Warning> {
    let view = &overview.view;
    if part(line, "reachable") != "no" {
        return None;
    }
    let (name, own) = (part(line, "name"), view.text("shard_name"));
    let error = view.numbered("shard_link_error").find(|it| part(it, "to") == name);
    let error = error.map_or(String::new(), |it| format!(": {}", part(it, "error")));
    let (effect, remedy, arguments): (_, _, &[&str]) = match part(line, "slots") {
        "0" => ("no shard can join".to_owned(), "or remove it", &[name]),
        slots => (
            format!("requests for its {slots} slots fail"),
            "and the network between them. If all have stopped, start them again; the shard is \
             then empty unless it loads a backup. Only if they are gone for good, \
             abandon the shard and its keys",
            &[name, "--accept-data-loss"],
        ),
    };
    let warning = Condition::SHARD_UNREACHABLE.warning(
        format!("Shard {name} is unreachable, so {effect}."),
        format!("Shard {own} gets no answer from it{error}. Check its nodes, {remedy}:"),
    );
    Some(warning.run(overview.subcommand("shard remove", arguments)))
}

/// Such a shard counts as reachable, since clients can still be sent there.
fn denied(line: &str, overview: &Overview) -> Option<Warning> {
    let view = &overview.view;
    let (own, other) = (view.text("shard_name"), part(line, "to"));
    let (_, why) = part(line, "error").split_once(": NOAUTH ")?;
    view.numbered("shard").any(|it| part(it, "name") == other).then(|| {
        let warning = Condition::SHARD_UNREACHABLE.warning(
            format!(
                "Shard {other} rejects the login of shard {own}, so published messages are lost \
                 and the slot map can go stale."
            ),
            format!("{why}. {LOGIN_ADVICE}"),
        );
        warning.run(login_command(overview))
    })
}

/// A shell refuses to run it while a variable is unset, whereas a placeholder would be taken as is.
fn login_command(overview: &Overview) -> String {
    overview.subcommand("shard apply", &["CONFIG", "SET"])
        + r#" masteruser "${LOGIN:?}" masterauth "${PASSWORD:?}""#
}

/// Open links stay logged in, so this shows before any of them fails.
fn locked_out(overview: &Overview) -> Option<Warning> {
    let nodes = names(overview, |it| it.text("shard_login") == Some("rejected"))?;
    let warning = Condition::SHARD_OPTION_WRONG.warning(
        format!("The ACL rejects the login of {nodes}, so new links between shards will fail."),
        LOGIN_ADVICE,
    );
    Some(warning.run(login_command(overview)))
}

/// A shard without slots is about to be added or removed, so it need not be listed.
fn outdated_list(overview: &Overview) -> Option<Warning> {
    let (view, name) = (&overview.view, |line| part(line, "name"));
    let owners = view.numbered("shard").filter(|it| part(it, "slots") != "0");
    let owners: Vec<&str> = owners.map(name).collect();
    let is_outdated = |list: &str| {
        list.split(',').any(|listed| view.numbered("shard").all(|it| name(it) != listed))
            || owners.iter().any(|owner| list.split(',').all(|listed| listed != *owner))
    };
    let nodes = names(overview, |it| it.text("shard_initial_shards").is_some_and(is_outdated))?;
    owners.contains(&view.text("shard_name")).then(|| {
        Condition::SHARD_OPTION_WRONG.warning(
            format!("The option initial-shards of {nodes} does not list the current shards."),
            format!(
                "After a total loss, the cluster would not come back whole. Set it to {} in the \
                 configuration file, or on the command line with a rolling restart.",
                owners.join(",")
            ),
        )
    })
}

/// The members that meet a condition, if any does.
fn names(overview: &Overview, condition: impl Fn(&Member) -> bool) -> Option<String> {
    let all: Vec<_> =
        overview.members.iter().filter(|it| condition(it)).map(Member::name).collect();
    (!all.is_empty()).then(|| all.join(", "))
}

fn differ(what: &str, overview: &Overview) -> Option<Warning> {
    let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let lines = overview.view.numbered("shard").filter(|it| part(it, "reachable") == "yes");
    for line in lines.filter(|it| !part(it, what).is_empty()) {
        groups.entry(part(line, what)).or_default().push(part(line, "name"));
    }
    let mut groups: Vec<String> = groups.into_values().map(|names| names.join(", ")).collect();
    groups.sort();
    let command = match what {
        "users" => "ACL SETUSER",
        "functions" => "FUNCTION LOAD",
        _ => "CONFIG SET",
    };
    (groups.len() > 1).then(|| {
        let warning = Condition::SHARDS_DIFFER.warning(
            format!("The {what} differ between shards: {}.", groups.join(" versus ")),
            format!("{command} changes only one shard. Repeat it on all of them:"),
        );
        warning.run(overview.subcommand("shard apply", &["YOUR-COMMAND"]))
    })
}

/// A copy that stalls is aborted, so only the stages after it can hang.
fn stuck(line: &str) -> Option<Warning> {
    let seconds: u64 = part(line, "idle_seconds").parse().ok()?;
    let is_late = matches!(part(line, "stage"), "frozen" | "handed_over");
    let [slots, source, target] = ["slots", "source", "target"].map(|name| part(line, name));
    (is_late && seconds >= HANDOVER_SECONDS_MAX).then(|| {
        Condition::MIGRATION_STUCK.warning(
            format!(
                "The handover of {slots} slots from shard {source} to shard {target} has been \
                 stuck for {}, and requests for them may fail.",
                age(seconds)
            ),
            "It ends by itself once both shards have a leader and can reach each other.",
        )
    })
}

fn failed(view: &Info) -> Option<Warning> {
    let line = view.get("shard_migration_failure")?;
    let seconds: u64 = part(line, "seconds_ago").parse().ok()?;
    let is_retried =
        view.numbered("shard_migration").any(|it| part(it, "source") == view.text("shard_name"));
    let [slots, target, reason] = ["slots", "target", "reason"].map(|name| part(line, name));
    (seconds < FAILURE_SECONDS && !is_retried).then(|| {
        Condition::MIGRATION_FAILED.warning(
            format!(
                "Moving {slots} slots to shard {target} failed {} ago: {reason}.",
                age(seconds)
            ),
            "Remove the cause, and repeat the command that started the migration.",
        )
    })
}

fn wrong_option(member: &Member, overview: &Overview) -> Option<Warning> {
    let (node, shard) = (member.name(), member.text("shard_name"));
    let option = member.text("shard_option");
    // A new cluster is not a shard until it has enrolled.
    if option == shard || member.state() != "up" || member.text("shard_phase") == Some("removed") {
        return None;
    }
    Some(match shard {
        None => Condition::SHARD_OPTION_WRONG
            .warning(
                format!("{node} was started with --shard, but its cluster is not sharded."),
                "Remove the option, or enable sharding:",
            )
            .run(overview.subcommand("shard enable", option.as_slice())),
        Some(shard) => Condition::SHARD_OPTION_WRONG.warning(
            format!("{node} was not started with --shard {shard}."),
            format!(
                "Restart it with --shard {shard} and --shard-seeds. Otherwise, if all nodes of the \
                 shard are lost, they will not come back as this shard."
            ),
        ),
    })
}
