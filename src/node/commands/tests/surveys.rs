//! CLIENT LIST, KILL and PAUSE: their filters, their scope, and their replies.

use super::*;
use crate::engine::state::pause::Paused;
use crate::node::shared::mail::survey::{Findings, Response};

fn survey(fixture: &mut Fixture, line: &str) -> (Survey, Scope) {
    let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    match fixture.outcome(&argv).0 {
        Outcome::Wait(Wait::Survey(survey, scope)) => (survey, scope),
        outcome => panic!("{line}: {outcome:?}"),
    }
}

#[test]
fn bad_filters_are_refused() {
    Fixture::new().check(&[
        ("CLIENT LIST foo", "-ERR syntax error|"),
        ("CLIENT LIST TYPE", "-ERR syntax error|"),
        ("CLIENT LIST TYPE foo", "-ERR Unknown client type 'foo'|"),
        ("CLIENT LIST ID", "-ERR syntax error|"),
        ("CLIENT LIST ID 1 x", "-ERR Invalid client ID|"),
        ("CLIENT INFO x", "-ERR wrong number of arguments for 'client|info' command|"),
        ("CLIENT KILL", "-ERR wrong number of arguments for 'client|kill' command|"),
        ("CLIENT KILL ID x", "-ERR client-id should be greater than 0|"),
        ("CLIENT KILL ID 0", "-ERR client-id should be greater than 0|"),
        ("CLIENT KILL ID 1 ADDR", "-ERR syntax error|"),
        ("CLIENT KILL foo bar", "-ERR syntax error|"),
        ("CLIENT KILL TYPE foo", "-ERR Unknown client type 'foo'|"),
        ("CLIENT KILL USER foo", "-ERR No such user 'foo'|"),
        ("CLIENT KILL SKIPME maybe", "-ERR syntax error|"),
        ("CLIENT KILL MAXAGE 0", "-ERR maxage should be greater than 0|"),
        ("CLIENT KILL MAXAGE x", "-ERR maxage is not an integer or out of range|"),
        ("CLIENT LIST IDLE 0", "-ERR idle should be greater than 0|"),
        ("CLIENT LIST NOT-IDLE 1", "-ERR syntax error|"),
        ("CLIENT LIST DB x", "-ERR DB is not an integer or out of range|"),
        ("CLIENT LIST DB 16", "-ERR DB number should be between 0 and 15|"),
        ("CLIENT LIST FLAGS NQ", "-ERR Unknown flags found in the provided filter: NQ|"),
        ("CLIENT LIST CAPA x", "-ERR Unknown capa found in the provided filter: x|"),
        ("CLIENT KILL ID 8 -1", "-ERR client-id should be greater than 0|"),
        ("CLIENT LIST SCOPE world", "-ERR syntax error|"),
        ("CLIENT KILL SCOPE NODE", "-ERR wrong number of arguments for 'client|kill' command|"),
    ]);
}

#[test]
fn filters_match_the_right_clients() {
    let mut fixture = Fixture::new();
    let own = Fixture::new().session;
    let mut other = own.clone();
    (other.id, other.peer) = (8, "10.0.0.9:4243".parse().unwrap());
    (other.name, other.database, other.active_at_ms) = (b"worker".to_vec(), 2, 9000);
    (other.library_name, other.library_version) = (b"lib".to_vec(), b"1.0".to_vec());
    (other.no_evict, other.no_touch, other.redirects) = (true, true, true);
    let cases = [
        ("CLIENT KILL 10.0.0.9:4242", true, false),
        ("CLIENT KILL 10.0.0.9:4243", false, true),
        ("CLIENT KILL ADDR 10.0.0.9:4242", false, false),
        ("CLIENT KILL ADDR 10.0.0.9:4242 SKIPME no", true, false),
        ("CLIENT KILL LADDR 10.0.0.1:5001", false, true),
        ("CLIENT KILL LADDR 10.0.0.1:5002 SKIPME no", false, false),
        ("CLIENT KILL ID 7", false, false),
        ("CLIENT KILL ID 8 TYPE normal USER default", false, true),
        ("CLIENT KILL ID 7 SKIPME no ID 8", false, true),
        ("CLIENT KILL MAXAGE 9", false, true),
        ("CLIENT KILL MAXAGE 10", false, false),
        ("CLIENT KILL SKIPME no", true, true),
        ("CLIENT KILL SKIPME yes", false, true),
        ("CLIENT KILL TYPE master", false, false),
        ("CLIENT INFO", true, false),
        ("CLIENT LIST", true, true),
        ("CLIENT LIST SKIPME yes", false, true),
        ("CLIENT LIST ID -4", false, false),
        ("CLIENT LIST ID 9 8 7", true, true),
        ("CLIENT LIST ID 8 7 NOT-ID 3 8", true, false),
        ("CLIENT LIST TYPE pubsub", false, false),
        ("CLIENT LIST NOT-TYPE primary", true, true),
        ("CLIENT LIST NAME worker", false, true),
        ("CLIENT LIST not-name worker", true, false),
        ("CLIENT LIST LIB-NAME lib LIB-VER 1.0 DB 2 CAPA r", false, true),
        ("CLIENT LIST LIB-NAME lib LIB-VER 1", false, false),
        ("CLIENT LIST IP 10.0.0.9", true, true),
        ("CLIENT LIST IP 10.0.0", false, false),
        ("CLIENT LIST IDLE 2", true, false),
        ("CLIENT LIST FLAGS N", true, false),
        ("CLIENT LIST FLAGS Te", false, true),
        ("CLIENT LIST NOT-FLAGS Tb", true, true),
    ];
    for (line, fits_own, fits_other) in cases {
        let (Survey::List(filter) | Survey::Kill(filter, _)) = survey(&mut fixture, line).0 else {
            panic!("{line}")
        };
        assert_eq!(filter.fits(&own, 10_000), fits_own, "{line}, the client itself");
        assert_eq!(filter.fits(&other, 10_000), fits_other, "{line}, another client");
    }
}

