//! The replication stream: the source's writes that follow its snapshot.

use super::link::Link;
use super::propose::{Commands, Periodic, Proposer};
use super::rewrite::{is_duplicate, rewritten};
use super::session::SessionError;
use crate::engine::base::number::parse_integer;
use crate::engine::command::{CommandId, Flags, Handler, lookup, resolve, spec};
use crate::engine::keyspace::database_among;
use crate::engine::state::import::Reached;
use crate::level::Level;
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::net::resp::{Arguments, Authentication, Limits, ParseState, Parsed, parse};

/// The source enforces its own limits. Here a command only has to fit into a unit.
const LIMITS: Limits = Limits {
    words_max: i64::MAX,
    bulk_bytes_max: TRANSACTION_BYTES_MAX as i64,
    authentication: Authentication::Done,
};

/// Proposes the source's commands from the given position until the session ends.
pub fn run(proposer: &mut Proposer, link: &mut Link, reached: Reached) -> Result<(), SessionError> {
    let mut state = ParseState::default();
    let mut found = Arguments::default();
    let mut gathered = Gathered::new(reached, proposer.databases());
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
                let import = proposer.check()?;
                link.periodic(&import)?;
            }
            Err(error) => return Err(SessionError::Lost(error.to_string())),
        }
    }
}

/// Commands that have not been proposed yet.
struct Gathered {
    commands: Commands,
    /// The replication position after these commands.
    reached: Reached,
    /// The offset of the last proposal.
    proposed_offset: u64,
    /// Between MULTI and EXEC. The commands of a transaction stay in one unit.
    is_open: bool,
    databases: usize,
}

impl Gathered {
    fn new(reached: Reached, databases: usize) -> Self {
        let proposed_offset = reached.offset;
        Self { commands: Commands::default(), reached, proposed_offset, is_open: false, databases }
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
        let id = command_of(arguments, level)?;
        if is_duplicate(spec(id).name, &arguments[1..]) {
            return Ok(false);
        }
        let changed = rewritten(spec(id).name, &arguments[1..]);
        let arguments = changed.as_deref().unwrap_or(&arguments[1..]);
        self.commands.push(id, self.reached.database, arguments);
        Ok(false)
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

    fn gathered() -> Gathered {
        Gathered::new(Reached::default(), 16)
    }

    fn take(gathered: &mut Gathered, line: &str) -> Result<bool, SessionError> {
        let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        gathered.take(&arguments, Level::FIRST)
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
