//! Writes and checks the data that `contents.txt` describes.

use support::lines::words;
use support::shards::Router;

use crate::client::Value;

const CONTENTS: &str = include_str!("contents.txt");

/// Enough elements for the large encoding of every type.
const REPEATS: usize = 600;

/// What selects the sections of `contents.txt`.
#[derive(Clone, Copy, Debug)]
pub struct Contents {
    pub level: usize,
    pub is_sharded: bool,
    /// The cluster has the backup's users and settings.
    pub is_loaded: bool,
}

impl Contents {
    pub fn write(self, client: &mut Router) {
        for line in self.lines().filter(|line| !line.contains(" => ")) {
            for number in 0..if line.contains("{}") { REPEATS } else { 1 } {
                let reply = call(client, &line.replace("{}", &number.to_string()));
                assert!(!matches!(reply, Value::Error(_)), "{self:?}: {line}: {reply:?}");
            }
        }
    }

    pub fn check(self, client: &mut Router) {
        let checks = self.lines().filter_map(|line| line.split_once(" => "));
        let failure = |(command, expected): (&str, &str)| {
            let reply = flattened(&call(client, command));
            (reply != expected).then(|| format!("{command} => {reply}, not {expected}"))
        };
        let failures: Vec<_> = checks.filter_map(failure).collect();
        assert!(failures.is_empty(), "{self:?}:\n{}", failures.join("\n"));
    }

    fn lines(self) -> impl Iterator<Item = &'static str> {
        let sections = CONTENTS.split("\n== level ").skip(1).map(|it| it.split_once('\n').unwrap());
        let chosen = sections.filter(move |(head, _)| self.has(head));
        chosen.flat_map(|(_, lines)| lines.lines()).filter(|line| !line.is_empty())
    }

    fn has(self, head: &str) -> bool {
        head.split(' ').all(|condition| match condition {
            "unsharded" => !self.is_sharded,
            "load" => self.is_loaded,
            level => level.parse::<usize>().unwrap() <= self.level,
        })
    }
}

fn call(client: &mut Router, line: &str) -> Value {
    client.call_argv(&words(line).iter().map(Vec::as_slice).collect::<Vec<_>>())
}

fn flattened(reply: &Value) -> String {
    match reply {
        Value::Array(elements) => elements.iter().map(flattened).collect::<Vec<_>>().join(" "),
        scalar => scalar.text(),
    }
}
