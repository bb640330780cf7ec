//! End-to-end tests of the binary: options, output and files.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use mayfly::client::{Client, Reply};
use serde_json::Value;

use crate::redis::Redis;

/// An empty folder in which the program runs.
pub struct Folder(pub PathBuf);

impl Folder {
    pub fn new(name: &str) -> Self {
        let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
        let _absent = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mayfly-loadgen"));
        command.args(line.split_whitespace()).current_dir(&self.0).env_remove("REDISCLI_AUTH");
        command
    }

    /// Checks the exit code, and returns all output.
    pub fn run(&self, line: &str, code: i32) -> String {
        let output = self.command(line).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).unwrap()
    }

    pub fn tests(&self, name: &str) -> Vec<Value> {
        let results: Value = serde_json::from_str(&self.read(name)).unwrap();
        results["tests"].as_array().unwrap().clone()
    }
}

/// A folder, a server, and the options that name the server.
pub fn start(name: &str) -> (Folder, Redis, String) {
    let redis = Redis::start("");
    let options = format!("-h {} -c 4", redis.address);
    (Folder::new(name), redis, options)
}

#[test]
fn mistakes_are_refused_before_any_load() {
    let (folder, redis, server) = start("mistakes");
    let cases = [
        ("-I", 2, "--duration"),
        ("-l --verify", 2, "--verify"),
        ("--data compress:0.5", 2, "from 1 to 100"),
        ("--speed 2", 2, "--replay"),
        ("--replay m.txt --speed 0", 2, "a factor"),
        ("--replay m.txt --rate 5", 2, "--rate"),
        ("--replay m.txt --dbnum 1", 1, "recorded databases"),
        ("--replay m.txt", 1, "m.txt: No such file"),
        (&format!("-u redis://{}", redis.address)[..], 2, "--host"),
        ("--cluster", 1, "cluster support disabled"),
        ("--cluster --wait 1", 2, "--wait"),
        ("--durration 1s", 2, "--duration"),
        ("-Z set a b", 2, "'-Z'"),
        ("--find-max-rate --slo p99<2", 2, "with a unit"),
        ("--json kept.json --html missing/a.html", 1, "cannot write missing/a.html"),
        ("--hgrm new.hgrm --json .", 1, "cannot write ."),
        ("--history missing/h.edn", 1, "cannot write missing/h.edn"),
    ];
    fs::write(folder.0.join("kept.json"), "earlier").unwrap();
    for (line, code, named) in cases {
        let said = folder.run(&format!("{server} {line}"), code);
        assert!(said.contains(named) && !said.contains("as a value"), "{line}: {said}");
    }
    assert!(folder.run("failover --html missing/a.html", 1).contains("cannot write"));
    assert_eq!(folder.read("kept.json"), "earlier");
    assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 1);
    let mut client = Client::connect(redis.address, Duration::from_secs(60)).unwrap();
    assert_eq!(client.call(&["DBSIZE"]).unwrap(), Reply::Integer(0));
    folder.run(&format!("{server} -n 10 incrby -q -2"), 0);
    assert_eq!(client.call(&["GET", "-q"]).unwrap(), Reply::Bulk(b"-20".to_vec()));
}

#[test]
fn a_closed_pipe_costs_no_report() {
    let (folder, _redis, server) = start("pipe");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = folder.command(&format!("{server} -t set,get -n 100 --json a.json"));
    command.stdout(writer.try_clone().unwrap()).stderr(writer);
    assert_eq!(command.status().unwrap().code(), Some(0));
    assert_eq!(folder.tests("a.json")[1]["ok"], 100);
}

#[test]
fn a_search_prints_a_line_a_rate_and_reports_its_answer() {
    let (folder, _redis, server) = start("search");
    let search = "-t get --find-max-rate --slo p99<20s --duration 200ms --warmup 10ms";
    let line = format!("{server} {search} --json a.json --html a.html");
    // On an overloaded machine no request may succeed in so short a time, which fails the run.
    let said = String::from_utf8(folder.command(&line).output().unwrap().stdout).unwrap();
    let tests = folder.tests("a.json");
    let kept = tests.iter().filter(|test| test["kept"] == true);
    let best = kept.filter_map(|test| test["load"]["rate"].as_f64()).reduce(f64::max);
    assert_eq!(tests[0]["search"]["max_rate"].as_f64(), best);
    let rate = best.map_or("at no rate".into(), |best| format!("up to {best:.0} requests/s"));
    let answer = format!("GET: p99<20s is kept {rate}");
    assert_eq!(said.lines().nth(1 + tests.len()), Some(&answer[..]), "{said}");
    assert!(folder.read("a.html").contains("\"max_rate\":"));
}

