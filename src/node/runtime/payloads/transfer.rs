//! Payloads of the messages that move data to or from Redis: replicas, MIGRATE and imports.

use crate::engine::batch::Batch;
use crate::engine::rdb::FieldDeadlines;
use crate::shared_bytes::SharedBytes;

/// The wishes and abilities that a client has stated by REPLCONF, SYNC and PSYNC.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The address at which the replica serves, for INFO and the log.
    pub host: String,
    pub port: u16,
    /// The client takes a snapshot that ends with a mark. Others need its length first.
    pub takes_mark: bool,
    pub field_deadlines: FieldDeadlines,
    pub only_snapshot: bool,
    pub only_functions: bool,
    /// The arguments of PSYNC: the id of a stream, and the number of the next byte, from 1.
    pub position: Option<(Vec<u8>, i64)>,
}

/// Messages of a net role to apply about one client.
#[derive(Debug)]
pub enum FromReplica {
    Asks(Box<Request>),
    /// The kernel has taken this many more bytes.
    Drained(usize),
    /// REPLCONF ACK
    Reached(u64),
    Closed,
}

/// Messages of apply to a net role about one client.
#[derive(Debug)]
pub enum ToReplica {
    Send(SharedBytes),
    /// Close the connection once all is sent.
    Finish,
    Close,
}

/// The outcome of sending: keys and versions that the target has taken, and why others are missing.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Sent {
    pub taken: Vec<(Vec<u8>, Vec<u8>)>,
    pub failure: Option<SendError>,
}

/// With Redis's texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    #[error("IOERR error or timeout connecting to the client")]
    Connect,
    #[error("IOERR error or timeout writing to target instance")]
    Write,
    #[error("IOERR error or timeout reading to target instance")]
    Read,
    #[error("ERR Target instance replied with error: {0}")]
    Refused(String),
}

/// Commands that a net role puts into the log. Each is a whole unit.
pub struct Units {
    pub batch: Batch,
    pub count: u32,
}
