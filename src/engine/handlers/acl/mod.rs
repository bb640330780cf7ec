//! The ACL command. Subcommands that modify users go through the log, and most that display them
//! are ordinary reads. The node answers the rest itself, such as WHOAMI, LOG and LOAD.

use std::sync::Arc;

use super::Context;
use super::context::budget::headroom;
use crate::base::limits::USERS_BYTES_MAX;
use crate::engine::base::error::CommandError;
use crate::engine::base::pools::Kind;
use crate::engine::base::reply::Reply;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, Forward, Handler, Keys, NodeCommand, State,
    category_names, container, lookup, resolve, spec,
};
use crate::engine::state::acl::{
    Acl, AclError, CallSite, DEFAULT_USER, Denial, RuleError, Seed, Selector, category,
    command_rules, full_name, is_foreign_category, is_foreign_rule, is_revocation,
    names_of_category, parse_line, working_bytes,
};
use crate::level::Level;

type Result = std::result::Result<(), CommandError>;

fn failure(text: String) -> CommandError {
    CommandError::Text(text.into())
}

fn refused(error: &AclError) -> CommandError {
    failure(format!("ERR {error}"))
}

/// Rejects rules that name a command above the cluster's level. Older nodes do not know it, and all
/// nodes must reject the same rules.
fn check_level(context: &Context<'_>, rules: &[&[u8]]) -> Result {
    let rules = command_rules(rules);
    let is_above = |rule: &Vec<u8>| {
        let mut names = rule[1..].split(|byte| *byte == b'|');
        let Some(command) = names.next().and_then(lookup).map(spec) else { return false };
        let subcommand = names.next().and_then(|name| command.subcommand(name));
        command.level > context.level || subcommand.is_some_and(|it| it.level > context.level)
    };
    let Some(rule) = rules.into_iter().find(|it| is_above(it) && !is_foreign_rule(it)) else {
        return Ok(());
    };
    let rule = String::from_utf8_lossy(&rule).into_owned();
    Err(refused(&AclError::Rule { rule, source: RuleError::Unknown }))
}

/// Which limits apply to a change to the users.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Ordinary,
    /// Denying a command adds a rule, so revocations may exceed the limits.
    Revocation,
    /// Without the configured users the cluster would be open to anyone, so no quota applies.
    Seed,
}

