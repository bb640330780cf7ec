//! INFO activity: this node's hot keys, busiest clients and slow commands, for the live page.
//!
//! Unlike other sections it names keys and clients, so its content depends on who asks. It never
//! has a value. The parts of a field are separated by spaces, which only the last may contain.

use super::value::fields;
use super::{Fields, NodeView};
use crate::engine::command::{CommandSpec, keys_of, lookup, resolve, spec};
use crate::engine::keyspace::top_keys::shown;
use crate::engine::state::acl::User;
use crate::engine::state::hotkeys::top::Ranking;
use crate::node::shared::session::Session;
use crate::node::shared::stats::activity::Activity;
use crate::node::shared::stats::commandlog::{LogEntry, LogKind};

/// The length of each list on the page.
pub(crate) const ROWS_MAX: usize = 10;

/// Of a command with more keys, only this many are counted, with a higher weight.
const COUNTED_KEYS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum List {
    /// Commands per second, database, name.
    Keys,
    /// Commands per second, address, user, name.
    Clients,
    /// Age in seconds, microseconds, client, command, first key.
    Slow,
}

impl List {
    pub(crate) const ALL: [Self; 3] = [Self::Keys, Self::Clients, Self::Slow];

    /// The name of its numbered fields.
    pub(crate) fn field(self) -> &'static str {
        ["activity_key", "activity_client", "activity_slow"][self as usize]
    }

    /// Whether the user could find out as much with other commands.
    pub(crate) fn is_visible_to(self, user: &User, view: &NodeView<'_>) -> bool {
        let renames = view.settings.tunables().renames;
        let exists = |name: &[u8]| renames.find(name).is_some_and(|it| it.name.as_bytes() == name);
        let may_run = |argv: &[&[u8]]| {
            exists(argv[0]) && lookup(argv[0]).is_some_and(|id| user.check(id, argv).is_ok())
        };
        let sees_keys = user.may_browse_keys() && exists(b"scan") && exists(b"select");
        match self {
            Self::Keys => sees_keys,
            Self::Clients => may_run(&[b"client", b"list"]),
            Self::Slow => sees_keys && may_run(&[b"slowlog", b"get"]),
        }
    }
}

/// Counts a sampled command that stands for `weight` others.
#[inline(never)]
pub(crate) fn count(
    activity: &Activity,
    session: &Session,
    (database, spec, argv): (u8, &CommandSpec, &[&[u8]]),
    weight: u64,
) {
    // The page's own polling would top the list of a quiet cluster.
    if spec.name == "info" {
        return;
    }
    let address = session.shown(session.peer);
    let client = [address.as_bytes(), &session.user.name, &session.name].map(word).join(" ");
    let keys = keys_of(spec, argv);
    let step = keys.len().div_ceil(COUNTED_KEYS_MAX).max(1);
    let counted = keys.iter().skip(session.commands as usize % step).step_by(step);
    let labels = counted.filter_map(|at| Some(format!("{database} {}", shown(argv.get(*at)?))));
    activity.count(&client, weight, labels.map(|label| (label, weight * step as u64)));
}

/// The section with these lists. Asking for it keeps the sampling going.
pub(crate) fn section(lists: &[List], view: &NodeView<'_>) -> (&'static str, Fields) {
    let names: Vec<_> = lists.iter().map(|list| list.field()).collect();
    let (mut fields, observed) =
        (fields![("activity_lists", names.join(" "))], &view.shared.observed);
    let busiest = std::cell::LazyCell::new(|| observed.activity.busiest(view.now_ms));
    let rates = |ranking: &Ranking| -> Vec<String> {
        ranking.iter().map(|(it, rate)| format!("{rate} {}", String::from_utf8_lossy(it))).collect()
    };
    for list in lists {
        let rows = match list {
            List::Keys => rates(&busiest.keys),
            List::Clients => rates(&busiest.clients),
            List::Slow => {
                let log = observed.log(LogKind::Slow);
                log.iter().take(ROWS_MAX).map(|entry| slow(entry, view.unix_ms / 1000)).collect()
            }
        };
        let names = (0..).map(|number| format!("{}{number}", list.field()).into());
        fields.extend(names.zip(rows.into_iter().map(Into::into)));
    }
    ("Activity", fields)
}

fn slow(entry: &LogEntry, now_seconds: u64) -> String {
    let argv: Vec<&[u8]> = entry.words.iter().map(Vec::as_slice).collect();
    let (mut command, mut key) = (word(argv[0]).to_lowercase(), String::new());
    if let Some(spec) = lookup(argv[0]).map(spec)
        && let Ok((resolved, arguments)) = resolve(spec, &argv[1..])
    {
        if arguments.len() + 1 < argv.len() {
            command = format!("{}|{}", spec.name, resolved.name);
        }
        key.extend(keys_of(spec, &argv).first().and_then(|at| argv.get(*at)).map(|it| shown(it)));
    }
    let is_named = !entry.client_name.is_empty();
    let client = word(if is_named { &entry.client_name } else { entry.client.as_bytes() });
    format!(
        "{} {} {client} {command} {key}",
        now_seconds.saturating_sub(entry.seconds),
        entry.value
    )
}

fn word(name: &[u8]) -> String {
    shown(name).replace(' ', "\\x20")
}
