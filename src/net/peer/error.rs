//! The errors that close a link, as shown in the log.

use std::fmt;

use super::key::UNPROVEN;
use crate::net::frame::{FrameError, Refusal};
use crate::numbers::{ClusterId, MemberId};

#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("unexpected {frame} on a {link} link")]
    OutOfPlace { frame: &'static str, link: &'static str },
    #[error("expected {expected}, got {came}")]
    NotForMe { expected: Address, came: Address },
    #[error("{}", .0.reason)]
    Hello(Refusal),
    #[error("{UNPROVEN}")]
    Unproven,
    #[error("member {member} answered at that address instead")]
    OtherHello { member: MemberId },
}

/// The addressing fields of every frame after the hello.
#[derive(Debug)]
pub(super) struct Address {
    pub(super) cluster: ClusterId,
    pub(super) from: MemberId,
    pub(super) to: MemberId,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, from, to } = self;
        write!(f, "a frame from member {from} to {to} of cluster {cluster:032x}")
    }
}
