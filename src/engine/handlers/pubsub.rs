//! Pub/Sub commands. PUBLISH and SPUBLISH go through the log but modify no key. The client's node
//! answers the others.

use super::Context;
use crate::engine::base::error::CommandError;
use crate::engine::base::work::Scope;
use crate::engine::command::Cost::Plain;
use crate::engine::command::Effect::Keyless;
use crate::engine::command::{
    Channels, CommandSpec, Docs, Flags, Forward, Handler, Keys, NodeCommand,
};
use crate::engine::state::pubsub::Topic;

fn publish(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    if context.replicated.sharding.shard().is_some_and(|shard| shard.view().knows_others()) {
        context.local.subscribers.forwarding.push(arguments[0], arguments[1]);
    }
    publish_to(context, Topic::Channel, arguments)
}

fn spublish(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result<(), CommandError> {
    if context.local.subscribers.forwarding.covers_all {
        context.local.subscribers.forwarding.push_message(true, arguments[0], arguments[1]);
    }
    publish_to(context, Topic::Shard, arguments)
}

/// Replies with the number of receivers. A script can store it, so there it comes only from the
/// subscriber directory. Elsewhere only the client's node counts, and the work is not charged.
fn publish_to(
    context: &mut Context<'_>,
    topic: Topic,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let (channel, message) = (arguments[0], arguments[1]);
    let local = context.local.subscribers.publish(topic == Topic::Shard, channel, message);
    context.local.stats.feeds += 1;
    let is_script = context.request.work.scope == Scope::Script;
    let shard = context.replicated.sharding.shard();
    let counts_cluster = context.local.subscribers.counts_cluster
        && (shard.is_none() || context.settings.database_rules.layout().is_plain());
    if !is_script && (!counts_cluster || context.reply.is_discarded()) {
        context.reply.count(local);
        return Ok(());
    }
    count_receivers(context, (topic, channel), (!is_script).then_some(local))
}

/// Replies with the receivers in the directories. `local` has those of this node, unless a script
/// is asking.
pub(super) fn count_receivers(
    context: &mut Context<'_>,
    channel: (Topic, &[u8]),
    local: Option<usize>,
) -> Result<(), CommandError> {
    let shard = context.replicated.sharding.shard();
    let (mut matcher, level) = (context.matcher(None), context.level);
    let all = context.replicated.directory.receivers(channel, level, matcher.budget());
    let copies = shard.iter().flat_map(|it| context.replicated.directory.reachable_copies(it));
    let elsewhere: usize = copies.map(|it| it.receivers(channel, level, matcher.budget())).sum();
    // The directory may lack some of this node's subscribers.
    context.reply.count(elsewhere + all.max(local.unwrap_or(0)));
    if local.is_none() { matcher.finish(&context.request.work) } else { Ok(()) }
}

const QUERY: Flags = Flags::of(&[Flags::PUBSUB, Flags::LOADING, Flags::STALE]);
const HELP: Flags = Flags::of(&[Flags::LOADING, Flags::STALE]);
const SUBSCRIBE: Flags = Flags::of(&[QUERY, Flags::NOSCRIPT]);
const PUBLISH: Flags = Flags::of(&[QUERY, Flags::FAST, Flags::MAY_REPLICATE, Flags::LOGGED]);

const RECEIVERS: &str = "O(N+M) where N is the number of receivers, and M that of patterns.";
const NAMES: &str = "O(N) where N is the number of names.";

fn send_message(context: &mut Context<'_>, arguments: &[&[u8]]) {
    context.keyspace.send_to_replicas(&[b"PUBLISH"], arguments);
}

fn send_shard_message(context: &mut Context<'_>, arguments: &[&[u8]]) {
    context.keyspace.send_to_replicas(&[b"SPUBLISH"], arguments);
}

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("pubsub", since, complexity, summary)
}

const fn sharded(name: &'static str, arity: i16, command: NodeCommand, docs: Docs) -> CommandSpec {
    CommandSpec::node(name, arity, SUBSCRIBE, command, docs).keys(Keys::ALL)
}

