//! The folders of `src/engine` form layers, and product code imports only downwards.

use crate::rules::paths_of;
use crate::source::Source;
use crate::{root, tracked};

/// Lowest first. Scripts and handlers share a layer, since each calls the other.
const LAYERS: [&[&str]; 8] = [
    &["base"],
    &["types"],
    &["keyspace"],
    &["command"],
    &["state"],
    &["export"],
    &["handlers", "script"],
    &["run"],
];

/// The only upward imports, both from `command`: a row points to its handler, and the table is
/// built from all rows.
const LATE_BOUND: [&str; 2] = ["handlers::Context", "run::families::FAMILIES"];

/// The layer of a path below `engine`, or `None` if it does not start with a folder.
fn layer_of(path: &str) -> Option<usize> {
    let folder = match path.split("::").collect::<Vec<_>>()[..] {
        ["types", _, "commands", ..] => "handlers",
        ["Engine", ..] => "run",
        [folder, ..] => folder,
        [] => return None,
    };
    LAYERS.iter().position(|layer| layer.contains(&folder))
}

/// The forbidden imports of the file at `path` below `src/engine`.
fn violations(path: &str, text: &str) -> Vec<String> {
    let modules: Vec<&str> =
        path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let source = Source::new(text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default());
    let absolute = paths_of("crate", &source).into_iter();
    let absolute = absolute.filter_map(|(_, path)| Some(path.strip_prefix("engine::")?.to_owned()));
    let relative = paths_of("super", &source).into_iter().map(|(_, path)| {
        let kept = modules.len().saturating_sub(1 + path.matches("super::").count());
        [&modules[..kept], &[path.trim_start_matches("super::")]].concat().join("::")
    });
    let own = layer_of(&modules.join("::")).unwrap_or_else(|| panic!("{path} is in no layer"));
    let is_allowed = |import: &String| {
        layer_of(import).is_some_and(|layer| layer <= own)
            || modules[0] == "command" && LATE_BOUND.contains(&import.as_str())
            // A re-export that keeps a released path valid.
            || import.starts_with("compat::")
    };
    absolute.chain(relative).filter(|import| !is_allowed(import)).collect()
}

#[test]
fn the_folders_of_the_engine_form_layers() {
    let root = root();
    let paths = tracked(&root);
    let files = paths.iter().filter_map(|path| path.strip_prefix("src/engine/"));
    let (inside, loose): (Vec<&str>, Vec<&str>) = files.partition(|path| path.contains('/'));
    assert_eq!(loose, ["compat.rs", "mod.rs", "testing.rs"], "other files belong in a folder");
    let exempt = ["tests", "run/conformance/", "compat.rs"];
    let is_product =
        |path: &&str| path.ends_with(".rs") && !exempt.iter().any(|it| path.contains(it));
    let mut found = Vec::new();
    for path in inside.into_iter().filter(is_product) {
        let text = std::fs::read_to_string(root.join("src/engine").join(path)).unwrap();
        found.extend(violations(path, &text).iter().map(|it| format!("{path} imports {it}")));
        for (name, home) in [("Keyspace", "keyspace/operations/"), ("Engine", "run/")] {
            let is_home = path.starts_with(home) || text.contains(&format!("struct {name} {{"));
            if text.contains(&format!("impl {name} {{")) && !is_home {
                found.push(format!("{path} has methods of {name}, which belong in {home}"));
            }
        }
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn upward_imports_and_released_aliases_are_found() {
    let cases = [
        ("types/list/mod.rs", "use crate::engine::{base::A, keyspace::B};", "keyspace::B"),
        ("types/list/commands/mod.rs", "use crate::engine::{handlers::A, run::B};", "run::B"),
        ("types/list/chunks.rs", "use super::commands::A;", "types::list::commands::A"),
        ("base/reply.rs", "use super::super::state::A;", "state::A"),
        ("state/locks.rs", "use crate::engine::handlers::Context;", "handlers::Context"),
        ("command/row.rs", "use crate::engine::handlers::Context;", ""),
        ("run/mod.rs", "use crate::engine::reply::Reply;", "reply::Reply"),
    ];
    for (path, text, expected) in cases {
        assert_eq!(violations(path, text).join(" "), expected, "{path}");
    }
}
