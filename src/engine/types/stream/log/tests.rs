//! Compares random operations with a map from ids to fields.

use std::collections::BTreeMap;

use super::*;
use crate::base::random::Random;

type Fields = Vec<Vec<u8>>;
type Model = BTreeMap<StreamId, Fields>;

fn id(ms: u64, seq: u64) -> StreamId {
    StreamId { ms, seq }
}

fn owned<'a>(entries: impl Iterator<Item = Entry<'a>>) -> Vec<(StreamId, Fields)> {
    entries
        .map(|entry| {
            let fields: Fields = entry.fields().map(<[u8]>::to_vec).collect();
            assert_eq!(entry.field_count(), fields.len());
            (entry.id, fields)
        })
        .collect()
}

fn some_id(random: &mut Random, last: StreamId) -> StreamId {
    id(random.below(last.ms as usize + 3) as u64, random.below(4) as u64)
}

fn assert_same(stream: &StreamLog, model: &Model, random: &mut Random) {
    let all: Vec<_> = model.iter().map(|(id, fields)| (*id, fields.clone())).collect();
    assert_eq!(stream.len(), all.len());
    assert_eq!(stream.first_id(), all.first().map(|(id, _)| *id));
    assert_eq!(owned(stream.range(StreamId::MIN, StreamId::MAX)), all);
    for _ in 0..10 {
        let (min, max) = (some_id(random, stream.last_id()), some_id(random, stream.last_id()));
        let mut wanted: Vec<_> = match min <= max {
            true => model.range(min..=max).map(|(id, fields)| (*id, fields.clone())).collect(),
            false => Vec::new(),
        };
        assert_eq!(owned(stream.range(min, max)), wanted, "{min} {max}");
        wanted.reverse();
        assert_eq!(owned(stream.range(min, max).rev()), wanted, "{max} {min}");
    }
    let packed: usize = stream
        .range(StreamId::MIN, StreamId::MAX)
        .map(|entry| size_of_fields(entry.fields()) + ENTRY_OVERHEAD_BYTES)
        .sum();
    assert_eq!(stream.bytes(), EMPTY_BYTES + packed);
    assert!(stream.blocks.iter().all(|block| block.live() > 0));
    let mut copy = StreamLog::default();
    for entry in stream.range(StreamId::MIN, StreamId::MAX) {
        copy.append(entry.id, &entry.fields().collect::<Vec<_>>());
    }
    assert_eq!((stream.sizes, stream.footprint()), (copy.sizes, copy.footprint()));
}

fn copy_in_runs(stream: &StreamLog) -> StreamLog {
    let (mut rest, mut copy) = (stream.range(StreamId::MIN, StreamId::MAX), StreamLog::default());
    loop {
        while let Some((_, run)) = rest.next_run() {
            assert!(copy.append_run(run));
        }
        let Some(entry) = rest.next() else { return copy };
        copy.append(entry.id, &Vec::from_iter(entry.fields()));
    }
}

#[test]
fn a_copy_from_runs_behaves_like_its_source() {
    let (mut stream, mut model, mut random) = (StreamLog::default(), Model::new(), Random::new(1));
    for step in 1..4000 {
        let name: &[u8] = if step % 700 < 650 { b"usual" } else { b"rare" };
        let (new, value) = (id(step / 3 * 90, step % 3), vec![7; random.below(200)]);
        stream.append(new, &[name, &value]);
        model.insert(new, vec![name.to_vec(), value]);
        let old = *model.keys().nth(random.below(model.len())).unwrap();
        match random.below(6) {
            0 | 1 => assert!(stream.remove(old) && model.remove(&old).is_some()),
            2 => assert!(stream.trim_to_len(0, 1) == 1 && model.pop_first().is_some()),
            _ => {}
        }
        if step % 250 == 0 {
            stream = copy_in_runs(&stream);
            assert_same(&stream, &model, &mut random);
        }
    }
}

#[test]
fn a_damaged_run_is_refused_or_gives_a_sound_stream() {
    let mut source = StreamLog::default();
    for id in [id(5, 1), id(5, 300), id(9000, 0), id(u64::MAX, u64::MAX)] {
        source.append(id, &[b"a", b"one", b"bb", b""]);
    }
    let (_, run) = source.range(StreamId::MIN, StreamId::MAX).next_run().unwrap();
    assert!(!source.clone().append_run(run));
    let intact = [run.common, run.entries].concat();
    for (at, byte) in (0..intact.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
        let (mut bytes, mut copy) = (intact.clone(), StreamLog::default());
        bytes[at] = byte;
        let (common, entries) = bytes.split_at(run.common.len());
        assert!(copy.append_run(Run { common, entries, ..run }) || bytes != intact);
        let mut expected = StreamLog::default();
        for entry in copy.range(StreamId::MIN, StreamId::MAX) {
            expected.append(entry.id, &Vec::from_iter(entry.fields()));
        }
        assert_eq!((copy.len, copy.sizes), (expected.len, expected.sizes));
    }
}

