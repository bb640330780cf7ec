//! A cluster of x86-64 nodes and emulated arm64 nodes. Every node executes every write, so any
//! difference between the processors would make them diverge. Emulation shows nothing about memory
//! ordering.

use support::client::Value;
use support::cluster::{Cluster, check_same_digests, wait_until_applied};
use support::process::{binary, variable};
use support::samples::{data_calls, essence, replies};

const NATIVE: usize = 0;
const EMULATED: usize = 1;
const SPARE: usize = 2;

/// Where C leaves the result to the processor: conversions out of range, the sign of NaN, fused
/// multiply-add, shifts and the sign of `char`. `x` is each of [`NUMBERS`].
const EXPRESSIONS: &str = "x; -x; x % 0.1; 1 % x; x * 0.1 + 1; x ^ 0.5; 2 ^ x; x / x; \
    math.floor(x); math.fmod(x, 3); math.modf(x); math.frexp(x); math.ldexp(1, x); math.exp(x); \
    math.log(x); math.log10(x); math.sqrt(x); math.sin(x); math.tan(x); math.atan2(x, 3); \
    math.tanh(x); math.max(x, 1); tonumber(tostring(x)); tonumber('7', x); \
    math.randomseed(x) or math.random(); math.randomseed(1) or math.random(x); \
    string.format('%d %x %u', x, x, x); string.format('%c', x); string.format('%.17g %e', x, x); \
    string.sub('abc', x); string.byte('\\200\\1', x); string.char(x); ('\\200' < 'a') == (x < 0); \
    select(x, 1, 2); unpack({1, 2}, x, x); next({[x] = 1, [0.5] = 2, [2 ^ 40] = 3}); \
    bit.tobit(x); bit.tohex(x); bit.lshift(1, x); bit.arshift(x, 1); cjson.encode(x); \
    cmsgpack.pack(x); struct.pack('>i4', x); struct.pack('>I8', x); struct.pack('f', x); \
    redis.call('ECHO', x); redis.call('INCRBYFLOAT', 'f', x); redis.call('ZINCRBY', 'z', x, 'm')";

const NUMBERS: &str =
    "0/0, -(0/0), 1/0, -1/0, -1/(1/0), -1, 0.1, 33, 2^31, -2^31-1, 2^53+2, 2^63, -2^64, 5e-324";

fn emulator() -> String {
    variable("MAYFLY_ARM64").expect("this needs `tests/run long arm64`")
}

fn start() -> Cluster {
    let options = "--raft.election-timeout 8000 --raft.slow-leader-handover no \
                   --no-leader-timeout 60s --busy-reply-threshold 60000 --enable-debug-command yes";
    let mut cluster = Cluster::listed(3, options);
    cluster[EMULATED].program = emulator();
    let cluster = cluster.started();
    cluster.iter().for_each(|node| node.wait_for_level());
    cluster.make_leader(NATIVE);
    cluster
}

#[test]
fn every_sample_has_the_same_reply_and_effect() {
    let cluster = start();
    let mut clients = [NATIVE, EMULATED].map(|node| cluster.client(node));
    for call in data_calls() {
        let call = format!("FLUSHALL | {call}");
        let [native, emulated] =
            clients.each_mut().map(|it| Vec::from_iter(replies(it, &call).iter().map(essence)));
        assert_eq!(emulated, native, "{call}");
        check_same_digests(&cluster, &cluster.all());
    }
}

#[test]
fn lua_computes_the_same_numbers() {
    let cluster = start();
    let mut clients = [NATIVE, EMULATED].map(|node| cluster.client(node));
    for expression in EXPRESSIONS.split("; ") {
        // Each result is stored as text, and is also returned as it is.
        let script = format!(
            "redis.call('DEL', 'f', 'z', 'results')
             local results = {{}}
             for at, x in ipairs({{{NUMBERS}}}) do
                 results[at] = {{pcall(function() return {expression} end)}}
                 for _, it in ipairs(results[at]) do
                     redis.call('RPUSH', 'results', type(it) == 'table' and it.err or tostring(it))
                 end
             end
             return {{results, redis.call('LRANGE', 'results', 0, -1)}}"
        );
        let [native, emulated] =
            clients.each_mut().map(|it| it.call_argv(&[b"EVAL", script.as_bytes(), b"0"]));
        assert_eq!(native.elements().len(), 2, "{expression}: {native:?}");
        assert_eq!(emulated, native, "{expression}");
        check_same_digests(&cluster, &cluster.all());
    }
}

#[test]
fn each_processor_loads_the_snapshot_of_the_other() {
    let mut cluster = start();
    let mut client = cluster.client(NATIVE);
    for (number, call) in data_calls().iter().enumerate() {
        if !call.contains("flush") {
            replies(&mut client, &call.replace('@', &format!("@{number}")));
        }
    }
    assert!(matches!(client.call("DBSIZE"), Value::Integer(200..)));
    for (leader, program) in [(NATIVE, emulator()), (EMULATED, binary())] {
        cluster.make_leader(leader);
        cluster.fill(1);
        // A slow leader could miss a kill, and would then wait for four election timeouts.
        cluster[SPARE].stop();
        cluster[SPARE].program = program;
        cluster[SPARE].start();
        cluster.wait_until_complete();
        assert_eq!(
            (cluster.leader(), cluster[SPARE].number("raft_snapshots_received")),
            (leader, 1)
        );
        wait_until_applied(cluster.iter());
        check_same_digests(&cluster, &cluster.all());
    }
}
