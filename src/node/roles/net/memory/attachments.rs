//! Large arguments, which become [attachments](crate::base::attachment).
//!
//! A large argument is received into a buffer of its own. Before a write with megabytes of them
//! enters a pass, the raft role pre-replicates them to the other members, so that only its own
//! client waits for the transfer. For a transaction this happens at EXEC.

use std::ops::Range;

use crate::base::attachment::{ATTACHED_LEN_MIN, Attachment, AttachmentId};
use crate::base::limits::{FRAME_BYTES_MAX, PRE_REPLICATION_BYTES_MIN};
use crate::base::shared_bytes::STORED_IN_PLACE_LEN_MIN;
use crate::engine::base::error::CommandError;
use crate::engine::base::heap::allocated;
use crate::engine::command::demand::Demand;
use crate::engine::command::{CommandSpec, keys_of, lookup, spec};
use crate::node::roles::net::client::Client;
use crate::node::roles::net::client::partial_argument::{CRLF_BYTES, PartialArgument};
use crate::node::roles::net::client::verdict::{Request, Verdict};
use crate::node::roles::net::client::waits::{PreReplication, Reason};
use crate::node::roles::net::env::Env;
use crate::node::roles::net::pass::Pass;
use crate::node::shared::mail::ForPeers;

/// What the entry of a single SET adds to its value, with a key of ordinary length.
const ENTRY_OVERHEAD_BYTES: usize = 384;

/// Whether an argument of this length becomes an attachment. A shorter one can be stored in the
/// buffer of its entry, unless it has a round size: that buffer would then be in the allocator's
/// next size class, so every node would copy the value.
#[inline]
pub(crate) fn is_attached(len: usize) -> bool {
    len >= STORED_IN_PLACE_LEN_MIN
        && (len >= ATTACHED_LEN_MIN || len + ENTRY_OVERHEAD_BYTES > allocated(len))
}

/// Turns large arguments into attachments with unique ids.
#[derive(Default)]
pub(crate) struct Attachments {
    created: u64,
}

impl Attachments {
    /// Adds `bytes` to the client's partial argument. Returns whether that is complete, in which
    /// case the remaining bytes are in the client's input.
    pub(crate) fn receive(&mut self, client: &mut Client, mut bytes: &[u8], env: &Env) -> bool {
        let complete = client.partial_argument.take_if(|partial| partial.fill(&mut bytes));
        let Some(PartialArgument { start, buffer, .. }) = complete else { return false };
        self.created += 1;
        let process = u128::from(env.shared.identity.boot as u64) << 64;
        let number = u64::from(env.stream) << 48 | self.created;
        let id = AttachmentId(process | u128::from(number));
        client.parse.put_long(start, Attachment { id, buffer: buffer.into() });
        client.input.extend_from_slice(bytes);
        true
    }
}

/// The length of the large argument inside which the client's input ends, if that argument may
/// get a buffer of its own.
#[cold]
pub(crate) fn separable_len(client: &Client) -> Option<usize> {
    // If the argument is complete, the parser waits for later ones.
    let len = client.parse.cut().filter(|it| client.input.len() < it.end + CRLF_BYTES)?.len();
    (len <= FRAME_BYTES_MAX).then_some(len)
}

/// Moves that argument from the input to its own buffer.
#[cold]
pub(crate) fn separate(client: &mut Client) {
    let Some(&Range { start, end }) = client.parse.cut() else { return };
    let len = end - start;
    client.parse.take_cut();
    let mut partial = PartialArgument::new(start, len);
    partial.fill(&mut &client.input[start..]);
    client.input.truncate(start);
    client.partial_argument = Some(partial);
}

/// Offers the command's attachments to the batch that it will enter, so that the batch refers to
/// them instead of copying them.
pub(crate) fn offer(client: &mut Client, argv: &[&[u8]], pass: &mut Pass) {
    let bytes = client.parse.long_bytes();
    let queued = client.session.transaction.as_ref().map_or(0, |it| it.commands.attached_bytes());
    let copies = |id| copied_bytes(spec(id), argv) > bytes / 2;
    // Shorter copies fit into the margin. A renamed command may be any.
    if queued + bytes >= PRE_REPLICATION_BYTES_MIN && lookup(argv[0]).is_none_or(copies) {
        client.parse.mark_long_copied();
    }
    let batch = client.session.transaction.as_mut().map_or(&mut pass.writes, |it| &mut it.commands);
    batch.offer(client.parse.long());
}

/// About how much of a command with attachments every node copies.
fn copied_bytes(spec: &CommandSpec, argv: &[&[u8]]) -> usize {
    match Demand::of_simple(spec, &argv[1..]) {
        Some(_) => keys_of(spec, argv).into_iter().map(|at| argv[at].len()).sum(),
        None => Demand::of_command(spec, &argv[1..]).working_bytes(),
    }
}

/// Ends the [`offer`] after the command has been dispatched.
pub(crate) fn withdraw(client: &mut Client, pass: &mut Pass) {
    pass.writes.offer(Vec::new());
    if let Some(transaction) = &mut client.session.transaction {
        transaction.commands.offer(Vec::new());
    }
}

/// Pre-replicates the attachments of a command, if it needs that.
pub(crate) fn pre_replicate_command(client: &Client, request: Request<'_>, env: &Env) -> Verdict {
    let is_needed = client.parse.long_bytes() >= PRE_REPLICATION_BYTES_MIN
        && request.spec.writes(request.argv.get(1))
        && !client.is_plain();
    if is_needed { pre_replicate(client, client.parse.long(), env) } else { Ok(()) }
}

/// Pre-replicates the attachments of a transaction, if EXEC needs that.
pub(crate) fn pre_replicate_transaction(client: &mut Client, env: &Env) -> Verdict {
    let Some(queued) = &client.session.transaction else { return Ok(()) };
    let is_needed = (queued.writes || client.session.watches)
        && queued.commands.attached_bytes() >= PRE_REPLICATION_BYTES_MIN
        && !queued.aborted
        && !client.is_plain();
    if !is_needed {
        return Ok(());
    }
    let verdict = pre_replicate(client, queued.commands.attached().to_vec(), env);
    client.pre_replication = PreReplication::Due;
    verdict
}

/// Has the raft role send the attachments to the other members, unless it has already.
fn pre_replicate(client: &Client, attachments: Vec<Attachment>, env: &Env) -> Verdict {
    match client.pre_replication {
        PreReplication::Done => Ok(()),
        PreReplication::Refused => Err(CommandError::RequestTooLarge.into()),
        PreReplication::Due => {
            let client = env.handle(client.connection);
            env.mailboxes.raft.send(ForPeers::HandOut { client, attachments });
            Err(Reason::PreReplication.into())
        }
    }
}

#[test]
fn large_arguments_and_those_of_a_round_size_are_attached() {
    assert!(
        [48 << 10, 64 << 10, (64 << 10) - 100, 128 << 10, 300_000].into_iter().all(is_attached)
    );
    assert!(![32 << 10, 50_000, 65_000, (64 << 10) + 1, 200_000].into_iter().any(is_attached));
}