#[test]
fn the_mode_decides_the_scope_unless_ids_or_the_option_do() {
    for (enabled, default) in [("no", Scope::Cluster), ("yes", Scope::Node)] {
        let mut fixture = super::cluster_mode::node(enabled);
        let local = fixture.shared.net.client_ids.take();
        for (line, scope) in [
            ("CLIENT LIST", default),
            ("CLIENT LIST scope cluster", Scope::Cluster),
            ("CLIENT LIST ID 8", Scope::Cluster),
            ("CLIENT KILL ID 8 SCOPE NODE", Scope::Node),
            (&format!("CLIENT KILL ID {local}"), Scope::Node),
            (&format!("CLIENT KILL ID {local} 8"), Scope::Cluster),
            ("CLIENT KILL NOT-ID 8", default),
            ("CLIENT KILL 10.0.0.9:1", default),
            ("CLIENT KILL 10.0.0.9:1 SCOPE CLUSTER", Scope::Cluster),
            ("CLIENT PAUSE 1 SCOPE NODE", Scope::Node),
            ("CLIENT UNPAUSE", default),
            ("CLIENT UNPAUSE SCOPE CLUSTER", Scope::Cluster),
            ("CLIENT INFO", Scope::Node),
        ] {
            assert_eq!(survey(&mut fixture, line).1, scope, "{line}, {enabled}");
        }
        let pause = Survey::Pause { timeout_ms: 9000, paused: Paused::Writes };
        assert_eq!(survey(&mut fixture, "CLIENT PAUSE 9000 write"), (pause, default));
    }
}

#[test]
fn the_reply_depends_on_the_syntax_and_on_who_has_responded() {
    let finish = |line: &str, matched: u64, missing: &[MemberId]| {
        let mut fixture = Fixture::new();
        let (survey, _) = survey(&mut fixture, line);
        let sum = Response { lines: b"b\na\n".to_vec(), matched, ..Response::default() };
        let findings = Findings { sum, found_at: None, missing: missing.to_vec() };
        let Fixture { shared, settings, users, session, now_ms } = &mut fixture;
        let view = NodeView { shared, settings, users, now_ms: *now_ms, unix_ms: 0 };
        let mut reply = Reply::new(Protocol::Resp3);
        finish_survey(&survey, &findings, session, &view, &mut reply);
        shown(&reply)
    };
    let three = &[MemberId(3)];
    let incomplete =
        "-TIMEOUT no response from member 3; the command took effect on the other nodes|";
    assert_eq!(finish("CLIENT LIST", 0, three), "=8|txt:a\nb\n|");
    assert_eq!(finish("CLIENT KILL USER default", 2, &[]), ":2|");
    assert_eq!(finish("CLIENT KILL USER default", 2, three), incomplete);
    assert_eq!(finish("CLIENT KILL ID 8", 0, three), ":0|");
    assert_eq!(finish("CLIENT KILL 1.2.3.4:5", 1, &[]), "+OK|");
    assert_eq!(finish("CLIENT KILL 1.2.3.4:5", 0, &[]), "-ERR No such client|");
    assert_eq!(finish("CLIENT PAUSE 1", 0, &[]), "+OK|");
    assert_eq!(finish("CLIENT PAUSE 1", 0, three), incomplete);
}
