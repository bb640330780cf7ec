//! MEMORY: reports the accounted size of values (in the engine) and the measured size of the
//! process (in the node).

use super::Context;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::command::Cost::Linear;
use crate::engine::command::{
    Categories, CommandSpec, Docs, Flags, Forward, Handler, Keys, NodeCommand, access,
};

type Result = std::result::Result<(), CommandError>;

/// The accounted size is exact, so SAMPLES is ignored.
fn usage(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    for option in arguments[1..].chunks(2) {
        match option {
            [word, count] if is_word(word, "SAMPLES") && integer(count)? >= 0 => {}
            _ => return Err(CommandError::Syntax),
        }
    }
    match context.keyspace.peek(context.database, arguments[0]) {
        None => context.reply.null(),
        Some(entry) => context.reply.count(entry.footprint()),
    }
    Ok(())
}

const QUERY: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);
const SECOND: Keys = Keys { first: 2, last: 2, step: 1 };

const fn docs(complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("server", "4.0.0", complexity, summary)
}

const fn node(name: &'static str, flags: Flags, summary: &'static str) -> CommandSpec {
    CommandSpec::node(name, 2, flags, NodeCommand::Memory, docs("O(1)", summary))
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::container("memory", -2, Flags::empty(), Handler::Node(NodeCommand::Memory),
        SUBCOMMANDS,
        docs("Depends on the subcommand.", "Inspects memory usage."))
        .costs(Linear(|it, _| it.settings.databases() as u64 / 16)).forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    node("doctor", Flags::empty(), "Reports memory problems of the node.")
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    node("help", QUERY, "Lists the subcommands."),
    node("malloc-stats", Flags::empty(), "Reports that there are no allocator statistics.")
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    node("purge", Flags::empty(), "Returns free memory to the operating system.")
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"]),
    node("stats", Flags::empty(), "Breaks down the node's memory usage.")
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    CommandSpec::engine("usage", -3, Flags::READONLY, SECOND, usage,
        docs("O(1)", "Estimates the size of a key and its value in bytes."))
        .takes("key:key#0 count:integer?='SAMPLES'")
        .uses(access::LOOK).in_categories(Categories::empty()).samples(&["k"]),
];

#[cfg(test)]
mod tests {
    use crate::engine::base::reply::Protocol;
    use crate::engine::testing::{check, check_all, check3, engine, run_line};

    #[test]
    fn usage_grows_with_the_value() {
        let mut engine = engine();
        let syntax = "-ERR syntax error\r\n";
        check_all(
            &mut engine,
            &[
                ("MEMORY", "-ERR wrong number of arguments for 'memory' command\r\n"),
                ("MEMORY USAGE", "-ERR wrong number of arguments for 'memory|usage' command\r\n"),
                ("MEMORY FOO", "-ERR unknown subcommand 'FOO'. Try MEMORY HELP.\r\n"),
                ("MEMORY USAGE none", "$-1\r\n"),
                ("MEMORY USAGE none FOO", syntax),
                ("MEMORY USAGE none SAMPLES", syntax),
                ("MEMORY USAGE none SAMPLES -1", syntax),
                ("MEMORY USAGE none SAMPLES x", "-ERR value is not an integer or out of range\r\n"),
                ("SET k v", "+OK\r\n"),
                ("MEMORY USAGE k samples 0", ":32\r\n"),
                ("SETRANGE k 999 x", ":1000\r\n"),
            ],
        );
        check3(&mut engine, "MEMORY USAGE none", "_\r\n");
        let reply = run_line(&mut engine, Protocol::Resp2, "MEMORY USAGE k");
        let bytes = String::from_utf8_lossy(&reply[1..]).trim().parse::<usize>().unwrap();
        assert!((1064..1150).contains(&bytes), "{bytes}");
        check(&mut engine, "RPUSH l a", ":1\r\n");
        check(&mut engine, "MEMORY USAGE l", ":64\r\n");
    }
}
