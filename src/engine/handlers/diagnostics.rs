//! Commands that report what a node has run and how long it took. The node answers them itself.

use crate::engine::command::{CommandSpec, Docs, Flags, Forward, Handler, NodeCommand};

const ADMIN: Flags = Flags::of(&[Flags::ADMIN, Flags::LOADING, Flags::STALE]);
const ADMIN_NOSCRIPT: Flags = Flags::of(&[ADMIN, Flags::NOSCRIPT]);
const QUERY: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);

const ENTRIES: &str = "O(N) where N is the number of entries.";
const SAMPLES: &str = "O(1)";
const DEPENDS: &str = "Depends on the subcommand.";

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("server", since, complexity, summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::container("commandlog", -2, Flags::empty(), Handler::Node(NodeCommand::Commandlog),
        COMMANDLOG,
        docs("8.1.0", DEPENDS, "Inspects slow commands, large requests and large replies."))
        .forwards(Forward::Local),
    CommandSpec::container("latency", -2, Flags::empty(), Handler::Node(NodeCommand::Latency),
        LATENCY,
        docs("2.8.13", DEPENDS, "Inspects latency spikes."))
        .forwards(Forward::Local),
    CommandSpec::node("monitor", 1, ADMIN_NOSCRIPT, NodeCommand::Monitor,
        docs("1.0.0", "O(1)", "Streams the commands of clients."))
        .takes(super::connection::scope!()).forwards(Forward::Local),
    CommandSpec::container("slowlog", -2, Flags::empty(), Handler::Node(NodeCommand::Slowlog),
        SLOWLOG,
        docs("2.2.12", DEPENDS, "Inspects the slow log."))
        .forwards(Forward::Local),
];

#[rustfmt::skip]
static COMMANDLOG: &[CommandSpec] = &[
    CommandSpec::node("get", 4, ADMIN, NodeCommand::Commandlog,
        docs("8.1.0", ENTRIES, "Returns the entries of a log."))
        .takes("count:integer type:oneof(slow:token='SLOW' large-request:token='LARGE-REQUEST' \
            large-reply:token='LARGE-REPLY')")
        .tips(&["request_policy:all_nodes", "nondeterministic_output"]).forwards(Forward::Log(1)),
    CommandSpec::node("help", 2, QUERY, NodeCommand::Commandlog,
        docs("8.1.0", "O(1)", "Lists the subcommands.")),
    CommandSpec::node("len", 3, ADMIN, NodeCommand::Commandlog,
        docs("8.1.0", "O(1)", "Counts the entries of a log."))
        .takes("type:oneof(slow:token='SLOW' large-request:token='LARGE-REQUEST' \
            large-reply:token='LARGE-REPLY')")
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"])
        .forwards(Forward::Log(1)),
    CommandSpec::node("reset", 3, ADMIN, NodeCommand::Commandlog,
        docs("8.1.0", ENTRIES, "Empties a log."))
        .takes("type:oneof(slow:token='SLOW' large-request:token='LARGE-REQUEST' \
            large-reply:token='LARGE-REPLY')")
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .forwards(Forward::Log(1)),
];

#[rustfmt::skip]
static LATENCY: &[CommandSpec] = &[
    CommandSpec::node("doctor", 2, ADMIN_NOSCRIPT, NodeCommand::Latency,
        docs("2.8.13", SAMPLES, "Explains recent latency spikes."))
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    CommandSpec::node("graph", 3, ADMIN_NOSCRIPT, NodeCommand::Latency,
        docs("2.8.13", SAMPLES, "Draws an event's latency as a text graph."))
        .takes("event:string")
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    CommandSpec::node("help", 2, QUERY, NodeCommand::Latency,
        docs("2.8.13", "O(1)", "Lists the subcommands.")),
    CommandSpec::node("histogram", -2, ADMIN_NOSCRIPT, NodeCommand::Latency,
        docs("7.0.0", "O(N) where N is the number of commands.",
            "Returns latency histograms of commands."))
        .takes("command:string?*")
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    CommandSpec::node("history", 3, ADMIN_NOSCRIPT, NodeCommand::Latency,
        docs("2.8.13", SAMPLES, "Lists an event's latency samples over time."))
        .takes("event:string")
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    CommandSpec::node("latest", 2, ADMIN_NOSCRIPT, NodeCommand::Latency,
        docs("2.8.13", SAMPLES, "Lists the most recent spike of each event."))
        .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
    CommandSpec::node("reset", -2, ADMIN_NOSCRIPT, NodeCommand::Latency,
        docs("2.8.13", SAMPLES, "Clears the samples of events."))
        .takes("event:string?*")
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum"]),
];

#[rustfmt::skip]
static SLOWLOG: &[CommandSpec] = &[
    CommandSpec::node("get", -2, ADMIN, NodeCommand::Slowlog,
        docs("2.2.12", ENTRIES, "Returns the entries of the log."))
        .takes("count:integer?")
        .tips(&["request_policy:all_nodes", "nondeterministic_output"]).forwards(Forward::Log(1)),
    CommandSpec::node("help", 2, QUERY, NodeCommand::Slowlog,
        docs("6.2.0", "O(1)", "Lists the subcommands.")),
    CommandSpec::node("len", 2, ADMIN, NodeCommand::Slowlog,
        docs("2.2.12", "O(1)", "Counts the entries of the log."))
        .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"])
        .forwards(Forward::Log(1)),
    CommandSpec::node("reset", 2, ADMIN, NodeCommand::Slowlog,
        docs("2.2.12", ENTRIES, "Empties the log."))
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .forwards(Forward::Log(1)),
];
