//! Tests of the stored form, and helpers for the tests of everything that holds it.

use super::*;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::keyspace::{EntryRef, digest_of, plain_of};
use crate::engine::testing::run_words;
use crate::sys::counting::take_largest;

/// About 300 bytes of JSON, which shrink well only with a dictionary.
pub(crate) fn session(number: usize) -> Vec<u8> {
    let mut random = Random::new(number as u64 + 1);
    let text = format!(
        r#"{{"cookie":{{"originalMaxAge":86400000,"secure":true,"httpOnly":true,"path":"/",
        "sameSite":"lax"}},"csrf":"{:016x}","user":{number},"locale":"{}","theme":"follow-system",
        "permissions":["orders.read","orders.write","profile.update"],"cart":[{{"sku":{}}}]}}"#,
        random.next(),
        ["en-US", "de-DE", "ja-JP"][random.below(3)],
        random.below(1_000_000),
    );
    text.into_bytes()
}

pub(crate) fn noise(seed: usize, len: usize) -> Vec<u8> {
    let mut random = Random::new(seed as u64 + 1);
    (0..len).map(|_| (random.next() >> 32) as u8).collect()
}

pub(crate) fn frame_of(dictionary: &[u8], plain: &[u8]) -> Vec<u8> {
    Encoder::new(dictionary).unwrap().encode(plain).unwrap().to_vec()
}

/// Compresses every hash of a database, and every string that was not changed in place, however
/// short they are. If the database has no dictionary, it gets one. Returns how many it has
/// compressed.
pub(crate) fn compress_all(engine: &mut Engine, database: u8) -> usize {
    let keyspace = &mut engine.keyspace;
    let plain = |entry: EntryRef<'_>| Some((entry.key.to_vec(), plain_of(entry.value)?.to_vec()));
    let values = Vec::from_iter(keyspace.entries(database).filter_map(plain));
    if keyspace.dictionary(database).is_none() && !values.is_empty() {
        let samples = values.iter().take(1000).map(|(_, it)| &it[..it.len().min(FRAME_BYTES_MAX)]);
        let dictionary = Dictionary::new(&train(&Vec::from_iter(samples))).unwrap();
        assert!(keyspace.install_dictionary(database, dictionary));
    }
    let Some(dictionary) = keyspace.dictionary(database).cloned() else { return 0 };
    let (mut encoder, block_len) =
        (Encoder::new(dictionary.bytes()).unwrap(), keyspace.block_len());
    let mut compress = |(key, plain): &(Vec<u8>, Vec<u8>)| {
        keyspace.compress(database, key, &encode(&mut encoder, plain, block_len).unwrap())
    };
    values.iter().filter(|it| compress(it)).count()
}

pub(crate) fn set(engine: &mut Engine, key: &str, value: &[u8]) {
    assert_eq!(run_words(engine, Resp2, &[b"SET", key.as_bytes(), value]), b"+OK\r\n");
}

pub(crate) fn trained() -> Vec<u8> {
    let samples = Vec::from_iter((0..300).map(session));
    train(&Vec::from_iter(samples.iter().map(Vec::as_slice)))
}

#[test]
fn a_damaged_frame_is_rejected_within_a_bounded_amount_of_memory() {
    let (bytes, plain) = (trained(), session(1000));
    let (dictionary, frame) =
        (Arc::new(Dictionary::new(&bytes).unwrap()), frame_of(&bytes, &plain));
    let accepts = |frame: &[u8]| Compressed::of_frames(frame, (&plain, None), (1, &dictionary));
    let stored = accepts(&frame).unwrap().stored;
    assert!(stored.len() < plain.len() / 3);
    let slots = [None, Some(Arc::clone(&dictionary))];
    assert_eq!(Compressed::of_stored(&stored, &slots).unwrap().view().decode(&mut vec![]), plain);
    assert!(Compressed::of_stored(&stored, &[slots[1].clone(), None]).is_none());

    let bomb = frame_of(&bytes, &vec![0; 4 << 20]);
    take_largest();
    for damaged in [&bomb, &[&frame[..], &frame].concat(), &[&frame[..], b"\0"].concat()] {
        assert!(accepts(damaged).is_none());
    }
    for at in 0..frame.len() {
        assert!(accepts(&frame[..at]).is_none());
        assert!(Compressed::of_stored(&stored[..at], &slots).is_none());
        for bit in 0..8 {
            let (mut frame, mut stored) = (frame.clone(), stored.clone());
            frame[at] ^= 1 << bit;
            stored[at] ^= 1 << bit;
            // Some bits, such as the window's size, do not affect the result.
            accepts(&frame).inspect(|it| assert_eq!(it.view().decode(&mut vec![]), plain));
            Compressed::of_stored(&stored, &slots).inspect(|it| _ = it.view().decode(&mut vec![]));
        }
    }
    assert!(take_largest() < RATIO_MAX * (stored.len() + 1));
}

