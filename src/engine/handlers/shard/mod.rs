//! RAFT.SHARD: the internal command through which shards talk to each other and to their tools.
//! Arguments and replies are in the format of [`shard::encode`].

mod bus;
pub(crate) mod change;
mod content;
mod databases;
pub(crate) mod keyless;
pub(super) mod migration;
pub(crate) mod receiver;
pub(crate) mod sizes;
mod unit;

pub(crate) use self::bus::view_digest;
pub(crate) use self::content::exports_open_users;
use super::Context;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::unsigned;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::{
    CommandSpec, Docs, EngineHandler, Flags, Forward, Handler, Keys, State,
};
use crate::shard::{self, Refusal, Request};

type Result = std::result::Result<(), CommandError>;

impl From<Refusal> for CommandError {
    fn from(refusal: Refusal) -> Self {
        Self::Text(refusal.to_string().into())
    }
}

/// RAFT.SHARD APPLY request: replies with the shard's view afterwards.
fn apply(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let request: Request = shard::decode(arguments[0])?;
    if matches!(request, Request::Enroll(_)) && context.replicated.sharding.shard().is_none() {
        check_first_enrollment(context)?;
    }
    if matches!(request, Request::Migrate { .. } | Request::Accept { .. })
        && context.replicated.sharding.shard().is_some()
    {
        context.check_no_import()?;
    }
    if let Request::Learn { view, to: Some(to) } = &request {
        context.replicated.sharding.note_call(view, *to);
    }
    apply_request(context, &request)?;
    let shard = context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    if !context.reply.is_discarded() {
        context.reply.bulk(&shard::encode(shard.view()));
    }
    Ok(())
}

fn apply_request(context: &mut Context<'_>, request: &Request) -> Result {
    let (occupied, layout) =
        (context.occupied_databases(), context.settings.database_rules.layout());
    context.change_shard(|state| {
        let is_new = state.is_none();
        shard::apply_with_keys(state, request, occupied)?;
        state.iter_mut().filter(|_| is_new).for_each(|shard| shard.set_initial_layout(layout));
        Ok(())
    })
}

fn check_first_enrollment(context: &Context<'_>) -> Result {
    if context.replicated.import.is_active() {
        return Err(CommandError::text(
            "ERR a cluster cannot become a shard while it imports data; run REPLICAOF NO ONE first",
        ));
    }
    let layout = context.settings.database_rules.layout();
    match context.occupied_databases().iter().find(|it| !layout.has(*it)) {
        None => Ok(()),
        Some(database) => Err(CommandError::Text(
            format!("ERR a shard has only database 0, but database {database} has keys").into(),
        )),
    }
}

/// RAFT.SHARD RECOVER cluster-id: the first command after a forced recovery, which may have lost a
/// handover. The shard serves nothing until it has joined the others again.
fn recover(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let digits = str::from_utf8(arguments[0]).ok();
    let cluster = digits.and_then(|digits| u128::from_str_radix(digits, 16).ok());
    let cluster = cluster.ok_or(CommandError::Syntax)?;
    let shard = context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    let how = shard.recovery(cluster);
    context.change_shard(|state| shard::apply_ignoring_layout(state, &Request::Enroll(how)))?;
    context.reply.ok();
    Ok(())
}

/// RAFT.SHARD CLOCK token: makes later fencing tokens exceed `token`. Replies with the cluster
/// clock and the last token.
fn clock(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let token = unsigned(arguments[0]).filter(|token| *token <= receiver::NUMBER_MAX);
    let token = token.ok_or(CommandError::NotInteger)?.max(context.replicated.locks.last_token());
    context.replicated.sharding.shard().ok_or(Refusal::NotSharded)?;
    context.replicated.locks.set_last_token(token);
    context.reply.array(2);
    context.reply.integer(context.now_ms as i64);
    context.reply.integer(token as i64);
    Ok(())
}

/// RAFT.SHARD STATE: replies with an `Option<Shard>`.
fn state(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let shard = context.replicated.sharding.shard().map(|shard| (**shard).clone());
    context.reply.bulk(&shard::encode(&shard));
    Ok(())
}

/// RAFT.SHARD SCRIPTS: replies with the concatenated binary digests.
fn scripts(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    let digests = Vec::from_iter(context.replicated.scripts.iter().flat_map(|(sha, _)| sha.0));
    context.reply.bulk(&digests);
    Ok(())
}

/// The container never runs, since its arity requires a subcommand.
fn container(_: &mut Context<'_>, _: &[&[u8]]) -> Result {
    Err(CommandError::Syntax)
}

const READ: Flags =
    Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE, Flags::NO_MULTI, Flags::SKIP_SLOWLOG]);
/// Neither WRITE nor DENYOOM, so that slots can be moved off a shard that is full.
const LOGGED: Flags = READ.union(Flags::LOGGED);
/// CLIENT PAUSE holds back incoming keys, but not the slot map.
const DATA: Flags = LOGGED.union(Flags::MAY_REPLICATE);

