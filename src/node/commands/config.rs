//! CONFIG: reads and changes settings. Node-local settings change immediately. Cluster-wide
//! settings change through the log, and CONFIG GET shows the value that this node has applied.

use std::path::PathBuf;

use super::{
    Arguments, NodeView, Outcome, Session, admin, excerpt, failure, help, is_keyword, replicaof,
    subcommand, unknown_subcommand,
};
use crate::config::{SettingError, ValueError, is_of_cluster, raw, value_for_log};
use crate::engine::base::error::CommandError;
use crate::engine::base::reply::Reply;
use crate::engine::command::NodeCommand;
use crate::node::cluster::lifecycle::preflight;
use crate::node::report::info::mode;
use crate::node::shared::mail::AdminCommand;
use crate::node::shared::session::is_acl_setting;

pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Config, argv, session)?;
    match name {
        "get" => {
            let mut found = view.settings.matching(arguments);
            for (name, value) in &mut found {
                match name.to_ascii_lowercase().as_str() {
                    "replicaof" | "slaveof" => *value = replicaof::source_address(view),
                    "cluster-enabled" if mode::has_one_database(view) => *value = "yes".to_owned(),
                    "databases" if mode::has_one_database(view) => *value = "1".to_owned(),
                    "dir" => *value = absolute_path(value),
                    _ => {}
                }
            }
            reply.map(found.len());
            for (name, value) in &found {
                reply.bulk(name.as_bytes());
                reply.bulk(&raw::bytes(value));
            }
        }
        "set" => {
            let acl_change = acl_change(arguments, view);
            let cluster_change = set(arguments, !acl_change.is_empty(), view)?;
            let argv = if acl_change.is_empty() { cluster_change } else { acl_change };
            if !argv.is_empty() {
                return Ok(Outcome::ThroughLog(argv));
            }
            if let Some(argv) = credentials_change(arguments, view) {
                return Ok(Outcome::ThroughLog(argv));
            }
            reply.ok();
        }
        "rewrite" => {
            let has_file = !view.shared.clients.users.file.as_os_str().is_empty();
            let users = (!has_file).then_some(view.users);
            view.settings.rewrite(users).map_err(|error| failure(format!("ERR {error}")))?;
            log::info!("CONFIG REWRITE updated the configuration file");
            reply.ok();
        }
        "resetstat" => return Ok(admin(AdminCommand::ResetStats)),
        "help" => help(reply, "CONFIG", HELP),
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

/// Redis shows `dir` as an absolute path.
fn absolute_path(dir: &str) -> String {
    let path = std::env::current_dir().map(|path| path.join(dir).components().collect());
    path.map_or_else(|_| dir.to_owned(), |path: PathBuf| path.display().to_string())
}

/// Whether CONFIG SET changes this setting on all members.
pub(crate) fn is_replicated(name: &[u8]) -> bool {
    is_of_cluster(name) || is_acl_setting(name)
}

/// The command that replicates the ACL settings among `arguments`. Empty if there are none, or if
/// the node is not in a cluster.
fn acl_change(arguments: Arguments<'_, '_>, view: &NodeView<'_>) -> Vec<Vec<u8>> {
    if view.shared.lifecycle.state().refusal().is_some() {
        return Vec::new();
    }
    let mut argv = vec![b"raft.acl".to_vec(), b"set".to_vec()];
    for pair in arguments.chunks_exact(2).filter(|pair| is_acl_setting(pair[0])) {
        argv.extend(pair.iter().map(|argument| argument.to_vec()));
    }
    if argv.len() > 2 { argv } else { Vec::new() }
}

/// The command that replicates new credentials for the source of an active import. `None` if
/// `arguments` do not change them. It is not proposed if cluster-wide settings change too; the
/// credentials then change only on this node.
fn credentials_change(arguments: Arguments<'_, '_>, view: &NodeView<'_>) -> Option<Vec<Vec<u8>>> {
    let names = ["masteruser", "masterauth"];
    let mut pairs = arguments.chunks_exact(2);
    let is_changed = pairs.any(|pair| names.iter().any(|name| is_keyword(pair[0], name)));
    // In a shard, these settings change when the password of the other shards is rotated.
    let is_shard = view.shared.shards.own.get().is_some();
    if !is_changed || is_shard || !view.shared.jobs.importing.state().is_active() {
        return None;
    }
    let [user, password] = names.map(|name| raw::bytes(&view.settings.get(name)));
    Some(vec![b"raft.import".to_vec(), b"CREDENTIALS".to_vec(), user, password])
}

/// Changes the node-local settings. Returns the command that changes the cluster-wide ones.
fn set(
    arguments: Arguments<'_, '_>,
    changes_users: bool,
    view: &NodeView<'_>,
) -> Result<Vec<Vec<u8>>, CommandError> {
    let (pairs, []) = arguments.as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let mut changes = Vec::with_capacity(pairs.len());
    for [name, value] in pairs {
        let name = std::str::from_utf8(name).map_err(|_| unknown_option(name))?;
        // All settings are text, and a lossy conversion would silently change a password.
        let value = std::str::from_utf8(value).map_err(|_| {
            failure(format!(
                "ERR CONFIG SET failed (possibly related to argument '{name}') - argument must be \
                 UTF-8 text"
            ))
        })?;
        changes.push((name, value));
    }
    check_clients(&changes)?;
    let needs_cluster = changes.iter().any(|(name, _)| is_of_cluster(name.as_bytes()));
    if needs_cluster && let Some(refusal) = view.shared.lifecycle.state().refusal() {
        return Err(CommandError::text(refusal));
    }
    if needs_cluster && changes_users {
        return Err(CommandError::text(
            "ERR CONFIG SET failed - requirepass and acl-pubsub-default cannot be changed together \
             with other cluster-wide settings",
        ));
    }
    let cluster_change =
        view.settings.set_all(&changes).map_err(|error| failure(format!("ERR {error}")))?;
    if cluster_change.is_empty() {
        return Ok(Vec::new());
    }
    let mut argv = vec![b"raft.setting".to_vec(), b"SET".to_vec()];
    for (name, value) in cluster_change {
        argv.extend([name.into(), value_for_log(name.as_bytes(), value.as_bytes())]);
    }
    Ok(argv)
}

/// Rejects a value of `maxclients` that exceeds the limit on open files.
fn check_clients(changes: &[(&str, &str)]) -> Result<(), CommandError> {
    let change = changes.iter().find(|(name, _)| name.eq_ignore_ascii_case("maxclients"));
    // A non-numeric value is rejected later, by the normal validation.
    let wanted = change.and_then(|(name, value)| Some((*name, value.parse().ok()?)));
    let Some((name, wanted)) = wanted else { return Ok(()) };
    let allowed = match preflight::allow_clients(wanted) {
        Ok(allowed) => allowed,
        Err(error) => return Err(failure(format!("ERR {error}"))),
    };
    if allowed < wanted {
        let source = ValueError::TooManyClients(allowed);
        let error = SettingError::Value { name: name.to_owned(), source };
        return Err(failure(format!("ERR {error}")));
    }
    Ok(())
}

fn unknown_option(name: &[u8]) -> CommandError {
    let name = excerpt(name, name.len());
    failure(format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'"))
}

const HELP: &[&str] = &[
    "GET <pattern> [<pattern> ...]",
    "    Returns the settings whose names match a pattern.",
    "SET <setting> <value> [<setting> <value> ...]",
    "    Changes node-local or cluster-wide settings. If one is invalid, none is changed.",
    "REWRITE",
    "    Writes the current settings to the configuration file.",
    "RESETSTAT",
    "    Resets the statistics that INFO reports.",
    "HELP",
    "    Prints this help.",
];
