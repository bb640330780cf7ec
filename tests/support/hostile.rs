//! Seeded requests that try to make a node crash, hang or run out of memory: ordinary commands
//! with extreme counts, repeated arguments and long names, alone, in transactions and in scripts.

use crate::differential::grammar::{self, Rule};
use crate::differential::words::Words;
use crate::rng::Rng;

pub type Command = Vec<Vec<u8>>;

/// Families that change the connection or the server, and could lock the test out.
const SKIPPED_FAMILIES: [&str; 5] =
    ["transactions", "users", "connections", "server", "subscriptions"];

/// Commands that the differential grammar lacks, and more of those that multiply their input.
const FURTHER: &str = "
== others
LOCK s consumer ms
UNLOCK s consumer
COMMAND ( DOCS | INFO ) { 'set' }
x30 ( SRANDMEMBER t | HRANDFIELD h | ZRANDMEMBER z ) count
x30 SORT ( l | t | z ) [ BY by ] { GET get } [ ALPHA ] [ STORE l ]
x30 COPY k k REPLACE
x30 XREAD STREAMS x '0'
";

#[rustfmt::skip]
const EXTREMES: [&str; 14] = [
    "-16000000", "-1000000", "1000000", "100000000", "536870911", "2147483647", "2147483648",
    "4294967295", "-2147483648", "9223372036854775807", "-9223372036854775807", "1e308", "0", "-1",
];

/// Statements for random scripts. `N` stands for an extreme number; `s` is a string, `t` a table.
const STATEMENTS: [&str; 22] = [
    "s = s .. s",
    "s = s:rep(N)",
    "s = s:sub(N, N)",
    "t = {unpack(t, N, N)}",
    "t = {t, t}",
    "t = {s:byte(1, N)}",
    "t[N] = s",
    "t[{}] = #t",
    "table.insert(t, N, s)",
    "s = table.concat(t, s, 1, N)",
    "table.sort(t, function(a, b) return true end)",
    "s = s:gsub('.', s)",
    "s:find(('a*'):rep(50) .. 'b')",
    "s = ('%99s%s'):format(s, tostring(t))",
    "s = cjson.encode(t)",
    "t = {cjson.decode(('['):rep(N))}",
    "s = cmsgpack.pack(t, t)",
    "s = struct.pack('c' .. N, s)",
    "loadstring(('('):rep(N))",
    "local function f() return 1 + f() end f()",
    "for key in pairs(t) do t[next(t)] = nil end",
    "coroutine.wrap(function() select(N, unpack(t)) end)()",
];

/// Builds a value of each type with `ARGV[1]` elements of `ARGV[2]` bytes, under the usual keys.
const FILL: &str = "local n, pad, k = tonumber(ARGV[1]), ('a'):rep(ARGV[2]), ARGV[3]
    redis.call('DEL', 'l' .. k, 'h' .. k, 't' .. k, 'z' .. k, 'x' .. k)
    redis.call('SET', 's' .. k, pad:rep(n)) redis.call('SET', 'b' .. k, pad)
    for i = 1, n do
        redis.call('RPUSH', 'l' .. k, i .. pad) redis.call('HSET', 'h' .. k, 'f' .. i, pad)
        redis.call('SADD', 't' .. k, i .. pad) redis.call('ZADD', 'z' .. k, i, i .. pad)
        redis.call('XADD', 'x' .. k, '*', 'f', pad)
    end
    redis.call('XGROUP', 'CREATE', 'x' .. k, 'group1', 0)";

pub struct Hostile {
    rng: Rng,
    rules: Vec<Rule>,
    /// Approximate size limit for one request and for one prepared value.
    request_bytes: u64,
}

impl Hostile {
    pub fn new(seed: u64, request_bytes: u64) -> Self {
        let families = grammar::read(&format!("{}{FURTHER}", grammar::TEXT)).unwrap();
        let families = families.into_iter().filter(|it| !SKIPPED_FAMILIES.contains(&&*it.name));
        let rules = families.flat_map(|family| family.rules).collect();
        Self { rng: Rng::new(seed), rules, request_bytes }
    }

    /// The commands of one request, to be sent as a pipeline. Each gets one reply, and none blocks.
    pub fn request(&mut self) -> Vec<Command> {
        match self.rng.below(40) {
            0 => vec![command(&["FLUSHALL"])],
            1..5 => vec![self.fill()],
            5..9 => vec![self.random_script()],
            9..17 => vec![self.looping_script()],
            17..25 => in_transaction(self.many_commands()),
            25..28 => self.many_commands().into_iter().flat_map(without_blocking).collect(),
            _ => without_blocking(self.command()),
        }
    }

    /// A number from 1 to `max`, each order of magnitude as likely as any other.
    fn magnitude(&mut self, max: u64) -> u64 {
        let bits = self.rng.below(u64::from(max.max(1).ilog2()) + 1);
        ((1 << bits) + self.rng.below(1 << bits)).min(max.max(1))
    }

