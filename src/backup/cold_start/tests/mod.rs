//! The rules of the plan, the forecast and the rotation, one by one.

mod histories;
mod world;

use super::forecast::{Cluster, Risk, risk};
use super::mistakes::Mistakes;
use super::{
    Choice, File, Inventory, Placement, Plan, Site, Source, Starter, State, plan, rotation,
};
use crate::engine::export::rdb::backup::{Manifest, Mark, join};
use crate::engine::export::rdb::facts::{Database, ShardMap};
use crate::engine::state::flushes::{Flush, Flushes};
use crate::shard::SlotSet;

/// Each file is `minute:keys`, with further properties after more colons. It includes the flush
/// records of the previous file of its cluster. Between the words `old` and `new`, files have no
/// records.
fn folder(files: &str) -> Inventory {
    let (path, slots) = ("a,b=%2C".to_owned(), SlotSet::all());
    let mut folder = Inventory { source: Source::Folder, path, slots, ..Inventory::default() };
    let mut has_records = true;
    for word in files.split_whitespace() {
        match word {
            "old" | "new" => has_records = word == "new",
            "missing" => folder.source = Source::Missing,
            "locked" => folder.source = Source::Unreadable,
            "named" => folder.source = Source::File,
            "rescue" | "third" => folder.path = word.to_owned(),
            _ => {
                let new = file(word);
                let previous = folder.files.iter().rfind(|it| it.cluster == new.cluster);
                let mut flushes = previous.and_then(|it| it.flushes.clone()).unwrap_or_default();
                new.flushes.iter().flat_map(Flushes::all).for_each(|it| flushes.add(it.clone()));
                folder.files.push(File { flushes: has_records.then_some(flushes), ..new });
            }
        }
    }
    folder
}

fn file(text: &str) -> File {
    let parts: Vec<_> = text.split(':').collect();
    let [stamp, keys] = [0, 1].map(|at| parts[at].parse().unwrap());
    let mut file = File { stamp, time_ms: stamp * 60_000, keys, ..File::named(parts[0].into()) };
    file.created_ms = 1;
    file.databases.extend((keys > 0).then_some(Database { keys, ..Database::default() }));
    for property in &parts[2..] {
        if let Some((name, number)) = property.split_once('=') {
            describe(&mut file, name, number.parse().unwrap());
            continue;
        }
        match *property {
            "corrupt" => file.state = State::Corrupt,
            "locked" => file.state = State::Unreadable,
            "low" => file.slots = SlotSet::share(0, 2),
            "high" => file.slots = SlotSet::share(1, 2),
            "undo" => {
                file.time_ms = file.flushes.as_ref().unwrap().all()[0].time_ms;
                file.mark = Mark::Snapshot;
            }
            "new" => (file.cluster, file.created_ms) = (1, 2),
            "partly" => file.lineage.missing = SlotSet::share(1, 2),
            "restored" => (file.cluster, file.created_ms, file.was_restored) = (1, 2, true),
            mark => file.mark = Mark::named(mark),
        }
    }
    file
}

/// `from` is the minute of the backup that its cluster has loaded. `flush` and `flush1` are the
/// keys that database 0 or 1 has lost just before. `saved` is the minute of its modification, and
/// `began` that of its cluster's creation. It is minute 100000 now. Other names add a database.
fn describe(file: &mut File, name: &str, number: u64) {
    if name == "saved" {
        return *file = file.clone().seen_at(number * 60_000, 100_000 * 60_000);
    }
    if name == "began" {
        return (file.cluster, file.created_ms) = (number.into(), number * 60_000);
    }
    if name == "from" {
        (file.cluster, file.created_ms, file.was_restored) = (number.into(), 9 + number, true);
        (file.lineage.origin_ms, file.lineage.parent_ms) = (1, number * 60_000);
        return;
    }
    if let Some(database) = name.strip_prefix("flush") {
        let (database, time_ms) = (database.parse().unwrap_or(0), file.time_ms - 1);
        let flush = Flush { database, time_ms, index: time_ms, keys: number, ..Flush::default() };
        return file.flushes.get_or_insert_default().add(flush);
    }
    let (is_cache, volatile) = (name == "cache", if name == "ttl" { number } else { 0 });
    let first = Database { keys: file.keys, ..Database::default() };
    let second = Database { number: 1, keys: number, volatile, is_cache, ..first };
    file.databases = [first, second].into_iter().filter(|it| it.keys > 0).collect();
    file.keys += number;
}

