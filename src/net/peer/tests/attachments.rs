//! Tests of attachment transfer between two members.

use rkyv::util::AlignedVec;

use super::super::attachments::PRE_REPLICATION_TIMEOUT_MS;
use super::*;
use crate::base::attachment::{Attachment, AttachmentId};
use crate::base::limits::{ATTACHMENT_KEPT_MS, TICK_MS};
use crate::engine::command::batch::Batch;
use crate::engine::command::lookup;
use crate::net::frame::{AttachmentMessage, PieceHead, encode_attachment};
use crate::numbers::Seq;

/// More than a socket buffer holds.
const LEN: usize = 40 << 20;

fn attachment(id: u128, len: usize) -> Attachment {
    let mut buffer = AlignedVec::new();
    buffer.resize(len, 7);
    buffer.iter_mut().step_by(10_000).enumerate().for_each(|(at, byte)| *byte = at as u8);
    Attachment { id: AttachmentId(id), buffer: buffer.into() }
}

fn naming(attachment: &Attachment) -> Message {
    naming_all(std::slice::from_ref(attachment))
}

/// A message from member 9 with one command for each attachment.
fn naming_all(attachments: &[Attachment]) -> Message {
    let mut batch = Batch::default();
    batch.offer(attachments.to_vec());
    for attachment in attachments {
        batch.push(lookup(b"set").unwrap(), 0, &[b"key", &attachment.buffer]);
    }
    let payload = Payload::new(batch.to_archive()).with_attached(batch.take_attached());
    let body = Body::Forward { stream: 0, seq: Seq(1), payload };
    Message { body, ..message(9, 1) }
}

impl Pair {
    /// The attachments of the messages that the acceptor received.
    fn attached(&self) -> Vec<Attachment> {
        let events = self.events.iter().filter(|(at, _)| *at == 1);
        let payloads = events.filter_map(|(_, event)| match event {
            LinkEvent::Message(Message { body: Body::Forward { payload, .. }, .. }) => {
                Some(payload.attached().to_vec())
            }
            _ => None,
        });
        payloads.flatten().collect()
    }

    fn hand_out(&mut self, attachment: &Attachment) {
        let (client, attachments) = ((3, Connection::NONE), [attachment.clone()]);
        self.dialler.hand_out(&mut self.ring, client, &attachments);
    }

    fn is_pre_replicated(&self) -> bool {
        self.has(9, |event| matches!(event, LinkEvent::HandedOut { stream: 3, .. }))
    }
}

#[test]
fn other_messages_overtake_an_attachment_in_flight() {
    let mut pair = Pair::up();
    let long = attachment(5, LEN);
    pair.hand_out(&long);
    pair.dialler.send(&mut pair.ring, message(9, 1));
    pair.run(|pair| pair.has(1, is_message));
    assert!(!pair.is_pre_replicated());
    pair.run(Pair::is_pre_replicated);
    let queued = pair.ring.queued_bytes(pair.connection(Purpose::Consensus));
    pair.dialler.send(&mut pair.ring, naming(&long));
    let added = pair.ring.queued_bytes(pair.connection(Purpose::Consensus)) - queued;
    assert!(added < 1000, "{added} bytes for a name");
    pair.run(|pair| !pair.attached().is_empty());
    assert_eq!(pair.attached()[0].buffer[..], long.buffer[..]);
}

#[test]
fn a_missing_attachment_is_sent_with_the_message() {
    let mut pair = Pair::up();
    let long = attachment(5, 1 << 20);
    pair.dialler.send(&mut pair.ring, naming(&long));
    pair.run(|pair| pair.attached().len() == 1);
    // The acceptor forgets all attachments and drops the next message, which Raft would retransmit.
    pair.events.clear();
    pair.acceptor.store = AttachmentStore::default();
    pair.dialler.send(&mut pair.ring, naming(&long));
    pair.run(|pair| !pair.dialler.peers[0].attachments.has(long.id));
    assert!(pair.attached().is_empty());
    pair.dialler.send(&mut pair.ring, naming(&long));
    pair.run(|pair| pair.attached().len() == 1);
    assert_eq!(pair.acceptor.counters.bad_frames, 0);
}