/// Applies a change to the users, and reverts it if it exceeds their limits.
fn bounded(
    context: &mut Context<'_>,
    arguments: &[&[u8]],
    purpose: Purpose,
    change: fn(&mut Context<'_>, &[&[u8]]) -> Result,
) -> Result {
    if purpose != Purpose::Seed && working_bytes(arguments) > headroom(context.keyspace) {
        return Err(Kind::Users.refusal());
    }
    let before = Arc::clone(context.replicated.acl);
    change(context, arguments)?;
    check_size(context, &before, purpose).inspect_err(|_| *context.replicated.acl = before)
}

fn check_size(context: &Context<'_>, before: &Acl, purpose: Purpose) -> Result {
    let (old, new, bytes) =
        (before.footprint(), context.replicated.acl.footprint(), context.replicated.acl.bytes());
    if purpose == Purpose::Revocation
        && new <= context.keyspace.quota(Kind::Users).saturating_mul(2).max(old)
        && bytes <= USERS_BYTES_MAX + USERS_BYTES_MAX / 8
    {
        return Ok(());
    }
    if bytes > USERS_BYTES_MAX.max(before.bytes()) {
        let mebibytes = USERS_BYTES_MAX >> 20;
        return Err(failure(format!("ERR ACL users and rules would exceed {mebibytes} MiB")));
    }
    if purpose == Purpose::Seed { Ok(()) } else { context.check_quota(Kind::Users, old, new) }
}

fn setuser(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let revokes = context.replicated.acl.get(arguments[0]).is_some()
        && arguments[1..].iter().all(|rule| is_revocation(rule));
    let purpose = if revokes { Purpose::Revocation } else { Purpose::Ordinary };
    bounded(context, arguments, purpose, change_user)
}

fn change_user(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (name, rules) = arguments.split_first().expect("invariant: the arity is checked");
    check_level(context, rules)?;
    Arc::make_mut(context.replicated.acl).set_user(name, rules).map_err(|error| refused(&error))?;
    context.local.changed.passwords.note(name, rules);
    context.reply.ok();
    Ok(())
}

fn deluser(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let acl = Arc::make_mut(context.replicated.acl);
    let count = acl.remove_users(arguments).map_err(|error| refused(&error))?;
    context.reply.count(count);
    Ok(())
}

fn getuser(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (acl, reply) = (&context.replicated.acl, &mut context.reply);
    let Some(user) = acl.get(arguments[0]) else {
        reply.null();
        return Ok(());
    };
    // Redis has no such field, so only users with database rules get it.
    let has_databases = user.has_database_rules();
    reply.map(6 + usize::from(has_databases));
    reply.bulk(b"flags");
    let flags = user.flags();
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    reply.array(user.passwords().len());
    user.passwords().iter().for_each(|hash| reply.bulk(hash));
    reply_selector(reply, user.root(), has_databases);
    let selectors = user.further_selectors();
    reply.bulk(b"selectors");
    reply.array(selectors.len());
    for selector in selectors {
        reply.map(3 + usize::from(has_databases));
        reply_selector(reply, selector, has_databases);
    }
    Ok(())
}

fn reply_selector(reply: &mut Reply, selector: &Selector, has_databases: bool) {
    let texts = [
        ("commands", selector.commands_text()),
        ("keys", selector.keys_text()),
        ("channels", selector.channels_text()),
    ];
    let databases = has_databases.then(|| ("databases", selector.databases_text()));
    for (name, text) in texts.into_iter().chain(databases) {
        reply.bulk(name.as_bytes());
        reply.bulk(&text);
    }
}

fn list(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let (acl, reply) = (&context.replicated.acl, &mut context.reply);
    reply.array(acl.users().count());
    acl.users().for_each(|user| reply.bulk(&user.line()));
    Ok(())
}

fn users(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let (acl, reply) = (&context.replicated.acl, &mut context.reply);
    reply.array(acl.users().count());
    acl.users().for_each(|user| reply.bulk(&user.name));
    Ok(())
}

fn cat(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let names = match arguments {
        [] => category_names().map(str::to_owned).collect(),
        [name] => match category(name) {
            Some(found) => names_of_category(found),
            None if is_foreign_category(name) => Vec::new(),
            None => {
                let name = String::from_utf8_lossy(name);
                return Err(failure(format!("ERR Unknown category '{name}'")));
            }
        },
        _ => {
            return Err(container::unknown_options("ACL", "cat"));
        }
    };
    context.reply.array(names.len());
    names.iter().for_each(|name| context.reply.bulk(name.as_bytes()));
    Ok(())
}

fn dryrun(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (name, argv) = (arguments[0], &arguments[1..]);
    let shown = |arg: &[u8]| String::from_utf8_lossy(arg).into_owned();
    let user = context
        .replicated
        .acl
        .get(name)
        .ok_or_else(|| failure(format!("ERR User '{}' not found", shown(name))))?;
    let unknown = || failure(format!("ERR Command '{}' not found", shown(argv[0])));
    let id = lookup(argv[0]).ok_or_else(unknown)?;
    match resolve(spec(id), &argv[1..]) {
        Ok(_) => {}
        Err(error @ CommandError::Arity(_)) => return Err(error),
        Err(_) => return Err(unknown()),
    }
    // Like the check that it predicts, this runs on one node only.
    let site = CallSite { level: Level::HIGHEST, ..context.call_site(context.database) };
    match user.check_at(site, id, argv) {
        Ok(()) => context.reply.ok(),
        // Valkey repeats the command's name as it was sent.
        Err(Denial::Database(what)) if what == full_name(id, argv).as_bytes() => {
            context.reply.bulk(Denial::Database(argv[0]).full_text(name).as_bytes());
        }
        Err(denial) => context.reply.bulk(denial.full_text(name).as_bytes()),
    }
    Ok(())
}

/// RAFT.ACL: user changes that nodes propose internally.
fn raft_acl(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let seeds = arguments[0].eq_ignore_ascii_case(b"seed");
    bounded(context, arguments, if seeds { Purpose::Seed } else { Purpose::Ordinary }, adopt)
}

fn adopt(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (what, rest) = (arguments[0], &arguments[1..]);
    let is = |arg: &str| what.eq_ignore_ascii_case(arg.as_bytes());
    let is_allchannels = |arg: &[u8]| arg.eq_ignore_ascii_case(b"allchannels");
    match rest {
        // CONFIG SET
        settings if is("set") && settings.len() % 2 == 0 => {
            let acl = Arc::make_mut(context.replicated.acl);
            for setting in settings.chunks_exact(2) {
                match setting[0].eq_ignore_ascii_case(b"requirepass") {
                    true => {
                        acl.set_requirepass(setting[1]);
                        let rule = [b">", setting[1]].concat();
                        context.local.changed.passwords.note(DEFAULT_USER, &[rule]);
                    }
                    false => acl.set_all_channels(is_allchannels(setting[1])),
                }
            }
        }
        // ACL LOAD
        lines if is("load") => {
            let users = user_lines(context, lines)?;
            let acl = Arc::make_mut(context.replicated.acl);
            acl.replace_users(&users).map_err(|error| refused(&error))?;
            users
                .iter()
                .for_each(|(name, rules)| context.local.changed.passwords.note(name, rules));
        }
        // The first node with users in its configuration seeds the cluster's users.
        [password, rule, lines @ ..] if is("seed") => {
            let seed = user_lines(context, lines).map(|users| Seed {
                requirepass: password.to_vec(),
                all_channels: is_allchannels(rule),
                users,
            });
            if !context.replicated.acl.is_seeded() {
                *context.replicated.acl =
                    Arc::new(Acl::seed(&seed?).map_err(|error| refused(&error))?);
            } else if let Some(acl) =
                seed.ok().and_then(|seed| context.replicated.acl.completed_by(&seed))
            {
                *context.replicated.acl = Arc::new(acl);
            }
        }
        _ => return Err(CommandError::Syntax),
    }
    context.reply.ok();
    Ok(())
}

type Lines = Vec<(Vec<u8>, Vec<Vec<u8>>)>;

fn user_lines(context: &Context<'_>, lines: &[&[u8]]) -> std::result::Result<Lines, CommandError> {
    let parsed = lines.iter().map(|line| parse_line(line).map_err(|error| refused(&error)));
    let users: Lines =
        parsed.filter_map(std::result::Result::transpose).collect::<std::result::Result<_, _>>()?;
    for (_, rules) in &users {
        check_level(context, &rules.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
    }
    Ok(users)
}

const QUERY: Flags = Flags::of(&[Flags::NOSCRIPT, Flags::LOADING, Flags::STALE]);
const ADMIN: Flags = QUERY.union(Flags::ADMIN);
const CHANGE: Flags = ADMIN.union(Flags::LOGGED);

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("server", since, complexity, summary)
}

const DEPENDS: &str = "Depends on the subcommand.";
const ALL_USERS: &str = "O(N) where N is the number of users.";
const ALL_RULES: &str = "O(N) where N is the number of rules.";

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::container("acl", -2, Flags::empty(), Handler::Node(NodeCommand::Acl), ACL,
        docs("6.0.0", DEPENDS, "Manages users and their permissions."))
        .touches(State::Administration).costs(Plain).forwards(Forward::Local),
    CommandSpec::engine("raft.acl", -3, CHANGE, Keys::NONE, raft_acl,
        Docs::new("cluster", "1.0.0", ALL_USERS,
            "Internal: replicates a node's users or password."))
        .costs(Plain).sends(Nothing).samples(&["SET requirepass password"])
        .forwards(Forward::Local),
];

