//! `mayfly shard apply`: sends one change to all shards, and compares the results.
//!
//! Shards share no log, so the change is not atomic. It continues after an error, as a shard may
//! refuse it only for having it already. What counts is that all end up with the same state.

use std::io;

use super::rebalance::read_all;
use crate::base::limits::SHARD_MESSAGE_BYTES_MAX;
use crate::cli::job::console::Console;
use crate::cli::job::links::{Links, Node};
use crate::cli::job::{Error, Result, count};
use crate::client::Reply;
use crate::config::is_of_cluster;
use crate::node::overview::Info;
use crate::sys::text_file;

/// A supported command.
struct Change<'a> {
    /// The command without the arguments that may be secret.
    summary: String,
    /// The commands that show its result.
    checks: Vec<Vec<&'a str>>,
    /// It affects only the node that runs it.
    is_local: bool,
}

/// A connection, and how messages refer to it.
type Recipient = (String, Node);

impl<'a> Change<'a> {
    fn of(command: &'a [String]) -> Result<Self> {
        let (name, arguments) = command.split_at(command.len().min(2));
        let (name, all) = (name.join(" ").to_uppercase(), arguments.iter().map(String::as_str));
        let (check, subjects): (&[&str], Vec<&str>) = match name.as_str() {
            "ACL SETUSER" => (&["ACL", "GETUSER"], all.take(1).collect()),
            "ACL DELUSER" => (&["ACL", "GETUSER"], all.collect()),
            "CONFIG SET" => (&["CONFIG", "GET"], all.step_by(2).collect()),
            "FUNCTION LOAD" => (LIST, all.filter_map(library_name).collect()),
            "FUNCTION DELETE" => (LIST, all.collect()),
            "FUNCTION FLUSH" => (LIST, vec!["*"]),
            _ => {
                let known = "ACL SETUSER or DELUSER; FUNCTION LOAD, DELETE or FLUSH; or CONFIG SET";
                return Err(Error::Failed(format!("the command must be {known}")));
            }
        };
        if subjects.is_empty() {
            return Err(Error::Failed(format!("{name} names no user, library or setting")));
        }
        Ok(Self {
            summary: format!("{name} for {}", subjects.join(", ")),
            checks: subjects.iter().map(|subject| [check, &[*subject]].concat()).collect(),
            is_local: name == "CONFIG SET" && !subjects.iter().all(|it| is_replicated(it)),
        })
    }
}

const LIST: &[&str] = &["FUNCTION", "LIST", "WITHCODE", "LIBRARYNAME"];

fn library_name(code: &str) -> Option<&str> {
    let fields = code.strip_prefix("#!")?.lines().next()?.split_whitespace();
    let mut pairs = fields.filter_map(|field| field.split_once('='));
    Some(pairs.find(|(key, _)| key.eq_ignore_ascii_case("name"))?.1.trim_matches(['"', '\'']))
}

fn is_replicated(setting: &str) -> bool {
    let of_users = ["requirepass", "acl-pubsub-default"];
    is_of_cluster(setting.as_bytes()) || of_users.iter().any(|it| it.eq_ignore_ascii_case(setting))
}

/// What applications notice if the command changes `plain-clients`.
fn mode_warning(command: &[String]) -> Option<&'static str> {
    let (name, pairs) = command.split_first_chunk::<2>()?;
    let pair = pairs.chunks_exact(2).find(|it| it[0].eq_ignore_ascii_case("plain-clients"));
    let value = &pair.filter(|_| name[0].eq_ignore_ascii_case("CONFIG"))?[1];
    Some(match value.eq_ignore_ascii_case("yes") {
        true => {
            "Nodes without 'cluster-enabled yes' will be standalone at once, and refuse CLUSTER. \
             Redis Cluster clients then fail, and applications that detect a cluster may look for \
             their keys under other names. To avoid that, first give every node that setting."
        }
        false => {
            "The nodes will be in cluster mode at once. Applications that detect a cluster may \
             then look for their keys under other names. With several shards, all clients must \
             use Redis Cluster mode."
        }
    })
}

pub(crate) fn read_stdin() -> Result<String> {
    let text = text_file::read_from(io::stdin(), SHARD_MESSAGE_BYTES_MAX as u64)
        .and_then(|bytes| String::from_utf8(bytes).map_err(io::Error::other))
        .map_err(|error| Error::Failed(format!("cannot read stdin: {error}")))?;
    Ok(text.strip_suffix('\n').unwrap_or(&text).to_owned())
}

