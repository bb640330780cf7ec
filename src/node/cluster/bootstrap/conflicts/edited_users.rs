//! Detects users that were edited in the configuration, but not in the running cluster.
//!
//! A cluster keeps its users through a rolling restart, so a removed user or a replaced password
//! would stay valid. A mere difference from the cluster proves nothing, because ACL SETUSER makes
//! one too. So a member reports the users of its own configuration, which shows what was edited.
//! It does not show which side is newer, so a configuration that any member runs with is accepted.

use crate::client::{Client, Reply};
use crate::config::acl_file::UserLines;
use crate::config::{Settings, raw};
use crate::engine::base::reply::Reply as Output;
use crate::engine::state::acl::{Acl, DEFAULT_USER, Seed, Selector, User};
use crate::node::overview::{Info, connected_nodes};
use crate::node::shared::Shared;
use crate::node::shared::contact::Unreachable;
use crate::node::shared::settings::SharedSettings;

const REQUEST: [&str; 2] = ["RAFT.CLUSTER", "USERS"];

/// An edit that the cluster would ignore.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "compared with the other nodes, this node's configuration {what} the user '{user}', and a \
     restart does not change the users of a running cluster. Either give this node the same users \
     as the others, or change the cluster first: run '{command}' on a running node, or ACL LOAD on \
     one that has this node's ACL file (on shards: through 'mayfly shard apply')"
)]
pub(crate) struct Edit {
    what: &'static str,
    user: String,
    command: String,
}

/// The users of the joining node's configuration.
#[derive(Debug)]
pub(super) struct Configured {
    users: Acl,
    default_user: DefaultUser,
}

/// What defines the default user in a configuration.
#[derive(Debug, PartialEq, Eq)]
enum DefaultUser {
    Nothing,
    Requirepass,
    Rules,
}

impl Configured {
    pub(crate) fn new(settings: &Settings, lines: &UserLines) -> Option<Self> {
        let text = |name| settings.get(name).unwrap_or_default();
        let seed = seed(lines, text);
        let default_user = match () {
            () if lines.iter().any(|(name, _)| name == DEFAULT_USER) => DefaultUser::Rules,
            () if !seed.requirepass.is_empty() => DefaultUser::Requirepass,
            () if lines.is_empty() && text("aclfile").is_empty() => return None,
            () => DefaultUser::Nothing,
        };
        Some(Self { users: Acl::seed(&seed).ok()?, default_user })
    }

    /// The edit that the member at `address` shows, if all other members that can tell show one
    /// too. The process at `own` does not count, since this one replaces it.
    pub(crate) fn ignored_edit(
        &self,
        address: &str,
        own: &str,
        connect: impl Fn(&str) -> Result<Client, Unreachable>,
    ) -> Result<Option<Edit>, Unreachable> {
        let mut member = connect(address)?;
        let Some(edit) = self.shown_by(&member.call(&REQUEST)?) else { return Ok(None) };
        let Reply::Bulk(text) = member.call(&["INFO", "raft"])? else { return Ok(Some(edit)) };
        let info = Info::parse(&String::from_utf8_lossy(&text));
        let is_in_use = connected_nodes(&info)
            .filter(|other| other != address && other != own)
            .filter_map(|other| connect(&other).ok()?.call(&REQUEST).ok())
            .any(|reply| can_tell(&reply) && self.shown_by(&reply).is_none());
        Ok((!is_in_use).then_some(edit))
    }

    /// Releases before 0.9 reply with an error, and so show none.
    fn shown_by(&self, reply: &Reply) -> Option<Edit> {
        let Reply::Array(rows) = reply else { return None };
        rows.iter().filter_map(parse).find_map(|[before, now]| self.edit(&before, &now))
    }

    /// `before` is a user in the member's configuration, and `now` the same one in the cluster.
    fn edit(&self, before: &User, now: &User) -> Option<Edit> {
        let is_default = before.name == DEFAULT_USER;
        if !now.is_on() || is_default && self.default_user == DefaultUser::Nothing {
            return None;
        }
        let user = before.name.escape_ascii().to_string();
        let reset = format!("ACL SETUSER {user} reset RULES");
        let (what, command) = match self.users.get(&before.name) {
            None => ("lacks", format!("ACL DELUSER {user}")),
            Some(own) if before.is_on() && !own.is_on() => {
                ("disables", format!("ACL SETUSER {user} off"))
            }
            Some(own) if is_password_ignored(own, before, now) => {
                let command = match is_default && self.default_user == DefaultUser::Requirepass {
                    true => "CONFIG SET requirepass PASSWORD".to_owned(),
                    false => format!("ACL SETUSER {user} resetpass >PASSWORD"),
                };
                ("has other passwords for", command)
            }
            Some(own) if rights(own) != rights(before) && rights(now) == rights(before) => {
                ("has other permissions for", reset)
            }
            Some(_) => return None,
        };
        Some(Edit { what, user, command })
    }
}

