//! The compact form of the most frequent messages.

use super::*;

fn append(number: u64, entries: usize) -> Body {
    let batch = EntryBody::Batch {
        origin: MemberId(number),
        stream: 1,
        seq: Seq(number),
        payload: payload(),
    };
    let (index, term) = (Index(number), Term(number));
    let entry = |body| Entry { index, term, at_ms: number, seed: !number, body };
    let bodies = [batch, EntryBody::Tick].into_iter().cycle();
    Body::AppendRequest {
        prev_index: Index(number / 2),
        prev_term: term,
        commit_index: index,
        round: Round(number),
        entries: bodies.take(entries).map(entry).collect(),
    }
}

fn compact_bodies() -> impl Iterator<Item = Body> {
    [0, 127, 128, 1 << 40, u64::MAX].into_iter().flat_map(|number| {
        let accepted = Body::AppendAccepted { match_index: Index(number), round: Round(number) };
        let forward = Body::Forward { stream: u16::MAX, seq: Seq(number), payload: payload() };
        [append(number, 0), append(number, 3), accepted, forward]
    })
}

fn bytes_of(body: Body) -> Vec<u8> {
    flatten(&encode_direct(11, message(body)))
}

#[test]
fn compact_messages_survive_the_wire_in_pieces_of_any_size() {
    let bytes: Vec<u8> = compact_bodies().flat_map(bytes_of).collect();
    let expected: Vec<_> =
        compact_bodies().map(|body| Frame::Compact { term: Term(3), body }).collect();
    for piece in [1, 31, 33, bytes.len()] {
        assert_eq!(read_all(&bytes, piece).unwrap(), expected);
    }
}

#[test]
fn other_messages_and_long_headers_get_a_full_frame() {
    let is_rare = |body: &Body| !matches!(body, Body::AppendAccepted { .. } | Body::Forward { .. });
    let long = append(u64::MAX, APPEND_ENTRIES_MAX);
    for body in bodies().into_iter().filter(is_rare).chain([long]) {
        assert_eq!(bytes_of(body.clone()), flatten(&encode_message(11, message(body))));
    }
}

#[test]
fn a_write_costs_at_most_96_bytes_of_headers_per_follower() {
    let mut request = append(1_000_000, 1);
    if let Body::AppendRequest { entries, prev_index, .. } = &mut request {
        (*prev_index, entries[0].at_ms) = (Index(999_999), 1_800_000_000_000);
    }
    let accepted = Body::AppendAccepted { match_index: Index(1 << 40), round: Round(1 << 40) };
    let heads = [request, accepted].map(|body| encode_direct(11, message(body)).head.len());
    assert_eq!(heads, [64, 32]);
}

#[test]
fn a_damaged_compact_frame_never_decodes_to_another_message() {
    for body in compact_bodies() {
        let (bytes, sent) = (bytes_of(body.clone()), Frame::Compact { term: Term(3), body });
        for position in 0..bytes.len() {
            let mut damaged = AlignedVec::new();
            damaged.extend_from_slice(&bytes);
            damaged[position] ^= 1 << (position % 8);
            assert!(decode(damaged).ok().is_none_or(|frame| frame == sent), "byte {position}");
        }
    }
}

#[test]
fn an_invalid_header_with_a_valid_checksum_is_refused() {
    let too_many = [3, 1, 0, 0, 0, 0, 0xff, 0xff, 0x7f];
    let endless_number = [0xff; 11];
    let headers: [&[u8]; 6] =
        [&[], &[3, 9], &[3, 2, 1], &[3, 2, 1, 1, 1], &too_many, &endless_number];
    for header in headers {
        let mut frame = AlignedVec::new();
        frame.extend_from_slice(&[b'M', b'c', header.len() as u8, 0, 0, 0, 0, 0]);
        frame.extend_from_slice(&crc32fast::hash(header).to_le_bytes());
        frame.extend_from_slice(header);
        frame.resize(PREFIX_BYTES, 0);
        assert_eq!(decode(frame), Err(FrameError::Archive), "{header:?}");
    }
}
