//! Blocking commands are sent again when their slot moves, their host fails, or the owner *recalls*
//! them because the entry node is silent. They must then mean the same as the first time.
//!
//! The owner reports what depends on its data, the ids of an XREAD. The command's row says where
//! its timeout is.

use crate::engine::base::number::parse_float;
use crate::engine::command::{lookup, spec};
use crate::node::roles::net::client::Client;
use crate::numbers::Millis;

/// The position of the timeout, and what is left of it, unless the command waits forever.
fn time_left(argv: &[&[u8]], waited_ms: Millis) -> Option<(usize, String)> {
    let (at, unit_ms) = spec(lookup(argv[0])?).timeout_in(argv)?;
    let unit_ms = f64::from(unit_ms);
    let timeout_ms = parse_float(argv.get(at)?).filter(|it| *it > 0.0)? * unit_ms;
    Some((at, ((timeout_ms.ceil() - waited_ms as f64).max(1.0) / unit_ms).to_string()))
}

/// The arguments to replace in a command that has waited. `ids` are those that its host reported.
pub(super) fn changes(argv: &[&[u8]], ids: &[u8], waited_ms: Millis) -> Vec<(usize, Vec<u8>)> {
    let ids = ids.rsplit(|it| *it == b' ').filter(|it| !it.is_empty()).map(<[u8]>::to_vec);
    let timeout = time_left(argv, waited_ms).map(|(at, text)| (at, text.into_bytes()));
    (0..argv.len()).rev().zip(ids).chain(timeout).collect()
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
