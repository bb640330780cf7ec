//! LCS: the longest common subsequence of two strings.

use super::VALUE_LEN_MAX;
use super::cost;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::reply::Reply;
use crate::engine::command::Cost::Linear;
use crate::engine::command::{CommandSpec, Docs, Flags, Keys};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::budget::Room;
use crate::engine::keyspace::Keyspace;
use crate::engine::types::string::{Digits, StringRef};
use crate::engine::types::value::ValueRef;

type Result<T = ()> = std::result::Result<T, CommandError>;

#[derive(Default)]
struct Options {
    with_len: bool,
    with_matches: bool,
    match_len_min: usize,
    with_match_len: bool,
}

impl Options {
    fn parse(mut args: &[&[u8]]) -> Result<Self> {
        let mut options = Self::default();
        while let [arg, rest @ ..] = args {
            args = rest;
            if is_word(arg, "LEN") {
                options.with_len = true;
            } else if is_word(arg, "IDX") {
                options.with_matches = true;
            } else if is_word(arg, "WITHMATCHLEN") {
                options.with_match_len = true;
            } else if is_word(arg, "MINMATCHLEN")
                && let [len, rest @ ..] = rest
            {
                options.match_len_min = usize::try_from(integer(len)?).unwrap_or(0);
                args = rest;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        if options.with_len && options.with_matches {
            return Err(CommandError::text(
                "ERR If you want both the length and indexes, please just use IDX.",
            ));
        }
        Ok(options)
    }
}

/// The length of the longest common subsequence for each pair of prefixes.
struct Lengths {
    cells: Vec<u32>,
    row_len: usize,
}

impl Lengths {
    fn check_size(a_len: usize, b_len: usize, room: Room) -> Result {
        let count = (a_len + 1) * (b_len + 1);
        if count * size_of::<u32>() > VALUE_LEN_MAX {
            return Err(CommandError::text(
                "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
            ));
        }
        room.check(count * size_of::<u32>())
    }

    fn new(a: &[u8], b: &[u8]) -> Self {
        let row_len = b.len() + 1;
        let mut cells = vec![0; (a.len() + 1) * row_len];
        for (i, of_a) in a.iter().enumerate() {
            let (above, row) = cells[i * row_len..(i + 2) * row_len].split_at_mut(row_len);
            for (j, of_b) in b.iter().enumerate() {
                row[j + 1] = if of_a == of_b { above[j] + 1 } else { above[j + 1].max(row[j]) };
            }
        }
        Self { cells, row_len }
    }

    fn of(&self, i: usize, j: usize) -> usize {
        self.cells[i * self.row_len + j] as usize
    }
}

/// A run of `len` bytes common to both strings, starting at positions `a` and `b`.
#[derive(Clone, Copy)]
struct Match {
    a: usize,
    b: usize,
    len: usize,
}

/// The runs that make up the longest common subsequence, last to first. Ties are broken as in
/// Redis, by skipping a byte of `b` rather than of `a`.
fn matches(a: &[u8], b: &[u8], lengths: &Lengths) -> Vec<Match> {
    let mut matches: Vec<Match> = Vec::new();
    let (mut i, mut j) = (a.len(), b.len());
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            match matches.last_mut() {
                Some(last) if (last.a, last.b) == (i, j) => {
                    *last = Match { a: i - 1, b: j - 1, len: last.len + 1 };
                }
                _ => matches.push(Match { a: i - 1, b: j - 1, len: 1 }),
            }
            (i, j) = (i - 1, j - 1);
        } else if lengths.of(i - 1, j) > lengths.of(i, j - 1) {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    matches
}

fn string_at<'a>(keyspace: &'a Keyspace, database: u8, key: &[u8]) -> Result<StringRef<'a>> {
    match keyspace.get(database, key) {
        None => Ok(StringRef::EMPTY),
        Some(ValueRef::String(string)) => Ok(string),
        Some(_) => Err(CommandError::text("ERR The specified keys must contain string values")),
    }
}

fn lcs(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (of_a, of_b) = (&mut Digits::default(), &mut Digits::default());
    let a = string_at(context.keyspace, context.database, arguments[0])?;
    let b = string_at(context.keyspace, context.database, arguments[1])?;
    let options = Options::parse(&arguments[2..])?;
    Lengths::check_size(a.len(), b.len(), context.room())?;
    let (a, b) = (a.as_bytes(of_a), b.as_bytes(of_b));
    let lengths = Lengths::new(a, b);
    let len = lengths.of(a.len(), b.len());
    if options.with_len {
        context.reply.count(len);
        return Ok(());
    }
    let matches = matches(a, b, &lengths);
    if options.with_matches {
        reply_matches(context.reply, &matches, len, &options);
    } else {
        let runs = matches.iter().rev().map(|run| &a[run.a..run.a + run.len]);
        context.reply.bulk(&runs.collect::<Vec<_>>().concat());
    }
    Ok(())
}

fn reply_matches(reply: &mut Reply, matches: &[Match], len: usize, options: &Options) {
    let reported: Vec<_> = matches.iter().filter(|run| run.len >= options.match_len_min).collect();
    reply.map(2);
    reply.bulk(b"matches");
    reply.array(reported.len());
    for run in reported {
        reply.array(if options.with_match_len { 3 } else { 2 });
        for start in [run.a, run.b] {
            reply.array(2);
            reply.count(start);
            reply.count(start + run.len - 1);
        }
        if options.with_match_len {
            reply.count(run.len);
        }
    }
    reply.bulk(b"len");
    reply.count(len);
}

const BOTH: Keys = Keys { first: 1, last: 2, step: 1 };

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("lcs", -3, Flags::READONLY, BOTH, lcs,
        Docs::new("string", "7.0.0", "O(N*M) for strings of N and M bytes.",
            "Finds the longest common subsequence of two strings."))
        .takes("key1:key#0 key2:key#0 len:token?='LEN' idx:token?='IDX' \
            len:integer?='MINMATCHLEN' withmatchlen:token?='WITHMATCHLEN'")
        .costs(Linear(cost::lcs)).samples(&["k k"]),
];

#[cfg(test)]
mod tests;