#[test]
fn random_operations_agree_with_the_model() {
    for seed in 0..12 {
        let mut random = Random::new(seed);
        let (mut stream, mut model) = (StreamLog::default(), Model::new());
        let (mut added, mut deleted) = (0, StreamId::MIN);
        for step in 0..3000 {
            match random.below(100) {
                0..80 => {
                    let last = stream.last_id();
                    let id = match random.below(3) {
                        0 => last.next().unwrap(),
                        _ => id(last.ms + 1 + random.below(3) as u64, random.below(3) as u64),
                    };
                    let size = if random.below(20) == 0 { 3000 } else { 20 };
                    // Some entries have the same fields as earlier ones, and some a different
                    // number of fields.
                    let kind = random.below(3) as u8;
                    let fields: Fields = (0..2 * (1 + random.below(4)))
                        .map(|index| match (kind, index % 2) {
                            (0, 0) => vec![b'f'; index],
                            _ => vec![b'x' + kind; random.below(size)],
                        })
                        .collect();
                    stream.append(id, &fields.iter().map(Vec::as_slice).collect::<Vec<_>>());
                    model.insert(id, fields);
                    added += 1;
                }
                80..97 => {
                    let ids: Vec<_> = model.keys().copied().collect();
                    let id = match random.below(4) {
                        0 => some_id(&mut random, stream.last_id()),
                        _ if ids.is_empty() => continue,
                        1 => ids[0],
                        _ => ids[random.below(ids.len())],
                    };
                    assert_eq!(stream.remove(id), model.remove(&id).is_some());
                    deleted = if ids.contains(&id) { deleted.max(id) } else { deleted };
                }
                97 => {
                    let len = model.len().saturating_sub(random.below(300));
                    let limit = if random.below(2) == 0 { usize::MAX } else { random.below(50) };
                    let count = (model.len() - len).min(limit);
                    assert_eq!(stream.trim_to_len(len, limit), count);
                    (0..count).for_each(|_| drop(model.pop_first()));
                }
                _ => {
                    let first = stream.first_id().unwrap_or_default();
                    let min = id(first.ms + random.below(40) as u64, random.below(3) as u64);
                    let limit = if random.below(2) == 0 { usize::MAX } else { random.below(30) };
                    let count = model.range(..min).count().min(limit);
                    assert_eq!(stream.trim_before(min, limit), count);
                    (0..count).for_each(|_| drop(model.pop_first()));
                }
            }
            if step % 50 == 0 {
                assert_same(&stream, &model, &mut random);
            }
        }
        assert_same(&stream, &model, &mut random);
        assert_eq!(stream.entries_added(), added);
        assert_eq!(stream.max_deleted_id(), deleted);
    }
}

#[test]
fn merges_and_compactions_are_undone_exactly() {
    fn change(stream: &mut StreamLog, random: &mut Random) {
        let last = stream.last_id();
        match random.below(10) {
            0..3 => {
                let value = vec![b'v'; random.below(300)];
                stream.append(id(last.ms + 1, 0), &[&[random.below(2) as u8], &value]);
            }
            3 => _ = stream.trim_to_len(0, random.below(4)),
            _ => _ = stream.remove(id(random.below(last.ms as usize + 1) as u64, 0)),
        }
    }
    for seed in 0..40 {
        let (mut stream, mut random) = (StreamLog::default(), Random::new(seed));
        (1..seed * 8).for_each(|ms| stream.append(id(ms, 0), &[&[0], &[b'v'; 100]]));
        let before = (format!("{stream:?}"), stream.sizes);
        stream.undo_log = UndoLog::on();
        (0..600).for_each(|_| change(&mut stream, &mut random));
        std::mem::take(&mut stream.undo_log).walk_back(&mut stream);
        assert_eq!((format!("{stream:?}"), stream.sizes), before, "seed {seed}");
        stream.trim_to_len(0, usize::MAX);
        assert_eq!(stream.sizes, Sizes::default(), "seed {seed}");
    }
}

#[test]
fn a_range_can_be_read_from_both_ends_at_once() {
    let mut stream = StreamLog::default();
    (1..=501).for_each(|ms| stream.append(id(ms, 0), &[b"f", b"v"]));
    stream.trim_to_len(451, usize::MAX);
    let mut entries = stream.range(StreamId::MIN, StreamId::MAX);
    for step in 0..225 {
        assert_eq!(entries.next().map(|entry| entry.id.ms), Some(51 + step));
        assert_eq!(entries.next_back().map(|entry| entry.id.ms), Some(501 - step));
    }
    assert_eq!(entries.next_back().map(|entry| entry.id.ms), Some(276));
    assert_eq!((entries.next(), entries.next_back()), (None, None));
}

#[test]
fn an_emptied_stream_remembers_its_last_id() {
    let mut stream = StreamLog::default();
    stream.append(id(5, 5), &[b"f", b""]);
    assert_eq!(stream.trim_to_len(0, usize::MAX), 1);
    assert!(stream.is_empty() && stream.first_id().is_none());
    assert_eq!((stream.last_id(), stream.entries_added()), (id(5, 5), 1));
    assert_eq!(stream.max_deleted_id(), StreamId::MIN);
    assert_eq!(stream.bytes(), EMPTY_BYTES);
    assert!(!stream.remove(id(5, 5)));
}