#[test]
fn a_message_that_lacks_one_attachment_arrives_with_its_retransmission() {
    let mut pair = Pair::up();
    let both = [5, 6].map(|id| attachment(id, 1 << 20));
    pair.dialler.send(&mut pair.ring, naming(&both[0]));
    pair.run(|pair| pair.attached().len() == 1);
    pair.events.clear();
    pair.acceptor.store = AttachmentStore::default();
    pair.dialler.send(&mut pair.ring, naming_all(&both));
    pair.run(|pair| !pair.dialler.peers[0].attachments.has(both[0].id));
    pair.dialler.send(&mut pair.ring, naming_all(&both));
    pair.run(|pair| pair.attached() == both);
}

/// The frames of an attachment in two pieces, the second of which needs padding.
fn pieces_of(attachment: &Attachment) -> Vec<u8> {
    let (Attachment { id, buffer }, mut stream) = (attachment, Vec::new());
    for (at, len) in [(0, 320), (320, buffer.len() - 320)] {
        let bytes = Payload::part(buffer, (at, len), None);
        let piece = AttachmentMessage::Piece { id: *id, len: buffer.len(), at, bytes };
        let frame = encode_attachment(piece);
        let end = stream.len() + frame.bytes();
        stream.extend([&frame.head, frame.payloads[0].as_slice()].concat());
        stream.resize(end, 0);
    }
    stream
}

impl Pair {
    fn deliver(&mut self, bytes: &[u8]) {
        let (connection, now_ms) = (self.accepted[0], self.now_ms());
        self.acceptor.on_received(&mut self.ring, connection, bytes, now_ms);
    }
}

#[test]
fn pieces_arrive_whole_wherever_the_input_is_cut() {
    let mut pair = Pair::up();
    for step in 1..800 {
        let sent = attachment(step as u128, 421);
        pieces_of(&sent).chunks(step).for_each(|bytes| pair.deliver(bytes));
        assert_eq!(pair.acceptor.store.find(sent.id).unwrap()[..], sent.buffer[..], "{step}");
    }
    assert_eq!(pair.acceptor.counters.bad_frames, 0);
}

#[test]
fn a_damaged_piece_closes_the_link_and_is_not_kept() {
    for at in [40, PieceHead::BYTES, 2 * PieceHead::BYTES + 420] {
        let (mut pair, sent) = (Pair::up(), attachment(5, 421));
        let mut stream = pieces_of(&sent);
        stream[at] ^= 1;
        pair.deliver(&stream);
        assert!(pair.acceptor.store.is_empty(), "{at}");
        assert_eq!(pair.acceptor.counters.bad_frames, 1, "{at}");
    }
}

#[test]
fn the_rest_of_a_discarded_piece_is_skipped() {
    let (mut pair, first, second) = (Pair::up(), attachment(5, 421), attachment(6, 421));
    let stream = [pieces_of(&first), pieces_of(&second)].concat();
    pair.deliver(&stream[..200]);
    assert!(!pair.acceptor.store.is_empty());
    pair.acceptor.store = AttachmentStore::default();
    pair.deliver(&stream[200..]);
    assert!(pair.acceptor.store.find(first.id).is_none());
    assert_eq!(pair.acceptor.store.find(second.id).unwrap()[..], second.buffer[..]);
}

#[test]
fn unreferenced_attachments_are_dropped() {
    let mut pair = Pair::up();
    pair.hand_out(&attachment(5, 1 << 20));
    pair.run(Pair::is_pre_replicated);
    pair.skip(TICK_MS);
    pair.step();
    assert!(pair.acceptor.store.keeps(AttachmentId(5)));
    pair.skip(ATTACHMENT_KEPT_MS);
    pair.run(|pair| pair.acceptor.store.is_empty() && pair.dialler.store.is_empty());
}

#[test]
fn a_shed_attachment_is_sent_again_for_its_message() {
    let (mut pair, long) = (Pair::up(), attachment(5, 1 << 20));
    pair.hand_out(&long);
    pair.run(Pair::is_pre_replicated);
    for (bytes, is_kept) in [(1 << 20, true), (1 << 19, false)] {
        pair.acceptor.shed_attachments(bytes);
        assert_eq!(pair.acceptor.store.keeps(long.id), is_kept);
    }
    pair.dialler.send(&mut pair.ring, naming(&long));
    pair.run(|pair| !pair.dialler.peers[0].attachments.has(long.id));
    pair.dialler.send(&mut pair.ring, naming(&long));
    pair.run(|pair| pair.attached() == [long.clone()]);
}