/// What other nodes and the status command learn of an inventory.
fn published(inventory: &Inventory) -> Inventory {
    let fields = inventory.summary().fields();
    let received = Inventory::from_values(fields.iter().map(|it| it.1.as_str())).unwrap();
    assert_eq!(received, inventory.summary());
    received
}

fn sites(inventories: &[Inventory]) -> Vec<Site<'_>> {
    inventories
        .iter()
        .zip(["0", "1", "2"])
        .map(|(inventory, node)| Site { node, inventory })
        .collect()
}

#[test]
fn older_emptier_or_partial_data_is_never_loaded_silently() {
    for (folders, expected) in [
        (" | ", "empty"),
        ("1:9 | 2:9 | missing", "2 on 1"),
        ("2:9:locked | 2:9", "2 on 1"),
        ("1:9:locked 2:9", "2 on 0"),
        ("1:9 2:9:locked", "Unreadable"),
        ("1:9 | 2:9:locked", "Unreadable"),
        ("1:9 | locked", "Unreadable"),
        ("1:9 | 2:9:corrupt", "1 on 0 with a warning"),
        ("2:9:corrupt | ", "Nothing"),
        ("missing | ", "Nothing"),
        ("2:9 | named 1:9", "1 on 1 with a warning"),
        ("1:9 | named 2:9", "2 on 1"),
        ("1:9 2:9:last-copy", "2 on 0 with a warning"),
        ("1:900 2:3:flush=900 3:4", "3 on 0 with a warning"),
        ("1:900 | 2:3:flush=900", "2 on 1 with a warning"),
        ("1:900 2:3:flush=900 3:450", "3 on 0"),
        ("1:900 2:3:flush=900 3:4:from=2", "3 on 0"),
        ("1:900 2:3:flush=900 20000:4", "20000 on 0"),
        ("1:900 2:3 3:4", "3 on 0"),
        ("old 1:900 2:3 3:4", "3 on 0"),
        ("old 1:900 2:3:restored", "2 on 0"),
        ("1:900 | 2:3:new", "Emptier"),
        ("1:900 2:800:new", "2 on 0"),
        // A second cluster has briefly used the folder.
        ("50:9:began=1 9:9:began=5", "50 on 0"),
        ("50:9:began=1:saved=3 9:9:began=5", "Misdated"),
        ("50:9:began=1:saved=3 | 9:9:began=5", "Misdated"),
        ("50:9:began=40:saved=3 9:9:began=5:saved=9", "Misdated"),
        ("200000:9:began=190000:saved=200000 | 9:9:began=5:saved=9", "Misdated"),
        ("1:9 50:9:saved=3 9:9:from=1", "Misdated"),
        ("50:9:began=1:saved=3 9:9:began=5 60:9:began=5", "60 on 0"),
        ("9:9:began=5:saved=99 50:9:began=40:saved=98", "50 on 0"),
        ("1:9:saved=1 50:9:saved=2 200000:9:from=50:saved=3", "200000 on 0"),
        ("200000:9:began=1:saved=1 300000:9:began=250000:saved=1", "300000 on 0"),
        ("1:900:snapshot | 2:0:flush=900", "2 on 1 with a warning"),
        ("rescue 1:900 | 2:0", "Emptier"),
        ("rescue 1:9 | 2:9:flush=9 | 2:9:flush=9", "Emptier"),
        ("rescue 1:9:snapshot | rescue 1:9:snapshot | 2:0:flush=9", "Emptier"),
        ("rescue 1:9 | rescue 1:9 | 2:0:flush=9", "2 on 2 with a warning"),
        ("rescue 1:9 | 2:0:flush=9 | third", "Emptier"),
        ("rescue 1:9 | 2:0:flush=9 | third 1:9", "2 on 1 with a warning"),
        ("1:5 2:9:flush=9:undo", "2 on 0"),
        ("rescue 1:5:snapshot | 2:2", "2 on 1"),
        ("rescue 1:900:ttl=200 | 2:900", "2 on 1"),
        ("rescue 1:900 | 2:3:new", "Emptier"),
        ("1:9:cache=900 2:0:cache=900:flush=9", "2 on 0 with a warning"),
        ("old 1:9:cache=900 2:0:cache=900", "2 on 0"),
        ("1:9:cache=900 2:0:cache=900:new", "Emptier"),
        ("old 1:900:db=20 2:900:db=0", "2 on 0"),
        ("old 1:9:db=900 2:9:db=0:from=1", "2 on 0"),
        ("1:9:low 2:9:high 3:99:from=1:partly", "Emptier"),
        ("1:9:low 3:99:from=1:partly", "3 on 0"),
        ("1:900 2:400:low 3:0:high:new", "3 2 on 0"),
        ("1:9:low | 2:9:high", "Incomplete"),
        ("1:9:low 4:9:high | 2:9:low 3:9:high", "4 1 on 0 with a warning"),
        ("1:9:low 9:9:high | 4:9:low 5:9:high", "Incomplete"),
    ] {
        let inventories: Vec<_> = folders.split('|').map(|it| published(&folder(it))).collect();
        let outcome = match plan(&sites(&inventories), &Choice::Newest) {
            Plan::Empty => "empty".to_owned(),
            Plan::Wait(it) => format!("{it:?}").split([' ', '(']).next().unwrap().to_owned(),
            Plan::Load(it) => {
                let warning = if it.warnings().is_empty() { "" } else { " with a warning" };
                format!("{} on {}{warning}", it.names().join(" "), it.site.node)
            }
        };
        assert_eq!(outcome, expected, "{folders}");
    }
}

