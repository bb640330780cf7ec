//! Blocking commands are sent again when their slot moves, their host stops, or the owner *recalls*
//! them because the entry node is silent. They must then mean the same as the first time.

use std::ops::Range;

use crate::engine::base::number::parse_float;
use crate::engine::command::spec;
use crate::node::net_role::client::Client;
use crate::node::net_role::upstream::is_shard_down;
use crate::node::net_role::upstream::queue::{Kind, Queue, Target};
use crate::node::net_role::upstream::reader::{elements_of, is_error, string_of};
use crate::node::session::is_keyword;
use crate::numbers::Millis;

use super::server::{borrowed, owned};

/// The positions of the options of XREAD or XREADGROUP, and that of the first key.
fn stream_options(argv: &[&[u8]]) -> Option<(Vec<usize>, usize)> {
    let (mut options, mut at) = (Vec::new(), 1);
    while !is_keyword(argv.get(at)?, "STREAMS") {
        options.push(at);
        at += match argv[at] {
            name if is_keyword(name, "NOACK") => 1,
            name if is_keyword(name, "GROUP") => 3,
            _ => 2,
        };
    }
    Some((options, at + 1))
}

/// The positions of the keys of an XREAD that has a `$`.
pub(super) fn keys_to_resolve(argv: &[&[u8]]) -> Option<Range<usize>> {
    let (_, first) = stream_options(argv)?;
    let keys = first..first + (argv.len() - first) / 2;
    let ids = &argv[keys.end..];
    (ids.len() == keys.len() && ids.contains(&&b"$"[..])).then_some(keys)
}

/// Sends an XREAD with the id of its stream's last entry in place of each `$`. It asks for those
/// with another XREAD, which needs no further permission.
pub(super) fn read_after_last(
    target: Target,
    (argv, keys): (&[&[u8]], Range<usize>),
    (kind, caching): (Kind, Option<bool>),
    queue: &mut Queue,
) {
    let count = keys.len();
    let unresolved = Vec::from_iter(keys.filter(|at| argv[at + count] == b"$"));
    let mut probe = vec![argv[0], b"STREAMS"];
    probe.extend(unresolved.iter().map(|at| argv[*at]));
    probe.extend(unresolved.iter().map(|_| &b"+"[..]));
    queue.add_caching(caching);
    queue.push(target, Kind::Read, &probe);
    let argv = owned(argv);
    queue.merge_last(1, move |mut replies, queue, _| {
        if is_shard_down(&replies[0]) {
            return replies.swap_remove(0);
        }
        let mut argv = borrowed(&argv);
        // After another error, the command itself gets the one that the client expects.
        if !is_error(&replies[0]) {
            let mut found = last_ids(&replies[0]).into_iter().peekable();
            for at in unresolved {
                argv[at + count] = found.next_if(|it| it.0 == argv[at]).map_or(b"0", |it| it.1);
            }
        }
        queue.add_caching(caching);
        queue.push(target, kind, &argv);
        Vec::new()
    });
}

/// The key and the first id of each stream in a reply to XREAD.
fn last_ids(reply: &[u8]) -> Vec<(&[u8], &[u8])> {
    let parts: Vec<_> = match reply.starts_with(b"%") {
        true => elements_of(reply).collect(),
        false => elements_of(reply).flat_map(elements_of).collect(),
    };
    let pairs = parts.as_chunks().0.iter().filter_map(|&[key, entries]| {
        let id = elements_of(entries).flat_map(elements_of).next()?;
        string_of(key).zip(string_of(id))
    });
    pairs.collect()
}

/// The position of a blocking command's timeout, and its unit in milliseconds.
fn timeout_in(argv: &[&[u8]]) -> Option<(usize, f64)> {
    let after = |at: usize, name| is_keyword(argv[at], name).then_some((at + 1, 1.0));
    let at = match &argv[0].to_ascii_lowercase()[..] {
        b"xread" | b"xreadgroup" => {
            return stream_options(argv)?.0.iter().rev().find_map(|at| after(*at, "BLOCK"));
        }
        b"lock" => return (4..argv.len()).rev().find_map(|at| after(at, "WAIT")),
        b"blpop" | b"brpop" | b"brpoplpush" | b"bzpopmin" | b"bzpopmax" => argv.len() - 1,
        b"blmpop" | b"bzmpop" => 1,
        b"bzmove" => 4,
        b"blmove" | b"blmovem" => 5,
        _ => return None,
    };
    Some((at, 1000.0))
}

/// The position of the timeout, and what is left of it, unless the command waits forever.
pub(super) fn time_left(argv: &[&[u8]], waited_ms: Millis) -> Option<(usize, String)> {
    let (at, unit_ms) = timeout_in(argv)?;
    let timeout_ms = parse_float(argv.get(at)?).filter(|it| *it > 0.0)? * unit_ms;
    Some((at, ((timeout_ms.ceil() - waited_ms as f64).max(1.0) / unit_ms).to_string()))
}

/// Whether the session waits to take something that other clients could get. A recall would also
/// end its watches.
pub(super) fn may_recall(Client { session, .. }: &Client) -> bool {
    session.is_blocked
        && !session.watches
        && session.last_command.is_some_and(|id| spec(id).name != "xread")
}

#[test]
fn every_blocking_command_keeps_its_deadline() {
    use crate::engine::command::Flags;
    use crate::engine::command::table::all;
    let lines = [
        "blpop 7 7 $s",
        "brpop 7 $s",
        "bzpopmin 7 $s",
        "bzpopmax 7 $s",
        "brpoplpush 7 7 $s",
        "blmove 7 7 LEFT LEFT $s",
        "blmovem 7 7 LEFT LEFT $s COUNT 7 OBO",
        "bzmove 7 7 MIN $s COUNT 7",
        "blmpop $s 1 7 LEFT",
        "bzmpop $s 1 7 MIN",
        "xread COUNT 7 BLOCK $ms STREAMS block 7",
        "xreadgroup block $ms GROUP streams block NOACK STREAMS 7 >",
        "lock wait 7 7 WAIT $ms ONCLOSE",
    ];
    for spec in all().filter(|it| it.flags.contains(Flags::BLOCKING)) {
        let line = lines.iter().find(|it| it.split(' ').next() == Some(spec.name));
        let line = line.expect(spec.name);
        let with = |ms: f64| {
            line.replace("$s", &(ms / 1000.0).to_string()).replace("$ms", &ms.to_string())
        };
        for (timeout_ms, left_ms) in [(2500.0, 1300.0), (1200.0, 1.0), (0.0, 0.0)] {
            let line = with(timeout_ms);
            let mut argv = Vec::from_iter(line.split(' ').map(str::as_bytes));
            let left = time_left(&argv, 1200);
            left.iter().for_each(|(at, text)| argv[*at] = text.as_bytes());
            assert_eq!(argv.join(&b' '), with(left_ms).as_bytes(), "{line}");
        }
    }
}
