use crate::engine::testing::{check_all, engine};

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
const DIGEST_LEN: &str = "-ERR must be exactly 16 hexadecimal characters\r\n";

#[test]
fn a_digest_stands_for_a_string() {
    // redis-server 8.4 returns this digest for the string.
    let known = "v8lf0c11xh8ymlqztfd3eeq16kfn4sspw7fqmnuuq3k3t75em5wdizgcdw7uc26nnf961u2jkfzkjytls2\
                 kwlj7626sd";
    check_all(
        &mut engine(),
        &[
            ("DIGEST none", "$-1\r\n"),
            (&format!("SET k {known}"), "+OK\r\n"),
            ("DIGEST k", "$16\r\n00006c38adf31777\r\n"),
            ("SET k \"\"", "+OK\r\n"),
            ("DIGEST k", "$16\r\n2d06800538d394c2\r\n"),
            ("RPUSH list a", ":1\r\n"),
            ("DIGEST list", WRONG_TYPE),
        ],
    );
}

#[test]
fn delex_deletes_only_if_the_condition_holds() {
    let arity = "-ERR wrong number of arguments for 'delex' command\r\n";
    let no_string = "-ERR Key should be of string type if conditions are specified\r\n";
    check_all(
        &mut engine(),
        &[
            ("SET k 12", "+OK\r\n"),
            ("DELEX k IFEQ 13", ":0\r\n"),
            ("DELEX k IFNE 12", ":0\r\n"),
            ("DELEX k IFDEQ x", DIGEST_LEN),
            ("DELEX k IFDEQ 0000000000000000", ":0\r\n"),
            ("DELEX k IF 12", "-ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE\r\n"),
            ("DELEX k ifeq 12", ":1\r\n"),
            ("DELEX k IF 12", ":0\r\n"),
            ("DELEX k IFNE 12", ":0\r\n"),
            ("SET k \"\"", "+OK\r\n"),
            ("DELEX k IFDNE 2D06800538D394C2", ":0\r\n"),
            ("DELEX k IFDEQ 2D06800538D394C2", ":1\r\n"),
            ("SET k v", "+OK\r\n"),
            ("DELEX k IFDNE 2D06800538D394C2", ":1\r\n"),
            ("RPUSH list a", ":1\r\n"),
            ("DELEX list IFEQ a", no_string),
            ("DELEX list IFEQ", arity),
            ("DELEX list IFEQ a b", arity),
            ("DELEX list", ":1\r\n"),
            ("DELEX list", ":0\r\n"),
        ],
    );
}

#[test]
fn set_compares_before_it_writes() {
    let syntax = "-ERR syntax error\r\n";
    check_all(
        &mut engine(),
        &[
            ("SET k a IFEQ a", "$-1\r\n"),
            ("SET k a IFDEQ x", "$-1\r\n"),
            ("SET k a IFNE a", "+OK\r\n"),
            ("SET k b IFNE a", "$-1\r\n"),
            ("SET k b IFNE a GET", "$1\r\na\r\n"),
            ("SET k b IFNE x GET", "$1\r\na\r\n"),
            ("GET k", "$1\r\nb\r\n"),
            ("SET k c IFDEQ x", DIGEST_LEN),
            ("SET k \"\" IFDNE 2d06800538d394c2", "+OK\r\n"),
            ("SET k c IFDNE 2d06800538d394c2", "$-1\r\n"),
            ("SET k c IFDEQ 2d06800538d394c2 EX 10", "+OK\r\n"),
            ("TTL k", ":10\r\n"),
            ("SET other c IFDNE x", "+OK\r\n"),
            ("SET k d IFEQ c IFNE d", syntax),
            ("SET k d NX IFNE d", syntax),
            ("SET k d IFNE", syntax),
            ("RPUSH list a", ":1\r\n"),
            ("SET list a IFNE b", WRONG_TYPE),
        ],
    );
}
