//! Parses the Redis serialization protocol as clients send it
//! (<https://redis.io/docs/latest/develop/reference/protocol-spec/>).
//! [`crate::engine::base::reply`] writes the replies.

mod inline;
mod parse;

pub use parse::{Arguments, Authentication, Limits, ParseState, Parsed, ProtocolError, parse};
pub(crate) use parse::{arguments_max, scan, skip};
