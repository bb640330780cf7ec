use super::*;
use crate::engine::Engine;
use crate::engine::base::rdb::FieldDeadlines;
use crate::engine::base::reply::Protocol::Resp2;
use crate::engine::export::rdb::FileWriter;
use crate::engine::export::rdb::backup::Mark;
use crate::engine::export::rdb::file::Part;
use crate::engine::export::rdb::file::tests::{accepts, parts_of, stored_parts_of};
use crate::engine::keyspace::ADOPTED_MAX;
use crate::engine::testing::{advance, engine, exec, flat, run_words};
use crate::engine::types::string::compression::tests::{compress_all, noise, session, set};
use crate::level::Level;
use crate::numbers::Index;
use crate::snapshot::{self, Reader};

/// A few compressed keys that start with this number, under a dictionary of their own.
fn source(number: usize) -> Engine {
    let mut engine = engine();
    (0..3).for_each(|it| set(&mut engine, &format!("{number}:{it}"), &session(it)));
    set(&mut engine, &format!("{number}:page"), &noise(1, 20_000).repeat(10));
    flat(&mut engine, &format!("EXPIRE {number}:1 100"));
    assert!(engine.keyspace.install_dictionary(0, Dictionary::new(&session(number)).unwrap()));
    assert_eq!(compress_all(&mut engine, 0), 4);
    set(&mut engine, &format!("{number}:plain"), &session(9));
    advance(&mut engine, 0);
    engine
}

fn file(engine: &mut Engine, is_backup: bool) -> Vec<u8> {
    let (mut writer, mut file) = (FileWriter::new(engine, FieldDeadlines::Redis, true), Vec::new());
    if is_backup {
        writer.include_state(engine, Mark::Regular);
    }
    while let Some(piece) = writer.next_piece(&mut engine.keyspace, 500) {
        file.extend_from_slice(&piece);
    }
    file
}

fn restore(target: &mut Engine, carrier: &mut Carrier, file: &[u8]) {
    for part in stored_parts_of(file) {
        let form = part.dictionary.as_ref().map(|it| carrier.form(0, it));
        assert!(accepts(target, form.and_then(|it| part.in_form(it)).as_ref().unwrap_or(&part)));
    }
    assert_eq!(target.keyspace.memory(), target.keyspace.recount_memory());
}

fn first_session(file: &[u8]) -> Part {
    stored_parts_of(file).find(|it| it.key == b"0:0").unwrap()
}

#[test]
fn a_backup_restores_to_the_same_size_and_has_the_plain_values_too() {
    let (mut source, mut target) = (source(0), engine());
    let [backup, for_replica] = [true, false].map(|is_backup| file(&mut source, is_backup));
    restore(&mut target, &mut Carrier::new(1), &backup);
    let state = |it: &Engine| {
        (it.keyspace.digest_of_values(), it.keyspace.memory(), it.keyspace.compression_stats())
    };
    assert_eq!(state(&target), state(&source));

    let payloads =
        |parts: &mut dyn Iterator<Item = Part>| Vec::from_iter(parts.map(|it| it.payload));
    assert!(payloads(&mut parts_of(&backup)) == payloads(&mut stored_parts_of(&for_replica)));
}

#[test]
fn an_edited_value_counts_instead_of_its_stored_bytes() {
    let (mut source, mut target) = (source(0), engine());
    let mut backup = file(&mut source, true);
    let key_at = backup.windows(4).position(|it| it == b"\x030:0").unwrap();
    backup[key_at + 20] = b'!';
    let len = backup.len();
    backup[len - 8..].fill(0);
    restore(&mut target, &mut Carrier::new(1), &backup);
    assert!(flat(&mut target, "GET 0:0").contains('!'));
    assert_eq!(target.keyspace.compression_stats().values, 3);
}

#[test]
fn merged_backups_keep_their_forms_until_the_slots_are_taken_and_survive_a_snapshot() {
    let mut target = engine();
    let mut carrier = Carrier::new(target.keyspace.spare_dictionaries());
    for number in 0..ADOPTED_MAX + 2 {
        restore(&mut target, &mut carrier, &file(&mut source(number), true));
        assert_eq!(target.keyspace.compression_stats().values, 4 * ADOPTED_MAX.min(number + 1));
    }
    // Other senders may take the rest. A value that finds no slot becomes plain.
    for number in 100..103 {
        restore(&mut target, &mut Carrier::new(usize::MAX), &{
            let mut source = source(number);
            flat(&mut source, &format!("DEL {number}:1 {number}:2 {number}:page"));
            file(&mut source, true)
        });
    }
    assert_eq!(target.keyspace.compression_stats().values, 4 * ADOPTED_MAX + 2);
    let mut reader = Reader::default();
    for chunk in snapshot::write(&mut target, Index(2)) {
        reader.read(chunk.as_slice()).unwrap();
    }
    let mut loaded = reader.finish().unwrap().engine;
    loaded.set_level(Level::HIGHEST);
    assert_eq!(loaded.digest(), target.digest());
    for number in (0..ADOPTED_MAX + 2).chain(100..103) {
        let value = loaded.keyspace.peek(0, format!("{number}:0").as_bytes()).unwrap().value;
        assert_eq!(rdb::dump(value), rdb::dump(&Value::string(&session(0))));
    }
}

#[test]
fn a_stored_payload_needs_its_dictionary_and_the_level() {
    let part = first_session(&file(&mut source(0), true));
    let whole = part.in_form(Form::WithDictionary).unwrap().payload;
    let send = |engine: &mut Engine, payload: &[u8]| {
        let reply = run_words(engine, Resp2, &[b"RESTORE", b"k", b"0", payload, b"REPLACE"]);
        String::from_utf8(reply).unwrap().trim_end().to_owned()
    };
    let mut target = engine();
    assert_eq!(send(&mut target, &part.payload), format!("-{NO_DICTIONARY}"));
    target.set_level(Level::LOWEST);
    assert_eq!(send(&mut target, &whole), "-ERR Bad data format");
    target.set_level(Level::HIGHEST);
    let body = &whole[..whole.len() - FOOTER_BYTES];
    for len in 0..body.len() {
        assert!(send(&mut target, &close(body[..len].to_vec(), VERSION)).starts_with("-ERR"));
    }
    assert_eq!(target.keyspace.memory(), 0);
    assert_eq!([&whole, &part.payload].map(|it| send(&mut target, it)), ["+OK"; 2]);
}

#[test]
fn a_script_adopts_no_dictionary_since_it_may_be_rolled_back() {
    let part = first_session(&file(&mut source(0), true));
    let (mut target, whole) = (engine(), part.in_form(Form::WithDictionary).unwrap().payload);
    let script = b"return redis.call('RESTORE', 'k', 0, ARGV[1])";
    assert_eq!(run_words(&mut target, Resp2, &[b"EVAL", script, b"0", &whole]), b"+OK\r\n");
    assert_eq!(target.keyspace.compression_stats(), Default::default());
    assert!(exec(&mut target, &["GET k"]).contains("originalMaxAge"));
}

#[test]
fn a_load_keeps_its_dictionaries_when_the_leader_adds_one() {
    let (mut target, part) = (engine(), first_session(&file(&mut source(0), true)));
    assert!(accepts(&mut target, &part.in_form(Form::WithDictionary).unwrap()));
    flat(&mut target, "DEL 0:0");
    assert!(target.keyspace.add_dictionary(0, Dictionary::new(b"").unwrap()));
    assert!(accepts(&mut target, &part));
}
