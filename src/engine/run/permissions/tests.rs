use crate::engine::Engine;
use crate::engine::base::reply::{Protocol, ReplyBound};
use crate::engine::command::batch::{Batch, Caller};
use crate::engine::command::{Flags, lookup, table};
use crate::engine::state::blocked::WaitEnd;
use crate::engine::testing::{advance, check, engine, exec, run_batch};
use crate::numbers::MemberId;

const OK: &str = "+OK\r\n";
const NO_KEY: &str = "-NOPERM No permissions to access a key\r\n";

/// A blocking command, the command that prepares its key `k`, and the one that would unblock it.
const CASES: [(&str, &str, &str); 14] = [
    ("BLPOP k 0", "DEL k", "RPUSH k a"),
    ("BRPOP other k 0", "DEL k", "RPUSH k a"),
    ("BLMOVE k other LEFT LEFT 0", "DEL k", "RPUSH k a"),
    ("BLMOVEM k other LEFT LEFT 0 EXACTLY 2 OBO", "RPUSH k a", "RPUSH k b"),
    ("BRPOPLPUSH k other 0", "DEL k", "RPUSH k a"),
    ("BLMPOP 0 1 k LEFT", "DEL k", "RPUSH k a"),
    ("BZPOPMIN k 0", "DEL k", "ZADD k 1 a"),
    ("BZPOPMAX k 0", "DEL k", "ZADD k 1 a"),
    ("BZMOVE k other MIN 0", "DEL k", "ZADD k 1 a"),
    ("BZMPOP 0 1 k MIN", "DEL k", "ZADD k 1 a"),
    ("XREAD BLOCK 0 STREAMS k $", "DEL k", "XADD k 1-1 f v"),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS k >", "XGROUP CREATE k g 0 MKSTREAM", "XADD k 1-1 f v"),
    (
        "XREADGROUP GROUP g c BLOCK 0 CLAIM 9 STREAMS k >",
        "XGROUP CREATE k g 0 MKSTREAM",
        "XADD k 1-1 f v",
    ),
    ("LOCK k me 1000 WAIT 0", "LOCK k other 1000", "UNLOCK k other"),
];

/// Runs a blocking command. The reply is empty if the client is blocked.
fn block(engine: &mut Engine, session: u64, user: Option<&str>, line: &str) -> String {
    let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let (mut batch, id) = (Batch::default(), lookup(args[0]).unwrap());
    let caller = Caller { session, protocol: Protocol::Resp2 };
    match user {
        Some(user) => batch.push_blocking((caller, user.as_bytes()), id.into(), 0, &args[1..]),
        None => batch.push_for(caller, id, 0, &args[1..]),
    }
    engine.begin_batch(MemberId(1));
    run_batch(engine, &batch, ReplyBound::None)
}

/// For each unblocked client, its error if it was denied, and otherwise `served`.
fn outcomes(engine: &mut Engine) -> Vec<String> {
    let ends = engine.take_served().into_iter().map(|served| match served.end {
        WaitEnd::Denied { reply, .. } => String::from_utf8(reply).unwrap(),
        WaitEnd::Reply(reply) if reply.starts_with(b"-") => panic!("{}", reply.escape_ascii()),
        _ => "served".to_owned(),
    });
    ends.collect()
}

fn with_user() -> Engine {
    let mut engine = engine();
    check(&mut engine, "ACL SETUSER u on nopass +@all ~* &*", OK);
    engine
}

#[test]
fn every_blocking_command_has_a_case() {
    for command in
        table::all().filter(|it| it.flags.contains(Flags::BLOCKING) && it.awaits.is_some())
    {
        let prefix = format!("{} ", command.name.to_uppercase());
        assert!(CASES.iter().any(|(line, ..)| line.starts_with(&prefix)), "{prefix}");
    }
}

#[test]
fn a_client_that_lost_its_permission_leaves_the_data_to_the_next() {
    for (line, before, after) in CASES {
        let name = line.split(' ').next().unwrap().to_lowercase();
        let no_command =
            format!("-NOPERM User u has no permissions to run the '{name}' command\r\n");
        let changes = [
            ("ACL SETUSER u resetkeys ~other", NO_KEY),
            ("ACL SETUSER u -@blocking", &no_command),
            ("ACL SETUSER u db=1", "-NOPERM No permissions to access database\r\n"),
            ("ACL DELUSER u", &no_command),
        ];
        for (change, error) in changes {
            let mut engine = with_user();
            exec(&mut engine, &[before]);
            assert_eq!(block(&mut engine, 1, Some("u"), line), "", "{line}");
            assert_eq!(block(&mut engine, 2, Some("default"), line), "", "{line}");
            exec(&mut engine, &[change, after]);
            assert_eq!(outcomes(&mut engine), [error, "served"], "{line}, {change}");
            assert!(engine.waiting().users().is_empty());
        }
    }
}

#[test]
fn only_the_permissions_at_the_time_of_the_retry_count() {
    for (line, before, after) in CASES {
        let mut engine = with_user();
        exec(&mut engine, &[before]);
        assert_eq!(block(&mut engine, 1, Some("u"), line), "", "{line}");
        exec(&mut engine, &["ACL SETUSER u resetkeys"]);
        exec(&mut engine, &["ACL SETUSER u ~k ~other", after]);
        assert_eq!(outcomes(&mut engine), ["served"], "{line}");
    }
}

#[test]
fn a_command_that_reaches_the_log_after_the_change_is_denied() {
    let mut engine = with_user();
    exec(&mut engine, &["RPUSH k a", "ACL SETUSER u resetkeys"]);
    assert_eq!(block(&mut engine, 1, Some("u"), "BLPOP k 0"), NO_KEY);
    check(&mut engine, "LLEN k", ":1\r\n");
}

#[test]
fn a_retry_on_a_timer_is_checked_too() {
    let mut engine = with_user();
    let read = "XREADGROUP GROUP g first STREAMS k >";
    exec(&mut engine, &["XADD k 1-1 f v", "XGROUP CREATE k g 0", read]);
    let line = "XREADGROUP GROUP g c BLOCK 0 CLAIM 50 STREAMS k >";
    assert_eq!(block(&mut engine, 1, Some("u"), line), "");
    check(&mut engine, "ACL SETUSER u resetkeys", OK);
    advance(&mut engine, 100);
    engine.expire_due(10);
    assert_eq!(outcomes(&mut engine), [NO_KEY]);
}

#[test]
fn a_command_from_an_older_level_is_not_checked_and_adds_nothing_to_the_state() {
    let (mut engine, mut named) = (with_user(), with_user());
    assert_eq!(block(&mut engine, 1, None, "BLPOP k 0"), "");
    assert_eq!(block(&mut named, 1, Some("u"), "BLPOP k 0"), "");
    assert!(engine.waiting().users().is_empty() && engine.digest() != named.digest());
    exec(&mut engine, &["ACL SETUSER default resetkeys", "RPUSH k a"]);
    assert_eq!(outcomes(&mut engine), ["served"]);
}

#[test]
fn users_of_a_configuration_are_not_denied_before_the_cluster_has_them() {
    let mut engine = engine();
    assert_eq!(block(&mut engine, 1, Some("configured"), "BLPOP k 0"), "");
    exec(&mut engine, &["RPUSH k a"]);
    assert_eq!(outcomes(&mut engine), ["served"]);
}
