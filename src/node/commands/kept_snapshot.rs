//! REPLCONF SNAPSHOT, with which `mayfly backup --snapshot` reads a node's periodic snapshot. The
//! node keeps no state for a download, so a slow client holds none of its memory.

use super::{Arguments, NodeView, Session, is_keyword};
use crate::base::limits::SNAPSHOT_PIECE_BYTES;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::reply::Reply;
use crate::engine::command::lookup;
use crate::numbers::Index;

const MISSING: CommandError = CommandError::text(
    "ERR this node has no periodic snapshot; check raft.snapshot-interval and its log. By \
     default, it takes one after three minutes, if the data is small and memory is ample",
);

const DENIED: CommandError = CommandError::text(
    "NOPERM a snapshot holds all keys and passwords, so its user needs SYNC and CONFIG GET",
);

const GONE: CommandError = CommandError::text(
    "ERR this node has no such snapshot chunk; the snapshot may have been replaced or dropped",
);

/// `INFO` returns the snapshot's index, level and size. `index chunk offset` returns the chunk's
/// size and checksum, and a piece of it.
pub(crate) fn read(
    arguments: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    check_permission(session, view)?;
    let number = |text| usize::try_from(integer(text)?).map_err(|_| CommandError::NotInteger);
    let mut store = view.shared.ledger.kept_snapshot.lock();
    match *arguments {
        [name] if is_keyword(name, "INFO") => {
            let kept = store.complete.as_ref().ok_or(MISSING)?;
            reply.array(3);
            reply.count(kept.index.0 as usize);
            reply.count(kept.level.number() as usize);
            reply.count(kept.charge.bytes());
        }
        [index, chunk, offset] => {
            let (index, offset) = (Index(number(index)? as u64), number(offset)?);
            let (chunk, _) = store.read(index, number(chunk)?, view.now_ms).ok_or(GONE)?;
            drop(store);
            let rest = chunk.as_slice().get(offset..).ok_or(GONE)?;
            reply.array(3);
            reply.count(chunk.len());
            reply.count(chunk.checksum() as usize);
            reply.bulk(&rest[..rest.len().min(SNAPSHOT_PIECE_BYTES)]);
        }
        _ => return Err(CommandError::Syntax),
    }
    Ok(())
}

/// Unlike a backup, a snapshot holds `requirepass` and an import's password in plain text.
fn check_permission(session: &Session, view: &NodeView<'_>) -> Result<(), CommandError> {
    let renames = view.settings.tunables().renames;
    let may_run = |argv: &[&[u8]]| {
        renames.find(argv[0]).is_some()
            && lookup(argv[0]).is_some_and(|id| session.user.check(id, argv).is_ok())
    };
    (may_run(&[b"sync"]) && may_run(&[b"config", b"get", b"*"])).then_some(()).ok_or(DENIED)
}
