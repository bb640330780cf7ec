//! The table by key prefix in `mayfly status --keys`, in INFO and on the HTTP port.

use serde_json::{Value, json};
use support::cluster::{Cluster, Layout};
use support::permit;
use support::process::free_ports;
use support::shards::Shards;

use crate::browser::Browser;
use crate::http::{await_status as await_http, poll_until};
use crate::page::await_text;
use crate::status::await_status;

#[test]
fn status_shows_what_fills_a_cache_to_users_who_may_list_its_keys() {
    let options = "--maxmemory 8mb --maxmemory-policy allkeys-lru --maxmemory-databases 2:1mb";
    let cluster = Cluster::start_with(Layout::Split, options);
    let (mut client, address) = (cluster.client(0), format!("127.0.0.1:{}", cluster[0].port));
    for number in 0..40 {
        client.call(&format!("SETRANGE user:{number}:cart 99999 x"));
    }
    client.call("SELECT 2");
    client.call("SETRANGE \x1b[2J 499999 x");
    client.call("EXPIRE \x1b[2J 1000");
    let phrases = ["OK: ", " of 8.00M (", "database 2: ", " of 1.00M", "not measured", "counted"];
    let text = await_status(&format!("{address} --keys"), 0, &phrases);
    let cells = |prefix: &str| {
        let line = text.lines().find(|line| line.ends_with(prefix)).expect(&text);
        let cells = Vec::from_iter(line.split_whitespace());
        [cells[0], cells[1], cells[4], cells[5]]
    };
    assert_eq!(cells(" user:*:cart"), ["0", "40", "100%", "0%"]);
    assert_eq!(cells(r" \x1b[2J")[..3], ["2", "1", "0%"]);
    assert!(!text.contains('\x1b'), "{text}");
    let plain =
        await_status(&address, 0, &[]) + &await_status(&format!("{address} --json"), 0, &[]);
    assert!(!plain.contains("prefix") && !plain.contains("cart"), "{plain}");
    assert!(!client.call("INFO everything").text().contains("cart"));

    client.call("ACL SETUSER ann on >word +info +scan +select ~user:*");
    let as_ann = format!("{address} --keys --user ann -a word");
    assert!(!await_status(&as_ann, 0, &["key names are hidden", " of 8.00M"]).contains("cart"));
    client.call("ACL SETUSER ann %R~*");
    await_status(&as_ann, 0, &["user:*:cart"]);
}

#[test]
fn the_largest_family_comes_first_and_new_keys_are_not_idle() {
    let options = "--maxmemory 20mb --maxmemory-policy allkeys-adaptive";
    let cluster = Cluster::start_many(1, Layout::Folded, options);
    let sections = Vec::from_iter(('a'..='p').map(|it| format!("{it}ection")));
    let commands = (0..1600).flat_map(|it| {
        let page = format!("SETRANGE page:/{}/{it} 1999 x", sections[it % 16]);
        [page, format!("SETRANGE session:{it} 299 x"), format!("SET café:{it} v")]
    });
    cluster.client(0).pipeline(&Vec::from_iter(commands)).unwrap();
    let phrases = ["Compression:        off", "Skipped as short", "* stands for any text"];
    let text = await_status(&format!("127.0.0.1:{} --keys", cluster[0].port), 0, &phrases);
    let rows = text.split_once("PREFIX\n").unwrap().1.lines().take_while(|it| !it.is_empty());
    let rows = Vec::from_iter(rows.map(|it| Vec::from_iter(it.split_whitespace())));
    assert_eq!([rows[0][1], rows[0][9]], ["1600", "page:/*"], "{text}");
    assert!(rows[1][9].ends_with("ection/*"), "{text}");
    assert!(rows.iter().any(|it| it[8..] == ["short", "café:*"]), "{text}");
    assert!(rows.iter().all(|it| it[5] == "0%"), "{text}");
}