#[rustfmt::skip]
static ACL: &[CommandSpec] = &[
    CommandSpec::engine("cat", -2, QUERY, Keys::NONE, cat,
        docs("6.0.0", "O(1)", "Lists the ACL categories, or the commands in one."))
        .takes("categoryname:string?")
        .in_categories(Categories::empty()).samples(&[""]),
    CommandSpec::engine("deluser", -3, CHANGE, Keys::NONE, deluser,
        docs("6.0.0", "O(1) for every user.", "Deletes users and disconnects their clients."))
        .takes("username:string*")
        .in_categories(Categories::empty()).sends(Nothing).samples(&["user | ACL SETUSER user"])
        .forwards(Forward::Change),
    CommandSpec::engine("dryrun", -4, ADMIN, Keys::NONE, dryrun,
        docs("7.0.0", "O(1)", "Checks whether a user may run a command."))
        .takes("username:string command:string arg:string?*")
        .in_categories(Categories::empty()).samples(&["default GET k"]),
    CommandSpec::node("genpass", -2, QUERY, NodeCommand::Acl,
        docs("6.0.0", "O(1)", "Generates a random password."))
        .takes("bits:integer?"),
    CommandSpec::engine("getuser", 3, ADMIN, Keys::NONE, getuser,
        docs("6.0.0", ALL_RULES, "Shows a user's rules."))
        .takes("username:string")
        .in_categories(Categories::empty()).samples(&["1"]),
    CommandSpec::node("help", 2, Flags::of(&[Flags::LOADING, Flags::STALE]), NodeCommand::Acl,
        docs("6.0.0", "O(1)", "Lists the subcommands.")),
    CommandSpec::engine("list", 2, ADMIN, Keys::NONE, list,
        docs("6.0.0", ALL_USERS, "Lists all users in ACL file format."))
        .in_categories(Categories::empty()).samples(&[""]),
    CommandSpec::node("load", 2, ADMIN, NodeCommand::Acl,
        docs("6.0.0", ALL_USERS, "Replaces the users with those in the ACL file."))
        .forwards(Forward::Change),
    CommandSpec::node("log", -2, ADMIN, NodeCommand::Acl,
        docs("6.0.0", "O(N) where N is the number of entries shown.",
            "Shows recently denied requests."))
        .takes("operation:oneof?(count:integer reset:token='RESET')").forwards(Forward::Log(19)),
    CommandSpec::node("save", 2, ADMIN, NodeCommand::Acl,
        docs("6.0.0", ALL_USERS, "Not supported: the ACL file is never written.")),
    CommandSpec::engine("setuser", -3, CHANGE, Keys::NONE, setuser,
        docs("6.0.0", ALL_RULES, "Creates a user or changes its rules."))
        .takes("username:string rule:string?*")
        .in_categories(Categories::empty()).sends(Nothing)
        .samples(&["user", r#"u{} on >password ~key &channel +select|1 "(+get ~key)""#])
        .forwards(Forward::Change),
    CommandSpec::engine("users", 2, ADMIN, Keys::NONE, users,
        docs("6.0.0", ALL_USERS, "Lists all user names."))
        .in_categories(Categories::empty()).samples(&[""]),
    CommandSpec::node("whoami", 2, QUERY, NodeCommand::Acl,
        docs("6.0.0", "O(1)", "Returns the current user's name.")),
];

#[cfg(test)]
mod tests;
