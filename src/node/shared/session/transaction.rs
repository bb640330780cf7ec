//! The commands that a client has queued since MULTI.
//!
//! Local commands run after the engine's commands. So a queued HELLO takes effect late: the
//! engine's replies use the protocol that the client has at EXEC.
//!
//! A queued CONFIG SET may change node-local or cluster-wide settings, but not both. Cluster-wide
//! settings change in order with the data commands and node-local ones afterwards, so a mixed
//! command could succeed only in part. It is rejected, which also makes EXEC fail.

use std::sync::Arc;

use super::is_keyword;
use crate::base::limits::TRANSACTION_BYTES_MAX;
use crate::config::{is_of_cluster, value_for_log};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::engine::command::batch::{Batch, Called, Sender};
use crate::engine::command::{CommandId, CommandSpec, Flags, Handler, NodeCommand, SessionCommand};
use crate::engine::command::{lookup, resolve, spec};
use crate::engine::keyspace::{DATABASES_DEFAULT, database_among};
use crate::engine::script::says_it_only_reads;
use crate::engine::state::acl::User;
use crate::engine::state::sharding::Route;

/// A queued command that the node runs itself, after the engine's commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalCommand {
    /// The position among all queued commands.
    pub(crate) place: u32,
    pub(crate) work: LocalWork,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LocalWork {
    Run {
        command: NodeCommand,
        words: Vec<Vec<u8>>,
    },
    /// The command gets this error as its reply.
    Refuse(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Transaction {
    /// The commands for the engine. They become one log entry, or one read.
    pub(crate) commands: Batch,
    pub(crate) count: u32,
    pub(crate) writes: bool,
    /// Whether a command may change data. Scripts that declare themselves read-only do not,
    /// although they go through the log.
    pub(crate) may_change: bool,
    /// Whether a reply can be arbitrarily large.
    pub(crate) gives_data: bool,
    /// The slot of the queued commands. Only a shard keeps track of it.
    pub(crate) route: Route,
    /// The kinds of queued commands that may be slow, for the net role's time slices.
    pub(crate) slow_kinds: u128,
    pub(crate) asides: Vec<LocalCommand>,
    /// MONITOR needs to know how it has run.
    pub(crate) is_monitored: bool,
    local_bytes: usize,
    bytes_max: usize,
    /// A command was rejected while queuing, so EXEC fails.
    pub(crate) aborted: bool,
    /// It was aborted for lack of memory, perhaps between two commands, so EXEC must say why.
    pub(crate) is_oversized: bool,
    /// CLIENT NO-TOUCH applies to the transaction's reads.
    pub(crate) is_unnoticed: bool,
    /// The positions of the CONFIG SET commands that are queued as RAFT.SETTING, in order.
    config_places: Vec<u32>,
    /// The database that was selected at MULTI.
    first_database: u8,
    /// The database that is selected at this point of the queue.
    pub(crate) database: u8,
    /// How many databases can be selected.
    pub(crate) databases: usize,
    /// A queued command changes ACL users.
    pub(crate) changes_users: bool,
    /// The user of the client at MULTI.
    pub(crate) user: Arc<User>,
    /// The same as [`super::Session::script_user`].
    pub(crate) script_user: Option<Arc<[u8]>>,
}

impl super::Session {
    /// The database of the next command, which follows any SELECT that has been queued.
    pub(crate) fn next_database(&self) -> u8 {
        self.transaction.as_ref().map_or(self.database, |it| it.database)
    }
}

/// Whether a command runs at once even after MULTI.
pub(crate) fn is_never_queued(spec: &CommandSpec) -> bool {
    match spec.handler {
        Handler::Session(command) => command != SessionCommand::Unwatch,
        Handler::Node(command) => command == NodeCommand::Quit,
        Handler::Engine(_) => false,
    }
}

/// Whether a command changes the users, or the settings that are stored with them.
#[inline]
pub(crate) fn changes_users(spec: &CommandSpec, argv: &[&[u8]]) -> bool {
    let is = |at: usize, keyword| argv.get(at).is_some_and(|it| is_keyword(it, keyword));
    match spec.handler {
        Handler::Node(NodeCommand::Acl) => is(1, "SETUSER") || is(1, "DELUSER") || is(1, "LOAD"),
        Handler::Node(NodeCommand::Config) => {
            is(1, "SET") && argv[2..].iter().step_by(2).any(|it| is_acl_setting(it))
        }
        Handler::Engine(_) if spec.name == "raft.shard" => {
            is(1, "CHANGE") && (is(3, "ACL") || is(3, "RAFT.ACL"))
        }
        _ => false,
    }
}

pub(crate) fn is_acl_setting(name: &[u8]) -> bool {
    is_keyword(name, "requirepass") || is_keyword(name, "acl-pubsub-default")
}

impl Transaction {
    pub(crate) fn new(database: u8, user: Arc<User>) -> Self {
        Self {
            commands: Batch::default(),
            count: 0,
            writes: false,
            may_change: false,
            gives_data: false,
            route: Route::NoKeys,
            slow_kinds: 0,
            asides: Vec::new(),
            is_monitored: false,
            local_bytes: 0,
            bytes_max: TRANSACTION_BYTES_MAX,
            aborted: false,
            is_oversized: false,
            is_unnoticed: false,
            config_places: Vec::new(),
            first_database: database,
            database,
            databases: DATABASES_DEFAULT,
            changes_users: false,
            user,
            script_user: None,
        }
    }

    /// Whether the net role has work to do when the engine has replied, for which the client waits.
    pub(crate) fn ends_locally(&self) -> bool {
        self.is_monitored || self.changes_users || !self.asides.is_empty()
    }

    /// The database of the next command to be queued.
    pub(crate) fn database(&self) -> u8 {
        self.database
    }

    /// The size of the queued commands.
    pub(crate) fn bytes(&self) -> usize {
        self.commands.bytes() + self.local_bytes
    }

    /// The memory that it takes.
    pub(crate) fn held_bytes(&self) -> usize {
        let lists = (self.asides.capacity() - self.asides.len()) * size_of::<LocalCommand>()
            + self.config_places.capacity() * 4;
        let commands = self.commands.capacity_bytes() + self.commands.attached_bytes();
        size_of::<Self>() + lists + commands + self.local_bytes
    }

    /// The number of queued commands.
    pub(crate) fn queued_count(&self) -> usize {
        self.count as usize + self.asides.len()
    }

    /// Checks whether a command is allowed inside a transaction.
    pub(crate) fn check(
        spec: &'static CommandSpec,
        arguments: &[&[u8]],
    ) -> Result<(), CommandError> {
        let (resolved, _) = resolve(spec, arguments)?;
        if !is_never_queued(spec) && resolved.flags.contains(Flags::NO_MULTI) {
            return Err(CommandError::text("ERR Command not allowed inside a transaction"));
        }
        if matches!(spec.handler, Handler::Node(NodeCommand::Migrate)) {
            return Err(CommandError::text(match spec.name {
                // Sending keys to another server cannot be part of one atomic step.
                "migrate" => "ERR MIGRATE is not allowed inside a transaction",
                // The RESTORE that replaces RESTORE-ASKING would run apart from the transaction.
                _ => "ERR use RESTORE inside a transaction",
            }));
        }
        Ok(())
    }

    /// Makes EXEC fail. Its commands will never run, so it keeps none from now on.
    pub(crate) fn abort(&mut self) {
        (self.aborted, self.commands) = (true, Batch::default());
    }

    /// Queues a command. Precondition: it has passed [`Self::check`].
    pub(crate) fn queue(&mut self, id: CommandId, argv: &[&[u8]]) -> Result<(), CommandError> {
        if self.aborted {
            return Ok(());
        }
        // Each argument also needs a length field.
        let bytes = argv.iter().map(|argument| argument.len() + size_of::<u64>()).sum::<usize>();
        if self.bytes() + bytes > self.bytes_max {
            return Err(CommandError::text("ERR transaction is too large"));
        }
        let spec = spec(id);
        self.gives_data |= spec.gives_or_awaits_data();
        match spec.handler {
            Handler::Node(NodeCommand::Config) if changes_cluster(argv) => {
                // Cluster-wide settings must change in order with the data commands, so they go
                // through the log.
                let names = argv[2..].chunks(2).map(|pair| pair[0]);
                if !names.into_iter().all(is_of_cluster) {
                    return Err(MIXED);
                }
                let id = lookup(b"raft.setting").expect("invariant: it is in the table");
                self.config_places.push(self.queued_count() as u32);
                let mut owned: Vec<_> = argv[1..].iter().map(|it| it.to_vec()).collect();
                for [name, value] in owned[1..].as_chunks_mut().0 {
                    *value = value_for_log(name, value);
                }
                let arguments: Vec<&[u8]> = owned.iter().map(Vec::as_slice).collect();
                self.commands.push(id, self.database, &arguments);
                self.count += 1;
                self.writes = true;
                self.may_change = true;
            }
            Handler::Node(command) if !spec.is_of_engine(argv.get(1)) => {
                if command == NodeCommand::Select {
                    self.database = selected(argv[1], self.databases).unwrap_or(self.database);
                }
                let place = self.queued_count() as u32;
                self.local_bytes +=
                    bytes + size_of::<LocalCommand>() + argv.len() * size_of::<Vec<u8>>();
                let argv = argv.iter().map(|argument| argument.to_vec()).collect();
                self.asides
                    .push(LocalCommand { place, work: LocalWork::Run { command, words: argv } });
            }
            _ => {
                let is_checked = spec.runs_script() && !self.user.is_unrestricted();
                let own = (is_checked || spec.is_flush()).then_some(&*self.user.name);
                let user = self.script_user.as_deref().or(own);
                let sender = Sender { hides_usage: self.is_unnoticed, user };
                let called = Called::by(argv[0], id);
                self.commands.push_of(sender, called, self.database, &argv[1..]);
                self.count += 1;
                self.writes |= spec.changes(argv);
                self.may_change |= match spec.runs_script() {
                    true => may_write(spec, argv),
                    false => spec.writes(argv.get(1)),
                };
            }
        }
        self.changes_users |= changes_users(spec, argv);
        Ok(())
    }

    /// Checks the commands again for a client whose permissions have changed to those of `user`.
    /// `check` gets each command with its database, and one that it denies is replaced by its
    /// error.
    pub(crate) fn rechecked(
        self,
        user: &User,
        check: impl Fn((CommandId, u8), &[&[u8]]) -> Result<(), String>,
    ) -> Self {
        // A forwarded transaction changes its database without a SELECT.
        let keeps_databases = self.asides.is_empty();
        let mut asides = self.asides.into_iter().peekable();
        let mut commands = self.commands.commands();
        let (mut kept, mut kept_count, mut kept_locals) = (Batch::default(), 0, Vec::new());
        kept.offer(self.commands.attached().to_vec());
        // A denied SELECT changes the database of the commands after it.
        let mut database = self.first_database;
        for place in 0..self.count + asides.len() as u32 {
            if let Some(LocalCommand { work, .. }) = asides.next_if(|local| local.place == place) {
                let refusal = match &work {
                    LocalWork::Run { command, words: argv } => {
                        let argv: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
                        let id = lookup(argv[0]).expect("invariant: it was queued by its name");
                        let refusal = check((id, database), &argv).err();
                        if *command == NodeCommand::Select && refusal.is_none() {
                            database = selected(argv[1], self.databases).unwrap_or(database);
                        }
                        refusal
                    }
                    LocalWork::Refuse(_) => None,
                };
                let work = refusal.map_or(work, LocalWork::Refuse);
                kept_locals.push(LocalCommand { place, work });
                continue;
            }
            let command = commands.next().expect("invariant: every position has a command");
            if keeps_databases {
                database = command.database;
            }
            let id = match self.config_places.binary_search(&place) {
                Ok(_) => lookup(b"config").expect("invariant: it is in the table"),
                Err(_) => command.id,
            };
            let name = spec(id).name.as_bytes();
            let argv: Vec<&[u8]> =
                std::iter::once(name).chain(command.arguments.iter().copied()).collect();
            match check((id, database), &argv) {
                Ok(()) => {
                    let user = spec(command.id).runs_script().then_some(&*user.name);
                    let sender = Sender { user: command.sender.user.or(user), ..command.sender };
                    kept.push_of(sender, command.called(), database, &argv[1..]);
                    kept_count += 1;
                }
                Err(text) => {
                    kept_locals.push(LocalCommand { place, work: LocalWork::Refuse(text) })
                }
            }
        }
        kept.offer(Vec::new());
        Self { commands: kept, count: kept_count, asides: kept_locals, ..self }
    }
}

/// The database that SELECT selects, unless it is going to fail.
fn selected(number: &[u8], databases: usize) -> Option<u8> {
    parse_integer(number).and_then(|number| database_among(number, databases))
}

const MIXED: CommandError = CommandError::text(
    "ERR CONFIG SET inside a transaction cannot mix node-local and cluster-wide settings",
);

/// Whether the command is a CONFIG SET of any cluster-wide setting.
fn changes_cluster(argv: &[&[u8]]) -> bool {
    let sets = argv.get(1).is_some_and(|argument| argument.eq_ignore_ascii_case(b"SET"));
    sets && argv[2..].chunks(2).any(|pair| is_of_cluster(pair[0]))
}

/// Whether a script or function may write. One that is called by hash or name is assumed to, since
/// only the engine knows its flags.
pub(crate) fn may_write(spec: &CommandSpec, argv: &[&[u8]]) -> bool {
    let only_reads = spec.flags.contains(Flags::READONLY)
        || spec.name == "eval" && argv.get(1).is_some_and(|source| says_it_only_reads(source));
    !only_reads
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::state::acl::Acl;

    fn user() -> Arc<User> {
        Arc::clone(Acl::default().default_user())
    }

    fn queue(transaction: &mut Transaction, line: &str) {
        let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let id = lookup(argv[0]).unwrap();
        Transaction::check(spec(id), &argv[1..]).unwrap();
        transaction.queue(id, &argv).unwrap();
    }

    #[test]
    fn databases_follow_select_and_local_commands_keep_their_position() {
        let mut transaction = Transaction::new(2, user());
        for line in ["GET a", "SELECT 5", "GET b", "SELECT 99", "SELECT x", "UNWATCH", "PING"] {
            queue(&mut transaction, line);
        }
        let databases: Vec<u8> =
            transaction.commands.commands().map(|command| command.database).collect();
        assert_eq!(databases, [2, 5, 5]);
        let places: Vec<u32> = transaction.asides.iter().map(|local| local.place).collect();
        assert_eq!(places, [1, 3, 4, 6]);
        assert!(!transaction.writes);
        queue(&mut transaction, "XGROUP CREATE s g 0");
        assert!(transaction.writes);
        assert_eq!(transaction.queued_count(), 8);
    }

    #[test]
    fn a_no_writes_script_does_not_count_as_a_change() {
        let mut transaction = Transaction::new(0, user());
        let source: &[u8] = b"#!lua flags=no-writes\nreturn 1";
        transaction.queue(lookup(b"eval").unwrap(), &[b"EVAL", source, b"0"]).unwrap();
        assert!(!transaction.may_change);
        queue(&mut transaction, "EVAL x 0");
        assert!(transaction.may_change);
    }

    #[test]
    fn commands_denied_at_exec_keep_their_position() {
        let mut transaction = Transaction::new(0, user());
        for line in ["SET a 1", "PING", "GET b", "ECHO x", "SET c 3"] {
            queue(&mut transaction, line);
        }
        let is_denied = |argv: &[&[u8]]| ["get", "ECHO"].iter().any(|it| it.as_bytes() == argv[0]);
        let checked = transaction.rechecked(&user(), |_, argv| {
            if is_denied(argv) { Err("NOPERM".to_owned()) } else { Ok(()) }
        });
        assert_eq!((checked.count, checked.queued_count()), (2, 5));
        let firsts: Vec<_> = checked.commands.commands().map(|it| it.arguments[0]).collect();
        assert_eq!(firsts, [b"a", b"c"]);
        let refused: Vec<_> = checked
            .asides
            .iter()
            .map(|local| (local.place, local.work == LocalWork::Refuse("NOPERM".to_owned())))
            .collect();
        assert_eq!(refused, [(1, false), (2, true), (3, true)]);
    }

    #[test]
    fn commands_are_checked_again_as_they_were_sent_and_where_they_will_run() {
        let mut transaction = Transaction::new(1, user());
        for line in ["SELECT 2", "GET a", "SELECT 3", "GET b", "CONFIG SET maxmemory 1"] {
            queue(&mut transaction, line);
        }
        let seen = std::cell::RefCell::new(Vec::new());
        let checked = transaction.rechecked(&user(), |(id, database), argv| {
            seen.borrow_mut().push(format!("{} {database}", spec(id).name));
            if argv[1] == b"3" { Err("NOPERM".to_owned()) } else { Ok(()) }
        });
        assert_eq!(seen.take(), ["select 1", "get 2", "select 2", "get 2", "config 2"]);
        let kept = checked.commands.commands().map(|it| (spec(it.id).name, it.database));
        assert_eq!(kept.collect::<Vec<_>>(), [("get", 2), ("get", 2), ("raft.setting", 2)]);
    }

    #[test]
    fn commands_that_cannot_be_queued_are_rejected() {
        let text = |line: &str| {
            let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let id = lookup(argv[0]).unwrap();
            Transaction::check(spec(id), &argv[1..]).map_err(|error| error.to_string())
        };
        let refused = Err("ERR Command not allowed inside a transaction".to_owned());
        assert_eq!(text("SHUTDOWN"), refused);
        assert_eq!(text("RAFT.NODE REMOVE 1"), refused);
        let unknown = Err("ERR unknown subcommand 'NOPE'. Try CLIENT HELP.".to_owned());
        assert_eq!(text("CLIENT NOPE"), unknown);
        for line in ["MULTI", "WATCH k", "EXEC", "CONFIG GET x", "XINFO STREAM s"] {
            assert_eq!(text(line), Ok(()), "{line}");
        }
    }

    #[test]
    fn cluster_wide_settings_change_among_the_engine_commands() {
        let mut transaction = Transaction::new(0, user());
        queue(&mut transaction, "CONFIG SET timeout 5");
        queue(&mut transaction, "config set maxmemory 5 MAXMEMORY-policy noeviction");
        assert_eq!((transaction.count, transaction.asides.len()), (1, 1));
        let command = transaction.commands.commands().next().map(|command| command.id);
        assert_eq!(command, lookup(b"raft.setting"));
        let id = lookup(b"config").unwrap();
        let mixed: [&[u8]; 6] = [b"config", b"set", b"maxmemory", b"5", b"timeout", b"5"];
        assert_eq!(transaction.queue(id, &mixed), Err(MIXED));
        assert_eq!(transaction.queued_count(), 2);
    }

    #[test]
    fn the_queue_is_bounded() {
        let mut transaction = Transaction { bytes_max: 4000, ..Transaction::new(0, user()) };
        let value = [0; 1000];
        let id = lookup(b"set").unwrap();
        for (count, queued) in [(1, true), (2, true), (3, true), (4, false)] {
            let result = transaction.queue(id, &[b"set", b"k", &value]);
            assert_eq!(result.is_ok(), queued, "{count}");
        }
        let echo = lookup(b"echo").unwrap();
        assert!(transaction.queue(echo, &[b"echo", &value]).is_err());
        assert!(transaction.queue(echo, &[b"echo", b"x"]).is_ok());
    }
}
