//! [`CommandSpec`], a row of the command table: a command's handler and all its metadata.
//!
//! Constructors such as [`CommandSpec::engine`] take the fields that every command has. Builder
//! methods set the rest:
//!
//! ```text
//! CommandSpec::engine("getset", 3, GROW_FAST, Keys::FIRST, getset,
//!     docs("1.0.0", "O(1)", "Reads a string and replaces it."))
//!     .takes("key:key#0 value:string")
//!     .notifies(&["set"]).misses().superseded("6.2.0", "`SET` with the `!GET` argument")
//!     .costs(Plain).sends(Journaled).samples(&["k 1"]),
//! ```

use super::categories::Categories;
use super::keys::{KeyAccess, KeyFinder, KeySpec};
use super::{
    Cost, Effect, EngineHandler, Flags, Forward, Handler, Keys, NodeAction, NodeCommand,
    SessionCommand,
};
use crate::level::Level;

/// A command's handler and metadata.
///
/// The fields that are read on every call come first, so that they share a cache line.
#[repr(C, align(64))]
pub struct CommandSpec {
    /// In lower case. A subcommand has only the part after `|`.
    pub name: &'static str,
    pub handler: Handler,
    pub subcommands: &'static [CommandSpec],
    pub flags: Flags,
    /// The argument count, including the name. A negative value is a minimum.
    pub arity: i16,
    pub keys: Keys,
    /// The lowest cluster level at which the command may appear in the log.
    pub level: Level,
    pub docs: Docs,
    /// Which arguments name fields or members of the first key, for prefetching.
    pub(in crate::engine) members: Option<Members>,
    /// The command is too fast to be timed individually. This is true of all FAST commands.
    pub(crate) is_brief: bool,
    /// The command counts hits and misses and raises `keymiss`, even though it is a write.
    pub(crate) tells_misses: bool,
    /// The command is internal to Redis and its tests.
    pub(crate) is_of_system: bool,
    /// The command returns stored data even though it is a write.
    returns_data: bool,
    /// The command is a write that may allocate much more than the size of its arguments.
    amplifies: bool,
    /// The command writes only if one of these options is given. Empty if there is no such
    /// condition.
    changes_with: &'static [&'static str],
    /// How the keys are accessed, or `None` to derive this from the flags.
    pub(super) access: Option<KeyAccess>,
    /// The key specifications. If empty, `keys` and `access` describe all keys.
    pub(super) key_specs: &'static [KeySpec],
    pub(super) key_finder: Option<KeyFinder>,
    /// The ACL categories, or `None` to use those of the command's group.
    pub(super) own_categories: Option<Categories>,
    pub(in crate::engine) awaits: Option<Awaited>,
    timeout: Option<Timeout>,
    /// Finds the [`Need`] in the arguments of a blocked command.
    pub(in crate::engine) need: Option<NeedFinder>,
    /// Which arguments are channel names, for ACL checks.
    pub(in crate::engine) channels: Channels,
    /// The first argument is a glob pattern, and the command may write any key that matches it.
    pub(in crate::engine) writes_by_pattern: bool,
    /// The argument description, in the syntax of [`super::arguments`].
    pub(super) arguments: &'static str,
    /// The keyspace events that the command raises, excluding those raised by the keyspace itself
    /// (such as `new`, `overwritten` and `expired`).
    pub(super) events: &'static [&'static str],
    /// Hints for proxies and cluster clients.
    pub(crate) tips: &'static [&'static str],
    pub(crate) superseded: Option<Superseded>,
    pub(super) cost: Option<Cost>,
    pub(in crate::engine) effect: Option<Effect>,
    pub(in crate::engine) is_replayed: bool,
    is_in_effects: bool,
    pub(in crate::engine) touches: Option<State>,
    pub(in crate::engine) samples: &'static [&'static str],
    pub(crate) action: Option<NodeAction>,
    pub(crate) forward: Forward,
}

const _: () = assert!(std::mem::offset_of!(CommandSpec, docs) <= 64);

/// The documentation that COMMAND DOCS returns.
pub struct Docs {
    pub(crate) group: &'static str,
    pub(crate) since: &'static str,
    pub summary: &'static str,
    pub(crate) complexity: &'static str,
}

/// State other than keys that a command changes. A rollback restores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The lock that the first argument names.
    Lock,
    /// Whatever refers to databases by number.
    Databases,
    Register,
    Scripts,
    /// Users, settings and diagnostics.
    Administration,
    /// Only messages and subscriptions, which no command on keys can observe. Not saved.
    Clients,
}

