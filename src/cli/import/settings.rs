//! Lists the settings that applications notice, and in which the cluster differs from the source.
//! An import copies none, and a difference may be intended, so it stops nothing.

use std::collections::BTreeMap;

use super::cluster::Cluster;
use super::source::{Primary, Source};
use super::store::items;
use crate::cli::job::Result;
use crate::client::{Reply, encode};
use crate::engine::base::event::EventClasses;
use crate::engine::state::acl::{Acl, parse_line};

const POLICY: &str = "maxmemory-policy";
const EVENTS: &str = "notify-keyspace-events";
const MODE: &str = "mode";

/// Further users are only counted.
const NAMES_MAX: usize = 10;

/// What one side shows. `None` if it refuses the command.
#[derive(Default)]
struct Settings {
    policy: Option<String>,
    events: Option<String>,
    /// The rules of each user.
    users: Option<BTreeMap<String, Vec<Vec<u8>>>>,
    /// Whether it answers CLUSTER, by which some applications choose their key names.
    is_cluster: Option<bool>,
}

impl Settings {
    fn read(ask: &mut dyn FnMut(&[&str]) -> Option<Reply>) -> Self {
        let mut get = |name| text(items(&ask(&["CONFIG", "GET", name])?).get(1)?);
        let (policy, events) = (get(POLICY), get(EVENTS).map(|it| canonical_events(&it)));
        let users = match ask(&["ACL", "LIST"]) {
            Some(Reply::Array(lines)) => Some(lines.iter().filter_map(user).collect()),
            _ => None,
        };
        Self { policy, events, users, is_cluster: None }
    }
}

pub(crate) fn show(target: &mut Cluster<'_>, source: &mut Source, primary: &Primary) -> Result {
    let mut there = Settings::read(&mut |command| {
        let request = encode(&Vec::from_iter(command.iter().map(|it| it.as_bytes())));
        source.at(&primary.group.primary, |it| it.pipeline(0, &[request])).ok()?.pop()
    });
    // Managed services hide CONFIG.
    there.policy = there.policy.or(primary.info.get("maxmemory_policy").map(str::to_owned));
    there.is_cluster = Some(primary.info.text("cluster_enabled") == "1");
    let mut here = Settings::read(&mut |command| {
        target.call(0, &Vec::from_iter(command.iter().map(|it| it.as_bytes()))).ok()
    });
    let needs_forwarding = target.is_sharded() && !target.layout.is_plain();
    here.is_cluster = if needs_forwarding { Some(true) } else { answers_cluster(target)? };

    let (console, rows) = (target.console, differences(&there, &here, needs_forwarding));
    if !rows.is_empty() {
        console.say("These settings differ, and are not copied:");
        let headings = ["SETTING", "SOURCE", "CLUSTER", "MATCHING OPTION"].map(str::to_owned);
        console.table(&[&[headings], &rows[..]].concat(), 3);
        let tool = if target.is_sharded() { "mayfly shard apply" } else { "mayfly call" };
        console.say("To match the source in one of them, add its option to every node.");
        if rows.iter().any(|row| row[0] == MODE) {
            console.say("The mode then needs a rolling restart.");
        }
        if rows.iter().any(|row| row[0] != MODE) {
            console.say(format!("Also send CONFIG SET or ACL SETUSER with '{tool}'."));
        }
    }
    let unknown = [
        (POLICY, there.policy.is_none() || here.policy.is_none()),
        (EVENTS, there.events.is_none() || here.events.is_none()),
        ("users", there.users.is_none() || here.users.is_none()),
    ];
    let unknown = Vec::from_iter(unknown.into_iter().filter(|it| it.1).map(|it| it.0)).join(", ");
    if !unknown.is_empty() {
        console.say(format!("Not compared, because CONFIG GET or ACL LIST is refused: {unknown}."));
    }
    console.check_signals()
}

/// Asks as an application, since a 0.8 node may answer CLUSTER although it says "standalone".
fn answers_cluster(target: &mut Cluster<'_>) -> Result<Option<bool>> {
    let address = target.nodes(0)?.remove(0);
    let node = match target.is_sharded() {
        true => target.links.connect_to_all_shards(&address),
        false => target.links.connect(&address),
    };
    Ok(match node.and_then(|mut it| it.call(&[b"CLUSTER", b"KEYSLOT", b"key"])) {
        Ok(_) => Some(true),
        Err(why) => why.to_string().contains("cluster support disabled").then_some(false),
    })
}

