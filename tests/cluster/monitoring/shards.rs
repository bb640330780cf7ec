//! A sharded cluster in the status command, the metrics and the live page.

use serde_json::Value;
use support::permit;
use support::process::free_ports;
use support::shards::Shards;

use crate::browser::Browser;
use crate::http::{await_status as await_http, poll_until};
use crate::metrics::{check_with_promtool, scrape};
use crate::page::{await_text, await_true};
use crate::prometheus::DASHBOARD;
use crate::recovery::{follow_advice, paste};
use crate::status::await_status;

fn address(shards: &Shards, shard: usize) -> String {
    format!("127.0.0.1:{}", shards.shards[shard].nodes[0].port)
}

fn await_sample(port: u16, sample: &str) -> String {
    poll_until(sample, || Some(scrape(port)).filter(|text| text.lines().any(|it| it == sample)))
}

#[test]
fn any_node_reports_all_shards_and_a_lost_shard_fails_no_probe_of_another() {
    let _permit = permit::heavy();
    let (mut shards, port) = (Shards::start(2, 3), free_ports(1));
    shards.options = format!("--http-port {port}");
    shards.restart(0, 0);
    shards.wait_until_ready();
    let (first, second) = (address(&shards, 0), address(&shards, 1));
    shards.client().call(&format!("SET {} v", shards.key_in(0)));
    let phrases = [
        "OK: 2 of 2 shards with a leader, 6 of 6 members up, keys 1",
        "  0-8191\n",
        "  8192-16383\n",
        &first,
        "yes, one in each shard",
        "Back up with:       mayfly backup . -h",
    ];
    await_status(&second, 0, &phrases);
    let text = await_status(&format!("{second} --json"), 0, &[r#""keys":1"#]);
    let state: Value = serde_json::from_str(&text).unwrap();
    assert_eq!([&state["shard"], &state["shards"][0]["slot_ranges"]], ["2", "0-8191"]);
    assert_eq!(state["shards"][0]["status"]["keys"], 1);
    let metrics = await_sample(port, r#"mayfly_shard_slots_served{shard="1"} 8192"#);
    check_with_promtool(&metrics);
    let words = DASHBOARD.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    for name in words.filter(|word| word.starts_with("mayfly_shard")) {
        assert!(metrics.contains(&format!("\n{name}{{")), "the dashboard uses {name}");
    }

    let browser = &mut Browser::start();
    browser.open_on_phone(&format!("http://127.0.0.1:{}/", port));
    await_text(browser, "#totals", "6 of 6");
    await_text(browser, "#shards", &second);

    shards.shards[1].client(0).call("ACL SETUSER ann on");
    await_status(&first, 1, &["The users differ between shards: 1 versus 2."]);
    shards.shards[1].nodes[2].kill();
    await_status(&first, 1, &["Shard 2: Voter ", "not in shard 2 (", "yes in the other shards"]);
    await_text(browser, "#answers", "not in shard 2 (");
    shards.kill_shard(1);
    let lost = "Shard 2 is unreachable, so requests for its 8192 slots fail";
    await_status(&first, 2, &["CRITICAL: 1 of 2 shards", lost, &second]);
    await_sample(port, r#"mayfly_shard_reachable{other="2",shard="1"} 0"#);
    await_text(browser, ".shard.gone", "Shard 2");
    await_text(browser, "#warnings", lost);
    await_text(browser, "#answers", "not in shard 2 (no answer)");
    await_true(browser, "document.documentElement.scrollWidth <= 360");
    assert!(browser.exceptions.is_empty(), "{:?}", browser.exceptions);
    for path in ["/livez", "/readyz", "/rollz"] {
        await_http(port, path, 200);
    }
}

#[test]
fn the_advice_for_another_shard_acts_on_that_shard() {
    let _permit = permit::heavy();
    let cache = "--maxmemory 4mb --maxmemory-policy allkeys-lru";
    let (mut shards, port) = (Shards::start_with(2, 3, cache), free_ports(1));
    shards.options = format!("{cache} --http-port {port}");
    // Both shards keep their member 1, so a command for the wrong shard would find one.
    let other = shards.shards[0].iter().position(|it| it.id() != 1).unwrap();
    shards.restart(0, other);
    shards.wait_until_ready();
    let (first, keys) = (address(&shards, 0), [0, 1].map(|it| shards.key_in(it)));
    keys.iter().for_each(|key| drop(shards.client().call(&format!("SETRANGE {key} 2999999 x"))));
    let browser = &mut Browser::start();
    browser.open_on_phone(&format!("http://127.0.0.1:{port}/"));
    await_text(browser, "#totals", "Keys\n2");
    await_true(browser, "/Data\\n(2\\.\\d+|3(\\.\\d+)?) MiB of 4 MiB/.test(cache.innerText)");

    assert_eq!(shards.shards[1].client(0).call("FLUSHALL").text(), "OK");
    let text = await_status(&first, 0, &["; data was flushed", "shard 2: ", "to undo it"]);
    assert!(!text.contains("rebalance"), "{text}");
    await_status(&first, 0, &["undo the flush first"]);
    await_text(browser, "#flushes", "Shard 2: Flushed database 0");
    let undo = browser.evaluate("document.querySelector('#flushes .command').innerText");
    let output = paste(&format!("{} --yes", undo.as_str().unwrap()));
    assert!(output.contains("to shard '1': it has no record"), "{output}");
    assert!(!output.contains("has freed") && !output.contains("no file"), "{output}");
    await_status(&first, 0, &["keys 2\n"]);
    poll_until("the end of the caveat", || {
        (!await_status(&first, 0, &[]).contains("undo the flush first")).then_some(())
    });

    let victim = shards.shards[1].iter().position(|it| it.id() == 1).unwrap();
    shards.shards[1].nodes[victim].kill();
    follow_advice(&await_status(&first, 1, &["RAFT.NODE REMOVE"]), "gone for good");
    let survivor = &shards.shards[1].nodes[(victim + 1) % 3];
    poll_until("two voters", || (survivor.voters() == 2).then_some(()));
    assert_eq!(shards.shards[0].nodes[0].voters(), 3);
    assert!(browser.exceptions.is_empty(), "{:?}", browser.exceptions);
}

#[test]
fn a_failed_migration_is_reported_until_one_succeeds() {
    let port = free_ports(1);
    let mut shards = Shards::plan(2, 1, &format!("--http-port {port}"));
    shards.start_next();
    shards.options = String::new();
    shards.start_next();
    shards.wait_until_ready();
    let (mut source, mut target) = (shards.shards[0].client(0), shards.shards[1].client(0));
    assert_eq!(target.call("CONFIG SET maxmemory 2mb").text(), "OK");
    source.call(&format!("SETRANGE {} 4000000 x", shards.key_in(0)));
    let node = target.call("CLUSTER MYID").text();
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8191 NODE {node}");
    assert_eq!(source.call(&migrate).text(), "OK");
    let phrases = ["Shard 1: Moving 8192 slots to shard 2 failed", "lacks the memory"];
    await_status(&address(&shards, 1), 1, &phrases);
    await_sample(port, r#"mayfly_shard_migrations_failed_total{shard="1"} 1"#);

    target.call("CONFIG SET maxmemory 0");
    assert_eq!(source.call(&migrate).text(), "OK");
    await_sample(port, r#"mayfly_shard_migrations_succeeded_total{shard="1"} 1"#);
    await_status(&address(&shards, 0), 0, &["keys 1\n", "  0-16383\n"]);
}

/// The names of a process's threads, without the workers that the kernel adds for io_uring.
fn threads(pid: u32) -> Vec<String> {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
    names.filter(|name| !name.starts_with("iou-")).collect()
}

#[test]
fn more_shards_take_no_more_threads_on_either_runtime() {
    let _permit = permit::heavy();
    for io in ["auto", "epoll"] {
        let port = free_ports(1);
        let mut shards =
            Shards::plan(2, 1, &format!("--io {io} --http-port {port} --loglevel debug"));
        shards.start_next();
        shards.options = format!("--io {io}");
        shards.start_next();
        shards.wait_until_ready();
        let node = &shards.shards[0].nodes[0];
        let (pid, before) = (node.pid(), threads(node.pid()));
        let is_epoll = node.info("multiplexing_api").unwrap() == "epoll";
        let line = if is_epoll { "tasks run on tokio" } else { "tasks run on glommio" };
        assert!(node.log().contains(line), "{}", node.log());

        let [.., last] = [1; 3].map(|nodes| shards.add(nodes));
        let key = shards.key_in(0);
        let (mut source, mut target) = (shards.shards[0].client(0), shards.shards[last].client(0));
        source.call(&format!("SETRANGE {key} 4000000 x"));
        let id = target.call("CLUSTER MYID").text();
        source.call(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8191 NODE {id}"));
        poll_until("the live page finds the key in the last shard", || {
            let state: Value = serde_json::from_str(&await_http(port, "/status", 200)).unwrap();
            (state["shards"][last]["status"]["keys"] == 1).then_some(())
        });
        let after = threads(pid);
        assert!(after.len() <= before.len(), "{before:?} became {after:?}");
    }
}
