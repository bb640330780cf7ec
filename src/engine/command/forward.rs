//! [`Forward`]: where the command of a plain client runs in a sharded cluster.

/// The net role's `forwarding` acts on it. Every top-level row without keys must state one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forward {
    /// On the shard of its keys, which must share a slot or a whole database. This is the default.
    /// A subcommand that has no keys is [`Self::Local`], like its container.
    ByKeys,
    /// On the client's node, and so on that node's shard.
    Local,
    /// As one command for each slot of its keys.
    Split(Split),
    /// On the shard of a whole database, and otherwise on the client's node.
    Message,
    Multi,
    Exec,

    // These cover all slots, even while some move.
    Keys,
    Size,
    RandomKey,
    Scan,
    Flush,
    Delmatch,

    /// On all shards, in one order.
    Change,
    /// Like [`Self::Change`], if it names a cluster-wide setting.
    Settings,
    ScriptFlush,
    ScriptLoad,
    ScriptExists,
    /// A read that succeeds if it does on any shard.
    Find,
    /// The same for a command that must not be repeated.
    Kill,
    /// A read whose integer replies are added up.
    Sum,
    /// The same for each integer in an array.
    Sums,
    /// A read whose arrays are united.
    Union,
    ClientList,
    ClientKill,
    /// CLIENT PAUSE and UNPAUSE.
    ClientPause,
    ClientUnblock,
    Info,
    /// Reads or resets statistics. A log's entries have their time at this position.
    Log(u8),
}

/// The arguments of a command that is split, and how its replies are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Split {
    /// Keys, with an element of the reply for each.
    Values,
    /// Keys, some of which the reply counts.
    Count,
    /// Keys and values. All parts have the same reply.
    Pairs,
    /// The same between their number and options. With NX or XX, it cannot be split.
    CountedPairs,
}