/// The files that are left if each one is followed by a rotation.
fn rotated(files: &str, keep: u32, interval_ms: Option<u64>) -> String {
    let mut inventory = folder("");
    for new in folder(files).files {
        inventory.files.push(new);
        let expired = rotation::expired(&inventory, keep, interval_ms);
        let expired: Vec<_> = expired.into_iter().cloned().collect();
        inventory.files.retain(|it| !expired.contains(it));
    }
    Vec::from_iter(inventory.files.iter().map(|it| it.name.as_str())).join(" ")
}

#[test]
fn rotation_keeps_the_last_backup_before_a_loss() {
    for (files, expected) in [
        ("1:900 2:800 3:900 4:700", "3 4"),
        ("1:900 2:900 3:0:flush=900 4:0 5:0", "2 4 5"),
        ("1:900 2:900:flush=900 3:900 4:900", "1 3 4"),
        ("1:900 2:900:flush=900 3:900 20000:900", "3 20000"),
        ("1:900 2:0:flush=900 3:0 20000:0", "1 3 20000"),
        ("1:900 2:5:flush=900 3:5:flush=5 4:5:flush=5 5:5:flush=5 6:5 7:5", "1 4 6 7"),
        ("1:9:db=9 2:0:db=99:flush=9 3:0:db=99:flush1=99 4:0:db=99:flush1=99 5:0:db=99", "1 3 4 5"),
        ("1:900 2:0:flush=900 3:0:from=2 4:0:from=2 5:0:from=2", "1 2 4 5"),
        ("1:900 2:900 3:0 4:0 5:0", "2 4 5"),
        ("1:900 2:0 3:5 4:0 5:0 6:0", "1 5 6"),
        ("1:900 2:50 20000:50 20001:0 20002:0 20003:0", "20000 20002 20003"),
        ("1:900 2:0 3:900 4:900 5:900", "4 5"),
        ("1:900 2:440:low 3:460:high 4:440:low 5:460:high", "2 3 4 5"),
        ("1:9:locked 2:9 3:9 4:9:corrupt 5:9", "1 3 4 5"),
        ("1:9 2:9 3:9:restored 4:9:restored", "2 3 4"),
        ("1:9 2:9:from=1 3:9:from=2 4:9:from=3", "3 4"),
        ("1:9 5:9:from=4 6:9:from=5", "5 6"),
        ("1:9 2:9 3:9:from=1 4:9:from=3 5:9:from=4 6:9:from=5", "2 3 5 6"),
        ("1:9:cache=900 2:0:cache=900 3:0:cache=900 4:0:cache=900", "1 3 4"),
        ("1:9:cache=900 2:9:cache=0 3:9:cache=0", "2 3"),
        ("1:9:ttl=900 2:9:ttl=0 3:9:ttl=0", "2 3"),
        ("1:900:db=2 2:900:db=0 3:900:db=0 4:900:db=0", "1 3 4"),
    ] {
        assert_eq!(rotated(files, 2, None), expected, "{files}");
    }
}

