//! [`CommandSpec`], the row of a command: it holds all facts on the command, beside its code.
//!
//! [`CommandSpec::engine`] and its kin take the facts that every command has. Methods add the
//! others:
//!
//! ```text
//! CommandSpec::engine("getset", 3, GROW_FAST, Keys::FIRST, getset,
//!     docs("1.0.0", "O(1)", "Reads a string and replaces it."))
//!     .takes("key:key#0 value:string")
//!     .notifies(&["set"]).misses().superseded("6.2.0", "`SET` with the `!GET` argument"),
//! ```

use super::blocking::Awaited;
use super::categories::Categories;
use super::keys::{KeyAccess, KeyFinder, KeySpec};
use super::{EngineHandler, Flags, Handler, Keys, NodeCommand, SessionCommand};
use crate::level::Level;

/// All facts on a command.
///
/// The fields that each run of a command reads stand first, in one line of the cache.
#[repr(C, align(64))]
pub struct CommandSpec {
    /// In lower case. A subcommand has only the part after `|`.
    pub name: &'static str,
    pub handler: Handler,
    pub subcommands: &'static [CommandSpec],
    pub flags: Flags,
    /// The number of words, with the name. If negative, the least number.
    pub arity: i16,
    pub keys: Keys,
    /// The level of the cluster from which on the command can stand in the log.
    pub level: Level,
    pub docs: Docs,
    /// The command is too short to be timed alone, as all with the flag FAST are.
    pub is_brief: bool,
    /// The command changes keys, and still reports `keymiss` for those that it does not find.
    pub tells_misses: bool,
    /// The command is for Redis itself and its tests.
    pub is_of_system: bool,
    /// The command changes keys, and still replies with what they hold.
    returns_data: bool,
    /// The command changes keys, and may allocate much more than the size of its arguments.
    amplifies: bool,
    /// The options without which the command changes nothing. Empty: it needs none.
    changes_with: &'static [&'static str],
    /// The use of each key. `None`: it follows from the flags.
    pub(super) access: Option<KeyAccess>,
    /// The places of the keys. Empty: `keys` has them, and `access` holds for all.
    pub(super) key_specs: &'static [KeySpec],
    pub(super) key_finder: Option<KeyFinder>,
    /// ACL categories. `None`: those of its group.
    pub(super) own_categories: Option<Categories>,
    pub(in crate::engine) awaits: Option<Awaited>,
    /// The words that name channels, for permissions on them.
    pub(in crate::engine) channels: Channels,
    /// The arguments, in the form that [`super::arguments`] reads.
    pub(super) arguments: &'static str,
    /// The events that the command reports for keys, beside those of the keyspace (`new`,
    /// `expired`).
    pub(super) events: &'static [&'static str],
    /// Hints for proxies and cluster clients.
    pub tips: &'static [&'static str],
    pub superseded: Option<Superseded>,
}

const _: () = assert!(std::mem::offset_of!(CommandSpec, docs) <= 64);

/// The documentation that COMMAND DOCS gives.
pub struct Docs {
    pub group: &'static str,
    pub since: &'static str,
    pub summary: &'static str,
    pub complexity: &'static str,
}

/// The words of a command line that name channels, on which the user needs permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Channels {
    None,
    /// The first argument.
    One,
    /// All arguments.
    All,
    /// All arguments, which are patterns. The user needs permission on each, word for word.
    Patterns,
}