const fn tells(
    name: &'static str,
    arity: i16,
    since: &'static str,
    docs: &'static str,
) -> CommandSpec {
    CommandSpec::node(name, arity, QUERY, NodeCommand::Pubsub, self::docs(since, NAMES, docs))
}

#[rustfmt::skip]
pub(crate) static COMMANDS: &[CommandSpec] = &[
    CommandSpec::node("psubscribe", -2, SUBSCRIBE, NodeCommand::Psubscribe,
        docs("2.0.0", NAMES, "Subscribes to the channels that match patterns."))
        .takes("pattern:block*(pattern:pattern)")
        .channels(Channels::Patterns).forwards(Forward::Local),
    CommandSpec::engine("publish", 3, PUBLISH, Keys::NONE, publish,
        docs("2.0.0", RECEIVERS, "Sends a message to a channel."))
        .takes("channel:string message:string")
        .channels(Channels::One).costs(Plain).sends(Keyless(send_message)).samples(&["channel 1"])
        .forwards(Forward::Message),
    CommandSpec::container("pubsub", -2, Flags::empty(), Handler::Node(NodeCommand::Pubsub),
        SUBCOMMANDS,
        docs("2.8.0", "Depends on the subcommand.", "Inspects channels and subscribers."))
        .forwards(Forward::Local),
    CommandSpec::node("punsubscribe", -1, SUBSCRIBE, NodeCommand::Punsubscribe,
        docs("2.0.0", NAMES, "Unsubscribes from patterns."))
        .takes("pattern:pattern?*").forwards(Forward::Local),
    CommandSpec::engine("spublish", 3, PUBLISH, Keys::FIRST, spublish,
        docs("7.0.0", "O(N) where N is the number of receivers.",
            "Sends a message to a shard channel."))
        .takes("shardchannel:string message:string")
        .channels(Channels::One)
        .costs(Plain).sends(Keyless(send_shard_message)).samples(&["channel 1"])
        .forwards(Forward::Message),
    sharded("ssubscribe", -2, NodeCommand::Ssubscribe,
        docs("7.0.0", NAMES, "Subscribes to shard channels."))
        .takes("shardchannel:string*")
        .channels(Channels::All).forwards(Forward::Local),
    CommandSpec::node("subscribe", -2, SUBSCRIBE, NodeCommand::Subscribe,
        docs("2.0.0", NAMES, "Subscribes to channels."))
        .takes("channel:string*")
        .channels(Channels::All).forwards(Forward::Local),
    sharded("sunsubscribe", -1, NodeCommand::Sunsubscribe,
        docs("7.0.0", NAMES, "Unsubscribes from shard channels."))
        .takes("shardchannel:string?*").forwards(Forward::Local),
    CommandSpec::node("unsubscribe", -1, SUBSCRIBE, NodeCommand::Unsubscribe,
        docs("2.0.0", NAMES, "Unsubscribes from channels."))
        .takes("channel:string?*").forwards(Forward::Local),
];

#[rustfmt::skip]
static SUBCOMMANDS: &[CommandSpec] = &[
    tells("channels", -2, "2.8.0", "Lists the channels that have subscribers.")
        .takes("pattern:pattern?").forwards(Forward::Union),
    CommandSpec::node("help", 2, HELP, NodeCommand::Pubsub,
        docs("6.2.0", "O(1)", "Lists the subcommands.")),
    tells("numpat", 2, "2.8.0", "Counts the patterns that have subscribers.")
        .forwards(Forward::Sum),
    tells("numsub", -2, "2.8.0", "Counts the subscribers of channels.")
        .takes("channel:string?*").forwards(Forward::Sums),
    tells("shardchannels", -2, "7.0.0", "Lists the shard channels that have subscribers.")
        .takes("pattern:pattern?").forwards(Forward::Union),
    tells("shardnumsub", -2, "7.0.0", "Counts the subscribers of shard channels.")
        .takes("shardchannel:string?*").forwards(Forward::Sums),
];
