//! The ACL subcommands that the node answers itself, and permission checks.

use std::sync::atomic::Ordering::Relaxed;

use super::client::describe_at;
use super::{
    Arguments, Buffers, NodeView, Outcome, Session, failure, help, is_keyword, subcommand,
    unknown_subcommand,
};
use crate::config::acl_file::read_file;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::reply::Reply;
use crate::engine::command::{CommandId, NodeCommand, resolve, spec};
use crate::engine::state::acl::{Acl, CallSite, Denial, Denied, full_name};
use crate::engine::state::script_log::ScriptDenial;
use crate::node::shared::clients::users::with_default_user;
use crate::node::shared::fill_randomly;

/// The default and maximum length in bits of a password from ACL GENPASS.
const PASSWORD_BITS: i64 = 256;
const PASSWORD_BITS_MAX: i64 = 4096;

/// Entries that ACL LOG shows by default.
const LOG_ENTRIES: usize = 10;

const NO_FILE: CommandError = CommandError::text(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users \
     via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis \
     configuration file set) in order to store users in the Redis configuration.",
);

/// Checks whether the client's user may run this command. A denial is counted and logged.
#[cold]
pub(crate) fn check(
    id: CommandId,
    argv: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> Result<(), CommandError> {
    // A missing or unknown subcommand is reported as such, whatever the user's permissions.
    if !spec(id).shown_subcommands().is_empty() {
        resolve(spec(id), &argv[1..])?;
    }
    let database = session.transaction.as_ref().map_or(session.database, |it| it.database());
    let site = call_site(database, view);
    if let Err(denial) = session.user.check_at(site, id, argv) {
        let denied = Denied::new(&denial, context(session), &session.user.name);
        deny((denied, 1), full_name(id, argv), Some(session), view);
        return Err(failure(format!("NOPERM {}", denial.text(&session.user.name))));
    }
    session.user.check_sort(site, id, argv)
}

/// Whether [`check`] would log no denial, outside a transaction.
pub(crate) fn is_permitted(
    id: CommandId,
    argv: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> bool {
    session.user.check_at(call_site(session.database, view), id, argv).is_ok()
}

fn call_site(database: u8, view: &NodeView<'_>) -> CallSite {
    CallSite { database, databases: view.settings.databases(), ..CallSite::default() }
}

/// Checks a queued command again after the client's permissions have changed. The error is part of
/// the reply to EXEC.
pub(crate) fn check_again(
    (id, database): (CommandId, u8),
    argv: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> Result<(), String> {
    let site = call_site(database, view);
    let Err(denial) = session.user.check_at(site, id, argv) else {
        return session.user.check_sort(site, id, argv).map_err(|error| error.to_string());
    };
    let denied = Denied::new(&denial, "multi", &session.user.name);
    deny((denied, 1), "exec", Some(session), view);
    let reason = match denial {
        Denial::Command(_) => "no permission to execute the command or subcommand",
        Denial::Key(_) => "no permission to touch the specified keys",
        Denial::Channel(_) => "no permission to access one of the channels used as arguments",
        Denial::Database(_) => "no permission to access the database",
    };
    Err(format!(
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC \
         call. This command is no longer allowed for the following reason: {reason}"
    ))
}

/// The client's context, as ACL LOG shows it.
fn context(session: &Session) -> &'static str {
    if session.transaction.is_some() { "multi" } else { "toplevel" }
}

/// Counts and logs `count` denials during `command`. If the client has disconnected, `session` is
/// `None` and the log entry has no client details.
fn deny(
    (denied, count): (Denied, u64),
    command: &str,
    session: Option<&Session>,
    view: &NodeView<'_>,
) {
    let users = &view.shared.clients.users;
    let counter = match denied.reason {
        "auth" => &users.denied.auth,
        "command" => &users.denied.command,
        "key" => &users.denied.key,
        "database" => &users.denied.database,
        _ => &users.denied.channel,
    };
    counter.fetch_add(count, Relaxed);
    let mut client = Vec::new();
    let buffers = Buffers { input: 0, input_free: 0, output: 0 };
    if let Some(session) = session {
        describe_at(session, command, &buffers, view.now_ms, &mut client);
    }
    let len_max = view.settings.get("acllog-max-len").parse().unwrap_or(0);
    users.log.note(denied, count, client, view.unix_ms, len_max);
}

/// Logs a failed authentication.
pub(crate) fn deny_login(command: &[u8], user: &[u8], session: &Session, view: &NodeView<'_>) {
    let context = context(session);
    let (object, user) = (command.to_vec(), user.to_vec());
    let name = String::from_utf8_lossy(command).to_lowercase();
    let denied = Denied { reason: "auth", context, object, user };
    deny((denied, 1), &name, Some(session), view);
}

/// Logs a denial at apply time. `session` is `None` if the client has disconnected.
pub(crate) fn deny_script(denial: ScriptDenial, session: Option<&Session>, view: &NodeView<'_>) {
    let ScriptDenial { denied, command, count } = denial;
    deny((denied, count), spec(command).name, session, view);
}

pub(crate) fn run(
    argv: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let (name, arguments) = subcommand(NodeCommand::Acl, argv, session)?;
    match (name, arguments) {
        ("whoami", _) => reply.bulk(&session.user.name),
        ("genpass", [] | [_]) => generate_password(arguments, reply)?,
        ("log", [] | [_]) => log(arguments, view, reply)?,
        ("load", _) => return load(view),
        ("save", _) if view.shared.clients.users.file.as_os_str().is_empty() => {
            return Err(NO_FILE);
        }
        ("save", _) => {
            return Err(CommandError::text(
                "ERR There was an error trying to save the ACLs: this server writes no files",
            ));
        }
        ("help", _) => help(reply, "ACL", HELP),
        _ => return Err(unknown_subcommand(argv)),
    }
    Ok(Outcome::Replied)
}

fn generate_password(arguments: Arguments<'_, '_>, reply: &mut Reply) -> Result<(), CommandError> {
    let bits = arguments.first().map_or(Ok(PASSWORD_BITS), |bits| integer(bits))?;
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return Err(CommandError::text(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a \
             positive number up to 4096",
        ));
    }
    // A hexadecimal digit has 4 bits.
    let digits = (bits as usize).div_ceil(4);
    let mut bytes = vec![0; digits.div_ceil(2)];
    fill_randomly(&mut bytes);
    let mut text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    text.truncate(digits);
    reply.bulk(text.as_bytes());
    Ok(())
}

fn log(
    arguments: Arguments<'_, '_>,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let log = &view.shared.clients.users.log;
    let count = match arguments {
        [argument] if is_keyword(argument, "RESET") => {
            log.clear();
            reply.ok();
            return Ok(());
        }
        // A negative number counts as 0.
        [count] => usize::try_from(integer(count)?).unwrap_or(0),
        _ => LOG_ENTRIES,
    };
    log.tell(count, view.unix_ms, reply);
    Ok(())
}

/// ACL LOAD: reads this node's ACL file and replicates its users to all nodes.
fn load(view: &NodeView<'_>) -> Result<Outcome, CommandError> {
    let path = &view.shared.clients.users.file;
    if path.as_os_str().is_empty() {
        return Err(NO_FILE);
    }
    if let Some(refusal) = view.shared.lifecycle.state().refusal() {
        return Err(CommandError::text(refusal));
    }
    let users = read_file(path).map_err(|error| {
        failure(format!(
            "ERR {error}. WARNING: ACL errors detected, no change to the previously active ACL \
             rules was performed"
        ))
    })?;
    if users.is_empty() {
        // Loading a truncated file would open the whole cluster to anyone.
        return Err(failure(format!(
            "ERR the ACL file {} is empty; the current users are unchanged",
            path.display()
        )));
    }
    let mut argv = vec![b"raft.acl".to_vec(), b"load".to_vec()];
    argv.extend(Acl::lines(&with_default_user(users, view.users, view.settings)));
    Ok(Outcome::ThroughLog(argv))
}

const HELP: &[&str] = &[
    "CAT [<category>]",
    "    Lists the ACL categories, or the commands in <category>.",
    "DELUSER <username> [<username> ...]",
    "    Deletes users and disconnects their clients, on all nodes.",
    "DRYRUN <username> <command> [<arg> ...]",
    "    Checks whether a user may run a command, without running it.",
    "GETUSER <username>",
    "    Returns the permissions of a user.",
    "GENPASS [<bits>]",
    "    Generates a random password of <bits> bits (default: 256).",
    "LIST",
    "    Lists all users in ACL file format.",
    "LOAD",
    "    Replaces the users on all nodes with those in this node's ACL file.",
    "LOG [<count> | RESET]",
    "    Lists recent ACL denials on this node, or clears the list.",
    "SAVE",
    "    Always fails: this server writes no files.",
    "SETUSER <username> <attribute> [<attribute> ...]",
    "    Creates or changes a user, on all nodes.",
    "USERS",
    "    Lists the names of all users.",
    "WHOAMI",
    "    Returns the user of this connection.",
    "HELP",
    "    Prints this help.",
];