#[test]
fn ids_carry_between_their_parts() {
    assert_eq!(id(1, u64::MAX).next(), Some(id(2, 0)));
    assert_eq!(id(2, 0).previous(), Some(id(1, u64::MAX)));
    assert_eq!(StreamId::MAX.next(), None);
    assert_eq!(StreamId::MIN.previous(), None);
    assert_eq!(id(1, 2).to_string(), "1-2");
}

#[test]
fn numbers_of_any_size_are_packed_and_read_back() {
    for number in [0, 1, 127, 128, 16_383, 16_384, 1 << 30, u64::MAX >> 1, u64::MAX] {
        let mut bytes = Vec::new();
        push_number(&mut bytes, number);
        assert_eq!(bytes.len(), number_size(number));
        let mut rest = bytes.as_slice();
        assert_eq!(take_number(&mut rest), number);
        assert!(rest.is_empty());
    }
}

#[test]
fn ids_may_lie_as_far_apart_as_they_like() {
    let ids = [
        id(0, 1),
        id(0, 2),
        id(0, u64::MAX),
        id(1, 0),
        id(1 << 40, 7),
        id(u64::MAX, 0),
        StreamId::MAX,
    ];
    let mut stream = StreamLog::default();
    ids.iter().for_each(|id| stream.append(*id, &[b"f", b"v"]));
    let found: Vec<_> = stream.range(StreamId::MIN, StreamId::MAX).map(|entry| entry.id).collect();
    assert_eq!(found, ids);
    assert!(ids.iter().all(|id| stream.get(*id).is_some_and(|entry| entry.id == *id)));
    assert!(stream.get(id(1, 1)).is_none());
    ids.iter().rev().for_each(|id| assert!(stream.remove(*id)));
    assert!(stream.is_empty());
}

#[test]
fn entries_with_the_same_fields_have_little_overhead() {
    let mut stream = StreamLog::default();
    for ms in 1_700_000_000_000..1_700_000_001_000 {
        stream.append(id(ms, 0), &[b"a long name of a field", &[b'v'; 16]]);
    }
    let room = |block: &Block| block.bytes.capacity() + block.starts.capacity() * 4;
    let taken: usize = stream.blocks.iter().map(|block| room(block)).sum();
    assert!(taken < 1000 * (16 + 12), "{taken}");
}

#[test]
fn a_large_entry_makes_no_room_for_another() {
    let mut stream = StreamLog::default();
    stream.append(id(1, 0), &[b"f", &[b'v'; 1 << 20]]);
    stream.append(id(2, 0), &[b"f", b"v"]);
    assert_eq!(stream.blocks.len(), 2);
    assert!(stream.blocks[1].bytes.capacity() <= BLOCK_BYTES * 2);
}

#[test]
fn a_builder_makes_the_same_blocks_as_appending() {
    use crate::engine::base::number::parse_integer;
    use crate::engine::base::rdb::packed::Item;

    for seed in 0..40 {
        let mut random = Random::new(seed);
        let [mut built, mut plain] = <[StreamLog; 2]>::default();
        let len_max = [3, 40, 300, 5000][seed as usize % 4];
        for is_undone in [false, false, true, false] {
            let before = plain.clone();
            built.undo_log = if is_undone { UndoLog::on() } else { UndoLog::default() };
            let mut builder = Builder::new(&mut built);
            for _ in 0..random.below(300) {
                let StreamId { ms, seq } = plain.last_id();
                let id = [id(ms, seq + 1), id(ms + 1, 0), id(ms + 200, 1 << 40)][random.below(3)];
                let value = "v".repeat(random.below(len_max));
                let number = random.next().cast_signed().to_string();
                let name = if random.below(30) == 0 { "other" } else { "7" };
                let fields = ["name", &value, name, &number].map(str::as_bytes);
                let items =
                    fields.map(|it| parse_integer(it).map_or(Item::Bytes(it), Item::Integer));
                let count = if random.below(30) == 0 { 2 } else { 4 };
                assert!(builder.append(id, &items[..count]) && !builder.append(id, &items));
                plain.append(id, &fields[..count]);
                assert_eq!(builder.bytes(), plain.bytes());
            }
            drop(builder);
            if is_undone {
                std::mem::take(&mut built.undo_log).walk_back(&mut built);
                plain = before;
            }
            let counters = |it: &StreamLog| (it.len, it.sizes, it.last_id, it.entries_added);
            assert_eq!(counters(&built), counters(&plain));
            assert_eq!(built.blocks.len(), plain.blocks.len());
            for (one, other) in built.blocks.iter().zip(&plain.blocks) {
                assert_eq!((one.base, one.last_id), (other.base, other.last_id));
                assert_eq!((one.sizes, &one.common), (other.sizes, &other.common));
                assert_eq!((&one.starts, &one.bytes), (&other.starts, &other.bytes));
                assert!(one.bytes.capacity() <= allocated(one.bytes.len()));
            }
        }
    }
}