#[test]
fn backups_with_wrong_dates_do_not_displace_those_of_a_later_cluster() {
    for (files, expected) in [
        ("50:9:saved=2 51:9:saved=3 5:9:began=4 6:9:began=4 7:9:began=4", "50 51 6 7"),
        (
            "50:9:saved=2 51:0:flush=9:saved=3 5:9:began=4 6:0:began=4:flush=9 7:0:began=4 \
             8:0:began=4",
            "50 51 5 7 8",
        ),
        ("50:9:saved=2 51:9:saved=3 5:9:began=4 6:9:began=4 60:9:began=4 61:9:began=4", "51 60 61"),
    ] {
        assert_eq!(rotated(files, 2, None), expected, "{files}");
    }
}

#[test]
fn rotation_deletes_no_intact_backup_that_lacks_flush_records() {
    for (files, expected) in [
        ("old 1:900 2:0 3:900 4:900 5:900", "1 2 3 4 5"),
        ("old 1:0:ttl=900 2:0 new 3:0 4:0 5:0 20000:0", "1 2 5 20000"),
        ("old 1:900 new 2:900:from=1 3:900:from=1 4:900:from=1", "1 3 4"),
        ("old 1:9:corrupt 2:9 3:9", "2 3"),
    ] {
        assert_eq!(rotated(files, 2, None), expected, "{files}");
    }
}

#[test]
fn backups_within_one_interval_do_not_displace_those_of_earlier_ones() {
    for (files, expected) in [
        ("5:9 15:9 25:9 26:9 27:9 28:9", "5 15 28"),
        ("5:9 15:9 25:9 26:9 35:9", "15 26 35"),
        ("5:9 6:9 7:9 8:9", "6 7 8"),
        ("5:9 15:9 25:9 26:9:corrupt 27:9:low", "5 15 25 26 27"),
        ("5:9 15:9 25:9 26:0:flush=9 27:0", "5 15 25 27"),
    ] {
        assert_eq!(rotated(files, 3, Some(600_000)), expected, "{files}");
    }
}

#[test]
fn a_restore_is_advised_to_use_the_last_backup_before_each_flush() {
    for (files, database, expected) in [
        ("1:300:db=200 2:400:db=20 3:0:flush=400:flush1=20", None, "2 open"),
        ("old 1:300:db=200 2:400:db=20 3:0", None, ""),
        ("1:900 2:5:flush=900 3:0:flush=5", None, "2 open, 1 open"),
        ("1:5 2:9:flush=9:undo 3:0", None, "2 open"),
        ("1:900 2:900:flush=900", None, "1 refilled"),
        ("1:900:db=9 2:900:flush1=9", Some(0), ""),
        ("1:900 2:900:flush1=9", None, ""),
        ("1:900 2:3:new:flush=9", None, ""),
        ("1:900:ttl=200 2:0", None, ""),
        ("1:9:low 2:9:high 3:9:high 4:0:low:flush=9", None, "3 open"),
    ] {
        let inventory = folder(files);
        let undos = Mistakes::among(&inventory.files).undos(database).into_iter();
        let undos = undos
            .map(|it| format!("{} {}", it.until, if it.is_open { "open" } else { "refilled" }));
        assert_eq!(Vec::from_iter(undos).join(", "), expected, "{files}");
    }
}

