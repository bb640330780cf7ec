//! Database permissions: Valkey's `db=`, `alldbs` and `resetdbs` rules.

use std::collections::BTreeSet;

use super::commands::full_name;
use super::{CallSite, Denial, RuleError};
use crate::engine::base::number::parse_integer;
use crate::engine::command::{Categories, CommandId, CommandSpec, Flags, Keys, spec};
use crate::engine::keyspace::database_among;

/// The databases that a selector allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Databases {
    All,
    Only(BTreeSet<u8>),
}

impl Databases {
    /// Parses a database rule, which replaces any earlier one. Returns `None` for other rules.
    pub(crate) fn parse(rule: &[u8]) -> Option<Result<Self, RuleError>> {
        if rule.eq_ignore_ascii_case(b"alldbs") {
            return Some(Ok(Self::All));
        }
        if rule.eq_ignore_ascii_case(b"resetdbs") {
            return Some(Ok(Self::Only(BTreeSet::new())));
        }
        let (_, list) = rule.split_at_checked(3).filter(|it| it.0.eq_ignore_ascii_case(b"db="))?;
        let mut numbers = BTreeSet::new();
        let added = list.split(|byte| *byte == b',').try_for_each(|text| {
            numbers.insert(parse_number(text)?);
            Ok(())
        });
        Some(added.map(|()| Self::Only(numbers)))
    }

    /// The `databases` field of ACL GETUSER.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::All => "alldbs".to_owned(),
            Self::Only(numbers) if numbers.is_empty() => String::new(),
            Self::Only(numbers) => {
                format!("db={}", numbers.iter().map(u8::to_string).collect::<Vec<_>>().join(","))
            }
        }
    }

    /// The rule in ACL LIST. The default has none, because Redis would not understand it.
    pub(crate) fn rule(&self) -> Option<String> {
        match self {
            Self::All => None,
            Self::Only(numbers) if numbers.is_empty() => Some("resetdbs".to_owned()),
            Self::Only(_) => Some(self.text()),
        }
    }

    /// Checks every database that `argv` uses. The error gives the position of the denied argument.
    /// An invalid database number passes, since the command itself rejects it.
    ///
    /// Unlike Valkey 9.1, this also checks the source of MOVE and COPY, and finds the DB option of
    /// COPY in any position.
    pub(crate) fn check<'a>(
        &self,
        site: CallSite,
        id: CommandId,
        argv: &[&'a [u8]],
    ) -> Result<(), (usize, Denial<'a>)> {
        let Self::Only(allowed) = self else { return Ok(()) };
        let spec = spec(id);
        let (uses_selected, named) = match spec.name {
            "select" => (false, vec![1]),
            "swapdb" => (false, vec![1, 2]),
            "move" => (true, vec![2]),
            "copy" => {
                let after_db = |at: &usize| argv[at - 1].eq_ignore_ascii_case(b"DB");
                (true, (4..argv.len()).filter(after_db).collect())
            }
            _ => {
                let subcommand = argv.get(1).and_then(|name| spec.subcommand(name));
                (uses_data(subcommand.unwrap_or(spec)), Vec::new())
            }
        };
        let is_allowed = match spec.name {
            "flushall" => (0..=u8::MAX).take(site.databases).all(|it| allowed.contains(&it)),
            _ => !uses_selected || allowed.contains(&site.database),
        };
        if !is_allowed {
            return Err((0, Denial::Database(full_name(id, argv).as_bytes())));
        }
        let is_denied = |at: &usize| {
            let number = argv.get(*at).and_then(|text| parse_integer(text));
            let database = number.and_then(|number| database_among(number, site.databases));
            database.is_some_and(|database| !allowed.contains(&database))
        };
        named.into_iter().find(is_denied).map_or(Ok(()), |at| Err((at, Denial::Database(argv[at]))))
    }
}

fn parse_number(text: &[u8]) -> Result<u8, RuleError> {
    let digits = text.strip_prefix(b"-").or_else(|| text.strip_prefix(b"+")).unwrap_or(text);
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return Err(RuleError::Syntax);
    }
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or(RuleError::DatabaseOutOfRange)
}

/// Whether the command needs access to the selected database.
fn uses_data(spec: &CommandSpec) -> bool {
    // Pub/Sub commands have shard channels instead of keys.
    let has_keys = spec.keys != Keys::NONE && !spec.flags.contains(Flags::PUBSUB);
    has_keys
        || spec.flags.contains(Flags::MOVABLE_KEYS)
        || spec.categories().intersects(Categories::KEYSPACE | Categories::READ | Categories::WRITE)
}