#[test]
fn a_referenced_attachment_is_freed_with_its_message() {
    let mut pair = Pair::up();
    let long = attachment(5, 1 << 20);
    pair.dialler.send(&mut pair.ring, naming(&long));
    pair.run(|pair| pair.attached().len() == 1);
    pair.skip(TICK_MS);
    pair.step();
    assert!(pair.acceptor.store.find(long.id).is_some());
    pair.events.clear();
    assert!(pair.acceptor.store.find(long.id).is_none());
}

#[test]
fn thousands_of_attachments_are_counted_until_their_message_arrives() {
    let mut pair = Pair::up();
    let mut all = Vec::from_iter((0..5000).map(|id| attachment(id, 100)));
    all.iter_mut().step_by(2).for_each(|it| it.id.mark_copied());
    pair.dialler.hand_out(&mut pair.ring, (3, Connection::NONE), &all);
    pair.run(Pair::is_pre_replicated);
    let counts = |pair: &mut Pair| {
        pair.acceptor.store.tick();
        (pair.acceptor.early_attachment_bytes(), pair.acceptor.store.report_copies())
    };
    assert_eq!(counts(&mut pair), (500_000, 250_000));
    pair.acceptor.shed_attachments(400_000);
    assert_eq!(counts(&mut pair), (400_000, 200_000));
    pair.dialler.send(&mut pair.ring, naming_all(&all[1000..]));
    pair.run(|pair| !pair.attached().is_empty());
    assert_eq!(counts(&mut pair), (0, 200_000));
    pair.events.clear();
    assert_eq!(counts(&mut pair), (0, 0));
}

#[test]
fn a_sender_that_dies_leaves_nothing_behind() {
    let mut pair = Pair::up();
    pair.hand_out(&attachment(5, LEN));
    pair.run(|pair| !pair.acceptor.store.is_empty());
    let connection = pair.connection(Purpose::Consensus);
    pair.ring.close(connection);
    pair.run(|pair| pair.is_down(1) && pair.acceptor.store.is_empty());
    // The sender's client does not wait for a disconnected member.
    pair.run(Pair::is_pre_replicated);
}

#[test]
fn a_member_that_does_not_read_is_not_waited_for() {
    let mut pair = Pair::up();
    let theirs = pair.accepted[0];
    pair.ring.pause(theirs);
    pair.hand_out(&attachment(5, LEN));
    pair.step();
    assert!(!pair.is_pre_replicated());
    let start_ms = pair.now_ms();
    while !pair.is_pre_replicated() {
        // Only part of a long interval between ticks counts as running time, so advance in small
        // steps.
        pair.skip(20);
        pair.step();
        assert!(pair.now_ms() < start_ms + 10 * PRE_REPLICATION_TIMEOUT_MS);
    }
}

/// A member that is down does not count toward the majority that has the attachment.
#[test]
fn a_member_that_is_down_does_not_hurry_the_others() {
    let mut pair = Pair::up();
    // This member takes connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let members = [(1, pair.address), (5, silent.local_addr().unwrap()), (9, pair.address)];
    pair.dialler.set_members(&configuration(&members));
    pair.hand_out(&attachment(5, LEN));
    while !pair.is_pre_replicated() {
        // Draining the socket buffers can take many steps, and must not outlast the timeout.
        pair.skip(5);
        pair.step();
    }
    assert!(pair.acceptor.store.find(AttachmentId(5)).is_some());
}

#[test]
fn an_attachment_pre_replicated_twice_is_sent_once_and_not_kept() {
    let mut pair = Pair::up();
    let long = attachment(5, LEN);
    pair.hand_out(&long);
    let waiting = pair.dialler.peers[0].attachments.waiting();
    pair.hand_out(&long);
    assert_eq!((waiting, pair.dialler.peers[0].attachments.waiting()), (1, 1));
    assert!(!pair.dialler.store.keeps(long.id));
}

#[test]
fn a_client_is_notified_even_if_the_cluster_changes() {
    let mut pair = Pair::usual();
    // There are no members to wait for.
    pair.hand_out(&attachment(5, 1 << 20));
    pair.dialler.change_cluster(&mut pair.ring, CLUSTER + 1);
    let events = pair.dialler.take_events();
    assert!(matches!(events[..], [LinkEvent::HandedOut { stream: 3, .. }]), "{events:?}");
}
