//! The replication stream: the source's writes that follow its snapshot.

use super::json_module::JsonModule;
use super::link::Link;
use super::load::Scope;
use super::propose::{Commands, Periodic, Proposer, id_of};
use super::rewrite::{is_duplicate, rewritten};
use super::session::SessionError;
use crate::base::limits::TRANSACTION_BYTES_MAX;
use crate::engine::base::number::parse_integer;
use crate::engine::command::{CommandId, Flags, Handler, lookup, resolve, spec};
use crate::engine::keyspace::database_among;
use crate::engine::state::import::Reached;
use crate::engine::state::sharding::routing::{Route, route, route_in};
use crate::engine::types::modules::Module;
use crate::level::Level;
use crate::net::resp::{Arguments, Authentication, Limits, ParseState, Parsed, parse};

/// The source enforces its own limits. Here a command only has to fit into a unit.
const LIMITS: Limits = Limits {
    words_max: i64::MAX,
    bulk_bytes_max: TRANSACTION_BYTES_MAX as i64,
    authentication: Authentication::Done,
};

/// The commands with which a cluster node replicates the migration of slots.
const OF_RESHARDING: [&str; 3] = ["RESTORE-ASKING", "CLUSTER", "TRIMSLOTS"];

/// Proposes the source's commands from the given position until the session ends.
pub(super) fn run(
    proposer: &mut Proposer,
    link: &mut Link,
    reached: Reached,
    scope: &Scope,
    json: Option<JsonModule>,
) -> Result<(), SessionError> {
    let mut state = ParseState::default();
    let mut found = Arguments::default();
    let mut gathered = Gathered { json, ..Gathered::new(reached, proposer.databases(), scope) };
    loop {
        match parse(link.bytes(), &LIMITS, &mut state, &mut found) {
            Ok(Parsed::Request { consumed }) => {
                let asks = gathered.take(&found.slices(link.bytes()), proposer.level())?;
                if asks {
                    link.asked_at = Some(gathered.reached.offset);
                }
                link.take(consumed);
                gathered.reached.offset += consumed as u64;
                if gathered.commands.fill_a_unit() {
                    gathered.flush(proposer, link)?;
                }
            }
            Ok(Parsed::Empty { consumed }) => {
                link.take(consumed);
                gathered.reached.offset += consumed as u64;
            }
            Ok(Parsed::Incomplete) => {
                gathered.flush(proposer, link)?;
                link.read_some()?;
                link.periodic(&proposer.check()?.reached)?;
            }
            Err(error) => return Err(SessionError::Lost(error.to_string())),
        }
    }
}

/// Commands that have not been proposed yet.
struct Gathered<'a> {
    commands: Commands,
    /// The replication position after these commands.
    reached: Reached,
    /// The offset of the last proposal.
    proposed_offset: u64,
    /// Between MULTI and EXEC. The commands of a transaction stay in one unit.
    is_open: bool,
    databases: usize,
    scope: &'a Scope,
    json: Option<JsonModule>,
    /// The commands name that module already.
    has_announced_json: bool,
}

impl<'a> Gathered<'a> {
    fn new(reached: Reached, databases: usize, scope: &'a Scope) -> Self {
        let (commands, proposed_offset) = (Commands::default(), reached.offset);
        Self {
            commands,
            reached,
            proposed_offset,
            is_open: false,
            databases,
            scope,
            json: None,
            has_announced_json: false,
        }
    }

    fn flush(&mut self, proposer: &mut Proposer, link: &mut Link) -> Result<(), SessionError> {
        if self.commands.batch.bytes() > TRANSACTION_BYTES_MAX {
            return Err(SessionError::Failed(
                "a transaction from the source is too large".to_owned(),
            ));
        }
        if self.is_open || self.reached.offset == self.proposed_offset {
            return Ok(());
        }
        proposer.propose(self.reached.clone(), &self.commands, link)?;
        self.proposed_offset = self.reached.offset;
        self.commands.clear();
        self.has_announced_json = false;
        Ok(())
    }

