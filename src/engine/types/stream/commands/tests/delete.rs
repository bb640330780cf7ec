//! XDELEX, XACKDEL, and trimming with KEEPREF, DELREF or ACKED.

use crate::engine::Engine;
use crate::engine::testing::{check, check_all, engine};

/// Entries 1 to 4. Group `g` has read and acknowledged up to 2, and group `h` has read up to 3.
fn read_in_part() -> Engine {
    let mut engine = engine();
    for id in 1..=4 {
        check(&mut engine, &format!("XADD s {id} f v"), &format!("$3\r\n{id}-0\r\n"));
    }
    check_all(
        &mut engine,
        &[
            ("XGROUP CREATE s g 2", "+OK\r\n"),
            ("XGROUP CREATE s h 0", "+OK\r\n"),
            (
                "XCLAIM s h c 0 1 2 3 FORCE JUSTID LASTID 3",
                "*3\r\n$3\r\n1-0\r\n$3\r\n2-0\r\n$3\r\n3-0\r\n",
            ),
            ("XACK s h 1", ":1\r\n"),
        ],
    );
    engine
}

#[test]
fn entries_that_a_group_needs_are_kept() {
    check_all(
        &mut read_in_part(),
        &[
            // Acknowledged; pending; not read by one group; not read by both; not there.
            ("XDELEX s ACKED IDS 5 1 2 3 4 9", "*5\r\n:1\r\n:2\r\n:2\r\n:2\r\n:2\r\n"),
            ("XLEN s", ":3\r\n"),
            ("XACKDEL s h ACKED IDS 3 2 3 4", "*3\r\n:1\r\n:2\r\n:-1\r\n"),
            ("XLEN s", ":2\r\n"),
        ],
    );
}

#[test]
fn references_stay_or_go_with_the_entry() {
    check_all(
        &mut read_in_part(),
        &[
            ("XDELEX s IDS 2 2 9", "*2\r\n:1\r\n:-1\r\n"),
            ("XPENDING s h - + 9 nobody", "*0\r\n"),
            // The group still refers to the deleted entry, until this removes the reference.
            ("XACKDEL s h KEEPREF IDS 1 2", "*1\r\n:1\r\n"),
            ("XACKDEL s h IDS 1 2", "*1\r\n:-1\r\n"),
            ("XCLAIM s g c 0 3 FORCE JUSTID", "*1\r\n$3\r\n3-0\r\n"),
            ("XACKDEL s g DELREF IDS 1 3", "*1\r\n:1\r\n"),
            ("XPENDING s h", "*4\r\n:0\r\n$-1\r\n$-1\r\n*-1\r\n"),
            ("XLEN s", ":2\r\n"),
        ],
    );
}

#[test]
fn trimming_heeds_references() {
    check_all(
        &mut read_in_part(),
        &[
            ("XTRIM s MAXLEN 0 ACKED", ":1\r\n"),
            ("XACK s h 3", ":1\r\n"),
            ("XTRIM s ACKED MINID 4", ":0\r\n"),
            ("XADD s MAXLEN 2 DELREF 5 f v", "$3\r\n5-0\r\n"),
            ("XPENDING s h", "*4\r\n:0\r\n$-1\r\n$-1\r\n*-1\r\n"),
            ("XRANGE s - + COUNT 1", "*1\r\n*2\r\n$3\r\n4-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"),
            ("XADD s KEEPREF 6 f v", "$3\r\n6-0\r\n"),
            ("XTRIM s KEEPREF ACKED MAXLEN 1", "-ERR syntax error\r\n"),
        ],
    );
}

#[test]
fn mistakes_delete_nothing() {
    let syntax = "-ERR syntax error\r\n";
    let count = "-ERR Number of IDs must be a positive integer\r\n";
    let number = "-ERR The `numids` parameter must match the number of arguments\r\n";
    check_all(
        &mut read_in_part(),
        &[
            ("XDELEX none IDS 2 1 2", "*2\r\n:-1\r\n:-1\r\n"),
            ("XACKDEL none g IDS 1 1", "*1\r\n:-1\r\n"),
            ("XACKDEL s none IDS 1 1", "*1\r\n:-1\r\n"),
            ("XDELEX s IDS 0 1", count),
            ("XDELEX s IDS x 1", count),
            ("XDELEX s IDS 3 1 2", number),
            ("XDELEX s IDS 1 1 2", syntax),
            ("XDELEX s KEEPREF ACKED IDS 1 1", syntax),
            ("XDELEX s KEEPREF 1 1", syntax),
            ("XDELEX s IDS 1 x", "-ERR Invalid stream ID specified as stream command argument\r\n"),
            ("XACKDEL s g IDS 1", "-ERR wrong number of arguments for 'xackdel' command\r\n"),
            ("XLEN s", ":4\r\n"),
        ],
    );
}

#[test]
fn xadd_takes_a_second_reference_option_for_the_id() {
    let (mut engine, line) = (engine(), "XADD s KEEPREF ACKED 1 f v");
    check(&mut engine, line, "-ERR Invalid stream ID specified as stream command argument\r\n");
}