/// The name, the two values and the option for each setting that differs.
fn differences(there: &Settings, here: &Settings, needs_forwarding: bool) -> Vec<[String; 4]> {
    let mut rows = Vec::new();
    let values = [(POLICY, &there.policy, &here.policy), (EVENTS, &there.events, &here.events)];
    for (name, there, here) in values {
        if let Some((there, here)) = there.as_ref().zip(here.as_ref()).filter(|it| it.0 != it.1) {
            let [there, here] = [there, here].map(|it| match it.contains('$') || it.is_empty() {
                true => format!("'{it}'"),
                false => it.clone(),
            });
            let option = format!("--{name} {there}");
            rows.push([name.to_owned(), there, here, option]);
        }
    }
    if let Some((there, here)) = there.users.as_ref().zip(here.users.as_ref()) {
        let differing = there.iter().filter(|(name, rules)| here.get(*name) != Some(rules));
        let (names, missing): (Vec<_>, Vec<_>) =
            differing.map(|it| it.0.as_str()).partition(|it| here.contains_key(*it));
        for (names, state) in [(missing, "missing"), (names, "other rules or passwords")] {
            if !names.is_empty() {
                let option = "--aclfile FILE, with their lines from the source's ACL LIST";
                rows.push(["users", &list(&names), state, option].map(str::to_owned));
            }
        }
    }
    rows.extend(
        match (there.is_cluster, here.is_cluster) {
            (Some(false), Some(true)) if needs_forwarding => {
                Some([MODE, "standalone", "cluster", "--plain-clients yes"])
            }
            (Some(false), Some(true)) => {
                Some([MODE, "standalone", "answers CLUSTER", "--cluster-enabled no"])
            }
            (Some(true), Some(false)) => {
                Some([MODE, "cluster", "standalone", "--cluster-enabled yes"])
            }
            _ => None,
        }
        .map(|row| row.map(str::to_owned)),
    );
    rows
}

fn list(names: &[&str]) -> String {
    match names.split_at(names.len().min(NAMES_MAX)) {
        (shown, []) => shown.join(" "),
        (shown, rest) => format!("{} and {} more", shown.join(" "), rest.len()),
    }
}

/// The source's texts go to a terminal.
fn text(reply: &Reply) -> Option<String> {
    let Reply::Bulk(bytes) = reply else { return None };
    Some(String::from_utf8_lossy(bytes).replace(char::is_control, "?"))
}

/// Servers order the letters differently.
fn canonical_events(letters: &str) -> String {
    EventClasses::parse(letters.as_bytes()).map_or(letters.to_owned(), EventClasses::text)
}

/// A line of ACL LIST, with the rules as this version would print them, if it takes them.
fn user(line: &Reply) -> Option<(String, Vec<Vec<u8>>)> {
    let (name, mut rules) = parse_line(text(line)?.as_bytes()).ok()??;
    rules.retain(|it| !it.ends_with(b"sanitize-payload"));
    let (mut users, lines) = (Acl::default(), [(name.clone(), rules)]);
    let parsed = users.replace_users(&lines).ok().and_then(|()| users.get(&name));
    let rules = parsed.map_or(lines[0].1.clone(), |it| it.rules());
    Some((String::from_utf8_lossy(&name).into_owned(), rules))
}

#[test]
fn only_real_differences_are_listed() {
    let side = |events: &str, users: &[&str], is_cluster| {
        let bulks = |all: &[&str]| all.iter().map(|it| Reply::Bulk(it.as_bytes().into())).collect();
        let settings = Settings::read(&mut |command| match command {
            [.., EVENTS] => Some(Reply::Array(bulks(&[EVENTS, events]))),
            ["ACL", ..] => Some(Reply::Array(bulks(users))),
            _ => Some(Reply::Error("NOPERM".to_owned())),
        });
        Settings { is_cluster: Some(is_cluster), ..settings }
    };
    let here = side("xE", &["user default on nopass ~* &* +@all", "user own on"], true);
    let rows =
        |there| Vec::from_iter(differences(&there, &here, false).iter().map(|it| it.join("|")));
    let same = "user default on nopass sanitize-payload ~* &* alldbs +@all";
    assert_eq!(rows(side("Ex", &[same], true)), [""; 0]);
    let found = rows(side("K$", &["user default off", "user app on +odd"], false));
    let expected = ["--notify-keyspace-events '$K'", "app|missing", "default|other", "enabled no"];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    assert!(found.iter().zip(expected).all(|(row, part)| row.contains(part)), "{found:?}");
}
