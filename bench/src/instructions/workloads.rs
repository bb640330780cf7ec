//! The fixed requests of each workload.

use crate::fill;

/// In a request, `#` stands for a 12-digit number below `keyspace`, `%` for a score, `@` for the
/// reply to `setup`, `$` for a value of 1 KiB, and `{}` for a JSON document of that size. Commands
/// that are separated by `; ` take turns.
pub struct Workload {
    pub name: &'static str,
    /// Sent once, unless it is empty.
    pub setup: &'static [&'static str],
    /// Sent for each number before the count starts. The default is `request`.
    pub fill: Option<&'static str>,
    /// A key whose DUMP replaces the reply to `setup` after the fill.
    pub dumped: Option<&'static str>,
    pub request: &'static str,
    pub keyspace: u64,
    /// The counted requests use numbers that `fill` has not used.
    pub grows: bool,
    /// Requests per batch. A batch must fit in one TCP segment on loopback, to arrive in one piece.
    pub pipeline: usize,
    pub requests: u64,
    /// Replication costs the same for every command, so most workloads do with one node.
    pub nodes: u16,
    /// The client is connected to a follower.
    pub is_forwarded: bool,
}

const LIMITER: &str = "local count = redis.call('INCR', KEYS[1])
    if count == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end
    return count";

const JSON: &str = "local job = cjson.decode(ARGV[1])
    local fields = 0
    for _ in pairs(job) do fields = fields + 1 end
    job.fields = fields
    redis.call('SET', KEYS[1], cjson.encode(job))
    return fields";

const JSON_REQUEST: &str =
    r#"EVALSHA @ 1 key:# {"id":4711,"name":"resize","tags":["a","b"],"retry":{"delay":2.5}}"#;

const PATTERNS: &str = "local user, host = string.match(ARGV[1], '^([%w.]+)@(.+)$')
    local parts = 0
    for _ in string.gmatch(host, '[^.]+') do parts = parts + 1 end
    return {string.gsub(user, '%.', '-'), parts, string.find(host, '.', 1, true)}";

const LIBRARY: &str = "#!lua name=limits
    redis.register_function('limit', function(keys, args)
        local count = redis.call('INCR', keys[1])
        if count == 1 then redis.call('EXPIRE', keys[1], args[1]) end
        return count
    end)";

const MASS_DELETION: &str = "for i = 1, 20000 do redis.call('SET', i, 1) end
    for i = 2, 20000 do redis.call('DEL', i) end";

const SET: &str = "SET key:# xxx";
const HSET: &str = "HSET myhash element:# xxx";
const HSETEX: &str = "HSETEX k EX 9000 FIELDS 1 element:# xxx";
const XADD: &str = "XADD k * user element:#";
const JSON_SET: &str = "JSON.SET key:# . {}";
/// Enough elements for the dense encoding.
const PFADD: &str = "PFADD k a# b# c# d# e# f# g# h#";
const ZADD: &str = "ZADD myzset % element:#";

pub const ALL: [Workload; 55] = [
    plain("set", SET),
    Workload { grows: true, ..plain("set-new", SET) },
    replicated("set-p16", SET, 16),
    replicated("set-1k", "SET key:# $", 16),
    replicated("set-p1", SET, 1),
    Workload { is_forwarded: true, ..replicated("set-forwarded", SET, 1) },
    Workload { fill: Some(SET), ..plain("get", "GET key:#") },
    Workload { fill: Some(SET), ..replicated("get-p1", "GET key:#", 1) },
    plain("incr", "INCR counter:#"),
    plain("throttle", "CL.THROTTLE counter:# 19 100 3600"),
    plain("hset", HSET),
    Workload { grows: true, ..plain("hset-new", HSET) },
    plain("zadd", ZADD),
    Workload { grows: true, ..plain("zadd-new", ZADD) },
    Workload { grows: true, ..plain("sadd-new", "SADD myset element:#") },
    plain("lpush", "LPUSH mylist xxx"),
    plain("xadd", "XADD mystream * myfield xxx"),
    small("json-set", JSON_SET, 16),
    Workload { fill: Some(JSON_SET), ..small("json-get", "JSON.GET key:#", 16) },
    Workload { setup: &["SCRIPT", "LOAD", LIMITER], ..small("script", "EVALSHA @ 1 key:# 60", 50) },
    Workload { setup: &["SCRIPT", "LOAD", JSON], ..small("cjson", JSON_REQUEST, 50) },
    Workload {
        setup: &["SCRIPT", "LOAD", PATTERNS],
        ..small("patterns", "EVALSHA @ 0 first.last@mail.example.test", 50)
    },
    Workload {
        setup: &["FUNCTION", "LOAD", LIBRARY],
        ..small("fcall", "FCALL limit 1 key:# 60", 50)
    },
    filled("scan", SET, "SCAN 0"),
    filled("randomkey", SET, "RANDOMKEY"),
    Workload { setup: &["EVAL", MASS_DELETION, "0"], ..small("randomkey-sparse", "RANDOMKEY", 50) },
    filled("keys", SET, "KEYS other*"),
    restore("restore-hash", "HSET k element:# xxx"),
    restore("restore-set", "SADD k element:#"),
    restore("restore-zset", "ZADD k % element:#"),
    restore("restore-intset", "SADD k %"),
    restore("restore-list", "RPUSH k a# b# c#"),
    restore("restore-ttls", HSETEX),
    restore("restore-stream", XADD),
    Workload { keyspace: 500, pipeline: 2, ..restore("restore-hash-500", "HSET k element:# xxx") },
    Workload { keyspace: 500, pipeline: 2, ..restore("restore-set-500", "SADD k element:#") },
    on_hundred("dump-list", "RPUSH k a# b# c#", "DUMP k"),
    on_hundred("dump-zset", "ZADD k % element:#", "DUMP k"),
    on_hundred("dump-ttls", HSETEX, "DUMP k"),
    on_hundred("dump-stream", XADD, "DUMP k"),
    on_hundred("httl", HSETEX, "HTTL k FIELDS 1 element:#"),
    on_hundred("intset-lookup", "SADD k %", "SMISMEMBER k % % % % % % % %"),
    on_hundred("sintercard", "SADD k %", "SINTERCARD 1 k"),
    on_hundred("intset-to-table", "SADD k % 1# 2#", "COPY k copy REPLACE; SADD copy text"),
    on_hundred("pfadd-sparse", PFADD, "PFADD k a#"),
    Workload { keyspace: 2000, ..filled("lrem", "RPUSH k element:#", "LREM k 1 element:#") },
    filled("pfcount", PFADD, "PFCOUNT k"),
    Workload {
        setup: &["EVAL", "for i = 1, 3000 do redis.call('PFADD', 'k', i) end", "0"],
        // More keys could collide in the cache of estimates, depending on their addresses.
        keyspace: 7,
        requests: 4000,
        ..filled("pfadd-pfcount", "PFMERGE k# k", "PFADD k# 1; PFCOUNT k#")
    },
    Workload { requests: 100, ..filled("pfmerge", PFADD, "PFMERGE union k") },
    bitmap("bitcount", "BITCOUNT k"),
    bitmap("bitop", "BITOP AND result k k"),
    bitmap("bitop-8", "BITOP OR result k k k k k k k k"),
    Workload { keyspace: 2, requests: 50, ..small("info", "INFO", 1) },
    Workload { keyspace: 2, requests: 50, ..small("command", "COMMAND", 1) },
    small("config-get", "CONFIG GET maxmemory", 50),
];