#[test]
fn the_data_of_a_full_node_fits_only_into_one_as_large() {
    for limit in [64 << 20, 256 << 20, 8 << 30] {
        let mut inventory = folder("1:9");
        inventory.files[0].databases[0].bytes =
            crate::engine::base::pools::Pools::of(limit).data_max();
        let plan = inventory.plan(&Choice::Newest);
        let cluster = |memory_limit| Cluster {
            id: 0,
            created_seconds: 0,
            is_shard: false,
            saved_ms: None,
            interval_ms: 0,
            memory_limit,
        };
        assert!(risk(&plan, &cluster(limit)).is_none(), "{limit}");
        assert!(matches!(risk(&plan, &cluster(limit / 2)), Some(Risk::TooLarge { .. })));
    }
}

#[test]
fn a_manifest_of_version_0_5_is_read() {
    let expected = Manifest { time_ms: 5, keys: 7, slots: SlotSet::all(), ..Manifest::default() };
    assert_eq!(
        Manifest::decode(&join(["5", "7", "0", "0", "", "0", "0-16383", ""])),
        Some(expected)
    );
}

#[test]
fn flush_records_follow_the_fields_that_older_versions_read() {
    let old = Manifest { time_ms: 5, slots: SlotSet::all(), ..Manifest::default() };
    for flushes in [Some(Flushes::default()), file("1:0:flush=9").flushes] {
        let new = Manifest { flushes, ..old.clone() };
        assert!(new.encode().starts_with(&old.encode()));
        assert_eq!(Manifest::decode(&new.encode()), Some(new));
    }
    assert_eq!(Manifest::decode(&old.encode()), Some(old));
}

#[test]
fn a_whole_database_counts_in_full_for_the_shard_that_has_its_slot() {
    let mut inventory = folder("1:100:db=900");
    inventory.files[0].databases[1].slot = Some(32);
    for (half, keys) in [(0, 950), (1, 50)] {
        inventory.slots = SlotSet::share(half, 2);
        assert!(matches!(inventory.plan(&Choice::Newest), Plan::Load(it) if it.keys() == keys));
    }
}

#[test]
fn the_highest_epochs_of_the_last_cluster_decide_if_the_same_shards_start() {
    let placement = |time_ms, cluster, claims| {
        let map = ShardMap::decode("a b idle", claims).unwrap();
        Placement { time_ms, cluster, map, saved: Vec::new() }
    };
    let merged = Placement::merged(&[
        placement(1, 7, "b/9/0-16383"),
        placement(2, 8, "a/2/0-9;b/3/10-16383"),
        placement(3, 8, "a/2/0-99;b/2/100-16383"),
    ]);
    for (listed, expected) in
        [("a b", Some("0-9")), ("idle b a", Some("0-9")), ("a", None), ("a b new", None)]
    {
        let initial_shards = &Vec::from_iter(listed.split(' ').map(str::to_owned));
        let starter = Starter { name: "a", initial_shards, initial_slots: &SlotSet::all() };
        assert_eq!(merged.slots_for(starter), expected.map(|it| it.parse().unwrap()), "{listed}");
    }
}

#[test]
fn slots_may_return_while_only_their_old_shard_has_saved_them() {
    let initial_shards = &["a", "b"].map(String::from);
    for (files, expected) in
        [("1:9 2:9:low", SlotSet::share(1, 2)), ("1:9 2:9:low 3:9:high", SlotSet::default())]
    {
        let mut folder = folder(files);
        for (file, shard) in folder.files.iter_mut().zip(["a", "a", "b"]) {
            file.shard = shard.to_owned();
            file.map = ShardMap::decode("a b", "a/1/0-8191;b/2/8192-16383").unwrap();
        }
        let starter = Starter { name: "a", initial_shards, initial_slots: &SlotSet::all() };
        let folder = published(&folder.for_shard(starter, SlotSet::all()));
        let Plan::Load(load) = folder.plan(&Choice::Newest) else { panic!("{files}") };
        assert_eq!(load.departed("a"), expected, "{files}");
    }
}
