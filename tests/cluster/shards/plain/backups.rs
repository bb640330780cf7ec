//! Backups of whole databases.

use support::process::{binary, run_tool};
use support::scratch::Scratch;

use super::{check, client, start};

#[test]
fn a_flush_after_a_move_is_noticed_and_undone_from_the_old_shards_file() {
    let (shards, folder) = (start(2, 1, ""), Scratch::folder("backups"));
    let tool = |line: String, shard: usize| {
        run_tool(&binary(), &format!("{line} -t 30 -p {}", shards.ports(shard)[0]))
    };
    let succeeds = |line: String, shard| {
        let (is_done, text) = tool(line, shard);
        assert!(is_done, "{text}");
    };
    let name = support::shards::Shards::name;
    succeeds(format!("shard move 2 {} --yes", name(1)), 0);
    let client = &mut client(&shards, 0);
    let pairs = String::from_iter((0..200).map(|key| format!(" {key} v")));
    check(client, &format!("SELECT 2; MSET{pairs}"), "OK OK");
    succeeds(format!("backup {folder} --own-shard"), 1);
    let files = std::fs::read_dir(&folder).unwrap().map(|it| it.unwrap().path());
    let old = files.into_iter().find(|it| it.extension().is_some_and(|it| it == "rdb")).unwrap();
    succeeds(format!("shard move 2 {} --yes", name(0)), 0);
    check(client, "FLUSHDB; SET new 1", "OK OK");
    succeeds(format!("backup {folder}"), 0);
    let (is_done, text) = tool(format!("restore {folder} --yes"), 0);
    assert!(!is_done && text.contains("--at"), "{text}");
    succeeds(format!("restore {} --from-database 2 --to-database 3 --yes", old.display()), 0);
    check(client, "DBSIZE; SELECT 3; DBSIZE", "1 OK 200");
}

#[test]
fn the_suggested_time_precedes_the_flush_on_a_shard_that_has_only_a_cache() {
    let shards = start(2, 1, "--maxmemory-policy allkeys-lru --noeviction-databases 2");
    let tool = |line: String| run_tool(&binary(), &format!("{line} -p {}", shards.ports(0)[0]));
    let client = &mut client(&shards, 0);
    let pairs = String::from_iter((0..300).map(|key| format!(" {key} v")));
    // After FLUSHDB, the other shard's newer file is still the best one.
    for (flush, value) in [("FLUSHALL", "old"), ("FLUSHDB", "new")] {
        let folder = Scratch::folder("backups");
        check(
            client,
            &format!("SELECT 0; MSET b old{pairs}; SELECT 2; MSET{pairs}"),
            "OK OK OK OK",
        );
        assert!(tool(format!("backup {folder}")).0);
        check(client, &format!("{flush}; SELECT 0; SET b new"), "OK OK OK");
        for port in [0, 1].map(|it| shards.ports(it)[0]) {
            assert!(run_tool(&binary(), &format!("backup {folder} --own-shard -p {port}")).0);
        }
        let advice = tool(format!("restore {folder} --yes")).1;
        let time = advice.split("--at ").nth(1).unwrap().split(' ').next().unwrap();
        assert!(tool(format!("restore {folder} --yes --at {time}")).0);
        check(client, "GET b; DBSIZE; SELECT 2; DBSIZE", &format!("{value} 301 OK 300"));
    }
}
