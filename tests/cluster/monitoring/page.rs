//! Watches the live page in a browser during a failover, a cache workload and an incident.

use std::process::Command;

use support::process::{binary, free_ports};
use support::scratch::Scratch;

use crate::browser::Browser;
use crate::fixtures::start;
use crate::http::poll_until;

pub fn await_true(browser: &mut Browser, expression: &str) {
    poll_until(expression, || (browser.evaluate(expression) == true).then_some(()));
}

pub fn await_text(browser: &mut Browser, selector: &str, phrase: &str) {
    await_true(
        browser,
        &format!("document.querySelector({selector:?}).innerText.includes({phrase:?})"),
    );
}

#[test]
fn the_page_shows_a_failover_as_it_happens() {
    let (mut cluster, ports) = start(3, "--http-password word");
    let browser = &mut Browser::start();
    let names: Vec<_> = cluster.nodes.iter().map(|it| format!("127.0.0.1:{}", it.port)).collect();
    let leader = cluster.leader();
    let (shown, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let origin = format!("127.0.0.1:{}/", ports[shown]);
    browser.open_on_phone(&format!("http://any:word@{origin}"));
    await_text(browser, "h1", "healthy");
    await_text(browser, "#totals", "3 of 3");
    for name in &names {
        await_text(browser, "#events", &format!("{name} started serving requests"));
    }
    await_true(browser, "document.querySelectorAll('#memory_bytes .curve').length == 3");
    cluster.client(other).call("SET key value");
    await_true(browser, "!!document.querySelector('#write_p99_micros .curve[d^=M]')");

    let id = cluster.nodes[leader].id();
    cluster.nodes[leader].kill();
    await_text(browser, ".member.gone", &names[leader]);
    await_text(browser, "#warnings", &format!("RAFT.NODE REMOVE {id}"));
    await_text(browser, "#answers", &format!("voter {id} is not connected"));
    poll_until("the new leader, on its card and among the events", || {
        let now = cluster.leader();
        let (name, term) = (&names[now], cluster.nodes[now].term());
        let card = browser.evaluate("document.querySelector('.member.leader h3').innerText");
        let events = browser.evaluate("document.querySelector('#events').innerText");
        let election = format!("{name} was elected leader for term {term}");
        (card == *name && events.as_str()?.contains(&election)).then_some(())
    });
    await_true(browser, "document.documentElement.scrollWidth <= 360");

    cluster.restart(leader, "--name <i>new</i>");
    await_text(browser, "#members", "<i>new</i>");
    cluster.nodes[shown].kill();
    await_text(browser, "#offline", "is not responding");
    assert!(browser.exceptions.is_empty(), "{:?}", browser.exceptions);
    let is_own = |url: &String| url.contains(&origin) || url.starts_with("data:");
    assert!(browser.requested.iter().all(is_own), "{:?}", browser.requested);
}

#[test]
fn the_page_shows_the_cache_and_hides_key_names_from_other_users() {
    let options = "--http-password word --maxmemory 4mb --maxmemory-policy allkeys-lfu";
    let (cluster, ports) = start(3, options);
    let mut client = cluster.client(1);
    let (hot, big) = ("<i>hot</i>", format!("big\x01{}", "g".repeat(500)));
    client.call(&format!("SET {hot} v"));
    client.call(&format!("SETRANGE {big} 20000 x"));
    client.pipeline(&vec![format!("GET {hot}"); 300]).unwrap();
    cluster.client(2).pipeline(&vec!["GET missing".to_owned(); 100]).unwrap();
    let browser = &mut Browser::start();
    let url = format!("http://ann:word@127.0.0.1:{}/", ports[0]);
    browser.open_on_phone(&url);
    await_text(browser, "#cache", "75%");
    await_text(browser, "#databases", "75%");
    await_text(browser, "#biggest", "key names are hidden");
    await_text(browser, "#prefixes", "key names are hidden");

    client.call("ACL SETUSER ann on >word +scan +select %R~*");
    await_text(browser, "#hottest tr:nth-child(2)", hot);
    await_text(browser, "#biggest tr:nth-child(2)", "big\\x01ggg");
    await_text(browser, "#biggest tr:nth-child(2)", "g…g");
    await_text(browser, "#prefixes", hot);
    await_true(browser, "document.documentElement.scrollWidth <= 360");
    client.call("ACL DELUSER ann");
    await_text(browser, "#hottest", "key names are hidden");

    for number in 0..60 {
        client.call(&format!("SETRANGE filler:{number} 100000 x"));
    }
    await_true(
        browser,
        "parseInt(document.querySelector('#cache :nth-child(4) dd').innerText) > 0",
    );
    assert!(browser.exceptions.is_empty(), "{:?}", browser.exceptions);
}

#[test]
fn the_page_explains_an_incident_on_other_nodes() {
    let (mut cluster, ports) = start(3, "--http-password word");
    let [mut shop, mut admin] = [1, 2].map(|at| cluster.client(at));
    let browser = &mut Browser::start();
    let url = format!("http://ann:word@127.0.0.1:{}/", ports[0]);
    browser.open_on_phone(&url);
    await_text(browser, "#totals", "None");
    await_text(browser, "#clients", "Hidden");
    await_text(browser, "#slow", "Hidden");

    admin.call("ACL SETUSER ann on >word +scan +select %R~* +client|list +slowlog|get");
    admin.call("CONFIG SET slowlog-log-slower-than 0");
    shop.call("CLIENT SETNAME <b>shop</b>");
    for (selector, phrase) in [
        ("#hottest tr:nth-child(2)", "<i>hot</i>"),
        ("#clients tr:nth-child(2)", "<b>shop</b>"),
        ("#slow", "SET report"),
    ] {
        poll_until(phrase, || {
            shop.pipeline(&vec!["GET <i>hot</i>".to_owned(); 50]).unwrap();
            admin.call("SET report v");
            let text = browser.evaluate(&format!("document.querySelector({selector:?}).innerText"));
            text.as_str()?.contains(phrase).then_some(())
        });
    }
    await_true(browser, "!document.querySelector('#missing *, #imports *, #tools *')");
    await_true(browser, "document.documentElement.scrollWidth <= 360");

    let (folder, port) = (Scratch::folder("backups"), cluster.nodes[0].port.to_string());
    let backup = Command::new(binary()).args(["backup", &folder.0, "-p", &port]).output();
    assert!(backup.unwrap().status.success());
    await_text(browser, "#totals", "ago");
    let source = free_ports(1);
    admin.call(&format!("REPLICAOF 127.0.0.1 {source}"));
    cluster.nodes[1].kill();
    await_text(browser, "#imports", &format!("Importing from 127.0.0.1:{source}"));
    await_text(browser, "#missing", &cluster.nodes[1].port.to_string());
    assert!(browser.exceptions.is_empty(), "{:?}", browser.exceptions);
}
