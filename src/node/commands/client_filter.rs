//! The filters of CLIENT LIST and CLIENT KILL: Redis's, and the further ones of Valkey.

use std::mem::discriminant;

use super::client::flags_of;
use super::{Arguments, NodeView, Session, excerpt, failure, is_keyword};
use crate::engine::base::error::CommandError;
use crate::engine::base::number::parse_integer;
use crate::node::shared::mail::survey::{ClientClass, ClientFilter, Condition, Property};
use crate::node::shared::session::ListenerKind;
use crate::numbers::Millis;

/// The flags that FLAGS accepts. No client here has some of them.
const FLAGS: &[u8] = b"AbBcdeEiIMNOPrRStTuUx";

/// The command that a filter belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    List,
    Kill,
}

/// Parses options and their values. If an option is repeated, its last value counts.
pub(crate) fn parse(
    purpose: Purpose,
    mut arguments: Arguments<'_, '_>,
    session: &Session,
    view: &NodeView<'_>,
) -> Result<ClientFilter, CommandError> {
    let caller = session.forwarded_for.unwrap_or(session.id);
    let except = (purpose == Purpose::Kill).then_some(caller);
    let mut filter = ClientFilter { conditions: Vec::new(), except };
    while let [option, value, rest @ ..] = arguments {
        let option = excerpt(option, option.len()).to_ascii_lowercase();
        let name = option.strip_prefix("not-").unwrap_or(&option);
        let is_negated = name != option;
        let mut extra = 0;
        let property = match name {
            "skipme" | "maxage" | "idle" if is_negated => return Err(CommandError::Syntax),
            "skipme" => {
                filter.except = parse_yes_no(value)?.then_some(caller);
                None
            }
            "id" => {
                extra = rest.iter().take_while(|it| parse_integer(it).is_some()).count();
                Some(parse_ids(purpose, &arguments[1..extra + 2], rest.get(extra))?)
            }
            _ => Some(parse_property(name, value, view)?),
        };
        if let Some(property) = property {
            let kind = (is_negated, discriminant(&property));
            filter.conditions.retain(|it| (it.is_negated, discriminant(&it.property)) != kind);
            filter.conditions.push(Condition { is_negated, property });
        }
        arguments = &rest[extra..];
    }
    if arguments.is_empty() { Ok(filter) } else { Err(CommandError::Syntax) }
}

fn parse_property(name: &str, value: &[u8], view: &NodeView<'_>) -> Result<Property, CommandError> {
    let shown = || excerpt(value, value.len());
    Ok(match name {
        "type" => Property::Class(parse_type(value)?),
        "addr" => Property::Address(value.to_vec()),
        "laddr" => Property::LocalAddress(value.to_vec()),
        "ip" => Property::Ip(value.to_vec()),
        "name" => Property::Name(value.to_vec()),
        "lib-name" => Property::LibraryName(value.to_vec()),
        "lib-ver" => Property::LibraryVersion(value.to_vec()),
        "maxage" => Property::Age(parse_seconds(name, value)?),
        "idle" => Property::Idle(parse_seconds(name, value)?),
        "db" => Property::Database(parse_database(value, view)?),
        "user" if view.users.get(value).is_some() => Property::User(value.to_vec()),
        "user" => return Err(failure(format!("ERR No such user '{}'", shown()))),
        "flags" if value.iter().all(|flag| FLAGS.contains(flag)) => {
            Property::Flags(FLAGS.iter().copied().filter(|flag| value.contains(flag)).collect())
        }
        "capa" if !value.is_empty() && value.iter().all(|it| *it == b'r') => Property::Redirects,
        "flags" | "capa" => {
            let text = format!("ERR Unknown {name} found in the provided filter: {}", shown());
            return Err(failure(text));
        }
        _ => return Err(CommandError::Syntax),
    })
}

/// `next` is the argument after the ids.
fn parse_ids(
    purpose: Purpose,
    ids: Arguments<'_, '_>,
    next: Option<&&[u8]>,
) -> Result<Property, CommandError> {
    const INVALID: CommandError = CommandError::text("ERR Invalid client ID");
    let parse = |id: &&[u8]| match (purpose, parse_integer(id)) {
        (_, Some(id @ 1..)) => Ok(id as u64),
        (Purpose::List, Some(_)) => Ok(0),
        (Purpose::List, None) => Err(INVALID),
        (Purpose::Kill, _) => Err(CommandError::text("ERR client-id should be greater than 0")),
    };
    // Redis takes all the remaining arguments of CLIENT LIST for ids.
    if purpose == Purpose::List && next.is_some_and(|next| !is_option(next)) {
        return Err(INVALID);
    }
    let mut ids = ids.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    ids.sort_unstable();
    Ok(Property::Id(ids))
}

