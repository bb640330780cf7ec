//! REPLCONF, SYNC and PSYNC: a client becomes a [replica](crate::node::redis::export) of this node.

use super::{
    Arguments, NodeView, Outcome, QUOTED_BYTES_MAX, Session, Wait, excerpt, failure, is_keyword,
};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::{integer, parse_integer};
use crate::engine::base::reply::Reply;
use crate::engine::command::lookup;
use crate::engine::export::rdb::FieldDeadlines;
use crate::engine::export::rdb::backup::Mark;
use crate::node::redis::export::refusal;
use crate::node::report::info::mode;
use crate::node::shared::mail::payloads::transfer::{MEMBER_TTL_CAPABILITY, Request};
use crate::node::shared::status::backups::phase;
use crate::node::shared::status::state::NodeState;

/// The maximum length of a host name.
const HOST_BYTES_MAX: usize = 255;

/// The reason for a failed backup is truncated to this length.
const FAILURE_BYTES_MAX: usize = 1024;

/// The first major version of Valkey that supports hash field expiry.
const VALKEY_WITH_FIELD_DEADLINES: i64 = 9;

/// REPLCONF. `mayfly backup` reports its schedule and its progress with it, which go into the log.
pub(crate) fn replconf(
    arguments: Arguments<'_, '_>,
    session: &mut Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<Outcome, CommandError> {
    let event = match arguments {
        [option, rest @ ..] if is_keyword(option, "snapshot") => {
            check_backup_permission(session)?;
            return super::kept_snapshot::read(rest, session, view, reply)
                .map(|()| Outcome::Replied);
        }
        // Unlike INFO, this does not wait for a role that may be busy.
        [option] if is_keyword(option, "backup-members") => {
            check_backup_permission(session)?;
            reply.bulk(view.shared.jobs.importing.members().join(" ").as_bytes());
            return Ok(Outcome::Replied);
        }
        [option, id, text]
            if ["backup-watch", "backup-final"].iter().any(|it| is_keyword(option, it)) =>
        {
            check_backup_permission(session)?;
            reply.simple(poll(option, integer(id)?.unsigned_abs(), text, session, view)?);
            return Ok(Outcome::Replied);
        }
        [option, value] if is_keyword(option, "backup") && is_keyword(value, "saved") => {
            "SAVED".to_owned()
        }
        [option, value] if is_keyword(option, "backup") && is_keyword(value, "started") => {
            "STARTED".to_owned()
        }
        [option, seconds] if is_keyword(option, "backup-every") => {
            format!("EVERY {}", integer(seconds)?.saturating_mul(1000))
        }
        _ => return configure(arguments, session, reply).map(|()| Outcome::Replied),
    };
    check_backup_permission(session)?;
    if let Some(refusal) = view.shared.lifecycle.state().refusal() {
        return Err(CommandError::text(refusal));
    }
    let argv = ["raft.setting", "BACKUP"].into_iter().chain(event.split(' '));
    Ok(Outcome::ThroughLog(argv.map(Vec::from).collect()))
}

/// `backup-watch id failure` and `backup-final id saved|failed`. Returns this node's phase. A
/// schedule that has failed is asked again.
fn poll(
    option: &[u8],
    id: u64,
    text: &[u8],
    session: &Session,
    view: &NodeView<'_>,
) -> Result<&'static str, CommandError> {
    let mut known = view.shared.jobs.backups.lock();
    let (is_stopping, awaits_final) = (known.is_stopping, known.awaits_final);
    let schedule = known.poll(id).ok_or(CommandError::text("ERR too many backup schedules"))?;
    schedule.is_local = session.peer.ip() == session.local.ip();
    if is_keyword(option, "backup-watch") {
        schedule.failure = excerpt(text, FAILURE_BYTES_MAX).replace(char::is_control, " ");
    } else if awaits_final {
        match is_keyword(text, "saved") {
            true => schedule.has_final = true,
            false => "see the log of 'mayfly backup'".clone_into(&mut schedule.failure),
        }
    }
    let has_final = schedule.has_final;
    known.has_final |= has_final;
    Ok(match view.shared.lifecycle.state() {
        _ if awaits_final && !has_final => phase::FINAL,
        _ if is_stopping => phase::STOPPING,
        NodeState::Up => phase::UP,
        NodeState::QuorumLost => phase::QUORUM_LOST,
        _ => phase::NO_DATA,
    })
}

/// The user of a replica may read all keys, but must not get the password hashes that way.
fn check_backup_permission(session: &Session) -> Result<(), CommandError> {
    let acl = lookup(b"acl").expect("invariant: it is in the table");
    session.user.check(acl, &[b"acl", b"list"]).map_err(|_| {
        CommandError::text("NOPERM a backup holds password hashes, so its user needs ACL LIST")
    })
}

