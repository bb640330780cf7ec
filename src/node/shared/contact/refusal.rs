//! The errors with which one node refuses another node's RAFT.NODE command.
//!
//! They travel as RESP error replies, and nodes of other versions decide by the text whether to
//! retry. The texts are therefore part of the wire protocol: they are written and parsed only here,
//! and must not change.

use std::fmt;

use crate::base::error_code::ErrorCode;
use crate::numbers::{MemberId, Millis};

/// The error code of [`NodeRefusal::NameInUse`].
pub(crate) const SLOT_ALIVE: &str = "SLOTALIVE";

/// The error for RAFT.NODE ADD without the arguments that a joining node sends.
pub(crate) const ADDED_BY_JOIN_TEXT: &str =
    "ERR a node is added by RAFT.CLUSTER JOIN on the node itself";

/// The error for an unknown subcommand of RAFT.NODE.
pub(crate) const UNKNOWN_SUBCOMMAND_TEXT: &str = "ERR RAFT.NODE supports ADD / REMOVE only";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NodeRefusal {
    /// Another node leads, at this client address.
    Moved(String),
    NoLeader,
    /// The leader stepped down before the change was committed. It may still be.
    NotCommitted,
    ChangeInProgress,
    /// The leader has not yet committed an entry of its own term.
    LeaderNotReady,
    TransferInProgress,
    /// A live member has the applicant's node name. If it is not heard from again, the name becomes
    /// free in `free_in_ms`.
    NameInUse {
        member: MemberId,
        free_in_ms: Millis,
    },
    /// The server does not know RAFT.NODE, so it is not a Mayfly node. Holds its error.
    UnknownCommand(String),
    /// Any other error whose code says that the node cannot serve yet.
    Unavailable(String),
    /// Any other error.
    Other(String),
}

impl NodeRefusal {
    /// The refusals whose text is constant.
    const CONSTANT: [Self; 5] = [
        Self::NoLeader,
        Self::NotCommitted,
        Self::ChangeInProgress,
        Self::LeaderNotReady,
        Self::TransferInProgress,
    ];

    /// Parses the text of an error reply.
    pub(crate) fn parse(text: &str) -> Self {
        if let Some(known) = Self::CONSTANT.into_iter().find(|it| it.to_string() == text) {
            return known;
        }
        let (code, detail) = text.split_once(' ').unwrap_or((text, ""));
        let text = text.to_owned();
        match ErrorCode::of(&text) {
            ErrorCode::Moved => {
                Self::Moved(detail.rsplit(' ').next().unwrap_or_default().to_owned())
            }
            known if known.is_outage() => Self::Unavailable(text),
            _ if code == SLOT_ALIVE => {
                Self::parse_name_in_use(detail).unwrap_or(Self::Unavailable(text))
            }
            ErrorCode::UnknownCommand => Self::UnknownCommand(text),
            _ => Self::Other(text),
        }
    }

    fn parse_name_in_use(detail: &str) -> Option<Self> {
        let numbers = detail.strip_prefix("member ")?.strip_suffix(" ms")?;
        let (member, free_in_ms) = numbers.split_once(" of this slot is alive; ask again in ")?;
        let member = MemberId(member.parse().ok()?);
        Some(Self::NameInUse { member, free_in_ms: free_in_ms.parse().ok()? })
    }

    /// Whether the cause is expected to go away within moments.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::NoLeader
                | Self::NotCommitted
                | Self::ChangeInProgress
                | Self::LeaderNotReady
                | Self::TransferInProgress
                | Self::Unavailable(_)
        )
    }

    /// The text without the countdown of [`Self::NameInUse`], so that it stays the same from one
    /// attempt to the next.
    pub(crate) fn summary(&self) -> String {
        match self {
            Self::NameInUse { member, .. } => {
                format!("SLOTALIVE member {member} of this slot is alive")
            }
            other => other.to_string(),
        }
    }
}

impl fmt::Display for NodeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Moved(leader) => write!(f, "MOVED 0 {leader}"),
            Self::NoLeader => f.write_str("CLUSTERDOWN No raft leader"),
            Self::NotCommitted => f.write_str("TIMEOUT not committed yet"),
            Self::ChangeInProgress => f.write_str("ERR one voting change only"),
            Self::LeaderNotReady => f.write_str("ERR try again"),
            Self::TransferInProgress => f.write_str("ERR leader transfer is in progress"),
            Self::NameInUse { free_in_ms, .. } => {
                write!(f, "{}; ask again in {free_in_ms} ms", self.summary())
            }
            Self::UnknownCommand(text) | Self::Unavailable(text) | Self::Other(text) => {
                f.write_str(text)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_have_the_texts_that_every_release_sends_and_matches_on() {
        use NodeRefusal as R;
        let name_in_use = R::NameInUse { member: MemberId(3), free_in_ms: 1560 };
        for (refusal, text, is_transient) in [
            (R::Moved("[fd00::2]:5001".to_owned()), "MOVED 0 [fd00::2]:5001", false),
            (R::NoLeader, "CLUSTERDOWN No raft leader", true),
            (R::NotCommitted, "TIMEOUT not committed yet", true),
            (R::ChangeInProgress, "ERR one voting change only", true),
            (R::LeaderNotReady, "ERR try again", true),
            (R::TransferInProgress, "ERR leader transfer is in progress", true),
            (name_in_use, "SLOTALIVE member 3 of this slot is alive; ask again in 1560 ms", false),
        ] {
            assert_eq!(refusal.to_string(), text);
            assert_eq!(R::parse(text), refusal);
            assert_eq!(refusal.is_transient(), is_transient, "{text}");
        }
    }

    #[test]
    fn other_errors_keep_their_text_and_are_classified_by_their_code() {
        use NodeRefusal as R;
        for (text, variant) in [
            ("NOCLUSTER No Raft Cluster", R::Unavailable as fn(String) -> R),
            ("LOADING No Raft Cluster (joining now)", R::Unavailable),
            ("TIMEOUT no reply from leader", R::Unavailable),
            ("CLUSTERDOWN", R::Unavailable),
            ("SLOTALIVE member x", R::Unavailable),
            ("ERR unknown command 'RAFT.NODE', with args beginning with: ", R::UnknownCommand),
            ("NOAUTH Authentication required.", R::Other),
            ("ERR the last voter cannot be removed", R::Other),
            ("", R::Other),
        ] {
            assert_eq!(R::parse(text), variant(text.to_owned()));
            assert_eq!(R::parse(text).to_string(), text);
        }
    }
}