fn is_option(argument: &[u8]) -> bool {
    let options =
        "id type addr laddr ip user name lib-name lib-ver flags capa db maxage idle skipme";
    let argument = argument.to_ascii_lowercase();
    let name = argument.strip_prefix(b"not-").unwrap_or(&argument);
    options.split(' ').any(|option| is_keyword(name, option))
}

fn parse_type(argument: &[u8]) -> Result<Option<ClientClass>, CommandError> {
    match &argument.to_ascii_lowercase()[..] {
        b"normal" => Ok(Some(ClientClass::Normal)),
        b"pubsub" => Ok(Some(ClientClass::Pubsub)),
        b"replica" | b"slave" => Ok(Some(ClientClass::Replica)),
        b"master" | b"primary" => Ok(None),
        _ => {
            Err(failure(format!("ERR Unknown client type '{}'", excerpt(argument, argument.len()))))
        }
    }
}

fn parse_yes_no(argument: &[u8]) -> Result<bool, CommandError> {
    match argument {
        _ if is_keyword(argument, "yes") => Ok(true),
        _ if is_keyword(argument, "no") => Ok(false),
        _ => Err(CommandError::Syntax),
    }
}

fn parse_seconds(option: &str, argument: &[u8]) -> Result<u64, CommandError> {
    match parse_integer(argument) {
        Some(seconds @ 1..) => Ok(seconds as u64),
        Some(_) => Err(failure(format!("ERR {option} should be greater than 0"))),
        None => Err(failure(format!("ERR {option} is not an integer or out of range"))),
    }
}

fn parse_database(argument: &[u8], view: &NodeView<'_>) -> Result<u8, CommandError> {
    let number = parse_integer(argument);
    let number = number.ok_or(CommandError::text("ERR DB is not an integer or out of range"))?;
    let last = view.settings.databases() - 1;
    let number = u8::try_from(number).ok().filter(|number| usize::from(*number) <= last);
    number.ok_or_else(|| failure(format!("ERR DB number should be between 0 and {last}")))
}

/// The client's TYPE.
pub(crate) fn class_of(session: &Session) -> ClientClass {
    match session.subscriptions.is_empty() {
        _ if session.is_replica() => ClientClass::Replica,
        true => ClientClass::Normal,
        false => ClientClass::Pubsub,
    }
}

impl ClientFilter {
    pub(crate) fn fits(&self, session: &Session, now_ms: Millis) -> bool {
        let holds = |it: &Condition| has(session, &it.property, now_ms) != it.is_negated;
        let asks_for_remote =
            |it: &Condition| !it.is_negated && matches!(it.property, Property::LibraryName(_));
        let is_visible =
            session.forwarded_for.is_none() || self.conditions.iter().any(asks_for_remote);
        is_visible && self.except != Some(session.id) && self.conditions.iter().all(holds)
    }
}

fn has(session: &Session, property: &Property, now_ms: Millis) -> bool {
    let seconds_since = |then_ms: Millis| now_ms.saturating_sub(then_ms) / 1000;
    match property {
        Property::Id(ids) => ids.binary_search(&session.id).is_ok(),
        Property::Class(class) => *class == Some(class_of(session)),
        Property::Address(address) => address == session.shown(session.peer).as_bytes(),
        Property::LocalAddress(address) => address == session.shown(session.local).as_bytes(),
        Property::Ip(ip) => {
            session.unix_path.is_none() && ip == session.peer.ip().to_string().as_bytes()
        }
        Property::User(name) => *name == session.user.name,
        Property::Name(name) => !name.is_empty() && *name == session.name,
        Property::LibraryName(name) => !name.is_empty() && *name == session.library_name,
        Property::LibraryVersion(it) => !it.is_empty() && *it == session.library_version,
        Property::Flags(wanted) => {
            let flags = flags_of(session);
            wanted.iter().take(FLAGS.len()).all(|flag| flags.as_bytes().contains(flag))
        }
        Property::Redirects => session.redirects,
        Property::Discovers => session.face == ListenerKind::Discovery,
        Property::Database(database) => *database == session.database,
        Property::Age(seconds) => seconds_since(session.connected_at_ms) >= *seconds,
        Property::Idle(seconds) => seconds_since(session.active_at_ms) >= *seconds,
    }
}