const fn filled(name: &'static str, fill: &'static str, request: &'static str) -> Workload {
    Workload { fill: Some(fill), requests: 1000, ..small(name, request, 50) }
}

/// The fill runs 100 times, which leaves most collections in their compact encoding.
const fn on_hundred(name: &'static str, fill: &'static str, request: &'static str) -> Workload {
    Workload { keyspace: 100, pipeline: 10, requests: 200, ..filled(name, fill, request) }
}

const fn restore(name: &'static str, fill: &'static str) -> Workload {
    Workload { dumped: Some("k"), ..on_hundred(name, fill, "RESTORE copy 0 @ REPLACE") }
}

/// The bitmap is large enough to be kept in chunks.
const fn bitmap(name: &'static str, request: &'static str) -> Workload {
    let setup = &["SETBIT", "k", "9999999", "1"];
    Workload { setup, keyspace: 5, requests: 20, ..small(name, request, 5) }
}

/// A workload that grows doubles its data, so it pays the amortized cost of resizing.
const fn plain(name: &'static str, request: &'static str) -> Workload {
    let (keyspace, requests) = (50_000, 50_000);
    Workload {
        name,
        setup: &[],
        fill: None,
        dumped: None,
        request,
        keyspace,
        grows: false,
        pipeline: 250,
        requests,
        nodes: 1,
        is_forwarded: false,
    }
}

const fn small(name: &'static str, request: &'static str, pipeline: usize) -> Workload {
    Workload { keyspace: 400, pipeline, requests: 2000, ..plain(name, request) }
}

/// It has enough batches that a heartbeat more or less does not matter.
const fn replicated(name: &'static str, request: &'static str, pipeline: usize) -> Workload {
    Workload { nodes: 3, requests: 1000 * pipeline as u64, ..small(name, request, pipeline) }
}

impl Workload {
    /// The arguments of the request at `position`. The first `keyspace` positions are the fill.
    pub fn arguments(&self, position: u64, setup_reply: &[u8]) -> Vec<Vec<u8>> {
        let is_fill = position < self.keyspace;
        let first = if self.grows && !is_fill { self.keyspace } else { 0 };
        // Multiplying by a prime visits each number once, in a scattered order.
        let scattered = position * 2_654_435_761;
        let expand = |argument: &str| match (argument, argument.strip_suffix('#')) {
            ("%", _) => (scattered % 1_000_003).to_string(),
            ("$", _) => "x".repeat(1024),
            ("{}", _) => fill::cart(position as u32, 15),
            (_, Some(prefix)) => format!("{prefix}{:012}", first + scattered % self.keyspace),
            _ => argument.to_owned(),
        };
        let expand = |it| if it == "@" { setup_reply.to_vec() } else { expand(it).into_bytes() };
        let commands = self.fill.filter(|_| is_fill).unwrap_or(self.request);
        let commands = Vec::from_iter(commands.split("; "));
        commands[position as usize % commands.len()].split(' ').map(expand).collect()
    }
}