/// A member that is still joining lists no users, and one that refuses this node says nothing.
fn can_tell(reply: &Reply) -> bool {
    match reply {
        Reply::Array(rows) => !rows.is_empty(),
        Reply::Error(text) => text.contains("RAFT.CLUSTER supports"),
        _ => false,
    }
}

/// A cluster that has both the old and the new password is in the middle of a rotation.
fn is_password_ignored(own: &User, before: &User, now: &User) -> bool {
    let known = now.passwords();
    passwords(own) != passwords(before)
        && (passwords(now) == passwords(before)
            || own.passwords().iter().any(|it| !known.contains(it)))
}

fn passwords(user: &User) -> (bool, Vec<&[u8]>) {
    let mut hashes = user.passwords();
    hashes.sort_by_key(|it| *it);
    (user.needs_no_password(), hashes)
}

fn rights(user: &User) -> Vec<Vec<Vec<u8>>> {
    std::iter::once(user.root()).chain(user.further_selectors()).map(Selector::rules).collect()
}

fn seed(lines: &UserLines, setting: impl Fn(&'static str) -> String) -> Seed {
    Seed {
        requirepass: raw::bytes(&setting("requirepass")),
        all_channels: setting("acl-pubsub-default") == "allchannels",
        users: lines.clone(),
    }
}

/// RAFT.CLUSTER USERS: for each user that this node was started with and the cluster still has, its
/// name, its configured rules and its current rules.
pub(crate) fn write(shared: &Shared, settings: &SharedSettings, reply: &mut Output) {
    let current = shared.shards.bus.users();
    let at_start =
        seed(&shared.clients.users.lines, |name| settings.configured(name).unwrap_or_default());
    let configured = Acl::seed(&at_start).unwrap_or_default();
    // A joining node may be replaying earlier users.
    let is_current = current.is_seeded() && shared.lifecycle.state().refusal().is_none();
    let pairs = configured.users().filter_map(|it| Some([it, current.get(&it.name)?]));
    let pairs: Vec<_> = pairs.filter(|_| is_current).collect();
    reply.array(pairs.len());
    for pair in pairs {
        reply.array(3);
        reply.bulk(&pair[0].name);
        for rules in pair.map(|user| user.rules()) {
            reply.array(rules.len());
            rules.iter().for_each(|rule| reply.bulk(rule));
        }
    }
}

fn parse(row: &Reply) -> Option<[User; 2]> {
    let Reply::Array(row) = row else { return None };
    let [Reply::Bulk(name), Reply::Array(before), Reply::Array(now)] = &row[..] else {
        return None;
    };
    let user = |rules: &[Reply]| {
        let mut user = User::new(name, 0, false);
        let apply = |rule: &Reply| matches!(rule, Reply::Bulk(it) if user.apply(it, false).is_ok());
        rules.iter().all(apply).then_some(user)
    };
    Some([user(before)?, user(now)?])
}

#[test]
fn only_an_edit_that_the_cluster_lacks_is_a_conflict() {
    let users = |rules: &str| {
        let mut users = Acl::default();
        let rules: Vec<_> = rules.split_whitespace().map(str::as_bytes).collect();
        if !rules.is_empty() {
            users.set_user(b"app", &rules).unwrap();
        }
        users
    };
    // The member's configuration, the cluster, and the joining node's configuration.
    for (before, now, own, expected) in [
        ("on >a", "on >a", "on >a", None),
        ("on >a >b", "on >a >b", "on >b >a", None),
        ("on >a", "on >b +get", "on >a", None),
        ("on >a", "on >a >b", "on >b", None),
        ("on >a", "on >b", "on >b", None),
        ("on >a", "off >a", "", None),
        ("on >a +@all", "on >a +get", "on >a +get", None),
        ("on >a", "on >b", "", Some("lacks")),
        ("on >a", "on >b", "off >a", Some("disables")),
        ("on >a", "on >a", "on >b", Some("has other passwords for")),
        ("on >a", "on >b", "on >c", Some("has other passwords for")),
        ("on >a >b", "on >a >b", "on >b", Some("has other passwords for")),
        ("on nopass", "on nopass", "on >a", Some("has other passwords for")),
        ("on >a +@all", "on >b +@all", "on >a +get", Some("has other permissions for")),
    ] {
        let configured = Configured { users: users(own), default_user: DefaultUser::Nothing };
        let [old, current] = [before, now].map(|it| User::clone(users(it).get(b"app").unwrap()));
        let found = configured.edit(&old, &current).map(|it| it.what);
        assert_eq!(found, expected, "{before} | {now} | {own}");
    }
}

#[test]
fn an_older_member_counts_but_not_one_that_is_joining_or_refuses() {
    let error = |text: &str| Reply::Error(text.to_owned());
    assert!(can_tell(&error("RAFT.CLUSTER supports INIT / JOIN / FORCE-RECOVER only")));
    for reply in [Reply::Array(Vec::new()), error("NOAUTH no"), error("DENIED no")] {
        assert!(!can_tell(&reply), "{reply:?}");
    }
}