#[test]
fn both_views_add_up_the_shards_and_name_one_that_is_missing() {
    let _permit = permit::heavy();
    let options = "--maxmemory 8mb --maxmemory-policy allkeys-adaptive";
    let (mut shards, port) = (Shards::plan(2, 1, options), free_ports(1));
    shards.start_next();
    shards.options = format!("{options} --http-port {port}");
    shards.start_next();
    shards.wait_until_ready();
    let mut client = shards.client();
    let mut write = || (0..100).for_each(|it| drop(client.call(&format!("SET <i>a</i>:{it} v"))));
    write();
    let arguments = format!("127.0.0.1:{} --keys", shards.ports(0)[0]);
    let parse = |text: String| serde_json::from_str::<Value>(&text).unwrap();
    let state = parse(await_status(&format!("{arguments} --json"), 0, &[]));
    let row = &state["prefixes"]["rows"][0];
    assert_eq!([&row["pattern"], &row["keys"]], [&json!("<i>a</i>:*"), &json!(100)]);
    assert_eq!(row["bytes"], state["data_bytes"]);
    assert_eq!(state["shards"][1]["status"]["cache"]["bound_bytes"], 8 << 20);
    let on_page = || parse(await_http(port, "/prefixes", 200));
    poll_until("the same row", || (on_page()["rows"][0] == *row).then_some(()));
    poll_until("a p99", || {
        write();
        let text = await_status(&arguments, 0, &["shard 1: not measured", "shard 2: writes "]);
        text.contains(" ms, reads ").then_some(())
    });

    let browser = &mut Browser::start();
    browser.call("Page.navigate", json!({"url": format!("http://127.0.0.1:{port}/")}));
    await_text(browser, "#prefixes tr:nth-child(2)", "<i>a</i>:*\t100%\t");
    await_text(browser, "#prefixes tr:nth-child(2)", "\t100\t0\t");
    await_text(browser, "#totals", "Fullest shard\n0");
    await_text(browser, "#cache", " of 8 MiB");
    shards.kill_shard(0);
    await_text(browser, "#prefixes", "Unavailable: shard 1: ");
    await_text(browser, "#prefixes", "<i>a</i>:*");
    shards.direct(shards.ports(1)[0]).call("ACL SETUSER default -scan");
    await_http(port, "/prefixes", 403);
    await_text(browser, "#prefixes", "key names are hidden");
    assert!(browser.exceptions.is_empty(), "{:?}", browser.exceptions);
}

#[test]
fn compression_saves_about_what_was_estimated() {
    let options = "--maxmemory 2mb --maxmemory-policy allkeys-adaptive";
    let cluster = Cluster::start_many(1, Layout::Folded, options);
    let mut client = cluster.client(0);
    for number in 0..450 {
        let items =
            (0..200).map(|item| format!("<li>item-{}</li>", number * item * 7919 % 100_003));
        client.call(&format!("SET page:{number} {}", String::from_iter(items)));
    }
    let arguments = format!("127.0.0.1:{} --keys --json", cluster[0].port);
    let ask = || {
        let state: Value = serde_json::from_str(&await_status(&arguments, 0, &[])).unwrap();
        ["bytes", "saved_bytes", "savable_bytes"].map(|it| state["prefixes"]["total"][it].as_u64())
    };
    let [Some(before), Some(0), Some(promised)] = ask() else { panic!("{:?}", ask()) };
    assert!(promised > before / 2, "{promised} of {before}");
    client.call("CONFIG SET compress-values yes");
    let [after, saved, _] = poll_until("compression", || Some(ask()).filter(|it| it[2] == Some(0)));
    for gain in [saved.unwrap(), before - after.unwrap()] {
        assert!(gain.abs_diff(promised) < promised / 5, "{gain} instead of {promised}");
    }
    let address = format!("127.0.0.1:{}", cluster[0].port);
    await_status(&address, 0, &["on; 450 values are compressed, which saves"]);
}
