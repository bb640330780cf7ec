//! Scales a cluster from 1 shard to 4 and back to 2 with `mayfly shard`, while leaders are killed
//! and `mayfly-loadgen --cluster --verify` runs. Fails if anything is lost, duplicated or stale.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use mayfly::shard::{SLOT_COUNT, SlotSet};
use rustix::process::Signal;
use serde_json::Value;

use super::sharded::{SETTLE_TIME, Sharded, endpoints, leader, state};
use super::{Options, data};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::process::{Guard, run_tool, wait_for};
use crate::scratch::Scratch;
use crate::server::{loadgen_binary, mayfly_binary, words};
use crate::table::Table;
use crate::watch::{alongside, pause};

/// How long the load continues after the last step, so that it reads what that step has moved.
const AFTERMATH: Duration = Duration::from_secs(1);

pub fn run(options: &Options) -> Result<Table> {
    let mut sharded = Sharded::start(1, 3)?;
    sharded.fill(options.keys)?;
    let scratch = Scratch::new().map_err(Error::Scratch)?;
    let results = scratch.path().join("load.json");
    let mut load = start_load(leader(&sharded.shards[0])?, options, &results)?;
    sharded.add(3)?;
    let mut table = Table::new(&[&format!("scaling, {} keys", options.keys), "result"]);
    for (command, owners) in [("add 2 3 4", 4), ("remove 1 3", 2)] {
        let start = Instant::now();
        let interrupted = scale(&mut sharded, command, options.kills)?;
        let sizes: Vec<usize> = sharded.settle()?.iter().map(SlotSet::len).collect();
        if sizes.iter().filter(|it| **it == usize::from(SLOT_COUNT) / owners).count() != owners {
            return Err(Error::Wrong(format!("after '{command}', the slots are {sizes:?}")));
        }
        let (seconds, kills) = (start.elapsed().as_secs_f64(), options.kills);
        let result =
            format!("{seconds:.1} s; {kills} leaders killed, {interrupted} in a migration");
        eprintln!("mayfly shard {command}: {result}");
        table.push(vec![format!("mayfly shard {command}"), result]);
    }
    pause(AFTERMATH)?;
    load.signal(Signal::TERM).map_err(|_| Error::Gone)?;
    wait_for("exit of mayfly-loadgen", SETTLE_TIME, || (!load.is_running()).then_some(()))?;
    let results = fs::read(&results).ok().and_then(|text| serde_json::from_slice(&text).ok());
    judge(&results.unwrap_or(Value::Null)["tests"][0])?.into_iter().for_each(|row| table.push(row));
    for (shard, slots) in sharded.shards.iter().zip(sharded.settle()?) {
        let ports = shard.ports();
        data::check(&ports, &slots, options.keys, 0)?;
    }
    table.push(vec!["keys on every node of their shard".to_owned(), options.keys.to_string()]);
    Ok(table)
}

/// Returns when the load has begun to write.
fn start_load(port: u16, options: &Options, results: &Path) -> Result<Guard> {
    let rate = options.rate;
    let line = format!("-p {port} --cluster --verify -P 4 --rate {rate} --duration 1h -q --json");
    let arguments = [words(&line), vec![results.display().to_string()]].concat();
    let load = Guard::start(&loadgen_binary()?, &arguments)?;
    let (mut client, keys) = (Client::connect(port)?, options.keys.to_string());
    let has_written = || client.call(&["DBSIZE"]).ok().filter(|size| *size != keys);
    wait_for("start of mayfly-loadgen", SETTLE_TIME, has_written)?;
    Ok(load)
}