#[test]
fn each_command_of_a_mix_has_its_own_results() {
    let (folder, _redis, server) = start("mix");
    let mix = "--mix 3:PING --mix 1:TIME --mix 1:NOSUCH";
    let said = folder.run(&format!("{server} {mix} -P 8 --threads 2 -n 2000 --json a.json"), 0);
    assert!(said.lines().any(|line| line.ends_with("  TIME")), "{said}");
    let test = &folder.tests("a.json")[0];
    let each = |field: &str| [0, 1, 2].map(|at| test["operations"][at][field].as_u64().unwrap());
    let [ping, time, unknown] = each("ok");
    assert!(ping > 2 * time && time > 0 && unknown == 0, "{said}");
    assert_eq!(test["ok"], ping + time);
    assert_eq!(each("errors"), [0, 0, 2000 - ping - time]);
}

#[test]
fn two_runs_stand_side_by_side() {
    let (folder, _redis, server) = start("two-runs");
    folder.run(&format!("{server} -n 100 -t set,get --json a.json"), 0);
    folder.run(&format!("{server} -n 100 -t get,incr -P 2 --json b.json"), 0);
    folder.run(&format!("{server} -n 100 -t sadd --json c.json"), 0);
    let said = folder.run("compare a.json b.json --html both.html", 0);
    let words = said.split_whitespace().collect::<Vec<_>>().join(" ");
    let rate = |name, at: usize| folder.tests(name)[at]["rps"].as_f64().unwrap();
    let rates = format!("requests/s {:.0} {:.0}", rate("a.json", 1), rate("b.json", 0));
    for part in [&rates, "= GET =", "pipeline 1 2 +100.0 %", "In one run only: SET, INCR"] {
        assert!(words.contains(part), "{part}: {said}");
    }
    assert!(folder.run("compare a.json c.json", 1).contains("no test in common"));
    assert!(folder.run("compare a.json both.html", 1).contains("is not a results file"));
    assert!(folder.run("compare a.json d.json", 1).contains("cannot read d.json"));
}

#[test]
fn only_lookups_count_toward_the_hit_rate() {
    let (folder, _redis, server) = start("hit-rate");
    let run = |commands: &[&str]| {
        let operation = |it| format!("[[operations]]\nweight = 1\ncommand = '{it}'\n");
        let operations: Vec<_> = commands.iter().map(operation).collect();
        fs::write(folder.0.join("w.toml"), format!("name = 'w'\n{}", operations.concat())).unwrap();
        folder.run(&format!("{server} -n 300 -P 4 --threads 2 --workload w.toml --json a.json"), 0)
    };
    for commands in [&["SET a b", "GET none"][..], &["INCR n", "RPOP none"], &["GET none"]] {
        let said = run(commands);
        assert!(said.contains("(hit rate 0.00 %)"), "{said}");
    }
    let said = run(&["get a", "HGET none field", "SET a b", "SET a b NX"]);
    let test = folder.tests("a.json").remove(0);
    let [hits, misses] = [0, 1].map(|at| test["operations"][at]["ok"].as_f64().unwrap());
    assert!(
        said.contains(&format!("(hit rate {:.2} %)", hits / (hits + misses) * 100.0)),
        "{said}"
    );
}

#[test]
fn a_ratio_mixes_sets_and_gets_and_their_bytes_are_counted() {
    let (folder, _redis, server) = start("ratio");
    let line = format!("{server} --ratio 1:4 -r 10 --fill -d 1kb -n 1k --threads 2 --dbnum 1");
    let said = folder.run(&format!("{line} --json a.json"), 0);
    assert!(said.contains("B/s sent, "), "{said}");
    let test = folder.tests("a.json").remove(0);
    let [sets, gets] = [0, 1].map(|at| test["operations"][at]["ok"].as_u64().unwrap());
    assert!(sets + gets == 1000 && (100..300).contains(&sets), "{sets} and {gets}");
    let bytes = |key: &str| {
        let rate = test["bytes_per_second"][key].as_f64().unwrap();
        (rate * test["seconds"].as_f64().unwrap()).round() as u64
    };
    // The encoded sizes of a command with its key, of a value, and of OK.
    let (command, value, ok) = (36, 1033, 5);
    assert_eq!(bytes("sent"), 1000 * command + sets * value);
    assert_eq!(bytes("received"), sets * ok + gets * value);

    assert!(!folder.run(&format!("{server} --ratio 0:1 -n 10 -q"), 0).contains("SET"));
    for ratio in ["0:0", "1", "1:x", "1:2:3", "1:1000001", "1:1 -t get", "1:1 --cache zipf"] {
        assert!(folder.run(&format!("{server} --ratio {ratio}"), 2).contains("SET:GET"));
    }
}
