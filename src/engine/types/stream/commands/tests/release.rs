//! Transferring pending entries between consumers: XREADGROUP with CLAIM, and XNACK.

use super::*;
use crate::engine::Engine;

/// Checks replies, written with `|` for line endings.
fn check_short(engine: &mut Engine, cases: &[(&str, &str)]) {
    for (line, expected) in cases {
        check(engine, line, &expected.replace('|', "\r\n"));
    }
}

/// Entries 1 to 4. Consumer `a` received 1 and 2, and `b` received 3 after another 10 ms.
fn delivered() -> Engine {
    let mut engine = engine();
    for id in 1..=4 {
        check(&mut engine, &format!("XADD s {id} f v"), &format!("$3\r\n{id}-0\r\n"));
    }
    check(&mut engine, "XGROUP CREATE s g 0", "+OK\r\n");
    run_line(&mut engine, Protocol::Resp2, "XREADGROUP GROUP g a COUNT 2 STREAMS s >");
    advance(&mut engine, 10);
    run_line(&mut engine, Protocol::Resp2, "XREADGROUP GROUP g b COUNT 1 STREAMS s >");
    engine
}

/// The reply to a read with CLAIM, given ids, idle times and delivery counts.
fn read(entries: &[(u8, u64, i64)]) -> String {
    let entry =
        |(id, idle, count): &(u8, u64, i64)| format!("*4|$3|{id}-0|*2|$1|f|$1|v|:{idle}|:{count}|");
    let entries: Vec<_> = entries.iter().map(entry).collect();
    format!("*1|*2|$1|s|*{}|{}", entries.len(), entries.concat())
}

#[test]
fn a_reader_claims_idle_entries_before_new_ones() {
    let mut engine = delivered();
    let first = "XREADGROUP GROUP g c CLAIM 5 COUNT 1 STREAMS s >";
    check_short(&mut engine, &[(first, &read(&[(1, 10, 1)]))]);
    let rest = "XREADGROUP GROUP g c NOACK CLAIM 5 STREAMS s >";
    check_short(
        &mut engine,
        &[
            (rest, &read(&[(2, 10, 1), (4, 0, 0)])),
            (rest, "*-1|"),
            ("XPENDING s g", "*4|:3|$3|1-0|$3|3-0|*2|*2|$1|b|$1|1|*2|$1|c|$1|2|"),
            ("XDEL s 1", ":1|"),
        ],
    );
    advance(&mut engine, 5);
    // Entry 1 is deleted but still pending. Reading the history does not claim anything.
    check_short(
        &mut engine,
        &[
            ("XREADGROUP GROUP g b CLAIM 0 STREAMS s 9", "*1|*2|$1|s|*0|"),
            (rest, &read(&[(2, 5, 2), (3, 5, 1)])),
            ("XPENDING s g - + 1", "*1|*4|$3|1-0|$1|c|:5|:2|"),
        ],
    );
}

#[test]
fn released_entries_are_claimed_first() {
    let mut engine = delivered();
    check_short(
        &mut engine,
        &[
            ("XNACK s g SILENT IDS 1 2", ":1|"),
            ("XNACK s g FAIL IDS 2 3 9", ":1|"),
            ("XNACK s g FATAL FORCE IDS 2 4 9", ":1|"),
            ("XPENDING s g 2 2 1", "*1|*4|$3|2-0|$0||:-1|:0|"),
            ("XPENDING s g 4 4 1", "*1|*4|$3|4-0|$0||:-1|:9223372036854775807|"),
            ("XPENDING s g", "*4|:4|$3|1-0|$3|4-0|*1|*2|$1|a|$1|1|"),
            ("XGROUP DELCONSUMER s g b", ":0|"),
            (
                "XREADGROUP GROUP g c CLAIM 100000 COUNT 2 STREAMS s >",
                &read(&[(2, START_MS + 10, 0), (3, START_MS + 10, 1)]),
            ),
            ("XCLAIM s g c 100000 4 JUSTID", "*1|$3|4-0|"),
            ("XNACK s g FAIL IDS 1 4 RETRYCOUNT 7", ":1|"),
            ("XPENDING s g 4 4 1", "*1|*4|$3|4-0|$0||:-1|:7|"),
        ],
    );
}

#[test]
fn a_released_entry_can_be_released_again() {
    let mut engine = delivered();
    check_short(
        &mut engine,
        &[
            ("XNACK s g FAIL IDS 1 2", ":1|"),
            ("XNACK s g SILENT IDS 1 2", ":1|"),
            ("XPENDING s g 2 2 1", "*1|*4|$3|2-0|$0||:-1|:0|"),
        ],
    );
}

#[test]
fn fatal_entries_stay_marked() {
    let mut engine = delivered();
    let entry = "*1|*2|$3|1-0|*2|$1|f|$1|v|";
    let claimed = read(&[(1, START_MS + 10, i64::MAX)]);
    check_short(
        &mut engine,
        &[
            ("XNACK s g FATAL IDS 1 1", ":1|"),
            ("XREADGROUP GROUP g c COUNT 1 CLAIM 0 STREAMS s >", &claimed),
            ("XREADGROUP GROUP g c STREAMS s 0", &format!("*1|*2|$1|s|{entry}")),
            ("XCLAIM s g c 0 1", entry),
            ("XAUTOCLAIM s g c 0 1 COUNT 1", &format!("*3|$3|2-0|{entry}*0|")),
            ("XPENDING s g 1 1 1", "*1|*4|$3|1-0|$1|c|:0|:9223372036854775807|"),
        ],
    );
}

#[test]
fn arguments_are_checked() {
    let mut engine = delivered();
    let no_group = "-NOGROUP No such key 's' or consumer group 'h'|";
    check_short(
        &mut engine,
        &[
            ("XNACK s h X IDS 1 1", no_group),
            ("XNACK s g X IDS 1 1", "-ERR mode must be SILENT, FAIL, or FATAL|"),
            ("XNACK s g FAIL FORCE FORCE FORCE", "-ERR syntax error, expected IDS keyword|"),
            ("XNACK s g FAIL IDS 0 1", "-ERR numids must be a positive integer|"),
            ("XNACK s g FAIL IDS 2 1", "-ERR number of IDs doesn't match numids|"),
            ("XNACK s g FAIL IDS 1 1 X", "-ERR Unrecognized XNACK option 'X'|"),
            (
                "XNACK s g FAIL IDS 1 x",
                "-ERR Invalid stream ID specified as stream command argument|",
            ),
            (
                "XNACK s g FAIL IDS 1 1 RETRYCOUNT -1",
                "-ERR Invalid RETRYCOUNT value, must be >= 0|",
            ),
            (
                "XREADGROUP GROUP g c CLAIM x STREAMS s >",
                "-ERR min-idle-time is not an integer or out of range|",
            ),
            (
                "XREADGROUP GROUP g c CLAIM -1 STREAMS s >",
                "-ERR min-idle-time must be a positive integer|",
            ),
            (
                "XREAD CLAIM 1 STREAMS s 0",
                "-ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.|",
            ),
            ("XREADGROUP UNTIL 1 GROUP g c STREAMS s >", "-ERR syntax error|"),
        ],
    );
}
