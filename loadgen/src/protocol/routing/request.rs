//! Finds the keys of an encoded request, with the server's command table.

use mayfly::base::resp::{self, Header};
use mayfly::engine::base::slot::key_slot;
use mayfly::engine::command::keys_of;
use mayfly::engine::command::table::{lookup, spec};
use mayfly::engine::state::sharding::{Route, route};

/// The name and the arguments of a RESP array. Empty for an inline command.
pub fn decode(request: &[u8]) -> Vec<&[u8]> {
    let mut rest = request;
    let Ok((Header::Array(count), _)) = resp::next(&mut rest) else { return Vec::new() };
    let next = |_| resp::next(&mut rest).ok().map(|(_, argument)| argument);
    (0..count).map_while(next).collect()
}

/// The positions of the keys in `words`, if the command is known.
pub fn key_positions(words: &[&[u8]]) -> Vec<usize> {
    let command = words.first().and_then(|name| lookup(name));
    command.map(|command| keys_of(spec(command), words)).unwrap_or_default()
}

/// The hash slot of the request's keys or shard channel, if they have exactly one. An unknown
/// command, such as a module's, is assumed to have its key first.
pub fn slot_of(request: &[u8]) -> Option<u16> {
    let words = decode(request);
    let (name, arguments) = words.split_first()?;
    match lookup(name).map(|command| route(command, arguments)) {
        Some(Route::Slot(slot)) => Some(slot),
        Some(Route::NoKeys | Route::CrossSlot) => None,
        None => arguments.first().map(|key| key_slot(key)),
    }
}

#[test]
fn a_request_is_routed_by_its_keys() {
    let cases = [
        ("GET a", Some("a")),
        ("mset {t}a 1 {t}b 2", Some("t")),
        ("EVAL script 1 a b", Some("a")),
        ("XREAD COUNT 1 STREAMS a 0", Some("a")),
        ("OBJECT ENCODING a", Some("a")),
        ("SPUBLISH a message", Some("a")),
        ("MODULE.COMMAND a b", Some("a")),
        ("EVAL script 0 a", None),
        ("EVAL script 9", None),
        ("PUBLISH a message", None),
        ("XREAD", None),
        ("GET", None),
    ];
    for (line, key) in cases {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let slot = key.map(|key| key_slot(key.as_bytes()));
        assert_eq!(slot_of(&mayfly::client::encode(&words)), slot, "{line}");
    }
    assert_eq!(slot_of(b"PING\r\n"), None);
}