#[test]
fn a_damaged_dictionary_is_rejected_or_decodes_nothing_wrong() {
    let (bytes, plain) = (trained(), session(1000));
    let (frame, mut rejected) = (frame_of(&bytes, &plain), 0);
    for at in 0..200 {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0xff;
        let Some(dictionary) = Dictionary::new(&damaged).map(Arc::new) else {
            rejected += 1;
            continue;
        };
        let accepted = Compressed::of_frames(&frame, (&plain, None), (0, &dictionary));
        accepted.inspect(|it| assert_eq!(it.view().decode(&mut vec![]), plain));
    }
    assert!(rejected > 0 && Dictionary::new(&bytes[..20]).is_none());
    assert!(Dictionary::new(&noise(0, DICTIONARY_BYTES_MAX + 1)).is_none());
}

#[test]
fn the_footprint_of_a_dictionary_covers_its_decoder() {
    for bytes in [trained(), noise(0, DICTIONARY_BYTES_MAX), Vec::new()] {
        let dictionary = Dictionary::new(&bytes).unwrap();
        let real = allocated(bytes.len()) + dictionary.decoder.heap_bytes();
        assert!((real..real + (8 << 10)).contains(&dictionary.footprint()), "{real}");
    }
}

#[test]
fn a_value_is_stored_in_at_least_a_sixteenth_of_its_length() {
    let slots = [Some(Arc::new(Dictionary::new(b"").unwrap())), None];
    for len in (1..700).chain([FRAME_BYTES_MAX]) {
        let (plain, dictionary) = (vec![7; len], slots[0].as_ref().unwrap());
        let stored = Compressed::of_frames(&frame_of(b"", &plain), (&plain, None), (0, dictionary))
            .unwrap()
            .stored;
        assert!(stored.len() >= len / 16);
        assert!(
            Compressed::of_stored(&stored, &slots).unwrap().view().decode(&mut vec![]) == plain
        );
    }
}

/// Two blocks and a part of a third, as a string and as a hash with a patch.
fn extended_forms(dictionary: &Arc<Dictionary>) -> [Compressed; 2] {
    let (plain, mut hash) = (noise(1, 40).repeat(900), crate::engine::types::hash::Hash::default());
    hash.set_all(&[b"first", b"1", b"page", &plain, b"last", b"2"]);
    let compress = |plain: &[u8], fields| {
        let frames = encode(&mut Encoder::new(b"").unwrap(), plain, BLOCK_BYTES).unwrap();
        Compressed::of_frames(&frames, (plain, fields), (0, dictionary)).unwrap()
    };
    let base = compress(&hash.to_base().unwrap(), Some(hash.to_fields()));
    hash.remove(b"first");
    hash.set(b"new", b"3");
    [compress(&plain, None), *CompressedHashRef(base.view()).patched_to(&hash).unwrap().0]
}

#[test]
fn damaged_blocks_and_patches_are_rejected_or_readable() {
    let dictionary = Arc::new(Dictionary::new(b"").unwrap());
    let mut slots = <[_; 2]>::default();
    slots[0] = Some(Arc::clone(&dictionary));
    for Compressed { stored, .. } in extended_forms(&dictionary) {
        let digest = |stored: &[u8]| {
            Compressed::of_stored(stored, &slots).map(|it| digest_of(&Value::from(it)))
        };
        assert!(digest(&stored).is_some() && digest(&[&stored[..], b"\0"].concat()).is_none());
        // The rest is padding.
        for at in (0..250).chain(stored.len() - 20..stored.len()) {
            assert!(digest(&stored[..at]) != digest(&stored));
            for bit in (0..8).filter(|bit| !(5..250).contains(&at) || at % 8 == *bit) {
                let mut damaged = stored.clone();
                damaged[at] ^= 1 << bit;
                digest(&damaged);
            }
        }
    }
}

#[test]
fn frames_must_be_the_blocks_of_their_value() {
    let (dictionary, plain) = (Arc::new(Dictionary::new(b"").unwrap()), noise(1, 1000).repeat(300));
    let accepts = |len: usize, block_len| {
        let frames = encode(&mut Encoder::new(b"").unwrap(), &plain[..len], block_len).unwrap();
        Compressed::of_frames(&frames, (&plain[..len], None), (0, &dictionary)).is_some()
    };
    assert!(accepts(300_000, BLOCK_BYTES) && accepts(FRAME_BYTES_MAX, usize::MAX));
    assert!(!accepts(300_000, usize::MAX) && !accepts(300_000, 2 * BLOCK_BYTES));
    assert!(!accepts(1000, 500));
}

#[test]
fn an_estimate_uses_a_dictionary_but_gains_nothing_from_noise() {
    let sample = |number| if number % 3 == 0 { noise(number, 300) } else { session(number) };
    let samples = Vec::from_iter((0..301).map(sample).chain([vec![0; 100]]));
    for (number, (sample, stored)) in samples.iter().zip(estimate(&samples)).enumerate() {
        let stays = number % 3 == 0 || sample.len() == 100;
        assert!(if stays { stored == sample.len() } else { stored < sample.len() / 3 }, "{number}");
    }
    assert_eq!(estimate(&[b""; 0]), [0; 0]);
}
