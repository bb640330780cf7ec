//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.

use super::*;
use crate::engine::state::pubsub::Subscriber;
use crate::engine::state::tracking::Terms;
use crate::node::shared::mail::survey::Findings;

const TARGET: Subscriber = Subscriber { stream: 1, connection: 42 };

/// The reply to a command that waits for the target of its redirection.
fn redirect(fixture: &mut Fixture, line: &str, target: Option<Subscriber>) -> String {
    let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let (outcome, mut reply) = fixture.outcome(&argv);
    let Outcome::Wait(Wait::Redirect(redirecting)) = outcome else { panic!("{line}: {outcome:?}") };
    assert_eq!(redirecting.id, 5);
    let mut findings = Findings::default();
    findings.sum.found = target;
    finish_redirect(&redirecting, &findings, &mut fixture.session, &mut reply);
    shown(&reply)
}

fn flags(fixture: &mut Fixture) -> String {
    let reply = fixture.send("CLIENT TRACKINGINFO");
    let values = reply.split('|').filter(|line| !line.starts_with(['*', '$']));
    values.skip(1).collect::<Vec<_>>().join(" ")
}

#[test]
fn invalid_tracking_options_get_redis_errors() {
    let cases = [
        ("CLIENT TRACKING", "-ERR wrong number of arguments for 'client|tracking' command|"),
        ("CLIENT TRACKING x", "-ERR syntax error|"),
        ("CLIENT TRACKING ON x", "-ERR syntax error|"),
        ("CLIENT TRACKING ON REDIRECT", "-ERR syntax error|"),
        ("CLIENT TRACKING ON BCAST PREFIX", "-ERR syntax error|"),
        ("CLIENT TRACKING ON REDIRECT x", "-ERR value is not an integer or out of range|"),
        (
            "CLIENT TRACKING ON REDIRECT 0",
            "-ERR The client ID you want redirect to does not exist|",
        ),
        (
            "CLIENT TRACKING ON REDIRECT -1 x",
            "-ERR The client ID you want redirect to does not exist|",
        ),
        ("CLIENT TRACKING ON PREFIX a", "-ERR PREFIX option requires BCAST mode to be enabled|"),
        ("CLIENT TRACKING ON BCAST OPTIN", "-ERR OPTIN and OPTOUT are not compatible with BCAST|"),
        (
            "CLIENT TRACKING ON OPTIN OPTOUT",
            "-ERR You can't specify both OPTIN mode and OPTOUT mode|",
        ),
        (
            "CLIENT TRACKING ON BCAST PREFIX a PREFIX ab",
            "-ERR Prefix 'a' overlaps with another provided prefix 'ab'. Prefixes for a single \
             client must not overlap.|",
        ),
        (
            "CLIENT TRACKING ON BCAST PREFIX x PREFIX ac PREFIX b PREFIX ab PREFIX a",
            "-ERR Prefix 'ac' overlaps with another provided prefix 'a'. Prefixes for a single \
             client must not overlap.|",
        ),
        (
            "CLIENT CACHING YES",
            "-ERR CLIENT CACHING can be called only when the client is in tracking mode with \
             OPTIN or OPTOUT mode enabled|",
        ),
        ("CLIENT GETREDIR", ":-1|"),
        ("CLIENT TRACKING OFF BCAST OPTIN", "+OK|"),
        ("CLIENT TRACKING OFF PREFIX a", "+OK|"),
    ];
    let mut fixture = Fixture::new();
    fixture.check(&cases);
    assert_eq!(fixture.session.take_tracking_change(), None);
}

#[test]
fn modes_change_only_through_off() {
    let mut fixture = Fixture::new();
    let bcast = "-ERR You can't switch BCAST mode on/off before disabling tracking for this \
                 client, and then re-enabling it with a different mode.|";
    let option = "-ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this \
                  client, and then re-enabling it with a different mode.|";
    fixture.check(&[
        ("CLIENT TRACKING ON", "+OK|"),
        ("CLIENT GETREDIR", ":0|"),
        ("CLIENT TRACKING ON BCAST", bcast),
        ("CLIENT TRACKING ON OPTIN", "+OK|"),
        ("CLIENT TRACKING ON OPTOUT", option),
    ]);
    assert_eq!(flags(&mut fixture), "on optin redirect :0 prefixes ");
    fixture.check(&[("CLIENT TRACKING ON NOLOOP", "+OK|")]);
    assert_eq!(flags(&mut fixture), "on noloop redirect :0 prefixes ");
    fixture.check(&[
        ("CLIENT TRACKING OFF", "+OK|"),
        ("CLIENT TRACKING ON BCAST PREFIX b PREFIX a", "+OK|"),
        ("CLIENT TRACKING ON", bcast),
        ("CLIENT TRACKING ON BCAST PREFIX c", "+OK|"),
        (
            "CLIENT TRACKING ON BCAST PREFIX abc",
            "-ERR Prefix 'abc' overlaps with an existing prefix 'a'. Prefixes for a single client \
             must not overlap.|",
        ),
    ]);
    assert_eq!(flags(&mut fixture), "on bcast redirect :0 prefixes a b c ");
}

