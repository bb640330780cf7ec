//! Imports point one way: between the top-level modules, and between the folders of `engine`, of
//! `node`, of the net role and of the load generator.

use std::collections::BTreeSet;

use crate::rules::paths_of;
use crate::source::Source;
use crate::{root, tracked};

/// The layers within a module, lowest first. Those that share a layer may import each other.
const LAYERS: [(&str, &[&str]); 4] = [
    (
        "",
        &[
            "numbers",
            "base",
            "sys",
            "level",
            "logging",
            "shard",
            "raft engine",
            "snapshot",
            "tls",
            "client",
            "net",
            "config",
            "backup",
            "node",
            "cli",
        ],
    ),
    (
        "node::",
        &[
            "host", "memory", "shared", "overview", "cluster", "report", "sharding", "redis",
            "commands", "roles",
        ],
    ),
    (
        "engine::",
        &["base", "types", "keyspace", "command", "state", "export", "handlers script", "run"],
    ),
    (
        "node::roles::net::",
        &[
            "env",
            "upstream",
            "client",
            "pass",
            "features",
            "memory",
            "forwarding",
            "gate",
            "stages NetRole",
        ],
    ),
];

/// The folders of the load generator, lowest first. None has an import cycle inside.
const LOADGEN: [&str; 7] =
    ["base", "protocol", "workload", "measure", "driver", "report", "program"];

/// The children of these modules have no import cycles.
const ACYCLIC: [&str; 6] =
    ["", "cli::", "node::cluster::", "node::report::", "node::redis::", "node::roles::"];

/// Within each group, no module imports another.
const INDEPENDENT: [(&str, &[&str]); 2] =
    [("", &["raft", "engine"]), ("node::roles::", &["net", "raft", "apply"])];

/// The only upward imports: a row points to its handler, and the table is built from all rows.
const LATE_BOUND: [&str; 2] = ["engine::handlers::Context", "engine::run::families::FAMILIES"];

/// The importing module, and the absolute path that it names.
type Import = (String, String);

/// The imports of the product code in the file at `path` below `src`.
fn imports(path: &str, text: &str) -> Vec<Import> {
    let modules: Vec<_> =
        path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let source = Source::new(text);
    let relative = paths_of("super", &source).into_iter().map(|(line, path)| {
        let kept = modules.len().saturating_sub(1 + path.matches("super::").count());
        (line, [&modules[..kept], &[path.trim_start_matches("super::")]].concat().join("::"))
    });
    let all = paths_of("crate", &source).into_iter().chain(relative);
    let exempt = ["builder_tests", "conformance", "table_tests", "testing", "tests", "main"];
    all.filter(|(line, _)| !source.is_test[*line])
        .map(|(_, path)| (modules.join("::"), path))
        .filter(|(from, to)| !from.split("::").chain(to.split("::")).any(|it| exempt.contains(&it)))
        .collect()
}

/// The two children of `parent` that an import connects.
fn edge<'a>(parent: &str, (from, to): &'a Import) -> Option<(&'a str, &'a str)> {
    let child = |path: &'a str| match Vec::from_iter(path.strip_prefix(parent)?.split("::"))[..] {
        ["types", _, "commands", ..] => Some("handlers"),
        ["Engine", ..] => Some("run"),
        ref names => names.first().copied(),
    };
    child(from).zip(child(to)).filter(|(from, to)| from != to)
}

fn is_forbidden(import: &Import) -> bool {
    let is_upward = LAYERS.iter().any(|(parent, layers)| {
        let layer = |name| layers.iter().position(|it| it.split(' ').any(|it| it == name));
        match edge(parent, import).map(|(from, to)| (layer(from), layer(to))) {
            Some((Some(from), Some(to))) => from < to,
            // The files of `node` and the crate's root assemble the layers.
            edge => edge.is_some() && !["", "node::"].contains(parent),
        }
    });
    let is_sideways = INDEPENDENT.iter().any(|(parent, group)| {
        edge(parent, import).is_some_and(|(from, to)| group.contains(&from) && group.contains(&to))
    });
    is_upward && !(import.0.starts_with("engine::command") && LATE_BOUND.contains(&&*import.1))
        || is_sideways
}

/// The edges between the children of `parent` that are on or between cycles.
fn cycles<'a>(parent: &str, imports: &'a [Import]) -> BTreeSet<(&'a str, &'a str)> {
    let mut edges: BTreeSet<_> = imports.iter().filter_map(|it| edge(parent, it)).collect();
    loop {
        let (sources, targets): (Vec<_>, Vec<_>) = edges.iter().copied().unzip();
        edges.retain(|(from, to)| targets.contains(from) && sources.contains(to));
        if edges.len() == sources.len() {
            return edges;
        }
    }
}

/// A path in no layer is forbidden too, since the crate's root re-exports the modules of all.
fn is_forbidden_in_loadgen(import: &Import) -> bool {
    let layer = |name| LOADGEN.iter().position(|it| *it == name);
    edge("", import).is_some_and(|(from, to)| layer(to).is_none() || layer(from) < layer(to))
}