    fn extreme(&mut self) -> &'static str {
        self.rng.pick(&EXTREMES).unwrap()
    }

    fn command(&mut self) -> Command {
        let total = self.rules.iter().map(|rule| rule.weight).sum();
        let mut at = self.rng.below(total);
        let is_drawn = |rule: &&Rule| at.checked_sub(rule.weight).map(|rest| at = rest).is_none();
        let rule = self.rules.iter().find(is_drawn).unwrap();
        let none = [b"none".to_vec()];
        let mut words =
            rule.draw(&mut Words { rng: &mut self.rng, payloads: &none, libraries: &none });
        for _ in 0..self.rng.below(4) {
            self.distort(&mut words);
        }
        words
    }

    fn distort(&mut self, words: &mut Command) {
        let room = self.request_bytes.saturating_sub(size(words));
        if words.len() < 2 {
            return;
        }
        let at = 1 + self.rng.below(words.len() as u64 - 1) as usize;
        let is_number =
            |word: &[u8]| str::from_utf8(word).is_ok_and(|it| it.parse::<f64>().is_ok());
        match self.rng.below(4) {
            0 | 1 => {
                let number = (at..words.len()).find(|at| is_number(&words[*at])).unwrap_or(at);
                words[number] = self.extreme().into();
            }
            2 => {
                let len = self.magnitude(room) as usize;
                words[at] = words[at].iter().copied().cycle().take(len).collect();
            }
            _ => {
                let end = (at + 1 + self.rng.below(2) as usize).min(words.len());
                let repeated = words[at..end].to_vec();
                let times = self.magnitude(room / size(&repeated)) as usize;
                words.splice(at..at, (0..times).flat_map(|_| repeated.clone()));
                // Keeps a preceding count of keys or fields consistent.
                let is_count = |word: &&mut Vec<u8>| matches!(word[..], [b'1'..=b'4']);
                if let Some(count) = words[1..at].iter_mut().rfind(is_count) {
                    *count = (usize::from(count[0] - b'0') + times).to_string().into();
                }
            }
        }
    }

    /// One command many times over, on the same key or on a new key each time.
    fn many_commands(&mut self) -> Vec<Command> {
        let words = self.command();
        let times = self.magnitude((self.request_bytes / size(&words)).min(20_000));
        let varied = self.rng.below(3) as usize;
        let copy = |number: u64| {
            let mut words = words.clone();
            if let Some(word) = words.get_mut(varied).filter(|_| varied > 0) {
                word.extend(number.to_string().bytes());
            }
            words
        };
        (0..times).map(copy).collect()
    }

    fn fill(&mut self) -> Command {
        let count = self.magnitude(self.request_bytes / 256);
        let len = self.magnitude(self.request_bytes / count);
        let [count, len, key] = [count, len, 1 + self.rng.below(4)].map(|it| it.to_string());
        command(&["EVAL", FILL, "0", &count, &len, &key])
    }

    fn looping_script(&mut self) -> Command {
        let vary = ["", "ARGV[2] = first .. i", "ARGV[#ARGV] = i", "ARGV[3] = last .. i"];
        let script = format!(
            "local first, last, all = ARGV[2] or '', ARGV[3] or '', {{}}
            for i = 1, {} do {} all[i % {}] = redis.pcall(unpack(ARGV)) end return all",
            self.magnitude(1 << 30),
            self.rng.pick(&vary).unwrap(),
            self.magnitude(1 << 20),
        );
        [command(&["EVAL", &script, "0"]), self.command()].concat()
    }

    fn random_script(&mut self) -> Command {
        let mut script = "local s, t = 'aaaaaaaa', {1, 2, 3}".to_owned();
        for _ in 0..=self.rng.below(6) {
            let mut statement = (*self.rng.pick(&STATEMENTS).unwrap()).to_owned();
            while statement.contains('N') {
                statement = statement.replacen('N', self.extreme(), 1);
            }
            let times = if self.rng.once_in(2) { 1 } else { self.magnitude(1 << 20) };
            script += &format!(" for _ = 1, {times} do pcall(function() {statement} end) end");
        }
        script += " redis.call('SET', 'result', redis.sha1hex(s) .. #t) return {s, t}";
        command(&["EVAL", &script, "0"])
    }
}

fn command(words: &[&str]) -> Command {
    words.iter().map(|word| word.as_bytes().to_vec()).collect()
}

/// The approximate size of the command on the wire.
fn size(words: &[Vec<u8>]) -> u64 {
    words.iter().map(|word| word.len() as u64 + 16).sum()
}

fn in_transaction(commands: Vec<Command>) -> Vec<Command> {
    [vec![command(&["MULTI"])], commands, vec![command(&["EXEC"])]].concat()
}

fn without_blocking(words: Command) -> Vec<Command> {
    let may_block =
        ["BL", "BR", "BZ", "XREAD", "WAIT"].iter().any(|it| words[0].starts_with(it.as_bytes()));
    if may_block { in_transaction(vec![words]) } else { vec![words] }
}