pub(crate) fn run(console: &Console<'_>, links: &mut Links<'_>, command: &[String]) -> Result {
    let change = Change::of(command)?;
    let noun = if change.is_local { "node" } else { "shard" };
    let planned = console.persist(|| connect(links, change.is_local))?.len();
    console.say(format!("Plan: run {} on {}.", change.summary, count(planned, noun)));
    mode_warning(command).into_iter().for_each(|it| console.say(it));
    if !console.confirm("Continue?")? {
        return Ok(());
    }
    // The change may revoke this tool's password, so all connections are opened first.
    let mut recipients = console.persist(|| connect(links, change.is_local))?;
    send(console, &mut recipients, command)?;
    verify(&mut recipients, &change)?;
    console.say(format!("Done. The result is the same on {}.", count(recipients.len(), noun)));
    check_logins(console, &mut recipients)
}

fn connect(links: &mut Links<'_>, to_all_nodes: bool) -> Result<Vec<Recipient>> {
    let picture = read_all(links)?;
    picture.check_up(&[])?;
    picture.check_member_list()?;
    let mut all = Vec::new();
    for record in picture.members() {
        let addresses: Vec<String> = match to_all_nodes {
            true => record.details.nodes.iter().map(|it| it.address.clone()).collect(),
            false => links.address(&record.name).into_iter().collect(),
        };
        for address in addresses {
            let mut node = links.connect(&address)?;
            if node.state()?.is_none_or(|it| it.view().own().incarnation != record.incarnation) {
                return Err(Error::Pending(format!("{address} belongs to another cluster")));
            }
            all.push((format!("shard '{}' at {address}", record.name), node));
        }
    }
    Ok(all)
}

fn call(node: &mut Node, command: &[impl AsRef<str>]) -> Result<Reply> {
    node.call(&Vec::from_iter(command.iter().map(|it| it.as_ref().as_bytes())))
}

/// Fails if all refuse the command, or if an outcome is unknown.
fn send(console: &Console<'_>, recipients: &mut [Recipient], command: &[String]) -> Result {
    let outcomes = recipients.iter_mut().map(|(_, node)| call(node, command));
    let mut errors: Vec<Error> = outcomes.filter_map(Result::err).collect();
    if let Some(why) = errors.iter().find(|it| matches!(it, Error::Pending(_))) {
        let advice = "the shards may differ now, so run the command again";
        return Err(Error::Failed(format!("{why}; {advice}")));
    }
    if errors.len() == recipients.len() {
        return errors.pop().map_or(Ok(()), Err);
    }
    errors.iter().for_each(|error| console.say(format!("Refused by {error}")));
    Ok(())
}

fn verify(recipients: &mut [Recipient], change: &Change<'_>) -> Result {
    for check in &change.checks {
        let (shown, mut first) = (check.join(" "), None);
        for (name, node) in recipients.iter_mut() {
            let reply = call(node, check).map_err(|error| {
                Error::Failed(format!("the change was sent, but {shown} failed: {error}"))
            })?;
            let (other, expected) = first.get_or_insert_with(|| (name.clone(), reply.clone()));
            if reply != *expected {
                return Err(Error::Failed(format!(
                    "{shown} differs between {other} and {name}; apply a complete definition, \
                     such as a user with 'reset' or a library with REPLACE"
                )));
            }
        }
    }
    Ok(())
}

/// Reports what the change means for the nodes' own login.
fn check_logins(console: &Console<'_>, recipients: &mut [Recipient]) -> Result {
    let mut is_rotated = false;
    for (name, node) in recipients {
        match Info::parse(&node.text(&[b"INFO", b"shards"])?).text("shard_login") {
            "rejected" => {
                return Err(Error::Failed(format!(
                    "the change was applied, but {name} has no valid login for other shards; run \
                     'mayfly shard apply CONFIG SET masteruser USER masterauth PASSWORD'"
                )));
            }
            login => is_rotated |= login == "rotated",
        }
    }
    if is_rotated {
        console
            .say("The nodes use a rotated password. Configure it before you restart any of them.");
    }
    Ok(())
}
