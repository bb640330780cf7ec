//! The subcommands of HOTKEYS that change its session, and the internal command that gathers the
//! counts. The node answers GET and HELP. See [`crate::engine::state::hotkeys`] for the design.

use super::Context;
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Nothing;
use crate::engine::command::{
    CommandSpec, Docs, Flags, Forward, Handler, Keys, NodeCommand, State,
};
use crate::engine::state::hotkeys::{Report, Session};

type Result = std::result::Result<(), CommandError>;

fn is_active(context: &Context<'_>) -> bool {
    context.replicated.hotkeys.as_ref().is_some_and(|session| session.is_active(context.now_ms))
}

fn start(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    if is_active(context) {
        return Err(CommandError::text("ERR hotkey tracking session already in progress"));
    }
    let index = context.keyspace.entry_index();
    *context.replicated.hotkeys = Some(Session::parse(arguments, index, context.now_ms)?);
    let timing = &mut context.local.stats.timing;
    timing.hotkeys.clear();
    // A GET may be waiting for reports on the previous session, which are now ignored.
    timing.hotkeys.request_report(None);
    timing.follow_hotkeys(context.replicated.hotkeys.as_ref(), context.now_ms);
    context.reply.ok();
    Ok(())
}

fn stop(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    match context.replicated.hotkeys.as_mut().filter(|session| session.is_active(context.now_ms)) {
        Some(session) => {
            session.end_ms = context.now_ms;
            context.reply.ok();
        }
        None => context.reply.null(),
    }
    Ok(())
}

fn reset(context: &mut Context<'_>, _: &[&[u8]]) -> Result {
    if is_active(context) {
        let text = "ERR hotkey tracking session in progress, stop tracking first";
        return Err(CommandError::text(text));
    }
    *context.replicated.hotkeys = None;
    context.local.stats.timing.hotkeys.clear();
    context.reply.ok();
    Ok(())
}

/// RAFT.HOTKEYS COLLECT | REPORT counts... Both change only node-local state.
fn exchange(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let timing = &mut context.local.stats.timing;
    match arguments {
        [name] if is_word(name, "COLLECT") => {
            let own_index = timing.is_own().then(|| context.keyspace.entry_index());
            timing.hotkeys.request_report(own_index);
        }
        [name, counts @ ..] if is_word(name, "REPORT") => {
            let report = Report::from_arguments(counts).ok_or(CommandError::Syntax)?;
            if let Some(session) = context.replicated.hotkeys.as_ref() {
                timing.hotkeys.receive(session, context.entry.origin, report);
            }
        }
        _ => return Err(CommandError::Syntax),
    }
    context.reply.ok();
    Ok(())
}

const ADMIN: Flags = Flags::of(&[Flags::ADMIN, Flags::NOSCRIPT]);
const LOGGED: Flags = ADMIN.union(Flags::LOGGED);
const SPECIAL: &[&str] = &["request_policy:special"];

const fn docs(complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("server", "8.6.0", complexity, summary)
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::container("hotkeys", -2, Flags::empty(), Handler::Node(NodeCommand::Hotkeys),
        SUBCOMMANDS,
        docs("Depends on the subcommand.", "Finds the keys that cause the most load."))
        .touches(State::Administration).costs(Plain)
        .forwards(Forward::Local),
    CommandSpec::engine("raft.hotkeys", -2, LOGGED, Keys::NONE, exchange,
        Docs::new("cluster", "1.0.0", "O(1)", "Internal: gathers the counts for HOTKEYS GET."))
        .costs(Plain).sends(Nothing).samples(&["COLLECT"])
        .forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    CommandSpec::node("get", 2, ADMIN, NodeCommand::Hotkeys,
        docs("O(N) where N is the number of nodes.", "Returns the hottest keys of the cluster."))
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"]),
    CommandSpec::node("help", 2, Flags::of(&[Flags::LOADING, Flags::STALE]), NodeCommand::Hotkeys,
        Docs::new("server", "8.6.1", "O(1)", "Lists the subcommands.")),
    CommandSpec::engine("reset", 2, LOGGED, Keys::NONE, reset,
        docs("O(1)", "Discards the results of a session that has ended."))
        .tips(SPECIAL).sends(Nothing).samples(&[""]),
    CommandSpec::engine("start", -2, LOGGED, Keys::NONE, start,
        docs("O(1)", "Starts counting the load per key on all nodes."))
        .takes("metrics:block='METRICS'(count:integer cpu:token?='CPU' net:token?='NET') \
            k:integer?='COUNT' seconds:integer?='DURATION' ratio:integer?='SAMPLE' \
            slots:block?='SLOTS'(count:integer slot:integer*)")
        .tips(SPECIAL).sends(Nothing).samples(&["METRICS 1 CPU"]),
    CommandSpec::engine("stop", 2, LOGGED, Keys::NONE, stop,
        docs("O(1)", "Stops counting, and keeps the results."))
        .tips(SPECIAL).sends(Nothing).samples(&[""]),
];
