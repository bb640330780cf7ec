//! `noeviction-databases` and `maxmemory-databases`.

use std::fs;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout};
use crate::data::backup::{Folder, cut_power, send};
use crate::data::snapshot::check_same_digests;
use crate::process::{binary, run_tool};
use crate::wait::{self, LONG};

/// Writes values of 2 KB. Returns how many were accepted.
fn fill(client: &mut Client, database: u8, count: usize) -> usize {
    send(client, &[&format!("SELECT {database}")]);
    let lines: Vec<_> = (0..count).map(|key| format!("SETRANGE k{key} 1999 x")).collect();
    client.pipeline(&lines).unwrap().iter().filter(|it| **it == Value::Integer(2000)).count()
}

fn stat(client: &mut Client, database: u8, name: &str) -> usize {
    let line = client.info(&format!("database{database}")).unwrap();
    line.split(',').find_map(|it| it.strip_prefix(name)?.strip_prefix('=')?.parse().ok()).unwrap()
}

fn setting(client: &mut Client, name: &str) -> String {
    client.call(&format!("CONFIG GET {name}")).elements()[1].text()
}

fn status(cluster: &Cluster) -> String {
    run_tool(&binary(), &format!("status --json -p {}", cluster[0].port)).1
}

#[test]
fn a_cache_evicts_around_a_protected_database_also_under_a_leader_that_joined_later() {
    let options = "--maxmemory 1mb --maxmemory-policy allkeys-adaptive --noeviction-databases 3,0";
    let mut cluster = Cluster::start_with(Layout::Folded, options);
    let mut client = cluster.client(1);
    wait::until("the option", LONG, || client.info("database3"));
    send(&mut client, &["CONFIG SET maxmemory-databases 2:100Ki"]);
    assert_eq!((fill(&mut client, 0, 100), fill(&mut client, 2, 200)), (100, 200));
    wait::until_true("its limit", LONG, || stat(&mut client, 2, "bytes") <= 100 << 10);
    send(&mut cluster.client(cluster.leader()), &["RAFT.DEBUG COMPACT"]);
    cluster.add("");
    cluster.wait_until_ready();
    cluster.make_leader(3);
    assert_eq!(setting(&mut cluster.client(3), "noeviction-databases"), "0 3");
    assert_eq!(fill(&mut client, 1, 2000), 2000);
    wait::until_true("maxmemory", LONG, || client.number::<usize>("mem_logical") <= 1 << 20);
    assert!(stat(&mut client, 1, "evicted_keys") > 1500);
    send(&mut client, &["SELECT 0"]);
    assert_eq!(client.call("DBSIZE"), Value::Integer(100));
    client.call("MGET k1 k2 none");
    assert_eq!(["hits", "misses", "evicted_keys"].map(|it| stat(&mut client, 0, it)), [2, 1, 0]);
    check_same_digests(&cluster, &cluster.all());
    cluster.client(0).call("GET k1");
    let healthy = status(&cluster).replace([' ', '\n'], "");
    assert!(healthy.contains(r#""protected":true,"hits":3,"misses":1"#), "{healthy}");
    assert!(!healthy.contains("rejected") && !healthy.contains("conflict"), "{healthy}");
    assert_eq!(fill(&mut client, 0, 480), 480);
    send(&mut client, &["CONFIG SET maxmemory-databases 0:1k noeviction-databases 0"]);
    for text in ["Protected databases fill", "Database 0 uses", "say '0 3'"] {
        wait::until_true(text, LONG, || status(&cluster).contains(text));
    }
}

#[test]
fn the_settings_are_kept_in_files_and_backups_and_limit_a_restore() {
    let (folder, other) = (Folder::new(), Folder::new());
    let (file, policy) = (format!("{}/node.conf", other.0), "maxmemory-policy allkeys-lru\n");
    fs::write(&file, format!("{policy}noeviction-databases 2, 0\n")).unwrap();
    let mut cluster = Cluster::listed(1, &format!("{file} --load {}", folder.0)).started();
    let mut client = cluster.client(0);
    wait::until("the directive", LONG, || client.info("database2"));
    assert_eq!(fill(&mut client, 0, 200), 200);
    assert!(
        client.call("CONFIG SET maxmemory-databases 1mb").text().contains("<database>:<bytes>")
    );
    send(&mut client, &["CONFIG SET maxmemory-databases 0:100k,1:1m", "CONFIG REWRITE"]);
    assert!(fs::read_to_string(&file).unwrap().contains("-databases 0:100000 1:1000000\n"));
    let backup = folder.save(cluster[0].port, "");
    fs::write(&file, policy).unwrap();
    cut_power(&mut cluster);
    let mut client = cluster.client(0);
    client.wait_for_reply("DBSIZE", &Value::Integer(200));
    assert_eq!(setting(&mut client, "noeviction-databases"), "0 2");
    assert_eq!(fill(&mut client, 0, 1), 0);

    let arguments = format!("restore -p {} --yes --match k* {backup}", cluster[0].port);
    let restore = || run_tool(&binary(), &arguments);
    send(&mut client, &["SWAPDB 0 2"]);
    let (succeeded, output) = restore();
    assert!(!succeeded && output.contains("raise maxmemory-databases"), "{output}");
    send(&mut client, &["CONFIG SET maxmemory-databases 0:1mb maxmemory 600kb"]);
    let (succeeded, output) = restore();
    assert!(!succeeded && output.contains("raise the memory limit"), "{output}");
    send(&mut client, &["CONFIG SET noeviction-databases 0"]);
    let (succeeded, output) = restore();
    assert!(succeeded, "{output}");
}
