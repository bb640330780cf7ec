//! Uses the live page as a person does: copies a command, leaves the tab, and logs in.

use serde_json::{Value, json};

use crate::browser::Browser;
use crate::fixtures::start;
use crate::http::{await_status, get, poll_until};
use crate::page::{await_text, await_true};
use crate::recovery::paste;

fn press_tab(browser: &mut Browser) {
    for kind in ["rawKeyDown", "keyUp"] {
        let key = json!({"type": kind, "key": "Tab", "windowsVirtualKeyCode": 9});
        browser.call("Input.dispatchKeyEvent", key);
    }
}

#[test]
fn a_flush_is_undone_with_a_command_that_the_keyboard_has_selected() {
    let (cluster, ports) = start(1, "");
    let (mut client, browser) = (cluster.client(0), &mut Browser::start());
    browser.open_on_phone(&format!("http://127.0.0.1:{}/", ports[0]));
    await_text(browser, "h1", "healthy");
    client.call_argv(&[b"MSET", b"", b"nameless", b"order", b"7"]);
    await_text(browser, "#biggest", "(empty name)");
    client.call("FLUSHALL");
    await_text(browser, "h1", "Data was flushed");
    await_text(browser, "#flushes", "Flushed database 0 (2 keys");
    browser.call("Emulation.setFocusEmulationEnabled", json!({"enabled": true}));
    let selected = poll_until("the command in focus", || {
        press_tab(browser);
        Some(browser.evaluate("getSelection().toString()")).filter(|it| it != "")
    });

    // The notice's age changes, and a newer notice arrives above it.
    let before = browser.evaluate("document.querySelector('#flushes b').innerText");
    await_true(browser, &format!("document.querySelector('#flushes b').innerText != {before}"));
    for command in ["SELECT 1", "SET other v", "FLUSHDB", "SELECT 0"] {
        client.call(command);
    }
    await_text(browser, "#flushes > :first-child", "database 1");
    assert_eq!(browser.evaluate("getSelection().toString()"), selected);
    paste(&format!("{} --yes", selected.as_str().unwrap().trim()));
    assert_eq!(client.call("GET order").text(), "7");

    poll_until("the key table in focus", || {
        press_tab(browser);
        (browser.evaluate("document.activeElement.id") == "prefixes").then_some(())
    });
    await_true(browser, "scrollY > 740 && verdict.getBoundingClientRect().top == 0");
    await_true(browser, "document.documentElement.scrollWidth <= 360");
    assert!(browser.exceptions.is_empty(), "{:?}", browser.exceptions);
}

#[test]
fn the_title_of_a_background_tab_follows_the_health() {
    let (cluster, ports) = start(1, "");
    let browser = &mut Browser::start();
    browser.open_on_phone(&format!("http://127.0.0.1:{}/", ports[0]));
    await_true(browser, "document.title.includes('ok 1/1')");
    browser.evaluate("Object.defineProperty(document, 'hidden', {value: true}).hidden");
    cluster.client(0).call("CLIENT PAUSE 600000 WRITE");
    await_true(browser, "document.title.includes('warning 1/1')");
    let command = browser.evaluate("document.querySelector('#warnings .command').innerText");
    paste(command.as_str().unwrap());
    await_true(browser, "document.title.includes('ok 1/1')");
}

#[test]
fn an_acl_user_logs_in_with_a_password_of_their_own() {
    for (options, requirepass) in [("--http-password word", "other"), ("", "word")] {
        let (cluster, ports) = start(1, options);
        let mut client = cluster.client(0);
        client.call(&format!("CONFIG SET requirepass {requirepass}"));
        client.call(&format!("AUTH {requirepass}"));
        client.call("SET cart v");
        client.call("ACL SETUSER ann on >own +info +scan +select %R~*");
        let browser = &mut Browser::start();
        browser.open_on_phone(&format!("http://ann:own@127.0.0.1:{}/login", ports[0]));
        await_text(browser, "#biggest", "cart");
        // A browser asks for a user only after a refusal.
        let status = |path| get(ports[0], path, &["Authorization: Bearer word"]).unwrap().status;
        assert_eq!([status("/"), status("/login")], [200, 401]);
        client.call("ACL SETUSER ann -info");
        poll_until("a refusal", || {
            let as_ann = get(ports[0], "/status", &["Authorization: Basic YW5uOm93bg=="]);
            as_ann.filter(|it| it.status == 401)
        });
    }
}

#[test]
fn events_survive_the_replacement_of_all_members() {
    let (mut cluster, ports) = start(3, "");
    let events = |port| {
        let state: Value = serde_json::from_str(&await_status(port, "/status", 200)).unwrap();
        let texts = state["events"].as_array().unwrap().iter().map(|it| it["text"].to_string());
        Vec::from_iter(texts)
    };
    let started = format!("127.0.0.1:{} started serving requests", cluster[1].port);
    let count = |port| events(port).iter().filter(|it| it.contains(&started)).count();
    poll_until("the first start", || (count(ports[0]) == 1).then_some(()));
    for (at, port) in ports.iter().enumerate() {
        cluster.nodes[at].kill();
        cluster.restart(at, &format!("--http-port {port}"));
        cluster.wait_until_ready();
        let timeline = || cluster.client(at).call("INFO timeline").text();
        poll_until("the inherited events", || timeline().find("timeline_event1:-"));
    }
    poll_until("both starts, once each", || (count(ports[2]) == 2).then_some(()));
}