/// Runs `mayfly shard`, and kills and replaces the leaders of its sources and targets in turn.
/// Returns how many were killed during a migration. Small migrations may end before all kills.
fn scale(sharded: &mut Sharded, command: &str, kills: u16) -> Result<u16> {
    let nodes = endpoints(&sharded.shards);
    let addresses: Vec<String> = nodes.iter().map(|it| format!("127.0.0.1:{}", it.port)).collect();
    let arguments = words(&format!("shard {command} --yes --address {}", addresses.join(",")));
    let (program, has_ended) = (mayfly_binary()?, AtomicBool::new(false));
    let tool = |_: &AtomicBool| {
        let printed = run_tool(&program, &arguments);
        has_ended.store(true, Ordering::Relaxed);
        printed
    };
    let (printed, interrupted) = alongside([tool], || {
        let mut interrupted = 0;
        for kill in 0..usize::from(kills) {
            let look = || match has_ended.load(Ordering::Relaxed) {
                true => Some(None),
                false => migrating(sharded).map(Some),
            };
            let sides = wait_for("start of a migration", SETTLE_TIME, look)?;
            interrupted += u16::from(sides.is_some());
            let victim = sides.map_or(kill % sharded.shards.len(), |sides| sides[kill % 2]);
            let shard = &mut sharded.shards[victim];
            let port = leader(shard)?;
            shard.kill(port)?;
            shard.launch(port)?;
            shard.wait_until_complete(SETTLE_TIME)?;
        }
        Ok::<_, Error>(interrupted)
    });
    let interrupted = interrupted?;
    printed.into_iter().try_for_each(|printed| printed.map(drop))?;
    sharded.shards.iter_mut().try_for_each(|shard| shard.check_alive())?;
    Ok(interrupted)
}

/// The indexes of the source and the target of a migration that is under way.
fn migrating(sharded: &Sharded) -> Option<[usize; 2]> {
    sharded.shards.iter().enumerate().find_map(|(target, shard)| {
        let receiver = state(shard.endpoints()[0].port)?;
        let job = receiver.incoming()?;
        // A copy that its source has abandoned stays for a while.
        let source = job.source.parse::<usize>().ok()? - 1;
        let sender = state(sharded.shards[source].endpoints()[0].port)?;
        sender.outgoing().iter().any(|it| it.id == job.id).then_some([source, target])
    })
}

/// The rows for the generator's results, unless they show a fault or prove nothing.
fn judge(test: &Value) -> Result<Vec<Vec<String>>> {
    let verified = &test["verified"];
    let is_clean = ["lost", "doubled", "stale_reads", "untold"].iter().all(|it| verified[it] == 0);
    let has_followed = test["redirects"]["moved"].as_u64() > Some(0);
    if !is_clean || !has_followed || test["interrupted"] != true || test["unanswered"] != 0 {
        let fields = ["verified", "redirects", "interrupted", "unanswered"];
        let fields = fields.map(|name| format!("{name}: {}", test[name]));
        return Err(Error::Wrong(format!("mayfly-loadgen reports {}", fields.join(", "))));
    }
    let rows = [
        ("successful requests", &test["ok"]),
        ("errors", &test["errors"]),
        ("MOVED followed", &test["redirects"]["moved"]),
        ("p99 latency, ms", &test["response_ms"]["p99"]),
        ("longest latency, ms", &test["response_ms"]["max"]),
        ("increments acknowledged", &verified["acknowledged"]),
        ("lost", &verified["lost"]),
        ("duplicated", &verified["doubled"]),
        ("stale reads", &verified["stale_reads"]),
    ];
    Ok(rows.map(|(name, value)| vec![name.to_owned(), value.to_string()]).to_vec())
}

#[test]
fn any_fault_or_missing_result_fails_the_run() {
    let clean = serde_json::json!({
        "verified": {"lost": 0, "doubled": 0, "stale_reads": 0, "untold": 0},
        "redirects": {"moved": 3}, "interrupted": true, "unanswered": 0,
    });
    assert!(judge(&clean).is_ok() && judge(&Value::Null).is_err());
    for field in ["lost", "doubled", "stale_reads", "untold"] {
        let mut test = clean.clone();
        test["verified"][field] = 1.into();
        assert!(judge(&test).is_err(), "{field}");
    }
}
