//! `--snapshot`: loads a node's periodic snapshot into an engine in this process, and writes that
//! as a backup. Converting it on the node would take a third copy of the data there.

use std::io::Write;

use rkyv::util::AlignedVec;

use super::source::{call, check, progress_bar};
use super::{Error, Result};
use crate::base::limits::SNAPSHOT_PIECE_BYTES;
use crate::client::Client;
use crate::client::Reply::{Array, Bulk, Integer};
use crate::engine::Engine;
use crate::engine::export::rdb::backup::Mark;
use crate::engine::export::rdb::{FieldDeadlines, FileWriter};
use crate::level::Level;
use crate::node::host::signals::Signals;
use crate::raft::types::Payload;
use crate::snapshot::{ReadProgress, Reader};

/// The INFO field with the databases that were flushed after a node's snapshot.
pub(crate) const FLUSHED: &str = "raft_kept_snapshot_flushed";

/// Writes an RDB file to `out`, and returns its size.
pub(crate) fn download(mut client: Client, out: &mut impl Write, signals: &Signals) -> Result<u64> {
    let mut engine = load(&mut client, signals)?;
    let writer = FileWriter::new(&mut engine, FieldDeadlines::Redis, true);
    let mut writer = writer.with_member_deadlines(true);
    writer.include_state(&engine, Mark::Snapshot);
    let mut written = 0;
    while let Some(piece) = writer.next_piece(&mut engine.keyspace, SNAPSHOT_PIECE_BYTES) {
        check(signals)?;
        out.write_all(&piece)?;
        written += piece.len() as u64;
    }
    Ok(written)
}

fn load(client: &mut Client, signals: &Signals) -> Result<Engine> {
    let Array(info) = call(client, &["REPLCONF", "snapshot", "info"])? else {
        return Err(corrupt("unexpected reply"));
    };
    let [Integer(index), Integer(level), Integer(bytes), ..] = info[..] else {
        return Err(corrupt("unexpected reply"));
    };
    let level = Level::from_hello(u32::try_from(level).unwrap_or(u32::MAX));
    if level > Level::HIGHEST {
        let version = level.first_version();
        return Err(Error::Failed(format!("this snapshot needs mayfly {version} or later")));
    }
    if level < Level::LOWEST {
        let version = Level::LOWEST.first_version();
        return Err(Error::Failed(format!(
            "this snapshot was taken at level {level}; save it with mayfly {version}"
        )));
    }
    let (mut reader, bar) = (Reader::default(), progress_bar(bytes.unsigned_abs()));
    for number in 0.. {
        check(signals)?;
        let chunk = read_chunk(client, index, number)?;
        bar.inc(chunk.len() as u64);
        if reader.read(chunk.as_slice()).map_err(corrupt)? == ReadProgress::Complete {
            break;
        }
    }
    let mut engine = reader.finish().map_err(corrupt)?.engine;
    engine.set_level(level);
    Ok(engine)
}

fn read_chunk(client: &mut Client, index: i64, number: u64) -> Result<Payload> {
    let (index, number) = (index.to_string(), number.to_string());
    let mut buffer = AlignedVec::new();
    loop {
        let request = ["REPLCONF", "snapshot", &index, &number, &buffer.len().to_string()];
        let Array(reply) = call(client, &request)? else { return Err(corrupt("unexpected reply")) };
        let [Integer(bytes), Integer(checksum), Bulk(piece)] = &reply[..] else {
            return Err(corrupt("unexpected reply"));
        };
        buffer.extend_from_slice(piece);
        if piece.is_empty() || buffer.len() as i64 >= *bytes {
            let chunk = Payload::new(buffer);
            let is_intact = i64::from(chunk.checksum()) == *checksum;
            return if is_intact { Ok(chunk) } else { Err(corrupt("wrong checksum")) };
        }
    }
}

fn corrupt(why: impl std::fmt::Display) -> Error {
    Error::Node(format!("cannot read the snapshot: {why}"))
}