/// The successor of a command that is out of date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Superseded {
    /// The version of Redis that brought it.
    pub since: &'static str,
    pub replaced_by: &'static str,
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
            level: Level::FIRST,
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
            channels: Channels::None,
            arguments: "",
            events: &[],
            tips: &[],
            superseded: None,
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

    /// A command on the session of its client.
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
    pub const fn container(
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

    /// Sets the range of the keys.
    pub const fn keys(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    /// Sets the arguments, in the form that `arguments.rs` describes.
    pub const fn takes(mut self, arguments: &'static str) -> Self {
        self.arguments = arguments;
        self
    }

    /// Sets the use of each key, if that is more or less than the flags say.
    pub(super) const fn uses(mut self, access: KeyAccess) -> Self {
        self.access = Some(access);
        self
    }

    /// Sets the places of the keys, each with its use: for keys of several places or uses.
    pub(super) const fn keys_at(mut self, specs: &'static [KeySpec]) -> Self {
        self.key_specs = specs;
        self
    }

    /// Sets a function that finds the keys. The specifications then only describe them.
    pub(super) const fn keys_by(mut self, finder: KeyFinder) -> Self {
        self.key_finder = Some(finder);
        self
    }

    /// Sets the events that the command reports. In tests [`super::Context::notify`] checks them.
    pub(super) const fn notifies(mut self, events: &'static [&'static str]) -> Self {
        self.events = events;
        self
    }

    /// Sets the reason for which the client of the command may have to wait.
    pub(super) const fn awaits(mut self, awaited: Awaited) -> Self {
        self.awaits = Some(awaited);
        self.flags = self.flags.union(Flags::BLOCKING);
        self
    }

    /// Sets the words that name channels.
    pub(super) const fn channels(mut self, channels: Channels) -> Self {
        self.channels = channels;
        self
    }

    /// Lets a command that changes keys report `keymiss` for those that it does not find.
    pub(super) const fn misses(mut self) -> Self {
        self.tells_misses = true;
        self
    }

    /// Marks a command as short that lacks the flag FAST in Redis.
    pub(super) const fn brief(mut self) -> Self {
        self.is_brief = true;
        self
    }

    /// Sets the ACL categories in place of those of the group. Those that follow from flags stay.
    pub(super) const fn in_categories(mut self, categories: Categories) -> Self {
        self.own_categories = Some(categories);
        self
    }

    pub(super) const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    /// Sets the tip that equal calls may have different replies.
    pub(super) const fn varies(self) -> Self {
        self.tips(&["nondeterministic_output"])
    }

    /// Sets the tip that the parts of the reply come in any order.
    pub(super) const fn unordered(self) -> Self {
        self.tips(&["nondeterministic_output_order"])
    }

    /// Names the successor, and the version of Redis that brought it.
    pub(super) const fn superseded(
        mut self,
        since: &'static str,
        replaced_by: &'static str,
    ) -> Self {
        self.superseded = Some(Superseded { since, replaced_by });
        self
    }

    /// Marks a command that changes keys and replies with what they hold.
    pub(super) const fn returns_data(mut self) -> Self {
        self.returns_data = true;
        self
    }

    /// Marks a write that may allocate much more than the size of its arguments. Its handler checks
    /// [`super::Context::room`] first.
    pub(super) const fn amplifies(mut self) -> Self {
        self.amplifies = true;
        self
    }

    /// Names the options of which the command needs one to change anything. Without them it runs as
    /// a read, on the node that is asked alone.
    pub(super) const fn changes_with(mut self, options: &'static [&'static str]) -> Self {
        self.changes_with = options;
        self
    }

    pub(super) const fn of_system(mut self) -> Self {
        self.is_of_system = true;
        self
    }

    /// Sets the level. Commands without this are of the first release.
    pub(super) const fn since(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// The subcommand of this name, in letters of any case.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        self.subcommands.iter().find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Whether the command runs code of its client, which can call any other command.
    #[inline]
    pub fn runs_script(&self) -> bool {
        self.flags.contains(Flags::NO_MANDATORY_KEYS)
    }

    /// Whether the command, or a subcommand, may add much more data than the size of its arguments.
    pub(in crate::engine) fn may_amplify(&self) -> bool {
        self.amplifies
            || self.runs_script() && !self.flags.contains(Flags::READONLY)
            || self.subcommands.iter().any(|subcommand| subcommand.amplifies)
    }

    /// The subcommands that clients can see. DEBUG hides its own, as in Redis: rules of ACL and
    /// INFO treat them as arguments.
    pub fn shown_subcommands(&self) -> &'static [CommandSpec] {
        if self.name == "debug" { &[] } else { self.subcommands }
    }

    /// Whether the reply may be of any size.
    #[inline]
    pub fn gives_data(&self) -> bool {
        self.flags.intersects(Flags::READONLY.union(Flags::NO_MANDATORY_KEYS)) || self.returns_data
    }

    pub fn is_write(&self) -> bool {
        self.flags.contains(Flags::WRITE)
    }

    /// Whether a command line that begins with this command and goes on with `next` may change
    /// anything. Of a container, that depends on the subcommand.
    pub fn writes(&self, next: Option<&&[u8]>) -> bool {
        let is_logged = |spec: &Self| spec.flags.intersects(Flags::WRITE.union(Flags::LOGGED));
        let subcommand = || next.and_then(|name| self.subcommand(name));
        is_logged(self) || subcommand().is_some_and(is_logged)
    }

    /// Like [`CommandSpec::writes`], for a whole command line. A key or a value that reads like an
    /// option counts as one.
    pub fn changes(&self, words: &[&[u8]]) -> bool {
        let is_option = |word: &&[u8]| {
            self.changes_with.iter().any(|option| word.eq_ignore_ascii_case(option.as_bytes()))
        };
        self.writes(words.get(1))
            && (self.changes_with.is_empty() || words.iter().skip(2).any(is_option))
    }

    /// Whether such a command line reads keys and changes none.
    pub fn only_reads(&self, next: Option<&&[u8]>) -> bool {
        let spec = next.and_then(|name| self.subcommand(name)).unwrap_or(self);
        spec.flags.contains(Flags::READONLY)
    }

    /// Whether the engine runs such a command line. It runs some subcommands of containers that the
    /// node answers.
    pub fn is_of_engine(&self, next: Option<&&[u8]>) -> bool {
        let is_engine = |spec: &Self| matches!(spec.handler, Handler::Engine(_));
        let subcommand = || next.and_then(|name| self.subcommand(name));
        is_engine(self) || subcommand().is_some_and(is_engine)
    }

    /// Whether the client of such a command line may have to wait for its reply.
    pub fn may_block(&self, words: &[&[u8]]) -> bool {
        // The name of a key or a group may be BLOCK, too. Then the reply comes at once.
        let says_block = || words.iter().skip(1).any(|word| word.eq_ignore_ascii_case(b"BLOCK"));
        let says =
            |word: &str| words.iter().skip(4).any(|it| it.eq_ignore_ascii_case(word.as_bytes()));
        match self.awaits {
            None => false,
            Some(Awaited::List | Awaited::SortedSet) => true,
            // A lock that ends with the connection needs the session of the client, as a wait does.
            Some(Awaited::Lock) => says("WAIT") || says("ONCLOSE"),
            Some(Awaited::Stream | Awaited::Group) => says_block(),
        }
    }

    /// Whether locks may end with the session of a client that has sent the command.
    pub fn may_lock(&self) -> bool {
        self.awaits == Some(Awaited::Lock)
    }

    /// Whether the command, or a subcommand, reports this event.
    pub(super) fn has_event(&self, event: &str) -> bool {
        self.events.contains(&event) || self.subcommands.iter().any(|it| it.has_event(event))
    }

    /// Whether the command takes `argc` words, with its name.
    pub fn accepts(&self, argc: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { argc >= wanted } else { argc == wanted }
    }
}
