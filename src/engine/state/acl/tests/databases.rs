//! Tests of the `db=`, `alldbs` and `resetdbs` rules.

use super::{denial, set};
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, Reply};
use crate::engine::command::batch::{Command, Sender};
use crate::engine::command::lookup;
use crate::engine::testing::{START_MS, check, check_all, engine, run_line};

const OK: &str = "+OK\r\n";

#[test]
fn the_last_rule_counts_and_the_default_is_not_shown() {
    let cases = [
        ("db=2,1,1", "resetchannels db=1,2 -@all"),
        ("db=3 DB=+04", "resetchannels db=4 -@all"),
        ("db=0,255", "resetchannels db=0,255 -@all"),
        ("resetdbs", "resetchannels resetdbs -@all"),
        ("db=1 ALLDBS", "resetchannels -@all"),
        ("db=1 reset", "resetchannels -@all"),
        ("(db=1 +get)", "resetchannels -@all (resetchannels db=1 -@all +get)"),
    ];
    for (rules, expected) in cases {
        assert_eq!(set(rules), expected, "{rules}");
    }
    let error = |rule, text| format!("Error in ACL SETUSER modifier '{rule}': {text}");
    for rule in ["db=", "db=1,", "db=,1", "db=a", "db=0x1", "db=-", "db", "db+=1"] {
        assert_eq!(set(rule), error(rule, "Syntax error"));
    }
    for rule in ["db=-1", "db=256", "db=1,99999999999999999999"] {
        assert_eq!(set(rule), error(rule, "The provided database ID is out of range"));
    }
}

#[test]
fn a_command_needs_every_database_that_it_uses() {
    let every = (0..16).map(|number| number.to_string()).collect::<Vec<_>>().join(",");
    let every = format!("db={every}");
    // The commands run in database 0.
    let cases = [
        ("db=1", "get k", "db get"),
        ("db=1", "dbsize", "db dbsize"),
        ("db=1", "watch k", "db watch"),
        ("db=1", "eval script 0", "db eval"),
        ("db=1", "memory usage k", "db memory|usage"),
        ("db=1", "delmatch *", "db delmatch"),
        ("db=1", "migrate host 1 k 1 0", "db migrate"),
        ("db=1", "move k 1", "db move"),
        ("db=1", "copy k l DB 1", "db copy"),
        ("db=1", "select 1", "ok"),
        ("db=1", "select 0", "db 0"),
        ("db=1", "select 16", "ok"),
        ("db=1", "select x", "ok"),
        ("db=1,2", "swapdb 1 2", "ok"),
        ("db=1,2", "swapdb 1 0", "db 0"),
        ("db=1,2", "swapdb 3 1", "db 3"),
        ("db=0,1", "move k 1", "ok"),
        ("db=0,1", "move k 2", "db 2"),
        ("db=0,1", "copy db 2", "ok"),
        ("db=0,1", "copy k l REPLACE db 2", "db 2"),
        ("db=0,1", "copy k l DB 1 DB 2", "db 2"),
        ("db=0,1", "flushdb", "ok"),
        ("db=0,1", "flushall", "db flushall"),
        (&every, "flushall", "ok"),
        ("resetdbs", "ping", "ok"),
        ("resetdbs", "multi", "ok"),
        ("resetdbs", "spublish channel message", "ok"),
        // One selector must allow all of a command.
        ("db=1 (db=0 +get ~*)", "get k", "ok"),
        ("db=1 (db=0 +get ~*)", "set k v", "set"),
        ("db=1 (db=0 +@all ~*)", "move k 1", "db 1"),
    ];
    for (rules, line, expected) in cases {
        assert_eq!(denial(&format!("+@all ~* &* {rules}"), line), expected, "{rules}: {line}");
    }
}

#[test]
fn only_users_with_database_rules_show_them() {
    let mut engine = engine();
    let mut shown = |rules: &str| {
        check(&mut engine, &format!("ACL SETUSER u reset {rules}"), OK);
        let reply = run_line(&mut engine, Protocol::Resp2, "ACL GETUSER u");
        let reply = String::from_utf8(reply).unwrap();
        let lines: Vec<_> = reply.lines().collect();
        let values = lines.windows(3).filter(|it| it[0] == "databases").map(|it| it[2]);
        format!("{} {:?}", lines[0], values.collect::<Vec<_>>())
    };
    assert_eq!(shown("alldbs (+get)"), "*12 []");
    assert_eq!(shown("db=1,2"), r#"*14 ["db=1,2"]"#);
    assert_eq!(shown("(resetdbs)"), r#"*14 ["alldbs", ""]"#);
}

#[test]
fn a_limit_on_databases_is_a_restriction() {
    let mut engine = engine();
    check(&mut engine, "ACL SETUSER default db=0", OK);
    let user = engine.acl().default_user();
    assert!(!user.is_unrestricted() && !user.may_browse_keys());
    let denied = "$52\r\nUser default has no permissions to access database 5\r\n";
    check_all(
        &mut engine,
        &[("ACL DRYRUN default GET k", OK), ("ACL DRYRUN default SELECT 5", denied)],
    );
}

/// The reply to a script that user `u` runs in `database`.
fn eval(engine: &mut Engine, database: u8, script: &str) -> String {
    let sender = Sender { user: Some(b"u"), ..Sender::default() };
    let arguments = [script.as_bytes(), b"0"].into_iter().collect();
    let command = Command { sender, ..Command::new(lookup(b"eval").unwrap(), database, arguments) };
    let mut reply = Reply::default();
    engine.run(&command, &mut reply, START_MS, &mut Random::new(1));
    String::from_utf8(reply.buffer).unwrap()
}

#[test]
fn a_script_is_checked_in_the_database_that_it_has_selected() {
    let mut engine = engine();
    check(&mut engine, "ACL SETUSER u +@all ~* db=1 (db=2 +select +get ~*)", OK);
    let denied = "-ERR ACL failure in script: ";
    let cases = [
        ("return redis.call('set', 'k', 'v')", OK),
        ("return redis.call('select', 0)", denied),
        ("return redis.call('copy', 'k', 'k', 'replace', 'db', 0)", denied),
        ("redis.call('select', 2) return redis.call('get', 'k')", "$-1"),
        ("redis.call('select', 2) return redis.call('set', 'k', 'v')", denied),
        ("return redis.acl_check_cmd('set', 'k', 'v')", ":1"),
        ("redis.call('select', 2) return redis.acl_check_cmd('set', 'k', 'v')", "$-1"),
    ];
    for (script, expected) in cases {
        let reply = eval(&mut engine, 1, script);
        assert!(reply.starts_with(expected), "{script}: {reply}");
    }
}

#[test]
fn a_script_checks_every_key_that_a_command_uses() {
    let mut engine = engine();
    check(&mut engine, "ACL SETUSER u +@all ~k*", OK);
    let script = "return redis.acl_check_cmd('georadius', 'k', 0, 0, 1, 'm', 'store', 'k1', \
                  'store', 'x')";
    assert_eq!(eval(&mut engine, 0, script), "$-1\r\n");
}