const fn docs(summary: &'static str) -> Docs {
    Docs::new("cluster", "1.0.0", "O(N) where N is the size of the arguments.", summary)
}

const fn sub(
    name: &'static str,
    arity: i16,
    flags: Flags,
    run: EngineHandler,
    summary: &'static str,
) -> CommandSpec {
    CommandSpec::engine(name, arity, flags, Keys::NONE, run, docs(summary))
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::container("raft.shard", -2, READ, Handler::Engine(container), SUBCOMMANDS,
        docs("Internal: reads and changes the state of a shard."))
        .costs(Plain).forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    sub("adopt", 3, LOGGED, content::adopt,
        "Internal: takes over the users, functions and settings of another shard.")
        .takes("content:string").sends(Nothing).samples(&["1 !"]),
    sub("apply", 3, LOGGED, apply, "Internal: applies a request to the state of the shard.")
        .takes("request:string").sends(Nothing).samples(&["1 !"]),
    sub("change", -5, LOGGED, content::change,
        "Internal: runs the next change to the users, functions or settings of all shards.")
        .takes("change:string command:string arg:string*")
        .sends(Nothing).samples(&["1 1 1 !"]),
    sub("clock", 3, LOGGED, clock, "Internal: returns the time, and raises the fencing token.")
        .takes("token:integer").sends(Nothing).samples(&["1 !"]),
    sub("counted", 4, LOGGED, bus::counted, "Internal: stores another shard's subscriber counts.")
        .takes("source-id:string page:string")
        .touches(State::Clients).sends(Nothing).samples(&["1 1 !"]),
    sub("counts", 4, READ, bus::counts, "Internal: returns a page of the subscriber counts.")
        .takes("cluster-id:string request:string")
        .touches(State::Clients).samples(&["1 1 !"]),
    sub("delivered", 3, LOGGED, bus::delivered, "Internal: lets publishers continue.")
        .takes("index:integer")
        .touches(State::Clients).sends(Nothing).samples(&["1 !"]),
    sub("digest", 3, READ, bus::digest, "Internal: returns a digest of the shard's view.")
        .takes("cluster-id:string").samples(&["1 !"]),
    sub("drain", 3, LOGGED, unit::drain, "Internal: holds new commands for the migrating slots.")
        .takes("id:string").sends(Nothing).samples(&["1 !"]),
    sub("drained", 4, LOGGED, unit::drained, "Internal: follows the last write to those slots.")
        .takes("id:string nets:integer").sends(Nothing).samples(&["1 0 !"]),
    sub("export", 2, READ, content::export,
        "Internal: returns the users, functions and settings for a new shard.")
        .samples(&[""]),
    sub("progress", 4, LOGGED, unit::progress, "Internal: records the progress of a migration.")
        .takes("id:string progress:string").sends(Nothing).samples(&["1 1 !"]),
    sub("publish", -6, LOGGED, bus::publish, "Internal: delivers the messages of another shard.")
        .takes("cluster-id:string source-id:string entry:block*(index:integer messages:string)")
        .touches(State::Clients).sends(Nothing).samples(&["1 1 1 1 !"]),
    sub("receivers", 4, READ, bus::receivers, "Internal: counts the receivers of a message.")
        .takes("command:string channel:string")
        .samples(&["PUBLISH channel"]),
    sub("recover", 3, LOGGED, recover, "Internal: makes a recovered shard join the others again.")
        .takes("cluster-id:string").sends(Nothing).samples(&["1 !"]),
    sub("repair", -5, LOGGED, content::repair, "Internal: makes up for missed changes.")
        .takes("cluster-id:string revision:string content:string \
                login:block?*(user:string rule:string)")
        .sends(Nothing).samples(&["1 1 1 !"]),
    sub("scripts", 2, READ, scripts, "Internal: returns the SHA1 of each cached script.")
        .samples(&[""]),
    sub("sizes", 3, READ, sizes::sizes, "Internal: scans the sizes of the shard's slots.")
        .takes("cursor:integer").samples(&["0 !"]),
    sub("skip", 6, LOGGED, bus::skip, "Internal: says where another shard's messages continue.")
        .takes("cluster-id:string source-id:string index:integer reason:string")
        .touches(State::Clients).sends(Nothing).samples(&["1 1 1 GAP !"]),
    sub("standing", 2, READ, bus::standing,
        "Internal: returns the shard's last messages and its last change.")
        .samples(&[""]),
    sub("state", 2, READ, state, "Internal: returns the state of the shard.")
        .samples(&[""]),
    sub("unit", 5, DATA, unit::unit, "Internal: stores data of slots that are being migrated.")
        .takes("id:string number:integer payload:string")
        .amplifies().sends(Nothing).samples(&["1 1 1 !"]),
];