fn configure(
    arguments: Arguments<'_, '_>,
    session: &mut Session,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (options, []) = arguments.as_chunks::<2>() else { return Err(CommandError::Syntax) };
    let replica = session.replica.get_or_insert_default();
    for [option, value] in options {
        // As in Redis, these two have no reply.
        if is_keyword(option, "ack") {
            replica.reached = parse_integer(value).and_then(|offset| u64::try_from(offset).ok());
            return Ok(());
        }
        if is_keyword(option, "getack") {
            return Ok(());
        }
        set(&mut replica.request, option, value)?;
    }
    reply.ok();
    Ok(())
}

fn set(request: &mut Request, option: &[u8], value: &[u8]) -> Result<(), CommandError> {
    let refused =
        |what, argument| failure(format!("ERR {what}: {}", excerpt(argument, QUOTED_BYTES_MAX)));
    match option.to_ascii_lowercase().as_slice() {
        b"listening-port" => {
            request.port = u16::try_from(integer(value)?).map_err(|_| CommandError::NotInteger)?;
            request.is_server = true;
        }
        b"ip-address" => {
            let fits = |byte: &u8| byte.is_ascii_alphanumeric() || b".:-_%".contains(byte);
            if value.len() > HOST_BYTES_MAX || !value.iter().all(fits) {
                return Err(refused("Invalid REPLCONF ip-address", value));
            }
            request.host = String::from_utf8_lossy(value).into_owned();
        }
        b"capa" if is_keyword(value, "eof") => request.takes_mark = true,
        // Redis does not send its version, but announces this capability since 8.0.
        b"capa" if is_keyword(value, "rdb-channel-repl") => {
            request.field_deadlines = FieldDeadlines::Redis;
        }
        b"capa" if is_keyword(value, MEMBER_TTL_CAPABILITY) => {
            request.takes_member_deadlines = true;
        }
        // Nothing is compressed, and a checksum does no harm.
        b"capa" | b"rdb-no-compress" | b"rdb-no-checksum" => {}
        b"version" => {
            let major = value.split(|byte| *byte == b'.').next().and_then(parse_integer);
            let major = major.ok_or_else(|| refused("Unrecognized version format", value))?;
            if major >= VALKEY_WITH_FIELD_DEADLINES {
                request.field_deadlines = FieldDeadlines::Valkey;
            }
        }
        b"backup" if is_keyword(value, "full") => request.backup = Some(Mark::Regular),
        b"backup" if is_keyword(value, "final") => request.backup = Some(Mark::Final),
        b"backup" if is_keyword(value, "last-copy") => request.backup = Some(Mark::LastCopy),
        name @ (b"before-flush" | b"flushed-only") => {
            let index = u64::try_from(integer(value)?).map_err(|_| CommandError::NotInteger)?;
            (request.flush, request.only_flushed) = (Some(index), name == b"flushed-only");
            request.backup = Some(Mark::Snapshot);
        }
        b"rdb-only" => match integer(value)? {
            flag @ 0..=1 => request.only_snapshot = flag == 1,
            _ => {
                let text = "ERR value is out of range, value must between 0 and 1";
                return Err(CommandError::text(text));
            }
        },
        b"rdb-filter-only" if is_keyword(value, "functions") => request.only_functions = true,
        // `redis-cli --replica` wants only the replication stream.
        b"rdb-filter-only" if value.is_empty() => request.only_functions = true,
        b"rdb-filter-only" => return Err(refused("Unsupported rdb-filter-only option", value)),
        _ => return Err(refused("Unrecognized REPLCONF option", option)),
    }
    Ok(())
}

/// SYNC, or PSYNC with its arguments.
pub(crate) fn sync(
    arguments: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> Result<Outcome, CommandError> {
    if session.is_replica() {
        return Ok(Outcome::Replied);
    }
    let mut request = session.replica.as_ref().map(|it| it.request.clone()).unwrap_or_default();
    if request.backup.is_some() {
        check_backup_permission(session)?;
    }
    request.only_snapshot |= request.flush.is_some();
    request.position = match arguments {
        [_, _, argument, ..] if is_keyword(argument, "FAILOVER") => {
            return Err(CommandError::text("ERR PSYNC FAILOVER can't be sent to a master."));
        }
        [id, next, ..] => Some((id.to_vec(), integer(next)?)),
        _ => None,
    };
    if let Some(reason) = view.shared.lifecycle.state().refusal() {
        return Err(failure(refusal(reason)));
    }
    let has_others =
        view.shared.shards.own.get().is_some_and(|it| it.view().others().next().is_some());
    if has_others && !session.is_direct && mode::forwards(view) {
        return Err(CommandError::text(
            "ERR this would copy only one shard; use 'mayfly backup' or 'mayfly import'",
        ));
    }
    if request.host.is_empty() {
        request.host = session.peer.ip().to_string();
    }
    // No replication stream follows an RDB download to delete expired fields and members, so the
    // file must contain their TTLs.
    request.takes_member_deadlines |= request.only_snapshot;
    if request.only_snapshot && request.field_deadlines == FieldDeadlines::LeftOut {
        request.field_deadlines = FieldDeadlines::Redis;
    }
    Ok(Outcome::Wait(Wait::Sync(Box::new(request))))
}
