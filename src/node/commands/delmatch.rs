//! The progress of a DELMATCH: the arguments of its next step, and its reply. See
//! [`crate::engine::handlers::delmatch`] for the design.

use super::{Arguments, Outcome, Wait};
use crate::engine::base::error::CommandError;
use crate::engine::handlers::delmatch::Filter;

const INCOMPLETE: &str = " (DELMATCH is incomplete: ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PatternDelete {
    /// The pattern and the options.
    arguments: Vec<Vec<u8>>,
    pub(crate) progress: Progress,
}

/// How far a DELMATCH has come. It is encoded like the reply to a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The log index of the first step, or 0 before it has run.
    pub(crate) start: u64,
    pub(crate) cursor: u64,
    pub(crate) deleted: u64,
}

impl Progress {
    pub(crate) fn encode(self) -> Vec<u8> {
        let Self { start, cursor, deleted } = self;
        format!("*3\r\n:{start}\r\n:{cursor}\r\n:{deleted}\r\n").into_bytes()
    }

    pub(crate) fn decode(reply: &[u8]) -> Option<Self> {
        let mut lines = str::from_utf8(reply).ok()?.strip_prefix("*3\r\n")?.lines();
        let mut next = || lines.next()?.strip_prefix(':')?.parse().ok();
        Some(Self { start: next()?, cursor: next()?, deleted: next()? })
    }

    pub(crate) fn is_complete(self) -> bool {
        self.start != 0 && self.cursor == 0
    }
}

/// Precondition: the arity has been checked.
pub(crate) fn delmatch(arguments: Arguments<'_, '_>) -> Result<Outcome, CommandError> {
    // Each step checks the type against the cluster level.
    Filter::parse(arguments[0], &arguments[1..])?;
    let arguments = arguments.iter().map(|argument| argument.to_vec()).collect();
    let delete = PatternDelete { arguments, progress: Progress::default() };
    Ok(Outcome::Wait(Wait::Delmatch(Box::new(delete))))
}

impl PatternDelete {
    /// The client's command.
    pub(crate) fn argv(&self) -> Vec<&[u8]> {
        std::iter::once(&b"delmatch"[..]).chain(self.arguments.iter().map(Vec::as_slice)).collect()
    }

    /// The arguments of the next RAFT.DELMATCH. If `is_cumulative`, it replies with the total.
    pub(crate) fn next_step(&self, is_cumulative: bool) -> Vec<Vec<u8>> {
        let Progress { start, cursor, deleted } = self.progress;
        let mut arguments = self.arguments.clone();
        arguments.splice(1..1, [start, cursor].map(|it| it.to_string().into_bytes()));
        arguments.extend(is_cumulative.then(|| deleted.to_string().into_bytes()));
        arguments
    }

    /// Takes the engine's reply to a step. Returns the reply to DELMATCH if it has finished.
    pub(crate) fn advance(&mut self, reply: &[u8], is_cumulative: bool) -> Option<Vec<u8>> {
        let Some(step) = Progress::decode(reply) else {
            let error = String::from_utf8_lossy(reply);
            return Some(self.failure(error.trim_start_matches('-').trim_end()));
        };
        let deleted = step.deleted + if is_cumulative { 0 } else { self.progress.deleted };
        self.progress = Progress { deleted, ..step };
        step.is_complete().then(|| format!(":{deleted}\r\n").into_bytes())
    }

    /// The reply if the command stops with this error. Most errors imply that nothing has run, so
    /// it says if that is not the case.
    pub(crate) fn failure(&self, error: &str) -> Vec<u8> {
        match self.progress.start {
            0 => format!("-{error}\r\n").into_bytes(),
            _ => incomplete(error, self.progress.deleted),
        }
    }
}

/// The reply to a DELMATCH that an error has stopped after it had begun.
pub(crate) fn incomplete(error: &str, deleted: u64) -> Vec<u8> {
    format!("-{error}{INCOMPLETE}{deleted} keys deleted so far)\r\n").into_bytes()
}

/// The inverse of [`incomplete`], for the text of an error.
pub(crate) fn split_incomplete(text: &str) -> Option<(&str, u64)> {
    let (error, rest) = text.rsplit_once(INCOMPLETE)?;
    Some((error, rest.split(' ').next()?.parse().ok()?))
}

#[test]
fn steps_continue_where_the_last_one_ended_and_their_counts_add_up() {
    let Ok(Outcome::Wait(Wait::Delmatch(mut delete))) = delmatch(&[b"a*", b"TYPE", b"set"]) else {
        panic!("the arguments are valid")
    };
    assert_eq!(delete.next_step(false).join(&b' '), b"a* 0 0 TYPE set");
    assert_eq!(delete.advance(b"-CLUSTERDOWN x\r\n", false).unwrap(), b"-CLUSTERDOWN x\r\n");
    assert_eq!(delete.advance(b"*3\r\n:7\r\n:99\r\n:5\r\n", false), None);
    assert_eq!(delete.next_step(false).join(&b' '), b"a* 7 99 TYPE set");
    let stopped = delete.advance(b"-CLUSTERDOWN x\r\n", false).unwrap();
    assert_eq!(stopped, b"-CLUSTERDOWN x (DELMATCH is incomplete: 5 keys deleted so far)\r\n");
    assert_eq!(delete.advance(b"*3\r\n:7\r\n:0\r\n:2\r\n", false).unwrap(), b":7\r\n");
}
