//! The backup of a full compressed cache crosses versions in both directions. Those of 0.8 have
//! only plain values, which need more than twice the cache's size.

use support::client::{Client, Value};
use support::rng::Rng;
use support::scratch::Scratch;
use support::wait::{self, LONG};

use crate::cluster::Node;
use crate::process::{binary, free_ports, run_tool};
use crate::releases;

const CACHE: &str = "--maxmemory 8mb --maxmemory-policy allkeys-lru";
const KEYS: u64 = 9000;

/// 2 kB, of which a dictionary has most.
fn value(number: u64) -> String {
    let digits = |seed, words| {
        let mut rng = Rng::new(seed);
        String::from_iter((0..words).map(|_| format!("{:016x}", rng.next())))
    };
    digits(number % 3, 80) + &digits(number + 3, 45)
}

fn start(program: &str, options: &str) -> Node {
    let options = format!("--layout folded --init-now {CACHE} {options}");
    let mut node = Node::plan(free_ports(1), &options);
    node.program = program.to_owned();
    node.start();
    node.wait_ready();
    if !options.contains("hold") {
        node.wait_for_level();
    }
    node
}

fn check_whole(client: &mut Client) {
    for keys in Vec::from_iter(0..KEYS).chunks(500) {
        let gets = Vec::from_iter(keys.iter().map(|key| format!("GET k{key}")));
        let expected = keys.iter().map(|key| Value::bulk(&value(*key)));
        assert!(client.pipeline(&gets).unwrap().into_iter().eq(expected), "from k{}", keys[0]);
    }
}

/// 0.8 starts a sweep only above three quarters of `maxmemory`. At 8 MiB that can leave a seventh
/// of the values plain, depending on when the last sweep began, and at 7 MiB less than a tenth.
fn finish_compression(client: &mut Client) {
    wait::until_true("room to shrink", LONG, || client.number::<u64>("used_memory") < 13 << 19);
    assert_eq!(client.call("CONFIG SET maxmemory 7mb"), Value::ok());
    wait::until_true("the sweep", LONG, || {
        client.number::<u64>("compressed_values") > KEYS / 10 * 9
    });
    assert_eq!(client.call("CONFIG SET maxmemory 8mb"), Value::ok());
}

#[track_caller]
fn tool(program: &str, line: &str, node: &Node) {
    let (succeeded, output) = run_tool(program, &format!("{line} -t 30 -p {}", node.port));
    assert!(succeeded, "{line}: {output}");
}

#[test]
fn a_full_compressed_cache_comes_over_whole_and_goes_back() {
    let Some(released) = releases::last() else { return };
    let (old, folder) = (start(&released, "--compress-values yes"), Scratch::folder("compressed"));
    let mut client = old.client();
    for keys in Vec::from_iter(0..KEYS).chunks(50) {
        let sets = Vec::from_iter(keys.iter().map(|key| format!("SET k{key} {}", value(*key))));
        client.pipeline(&sets).unwrap();
        client.wait_for("compression_is_behind", "0");
    }
    finish_compression(&mut client);
    check_whole(&mut client);
    tool(&released, &format!("backup {folder}"), &old);

    let loaded = start(&binary(), &format!("--load {folder}"));
    check_whole(&mut loaded.client());
    let new = start(&binary(), "");
    let (succeeded, output) = run_tool(&binary(), &format!("restore {folder} -p {}", new.port));
    assert!(!succeeded && output.contains("turn on compress-values"), "{output}");
    assert_eq!(new.client().call("CONFIG SET compress-values yes"), Value::ok());
    tool(&binary(), &format!("restore {folder}"), &new);
    check_whole(&mut new.client());

    let back = Scratch::folder("compressed-back");
    tool(&binary(), &format!("backup {back}"), &new);
    let returned = start(&released, &format!("--load {back}"));
    check_whole(&mut returned.client());
    let held = start(&binary(), &format!("--load {back} --raft.upgrade hold"));
    check_whole(&mut held.client());
}