    /// Adds a command; returns whether it asks for an acknowledgement.
    fn take(&mut self, arguments: &[&[u8]], level: Level) -> Result<bool, SessionError> {
        let is = |at: usize, arg: &str| {
            arguments.get(at).is_some_and(|it| it.eq_ignore_ascii_case(arg.as_bytes()))
        };
        if is(0, "ping") {
            return Ok(false);
        }
        if is(0, "replconf") {
            return Ok(is(1, "getack"));
        }
        if is(0, "select") {
            let database = arguments.get(1).and_then(|arg| parse_integer(arg)).unwrap_or(-1);
            let known = database_among(database, self.databases);
            self.reached.database = known.ok_or_else(|| {
                let why = format!(
                    "the source writes to database {database}, which this cluster does not have"
                );
                SessionError::Failed(why)
            })?;
            return Ok(false);
        }
        if is(0, "multi") || is(0, "exec") {
            self.is_open = is(0, "multi");
            return Ok(false);
        }
        if let Some(name) = OF_RESHARDING.iter().find(|name| is(0, name)) {
            return Err(SessionError::slots_moved(&format!("it has replicated {name}")));
        }
        let id = command_of(arguments, level)?;
        if is_duplicate(spec(id).name, &arguments[1..]) {
            return Ok(false);
        }
        if let Some(json) = self.json.as_ref().filter(|_| !self.has_announced_json)
            && Module::of_command(spec(id).name) == Some(Module::Json)
        {
            json.announce(&mut self.commands);
            self.has_announced_json = true;
        }
        let changed = rewritten(spec(id).name, &arguments[1..]);
        let arguments = changed.as_deref().unwrap_or(&arguments[1..]);
        self.push(id, arguments).map(|()| false)
    }

    /// Adds what a command does within the scope.
    fn push(&mut self, id: CommandId, arguments: &[&[u8]]) -> Result<(), SessionError> {
        let Self { commands, scope, reached: Reached { database, .. }, .. } = self;
        let Some(slots) = &scope.slots else {
            commands.push(id, *database, arguments);
            return Ok(());
        };
        let name = spec(id).name;
        let route = match name {
            // A shard channel belongs to no database, and only its primary sends its messages.
            "spublish" => route(id, arguments),
            _ => route_in(scope.layout, *database, id, arguments),
        };
        if route != Route::NoKeys {
            scope.check_database((*database).into())?;
        }
        let is_wanted = match (route, name) {
            (_, "flushdb") if scope.layout.is_plain() => {
                commands.push(
                    id_of("raft.import"),
                    *database,
                    &[b"CLEARDB", slots.to_string().as_bytes()],
                );
                false
            }
            (_, "flushall" | "flushdb") => {
                scope.flush_keys(commands);
                false
            }
            (Route::NoKeys, _) => scope.has_functions,
            (Route::Slot(slot), _) => slots.contains(slot),
            // Only a standalone source has such commands.
            (Route::CrossSlot, "del" | "unlink" | "mset") => {
                let width = if name == "mset" { 2 } else { 1 };
                let own =
                    arguments.chunks(width).filter(|it| scope.has_key((*database).into(), it[0]));
                own.for_each(|it| commands.push(id, *database, it));
                false
            }
            (Route::CrossSlot, _) => {
                let key = String::from_utf8_lossy(&arguments[0][..arguments[0].len().min(64)]);
                let why = format!("the keys of '{name} {key}' at the source span several slots");
                return Err(SessionError::Failed(why));
            }
        };
        if is_wanted {
            commands.push(id, *database, arguments);
        }
        Ok(())
    }
}