#[test]
fn caching_is_for_the_next_command() {
    let mut fixture = Fixture::new();
    let of_optin = "-ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.|";
    let of_optout =
        "-ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.|";
    fixture.check(&[
        ("CLIENT TRACKING ON", "+OK|"),
        ("CLIENT CACHING YES", of_optin),
        ("CLIENT CACHING NO", of_optout),
    ]);
    assert!(fixture.session.tracks_next());
    fixture
        .check(&[("CLIENT TRACKING ON OPTIN", "+OK|"), ("CLIENT CACHING x", "-ERR syntax error|")]);
    assert!(!fixture.session.tracks_next());
    fixture.check(&[("CLIENT CACHING NO", of_optout), ("CLIENT CACHING YES", "+OK|")]);
    assert_eq!(flags(&mut fixture), "on optin caching-yes redirect :0 prefixes ");
    fixture.session.end_caching(b"Client");
    assert!(fixture.session.tracks_next());
    fixture.session.end_caching(b"get");
    assert!(!fixture.session.tracks_next());
    // CACHING before MULTI applies to the whole transaction.
    fixture.check(&[("CLIENT CACHING YES", "+OK|")]);
    let user = Arc::clone(&fixture.session.user);
    fixture.session.transaction = Some(Box::new(Transaction::new(0, user)));
    fixture.session.end_caching(b"multi");
    fixture.session.end_caching(b"get");
    assert!(fixture.session.tracks_next());
    fixture.session.transaction = None;
    fixture.session.end_caching(b"exec");
    assert!(!fixture.session.tracks_next());
    fixture.check(&[
        ("CLIENT TRACKING OFF", "+OK|"),
        ("CLIENT TRACKING ON OPTOUT", "+OK|"),
        ("CLIENT CACHING YES", of_optin),
    ]);
    assert!(fixture.session.tracks_next());
    fixture.check(&[("CLIENT CACHING NO", "+OK|")]);
    assert_eq!(flags(&mut fixture), "on optout caching-no redirect :0 prefixes ");
    assert!(!fixture.session.tracks_next());
}

#[test]
fn a_redirect_needs_its_target_and_reports_its_loss() {
    let mut fixture = Fixture::new();
    let none = "-ERR The client ID you want redirect to does not exist|";
    assert_eq!(redirect(&mut fixture, "CLIENT TRACKING ON REDIRECT 5", None), none);
    // This option is checked before those that follow it.
    assert_eq!(redirect(&mut fixture, "CLIENT TRACKING ON REDIRECT 5 x", None), none);
    let twice = "CLIENT TRACKING ON REDIRECT 5 REDIRECT 5";
    let single = "-ERR A client can only redirect to a single other client|";
    assert_eq!(redirect(&mut fixture, twice, Some(TARGET)), single);
    let wrong = "CLIENT TRACKING x REDIRECT 5";
    assert_eq!(redirect(&mut fixture, wrong, Some(TARGET)), "-ERR syntax error|");
    assert_eq!(fixture.session.take_tracking_change(), None);
    let right = "CLIENT TRACKING ON REDIRECT 5 NOLOOP";
    assert_eq!(redirect(&mut fixture, right, Some(TARGET)), "+OK|");
    let terms = Terms {
        session: 7,
        is_noloop: true,
        prefixes: None,
        adds_prefixes: false,
        target: Some(TARGET),
    };
    assert_eq!(fixture.session.take_tracking_change(), Some(Some(terms)));
    assert_eq!(fixture.send("CLIENT GETREDIR"), ":5|");
    let mut reported = Reply::new(Protocol::Resp2);
    fixture.session.break_redirect(&mut reported);
    assert_eq!(shown(&reported), "");
    fixture.session.protocol = Protocol::Resp3;
    let mut reported = Reply::new(Protocol::Resp3);
    fixture.session.break_redirect(&mut reported);
    assert_eq!(shown(&reported), ">2|$21|tracking-redir-broken|:5|");
    fixture.session.protocol = Protocol::Resp2;
    assert_eq!(flags(&mut fixture), "on noloop broken_redirect redirect :5 prefixes ");
    assert_eq!(fixture.send("RESET"), "+RESET|");
    assert_eq!(fixture.session.take_tracking_change(), Some(None));
    assert_eq!(flags(&mut fixture), "off redirect :-1 prefixes ");
}

#[test]
fn client_list_flags_tracking_clients() {
    let mut fixture = Fixture::new();
    let line = |fixture: &Fixture| {
        let mut out = Vec::new();
        let buffers = Buffers { input: 0, input_free: 0, output: 0 };
        describe(&fixture.session, &buffers, 1000, &mut out);
        String::from_utf8(out).unwrap()
    };
    assert!(line(&fixture).contains(" flags=N ") && line(&fixture).contains(" redir=-1 "));
    fixture.check(&[("CLIENT TRACKING ON BCAST", "+OK|")]);
    assert!(line(&fixture).contains(" flags=tB ") && line(&fixture).contains(" redir=0 "));
    fixture.check(&[("CLIENT TRACKING OFF", "+OK|")]);
    assert_eq!(redirect(&mut fixture, "CLIENT TRACKING ON REDIRECT 5", Some(TARGET)), "+OK|");
    fixture.session.break_redirect(&mut Reply::default());
    assert!(line(&fixture).contains(" flags=tR ") && line(&fixture).contains(" redir=5 "));
}

#[test]
fn only_new_prefixes_are_reported_to_apply() {
    let mut fixture = Fixture::new();
    let mut reported = |lines: &[&str]| {
        for line in lines {
            assert_eq!(fixture.send(&format!("CLIENT TRACKING {line}")), "+OK|");
        }
        let terms = fixture.session.take_tracking_change().unwrap().unwrap();
        (terms.prefixes.unwrap().into_iter().flatten().collect::<Vec<u8>>(), terms.adds_prefixes)
    };
    assert_eq!(reported(&["ON BCAST PREFIX a", "ON BCAST PREFIX b"]), (b"ab".to_vec(), false));
    assert_eq!(reported(&["ON BCAST PREFIX c", "ON BCAST PREFIX d"]), (b"cd".to_vec(), true));
    assert_eq!(reported(&["OFF", "ON BCAST PREFIX e"]), (b"e".to_vec(), false));
}