/// Which argument is the timeout of a blocking command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Timeout {
    /// The last one, in seconds.
    Last,
    /// The one at this position after the name, counted from 1, in seconds.
    At(u8),
    /// The value of an option, in milliseconds, as the command's own parser finds it.
    Option(for<'a> fn(&[&'a [u8]]) -> Option<&'a [u8]>),
}

/// What a command can block on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    List,
    SortedSet,
    /// New stream entries, with BLOCK.
    Stream,
    /// The release of a lock, with WAIT.
    Lock,
    /// Entries for a consumer group, or the deletion of the group or its stream, with BLOCK.
    Group,
}

/// What a blocked command needs from a key, beyond the type that it awaits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Need<'a> {
    Nothing,
    /// A list of at least this length.
    Elements(usize),
    /// An entry that this consumer group has not been given.
    Undelivered(&'a [u8]),
    /// Only a retry can tell, but all clients with this hash get the same outcome.
    Alike(u64),
}

type NeedFinder = for<'a> fn(&[&'a [u8]]) -> Option<Need<'a>>;

/// Which arguments are channel names that require ACL permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Channels {
    None,
    /// The first argument.
    One,
    /// All arguments.
    All,
    /// All arguments, as patterns. Each must match an allowed pattern literally.
    Patterns,
}

/// Where a command has its fields or members. They are counted from the last argument, since
/// options may come first. An option that is taken for a member costs only a needless prefetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Members {
    /// Every argument.
    Each,
    /// The first of each pair, as in HSET.
    BeforeValues,
    /// The second of each pair, as in ZADD.
    AfterScores,
}

impl Members {
    /// Whether the argument that is followed by this many others is a member.
    #[inline]
    pub(crate) fn includes(self, following: usize) -> bool {
        match self {
            Self::Each => true,
            Self::BeforeValues => !following.is_multiple_of(2),
            Self::AfterScores => following.is_multiple_of(2),
        }
    }
}

/// The replacement for a deprecated command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Superseded {
    /// The Redis version that introduced the replacement.
    pub(crate) since: &'static str,
    pub(crate) replaced_by: &'static str,
}

impl Docs {
    pub const fn new(
        group: &'static str,
        since: &'static str,
        complexity: &'static str,
        summary: &'static str,
    ) -> Self {
        Self { group, since, summary, complexity }
    }
}

impl CommandSpec {
    const fn new(
        name: &'static str,
        arity: i16,
        flags: Flags,
        handler: Handler,
        docs: Docs,
    ) -> Self {
        Self {
            name,
            handler,
            subcommands: &[],
            flags,
            arity,
            keys: Keys::NONE,
            docs,
            members: None,
            level: Level::LOWEST,
            is_brief: flags.contains(Flags::FAST),
            tells_misses: false,
            is_of_system: false,
            returns_data: false,
            amplifies: false,
            changes_with: &[],
            access: None,
            key_specs: &[],
            key_finder: None,
            own_categories: None,
            awaits: None,
            timeout: None,
            need: None,
            channels: Channels::None,
            writes_by_pattern: false,
            arguments: "",
            events: &[],
            tips: &[],
            superseded: None,
            cost: None,
            effect: None,
            is_replayed: false,
            is_in_effects: false,
            touches: None,
            samples: &[],
            action: None,
            forward: Forward::ByKeys,
        }
    }

    /// A command that the engine runs.
    pub const fn engine(
        name: &'static str,
        arity: i16,
        flags: Flags,
        keys: Keys,
        run: EngineHandler,
        docs: Docs,
    ) -> Self {
        Self::new(name, arity, flags, Handler::Engine(run), docs).keys(keys)
    }

    /// A command without keys that the node runs.
    pub const fn node(
        name: &'static str,
        arity: i16,
        flags: Flags,
        command: NodeCommand,
        docs: Docs,
    ) -> Self {
        Self::new(name, arity, flags, Handler::Node(command), docs)
    }

    /// Like [`Self::node`], for a command without a [`NodeCommand`] of its own.
    pub(in crate::engine) const fn node_action(
        name: &'static str,
        arity: i16,
        flags: Flags,
        action: NodeAction,
        docs: Docs,
    ) -> Self {
        let mut spec = Self::node(name, arity, flags, NodeCommand::Unsupported, docs);
        spec.action = Some(action);
        spec
    }