/// The path below `folder` and the text of each source file.
fn sources(folder: &str) -> Vec<(String, String)> {
    let read = |path: &String| {
        let name = path.strip_prefix(folder).filter(|it| it.ends_with(".rs"))?;
        Some((name.to_owned(), std::fs::read_to_string(root().join(path)).unwrap()))
    };
    tracked(&root()).iter().filter_map(read).collect()
}

#[test]
fn imports_follow_the_layers() {
    let all: Vec<_> = sources("src/").iter().flat_map(|(path, text)| imports(path, text)).collect();
    assert!(all.len() > 1000, "only {} imports found", all.len());
    let forbidden: Vec<_> = all.iter().filter(|it| is_forbidden(it)).collect();
    assert!(forbidden.is_empty(), "{forbidden:#?}");
    for parent in ACYCLIC {
        assert_eq!(cycles(parent, &all), BTreeSet::new(), "import cycles in crate::{parent}");
    }
}

#[test]
fn the_top_of_src_has_only_three_files() {
    let files = sources("src/").into_iter().map(|it| it.0).filter(|it| !it.contains('/'));
    assert_eq!(Vec::from_iter(files), ["lib.rs", "main.rs", "numbers.rs"]);
}

#[test]
fn the_load_generator_follows_its_layers() {
    let files = sources("loadgen/src/");
    for (path, _) in &files {
        let top = path.split('/').next().unwrap();
        assert!(LOADGEN.contains(&top) || ["lib.rs", "main.rs"].contains(&top), "{path}: no layer");
    }
    let all: Vec<_> = files.iter().flat_map(|(path, text)| imports(path, text)).collect();
    assert!(all.len() > 200, "only {} imports found", all.len());
    let forbidden: Vec<_> = all.iter().filter(|it| is_forbidden_in_loadgen(it)).collect();
    assert!(forbidden.is_empty(), "{forbidden:#?}");
    for layer in LOADGEN {
        assert_eq!(cycles(&format!("{layer}::"), &all), BTreeSet::new(), "cycles in {layer}");
    }
    let text = "use crate::{base::A, measure::B, driver::C, keys::D};";
    let sample = imports("measure/record.rs", text);
    assert_eq!(sample.into_iter().filter(is_forbidden_in_loadgen).count(), 2);
}

#[test]
fn the_methods_of_large_types_stay_in_their_folder() {
    for (path, text) in sources("src/") {
        for (name, home) in [
            ("Keyspace", "engine/keyspace/operations/"),
            ("Engine", "engine/run/"),
            ("NetRole", "node/roles/net/stages/"),
        ] {
            let is_home = [home, "test"].iter().any(|it| path.contains(it))
                || text.contains(&format!("struct {name} {{"));
            assert!(is_home || !text.contains(&format!("impl {name} {{")), "{name} in {path}");
        }
    }
}

#[test]
fn the_net_role_has_its_methods_in_few_files() {
    let files = sources("src/").into_iter().filter(|(_, text)| text.contains("impl NetRole {"));
    let paths = Vec::from_iter(files.map(|(path, _)| path));
    assert!((1..=8).contains(&paths.len()), "give new state a component of its own: {paths:?}");
}

#[test]
fn forbidden_imports_and_cycles_are_found() {
    let cases = [
        ("raft/read.rs", "use crate::{base::A, engine::A};", 1),
        ("net/peer/mod.rs", "fn f() { crate::node::f() }", 1),
        ("net/mod.rs", "//! See [`crate::node`].\nuse crate::engine::A;", 0),
        ("engine/types/list/commands/mod.rs", "use crate::engine::{handlers::A, run::B};", 1),
        ("engine/types/list/chunks.rs", "use super::commands::A;", 1),
        ("engine/base/reply.rs", "use super::super::state::A;", 1),
        ("engine/state/locks.rs", "use crate::engine::handlers::Context;", 1),
        ("engine/command/row.rs", "use crate::engine::handlers::Context;", 0),
        ("engine/run/mod.rs", "use crate::engine::reply::Reply;", 1),
        ("node/roles/net/client/mod.rs", "use super::{env::A, gate::B};", 1),
        ("node/roles/net/gate/mod.rs", "use super::{NetRole, client::A};", 1),
        ("node/roles/net/mod.rs", "use super::raft::A;", 1),
        ("node/roles/net/mod.rs", "#[cfg(test)]\nuse super::raft::A;", 0),
    ];
    for (path, text, count) in cases {
        assert_eq!(imports(path, text).into_iter().filter(is_forbidden).count(), count, "{text}");
    }
    let chain = [("a", "b"), ("b::x", "c"), ("c", "d"), ("c", "b::y")];
    let chain = chain.map(|(from, to)| (from.to_owned(), to.to_owned()));
    assert_eq!(cycles("", &chain[..3]), BTreeSet::new());
    assert_eq!(cycles("", &chain), [("b", "c"), ("c", "b")].into());
}
