//! All data of a server, in a form that is the same for a cluster and for its replica.

use std::collections::BTreeMap;

use crate::compare::{pairs, sorted};
use crate::wire::{Connection, Value};

/// The value and expiry time of each key, and the code of each library, as text.
pub type Contents = BTreeMap<String, String>;

const SHIM_END: &str = "(...) end end ";

pub fn read(port: u16, with_field_deadlines: bool) -> Contents {
    let mut server = Connection::open(port).unwrap();
    let mut all = Contents::new();
    for database in 0..16 {
        server.call(&["SELECT", &database.to_string()]).unwrap();
        // A replica hides an expired key, but counts it until the master deletes it.
        all.insert(format!("size of {database}"), server.call(&["DBSIZE"]).unwrap().text());
        for key in server.call(&["KEYS", "*"]).unwrap().elements() {
            let mut reader = KeyReader { server: &mut server, key: key.bytes() };
            let (value, deadline) = (reader.value(with_field_deadlines), reader.ask("PEXPIRETIME"));
            let name = format!("{database} {}", key.bytes().escape_ascii());
            all.insert(name, format!("{value} until {}", deadline.text()));
        }
    }
    for library in server.call(&["FUNCTION", "LIST", "WITHCODE"]).unwrap().elements() {
        // A library that was written for Valkey has a shim before its second line on a replica.
        let code = fields(library, &["library_code"]);
        let shim = code.find("--[[Added by Mayfly").zip(code.find(SHIM_END));
        let shim = shim.map_or(0..0, |(start, end)| start..end + SHIM_END.len());
        let code = [&code[..shim.start], &code[shim.end..]].concat();
        all.insert(fields(library, &["library_name"]), code);
    }
    all
}

/// The first difference, if there is one.
pub fn difference(cluster: &Contents, replica: &Contents) -> Option<String> {
    let name =
        cluster.keys().chain(replica.keys()).find(|it| cluster.get(*it) != replica.get(*it))?;
    let [here, there] = [cluster, replica].map(|it| it.get(name).map_or("none", String::as_str));
    Some(format!("{name}\ncluster: {here:.3000}\nreplica: {there:.3000}"))
}

fn text<'a>(values: impl IntoIterator<Item = &'a Value>) -> String {
    let scalars = values.into_iter().flat_map(Value::scalars);
    scalars.map(|bytes| format!("'{}' ", bytes.escape_ascii())).collect()
}

/// Rounds the floats, since RedisJSON can misread the last of 17 digits.
fn document(text: &str) -> String {
    let rounded = |piece: &str| {
        let token = piece.trim_end_matches([',', ':', '[', ']', '}']);
        match token.parse::<f64>() {
            Ok(number) if token.contains('.') => format!("{number:.13e}{}", &piece[token.len()..]),
            _ => piece.to_owned(),
        }
    };
    text.split_inclusive([',', ':', '[', ']', '}']).map(rounded).collect()
}

fn fields(map: &Value, names: &[&str]) -> String {
    let is_named = |pair: &&[Value]| names.contains(&pair[0].text().as_str());
    text(pairs(map).into_iter().filter(is_named).flatten())
}

struct KeyReader<'a> {
    server: &'a mut Connection,
    key: &'a [u8],
}

impl KeyReader<'_> {
    fn ask(&mut self, command: &str) -> Value {
        self.ask_with(command, &[])
    }

    fn ask_with(&mut self, command: &str, rest: &[&[u8]]) -> Value {
        let words = command.split(' ').map(str::as_bytes).chain([self.key]);
        self.server.call(&words.chain(rest.iter().copied()).collect::<Vec<_>>()).unwrap()
    }

    fn value(&mut self, with_field_deadlines: bool) -> String {
        let kind = self.ask("TYPE").text();
        let value = match kind.as_str() {
            "string" => self.string(),
            "list" => text([&self.ask_with("LRANGE", &[b"0", b"-1"])]),
            "set" => text(sorted(&self.ask("SMEMBERS"))),
            "hash" => self.hash(with_field_deadlines),
            "zset" => self.sorted_set(),
            "stream" => self.stream(!with_field_deadlines),
            "MBbloom--" => self.filter(),
            "ReJSON-RL" => document(&self.ask("JSON.GET").text()),
            _ => String::new(),
        };
        format!("{kind} {value}")
    }

    /// Omits the count that PFCOUNT caches in the header of a HyperLogLog, but only in Redis.
    fn string(&mut self) -> String {
        let mut bytes = self.ask("GET").bytes().to_vec();
        if let Some([b'H', b'Y', b'L', b'L', _, _, _, _, count @ ..]) = bytes.get_mut(..16) {
            count.fill(0);
        }
        format!("'{}'", bytes.escape_ascii())
    }

    fn filter(&mut self) -> String {
        let (mut all, mut cursor) = (text([&self.ask("BF.DEBUG")]), b"1".to_vec());
        while let [next @ [b'1'..=b'9', ..], data] =
            self.ask_with("BF.SCANDUMP", &[&cursor]).scalars()[..]
        {
            all += &data.escape_ascii().to_string();
            cursor = next.to_vec();
        }
        all
    }

    fn hash(&mut self, with_deadlines: bool) -> String {
        let all = self.ask("HGETALL");
        let of_field = |pair: &[Value]| {
            let deadline = || self.ask_with("HPEXPIRETIME", &[b"FIELDS", b"1", pair[0].bytes()]);
            text(pair) + &text(&with_deadlines.then(deadline))
        };
        pairs(&all).into_iter().map(of_field).collect()
    }

    /// Normalises scores, since servers differ in their digits and in the sign of zero.
    fn sorted_set(&mut self) -> String {
        let all = self.ask_with("ZRANGE", &[b"0", b"-1", b"WITHSCORES"]);
        let score = |value: &Value| value.text().parse::<f64>().unwrap() + 0.0;
        let of_member = |pair: &[Value]| format!("{}{:e} ", text(&pair[..1]), score(&pair[1]));
        all.elements().chunks(2).map(of_member).collect()
    }

    /// Omits idle times, which depend on each server's clock. Servers with hash field expiry also
    /// clamp an entries-read count that is too high.
    fn stream(&mut self, with_entries_read: bool) -> String {
        let counters = ["last-generated-id", "max-deleted-entry-id", "entries-added"];
        let mut all = text([&self.ask_with("XRANGE", &[b"-", b"+"])]);
        all += &fields(&self.ask("XINFO STREAM"), &counters);
        for group in self.ask("XINFO GROUPS").elements() {
            all += &fields(group, &["name", "last-delivered-id"]);
            all.extend(with_entries_read.then(|| fields(group, &["entries-read"])));
            let name = group.elements()[1].bytes();
            for pending in self.ask_with("XPENDING", &[name, b"-", b"+", b"100000"]).elements() {
                all += &text([0, 1, 3].map(|position| &pending.elements()[position]));
            }
            let consumers = self.ask_with("XINFO CONSUMERS", &[name]);
            let names = consumers.elements().iter().map(|consumer| &consumer.elements()[1]);
            // A replica shows the consumer that holds the entries of XNACK.
            all += &text(names.filter(|name| !name.bytes().is_empty()));
        }
        all
    }
}