    /// A command that acts on its client's session.
    pub const fn session(
        name: &'static str,
        arity: i16,
        flags: Flags,
        command: SessionCommand,
        docs: Docs,
    ) -> Self {
        Self::new(name, arity, flags, Handler::Session(command), docs)
    }

    /// A command with subcommands.
    pub(crate) const fn container(
        name: &'static str,
        arity: i16,
        flags: Flags,
        handler: Handler,
        subcommands: &'static [CommandSpec],
        docs: Docs,
    ) -> Self {
        let mut spec = Self::new(name, arity, flags, handler, docs);
        spec.subcommands = subcommands;
        spec
    }

    /// Required if the engine runs the command. A container's cost covers its subcommands.
    pub(in crate::engine) const fn costs(mut self, cost: Cost) -> Self {
        self.cost = Some(cost);
        self
    }

    /// Sets what Redis replicas and the target of a slot migration receive. Required for an engine
    /// command that goes through the log.
    pub(in crate::engine) const fn sends(mut self, effect: Effect) -> Self {
        self.effect = Some(effect);
        self
    }

    /// Sets where a plain client's call runs. Required for a top-level row without keys.
    pub(crate) const fn forwards(mut self, forward: Forward) -> Self {
        self.forward = forward;
        self
    }

    /// Sets the calls that the conformance test makes. Required unless the node runs the command.
    ///
    /// A sample has the arguments, and then any setup commands, each after `|`. The key `k` holds a
    /// fixture of the command's family. `{}` is the number of the repetition, and `!` after the
    /// arguments marks a call that must fail. `<dump>`, `<script>`, `<sha>`, `<library>` and
    /// `<libraries>` stand for valid payloads.
    pub(crate) const fn samples(mut self, samples: &'static [&'static str]) -> Self {
        self.samples = samples;
        self
    }

    /// Makes the target of a slot migration run the command itself, at the source's time, because
    /// its effects omit state. Its result must depend only on its keys, its arguments and the time.
    pub(crate) const fn replayed(mut self) -> Self {
        self.is_replayed = true;
        self
    }

    /// Marks a command that an effect function writes, so that a migration's target accepts it.
    pub(crate) const fn in_effects(mut self) -> Self {
        self.is_in_effects = true;
        self
    }

    /// Whether a unit of a slot migration may contain this command.
    pub(in crate::engine) fn is_allowed_in_migration(&self) -> bool {
        self.is_in_effects || self.is_replayed || matches!(self.effect, Some(Effect::Verbatim))
    }

    pub(crate) const fn touches(mut self, state: State) -> Self {
        self.touches = Some(state);
        self
    }

    /// Sets the range of the keys.
    pub const fn keys(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    /// Sets the argument description, in the syntax of `arguments.rs`.
    pub(crate) const fn takes(mut self, arguments: &'static str) -> Self {
        self.arguments = arguments;
        self
    }

    /// Sets how the keys are accessed, if the flags do not imply it.
    pub(crate) const fn uses(mut self, access: KeyAccess) -> Self {
        self.access = Some(access);
        self
    }

    /// Sets explicit key specifications, for keys in several ranges or with different access.
    pub(crate) const fn keys_at(mut self, specs: &'static [KeySpec]) -> Self {
        self.key_specs = specs;
        self
    }

    /// Sets a function that finds the keys. The key specifications are then only descriptive.
    pub(crate) const fn keys_by(mut self, finder: KeyFinder) -> Self {
        self.key_finder = Some(finder);
        self
    }

    /// Sets the events that the command raises. In tests,
    /// [`crate::engine::handlers::Context::notify`] checks against them.
    pub(crate) const fn notifies(mut self, events: &'static [&'static str]) -> Self {
        self.events = events;
        self
    }

    /// Sets what the command can block on, and for how long.
    pub(crate) const fn awaits(mut self, awaited: Awaited, timeout: Timeout) -> Self {
        (self.awaits, self.timeout) = (Some(awaited), Some(timeout));
        self.flags = self.flags.union(Flags::BLOCKING);
        self
    }

    /// Narrows down which values can unblock the command, so that others do not cause a retry.
    pub(crate) const fn needs(mut self, find: NeedFinder) -> Self {
        self.need = Some(find);
        self
    }

    /// Sets which arguments are fields or members of the first key.
    pub(crate) const fn members(mut self, members: Members) -> Self {
        self.members = Some(members);
        self
    }

    /// Sets which arguments are channel names.
    pub(crate) const fn channels(mut self, channels: Channels) -> Self {
        self.channels = channels;
        self
    }

    /// Marks a command whose first argument is a pattern for the keys that it writes.
    pub(crate) const fn writes_by_pattern(mut self) -> Self {
        self.writes_by_pattern = true;
        self
    }

    /// Makes a write command count hits and misses, and raise `keymiss` for missing keys.
    pub(crate) const fn misses(mut self) -> Self {
        self.tells_misses = true;
        self
    }

    /// Marks a command as fast even though Redis does not flag it FAST.
    pub(crate) const fn brief(mut self) -> Self {
        self.is_brief = true;
        self
    }

    /// Overrides the group's ACL categories. Categories implied by flags are kept.
    pub(crate) const fn in_categories(mut self, categories: Categories) -> Self {
        self.own_categories = Some(categories);
        self
    }

    pub(crate) const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    /// Adds the command tip for nondeterministic output.
    pub(crate) const fn varies(self) -> Self {
        self.tips(&["nondeterministic_output"])
    }

    /// Adds the command tip for nondeterministic output order.
    pub(crate) const fn unordered(self) -> Self {
        self.tips(&["nondeterministic_output_order"])
    }

    /// Names the command's replacement, and the Redis version that introduced it.
    pub(crate) const fn superseded(
        mut self,
        since: &'static str,
        replaced_by: &'static str,
    ) -> Self {
        self.superseded = Some(Superseded { since, replaced_by });
        self
    }

    /// Marks a write command that also returns stored data.
    pub(crate) const fn returns_data(mut self) -> Self {
        self.returns_data = true;
        self
    }

    /// Marks a write that may allocate much more than the size of its arguments. Its handler checks
    /// [`crate::engine::handlers::Context::room`] first.
    pub(crate) const fn amplifies(mut self) -> Self {
        self.amplifies = true;
        self
    }

    /// Lists the options that make the command a write. Without any of them it runs as a read, only
    /// on the client's node.
    pub(crate) const fn changes_with(mut self, options: &'static [&'static str]) -> Self {
        self.changes_with = options;
        self
    }

    pub(crate) const fn of_system(mut self) -> Self {
        self.is_of_system = true;
        self
    }

    /// Sets the level that introduced the command. The default is the lowest.
    pub(crate) const fn since(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Looks up a subcommand by name, ignoring case.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        self.subcommands.iter().find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Whether scripts may call the command.
    #[inline]
    pub(crate) fn is_scriptable(&self) -> bool {
        !self.flags.contains(Flags::NOSCRIPT)
            || matches!(self.handler, Handler::Node(NodeCommand::Wait | NodeCommand::Waitaof))
    }

    /// Whether the command runs client-supplied code, which can call any other command.
    #[inline]
    pub(crate) fn runs_script(&self) -> bool {
        self.flags.contains(Flags::NO_MANDATORY_KEYS)
    }

    /// Whether it is FLUSHDB or FLUSHALL, whose record names the user.
    #[inline]
    pub(crate) fn is_flush(&self) -> bool {
        matches!(self.forward, Forward::Flush)
    }

    /// Whether the command may take much longer than the size of its arguments suggests.
    #[inline]
    pub(crate) fn may_be_slow(&self) -> bool {
        !self.is_brief | self.amplifies
    }

    /// Whether the command, or a subcommand, may add much more data than the size of its arguments.
    pub(in crate::engine) fn may_amplify(&self) -> bool {
        self.amplifies
            || self.runs_script() && !self.flags.contains(Flags::READONLY)
            || self.subcommands.iter().any(|subcommand| subcommand.amplifies)
    }

    /// The subcommands that clients can see. As in Redis, DEBUG's are hidden: ACL rules and INFO
    /// treat them as arguments.
    pub(crate) fn shown_subcommands(&self) -> &'static [CommandSpec] {
        if self.name == "debug" { &[] } else { self.subcommands }
    }

    /// Whether the reply can be arbitrarily large.
    #[inline]
    pub(crate) fn gives_data(&self) -> bool {
        self.flags.intersects(Flags::READONLY.union(Flags::NO_MANDATORY_KEYS)) || self.returns_data
    }

    /// Like [`Self::gives_data`], including the pops that can block.
    #[inline]
    pub(crate) fn gives_or_awaits_data(&self) -> bool {
        self.gives_data() || self.flags.contains(Flags::BLOCKING) && !self.may_lock()
    }

    pub(crate) fn is_write(&self) -> bool {
        self.flags.contains(Flags::WRITE)
    }

    /// Whether this command may write, given its first argument `next`. For a container, that
    /// depends on the subcommand.
    #[inline]
    pub fn writes(&self, next: Option<&&[u8]>) -> bool {
        let is_logged = |spec: &Self| spec.flags.intersects(Flags::WRITE.union(Flags::LOGGED));
        let subcommand = || next.and_then(|name| self.subcommand(name));
        is_logged(self) || subcommand().is_some_and(is_logged)
    }

    /// Like [`CommandSpec::writes`], but considers all arguments. A key or value that looks like an
    /// option is treated as one.
    #[inline]
    pub(crate) fn changes(&self, args: &[&[u8]]) -> bool {
        self.writes(args.get(1))
            && (self.changes_with.is_empty() || self.has_changing_option(args.iter().skip(2)))
    }

    /// Whether the command only reads keys, given the arguments after its name.
    pub(in crate::engine) fn is_read_with(&self, arguments: &[&[u8]]) -> bool {
        self.flags.contains(Flags::READONLY)
            || !self.changes_with.is_empty() && !self.has_changing_option(arguments.iter().skip(1))
    }

    #[inline]
    fn has_changing_option<'a>(&self, mut options: impl Iterator<Item = &'a &'a [u8]>) -> bool {
        options
            .any(|arg| self.changes_with.iter().any(|it| arg.eq_ignore_ascii_case(it.as_bytes())))
    }

    /// Whether this command, with first argument `next`, reads keys without modifying any.
    pub fn only_reads(&self, next: Option<&&[u8]>) -> bool {
        let spec = next.and_then(|name| self.subcommand(name)).unwrap_or(self);
        spec.flags.contains(Flags::READONLY)
    }

    /// Whether the engine runs this command, given its first argument `next`. Some containers that
    /// the node answers have subcommands that the engine runs.
    pub fn is_of_engine(&self, next: Option<&&[u8]>) -> bool {
        let is_engine = |spec: &Self| matches!(spec.handler, Handler::Engine(_));
        let subcommand = || next.and_then(|name| self.subcommand(name));
        is_engine(self) || subcommand().is_some_and(is_engine)
    }

    /// Whether this command may block its client.
    pub fn may_block(&self, args: &[&[u8]]) -> bool {
        // A key or group named BLOCK is a harmless false positive: the reply just comes
        // immediately.
        let says_block = || args.iter().skip(1).any(|arg| arg.eq_ignore_ascii_case(b"BLOCK"));
        let says =
            |arg: &str| args.iter().skip(4).any(|it| it.eq_ignore_ascii_case(arg.as_bytes()));
        match self.awaits {
            None => false,
            Some(Awaited::List | Awaited::SortedSet) => true,
            // Like blocking, ONCLOSE needs the client's session.
            Some(Awaited::Lock) => says("WAIT") || says("ONCLOSE"),
            Some(Awaited::Stream | Awaited::Group) => says_block(),
        }
    }

    /// The position of a blocking command's timeout in `argv`, and its unit in milliseconds.
    pub(crate) fn timeout_in(&self, argv: &[&[u8]]) -> Option<(usize, u32)> {
        match self.timeout? {
            Timeout::Last => Some((argv.len() - 1, 1000)),
            Timeout::At(at) => Some((at.into(), 1000)),
            Timeout::Option(find) => {
                let found = find(&argv[1..])?;
                Some((argv.iter().position(|it| std::ptr::eq(*it, found))?, 1))
            }
        }
    }

    /// Whether the command can acquire locks that are tied to the client's session.
    pub(crate) fn may_lock(&self) -> bool {
        self.awaits == Some(Awaited::Lock)
    }

    /// Whether the command or one of its subcommands raises this event.
    pub(in crate::engine) fn has_event(&self, event: &str) -> bool {
        self.events.contains(&event) || self.subcommands.iter().any(|it| it.has_event(event))
    }

    /// Whether `argc`, which includes the name, satisfies the arity.
    pub(crate) fn accepts(&self, argc: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { argc >= wanted } else { argc == wanted }
    }
}