/// Looks the command up. An unknown or unsupported command ends the import, because its effect
/// would be lost.
fn command_of(arguments: &[&[u8]], level: Level) -> Result<CommandId, SessionError> {
    let shown = || {
        let arguments = arguments.iter().take(3).map(|arg| {
            let arg = &arg[..arg.len().min(64)];
            String::from_utf8_lossy(arg).into_owned()
        });
        arguments.collect::<Vec<_>>().join(" ")
    };
    let failed = |why: &str| SessionError::Failed(format!("{why}: '{}'", shown()));
    let known = lookup(arguments[0]).filter(|id| spec(*id).level <= level);
    let id = known.ok_or_else(|| failed("the source sends an unknown command"))?;
    let (resolved, _) = resolve(spec(id), &arguments[1..])
        .map_err(|_| failed("the source sends a command with unsupported arguments"))?;
    if spec(id).runs_script() {
        return Err(failed("the source replicates scripts verbatim instead of their effects"));
    }
    let is_applied = matches!(resolved.handler, Handler::Engine(_))
        && resolved.flags.intersects(Flags::WRITE.union(Flags::LOGGED).union(Flags::MAY_REPLICATE))
        && !resolved.name.starts_with("raft.");
    if !is_applied {
        return Err(failed("the source sends a command that cannot be applied"));
    }
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gathered() -> Gathered<'static> {
        Gathered::new(Reached::default(), 16, &Scope::EVERYTHING)
    }

    fn take(gathered: &mut Gathered<'_>, line: &str) -> Result<bool, SessionError> {
        let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        gathered.take(&arguments, Level::LOWEST)
    }

    #[test]
    fn writes_are_gathered_for_their_database_and_transactions_stay_whole() {
        let mut gathered = gathered();
        let lines = ["SELECT 3", "set k v", "PING", "MULTI", "INCR n", "SELECT 4", "INCR n"];
        for line in lines {
            assert_eq!(take(&mut gathered, line), Ok(false), "{line}");
        }
        assert!(gathered.is_open);
        assert_eq!(take(&mut gathered, "exec"), Ok(false));
        assert!(!gathered.is_open);
        let databases: Vec<u8> = gathered.commands.batch.commands().map(|it| it.database).collect();
        assert_eq!((databases.as_slice(), gathered.commands.count), (&[3, 3, 4][..], 3));
        assert_eq!(gathered.reached.database, 4);
        assert_eq!(take(&mut gathered, "REPLCONF GETACK *"), Ok(true));
        assert_eq!(take(&mut gathered, "REPLCONF other"), Ok(false));
    }

    #[test]
    fn the_json_module_precedes_its_first_command() {
        let mut gathered = Gathered { json: JsonModule::new(b"ReJSON", 20808), ..gathered() };
        for line in ["DEL k", "JSON.DEL k", "JSON.DEL k"] {
            assert_eq!(take(&mut gathered, line), Ok(false));
        }
        let names = gathered.commands.batch.commands().map(|it| spec(it.id).name);
        assert_eq!(names.collect::<Vec<_>>().join(" "), "del raft.import json.del json.del");
    }

    #[test]
    fn a_shard_takes_only_what_concerns_its_slots() {
        // The keys `b` and `c` are in these slots, and `a` is not.
        let scope =
            Scope { slots: "0-8191".parse().ok(), has_functions: false, ..Scope::EVERYTHING };
        for (line, expected) in [
            ("SET b 1", "set b 1"),
            ("SET a 1", ""),
            ("XGROUP CREATE a g 0", ""),
            ("XGROUP CREATE b g 0", "xgroup CREATE b g 0"),
            ("MSET a 1 b 2 c 3", "mset b 2|mset c 3"),
            ("UNLINK a b", "unlink b"),
            ("FLUSHDB ASYNC", "raft.import CLEAR 0-8191"),
            ("FUNCTION FLUSH", ""),
        ] {
            let mut gathered = Gathered::new(Reached::default(), 1, &scope);
            assert_eq!(take(&mut gathered, line), Ok(false));
            let commands = gathered.commands.batch.commands();
            let taken =
                commands.map(|it| [&[spec(it.id).name.as_bytes()], &it.arguments[..]].concat());
            let taken: Vec<_> = taken.map(|it| it.join(&b' ')).collect();
            assert_eq!(taken.join(&b'|'), expected.as_bytes(), "{line}");
        }
        let failure = take(&mut Gathered::new(Reached::default(), 1, &scope), "RENAME b a");
        assert!(failure.unwrap_err().to_string().contains("'rename b' at the source span"));
    }

    #[test]
    fn the_commands_of_a_replication_stream_are_supported() {
        for line in [
            "SET k v PXAT 1",
            "UNLINK k",
            "PEXPIREAT k 1",
            "RESTORE k 0 x ABSTTL",
            "PUBLISH c m",
            "SPUBLISH c m",
            "SCRIPT FLUSH",
            "SCRIPT LOAD x",
            "FUNCTION LOAD x",
            "FLUSHALL",
            "SWAPDB 0 1",
            "MOVE k 3",
            "COPY a b DB 3",
            "XCLAIM s g c 0 1-1 TIME 1 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1",
            "XSETID s 1-1 ENTRIESADDED 1 MAXDELETEDID 0-0",
            "XGROUP SETID s g 1-1 ENTRIESREAD 1",
            "HPEXPIREAT h 1 FIELDS 1 f",
            "HSETEX h PXAT 1 FIELDS 1 f v",
            "PFADD h a",
            "GEOADD g 1 1 m",
            "BITFIELD b SET u8 0 1",
        ] {
            assert_eq!(take(&mut gathered(), line), Ok(false), "{line}");
        }
    }

    #[test]
    fn an_unsupported_command_fails_the_import_and_is_named() {
        for (line, why) in [
            ("VADD v VALUES 1 1 e", "unknown command: 'VADD v VALUES'"),
            ("SET k", "unsupported arguments: 'SET k'"),
            ("FUNCTION NOPE x", "unsupported arguments"),
            ("EVAL x 0", "scripts verbatim instead of their effects"),
            ("FCALL x 0", "scripts verbatim instead of their effects"),
            ("GET k", "cannot be applied"),
            ("CONFIG SET a b", "cannot be applied"),
            ("RAFT.WRITE x", "cannot be applied"),
            ("RAFT.IMPORT STOP", "cannot be applied"),
            ("restore-asking k 0 x", "slots are moving or have moved at the source"),
            ("SELECT 16", "writes to database 16, which this cluster does not have"),
            ("SELECT x", "writes to database -1"),
        ] {
            match take(&mut gathered(), line) {
                Err(SessionError::Failed(text)) => assert!(text.contains(why), "{line}: {text}"),
                other => panic!("{line}: {other:?}"),
            }
        }
    }
}
