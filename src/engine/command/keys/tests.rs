//! Tests of key positions and access flags.

use super::*;
use crate::engine::command::table::{all, lookup, spec};

fn told(line: &str) -> String {
    let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let spec = spec(lookup(args[0]).unwrap());
    let keys = key_accesses(spec, &args).into_iter().map(|(at, access)| {
        let key = String::from_utf8_lossy(args[at]).into_owned();
        format!("{key}:{}", access.names().collect::<Vec<_>>().join(" "))
    });
    keys.collect::<Vec<_>>().join(", ")
}

/// redis-server gives the same replies to COMMAND GETKEYSANDFLAGS.
#[test]
fn key_access_flags_match_redis() {
    let cases = [
        ("get a", "a:RO access"),
        ("set a 1", "a:OW update"),
        ("set a 1 ex 5 get", "a:RW access update"),
        ("mset a 1 b 2", "a:OW update, b:OW update"),
        ("exists a b", "a:RO, b:RO"),
        ("del a", "a:RM delete"),
        ("getdel a", "a:RW access delete"),
        ("rename a b", "a:RW access delete, b:OW update"),
        ("copy a b", "a:RO access, b:OW update"),
        ("lmove a b left left", "a:RW access delete, b:RW insert"),
        ("bitop and a b c", "a:OW update, b:RO access, c:RO access"),
        ("sinterstore a b", "a:RW update, b:RO access"),
        ("pfmerge a b", "a:RW access insert, b:RO access"),
        ("pfcount a", "a:RW access"),
        ("zunionstore a 2 b c", "a:OW update, b:RO access, c:RO access"),
        ("bitfield a get u8 0", "a:RO access"),
        ("bitfield a get u8 0 set u8 0 1", "a:RW access update"),
        ("bitfield a", "a:RO access"),
        ("sort a by x store b", "a:RO access, b:OW update"),
        ("georadius a 1 2 3 m store b", "a:RO access, b:OW update"),
        ("lpush a 1", "a:RW insert"),
        ("hset a f v", "a:RW update"),
        ("hdel a f", "a:RW delete"),
        ("incr a", "a:RW access update"),
        ("xadd a * f v", "a:RW update"),
        ("xread streams a b 0 0", "a:RO access, b:RO access"),
        ("xreadgroup group g c streams a >", "a:RO access"),
        ("xgroup create a g 0", "a:RW insert"),
        ("xgroup destroy a g", "a:RW delete"),
        ("xgroup setid a g 0", "a:RW update"),
        ("xinfo stream a", "a:RO access"),
        ("object encoding a", "a:RO"),
        ("memory usage a", "a:RO"),
        ("publish a b", ""),
        ("ping", ""),
    ];
    for (line, expected) in cases {
        assert_eq!(told(line), expected, "{line}");
    }
}

#[test]
fn no_command_changes_a_key_that_it_is_said_to_read() {
    for spec in all().filter(|spec| spec.subcommands.is_empty() && spec.keys.first > 0) {
        let args = vec![&b"1"[..]; 12];
        let accesses = key_accesses(spec, &args);
        // These commands are reads without STORE, or with only GET.
        let is_read = [
            "bitfield",
            "georadius",
            "georadiusbymember",
            "pfcount",
            "pfdebug",
            "sort",
            "xreadgroup",
        ]
        .contains(&spec.name);
        let writes = accesses.iter().any(|(_, access)| access.writes());
        let changes = spec.is_write() && spec.name != "watch";
        assert!(writes == changes || is_read, "{} {accesses:?}", spec.name);
        let kinds = KeyAccess::RO.union(KeyAccess::RW).union(KeyAccess::OW);
        let kinds = kinds.union(KeyAccess::RM);
        for (_, access) in accesses {
            assert_eq!(access.intersection(kinds).bits().count_ones(), 1, "{}", spec.name);
        }
    }
}
