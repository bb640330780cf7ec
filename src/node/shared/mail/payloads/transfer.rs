//! Payloads of the messages that move data to or from Redis: replicas, MIGRATE and imports.

use crate::base::shared_bytes::SharedBytes;
use crate::engine::command::batch::Batch;
use crate::engine::export::rdb::FieldDeadlines;
use crate::engine::export::rdb::backup::Mark;

/// The `REPLCONF capa` value with which a Mayfly cluster asks for the TTLs of set members.
pub(crate) const MEMBER_TTL_CAPABILITY: &str = "member-ttl";

/// The options and capabilities that a replica has sent with REPLCONF, SYNC and PSYNC.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Request {
    /// The address at which the replica serves, for INFO and the log.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// It has announced a port, as Redis and Valkey do. They exit on a type that they do not know,
    /// whereas tools pass it on, and a Mayfly cluster stops its import with an error.
    pub(crate) is_server: bool,
    /// The replica accepts a snapshot that ends with an EOF mark (`capa eof`). Others need its
    /// length first.
    pub(crate) takes_mark: bool,
    pub(crate) field_deadlines: FieldDeadlines,
    /// The replica supports TTLs of set members ([`MEMBER_TTL_CAPABILITY`]).
    pub(crate) takes_member_deadlines: bool,
    pub(crate) only_snapshot: bool,
    pub(crate) only_functions: bool,
    /// Set if the snapshot includes the users and settings.
    pub(crate) backup: Option<Mark>,
    /// The log index of a flush, if the snapshot is to have the data from just before it.
    pub(crate) flush: Option<u64>,
    /// That snapshot leaves out the databases that were not flushed.
    pub(crate) only_flushed: bool,
    /// The arguments of PSYNC: the replication id, and the 1-based offset of the next byte.
    pub(crate) position: Option<(Vec<u8>, i64)>,
}

/// Messages from a net role to the apply role about one replica.
#[derive(Debug)]
pub(crate) enum FromReplica {
    Asks(Box<Request>),
    /// This many more bytes have been written to the socket.
    Drained(usize),
    /// REPLCONF ACK
    Reached(u64),
    Closed,
}

/// Messages from the apply role to a net role about one replica.
#[derive(Debug)]
pub(crate) enum ToReplica {
    Send(SharedBytes),
    /// Close the connection once all is sent.
    Finish,
    Close,
}

/// The outcome of MIGRATE: the keys that the target has accepted, with their versions, and the
/// first error.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Sent {
    pub(crate) taken: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) failure: Option<SendError>,
}

/// The errors of MIGRATE, with Redis's texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SendError {
    #[error("IOERR error or timeout connecting to the client")]
    Connect,
    #[error("IOERR error or timeout writing to target instance")]
    Write,
    #[error("IOERR error or timeout reading to target instance")]
    Read,
    #[error("ERR Target instance replied with error: {0}")]
    Refused(String),
}

/// Imported commands for a net role to propose. Each is a complete unit.
pub(crate) struct Units {
    pub(crate) batch: Batch,
    pub(crate) count: u32,
}
