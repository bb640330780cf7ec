//! The folders of `src/node` form layers: no import cycles, and no role imports another role.

use crate::circles::Modules;
use crate::rules::paths_of;
use crate::source::Source;
use crate::{root, tracked};

/// Re-exports the released paths, so it imports everything and does not count.
const COMPAT: &str = "compat";

/// The folder of the file at `path` below `src/node`, and the other folders that the file imports.
fn imports(path: &str, text: &str) -> (String, Vec<String>) {
    let modules: Vec<&str> =
        path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let to_node = "super::".repeat(modules.len() - 1);
    // In an inline test module, `super` is the file itself, so only absolute paths count there.
    let outside_tests = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let below = |root: &str, prefix: &str, text: &str| -> Vec<String> {
        let paths = paths_of(root, &Source::new(text)).into_iter();
        paths.filter_map(|(_, path)| Some(path.strip_prefix(prefix)?.to_owned())).collect()
    };
    let paths = [below("crate", "node::", text), below("super", &to_node, outside_tests)].concat();
    let folders = paths.iter().filter_map(|path| path.split("::").next());
    let others = folders.filter(|folder| ![modules[0], COMPAT, "super"].contains(folder));
    (modules[0].to_owned(), others.map(str::to_owned).collect())
}

#[test]
fn the_folders_of_node_form_layers() {
    let root = root();
    let paths = tracked(&root);
    let files = paths.iter().filter_map(|path| path.strip_prefix("src/node/"));
    let (inside, loose): (Vec<&str>, Vec<&str>) = files.partition(|path| path.contains('/'));
    assert_eq!(loose, ["compat.rs", "mod.rs"], "every other file belongs in a folder");
    let mut folders = Modules::default();
    for path in inside.iter().filter(|path| path.ends_with(".rs")) {
        let text = std::fs::read_to_string(root.join("src/node").join(path)).unwrap();
        let (folder, imported) = imports(path, &text);
        for other in &imported {
            let is_folder = root.join("src/node").join(other).is_dir();
            assert!(
                is_folder,
                "{path} uses node::{other}; import it from the folder that defines it"
            );
            let is_role = |name: &str| name.ends_with("_role");
            assert!(!(is_role(&folder) && is_role(other)), "{path} imports the role {other}");
        }
        folders.add_imports(folder, imported);
    }
    assert!(folders.len() > 10, "only {} folders found", folders.len());
    assert_eq!(folders.circle(), None, "each imports the next one, and the last the first");
}

#[test]
fn absolute_and_relative_imports_are_found() {
    let cases = [
        ("a/mod.rs", "use super::b::B;\nuse crate::node::{a::own, c::C};", "c b"),
        ("a/x.rs", "use super::y::Y;\nuse super::super::b::B;", "b"),
        ("a/x.rs", "//! See [`crate::node::b`].\nuse crate::engine::Engine;", ""),
        ("a/mod.rs", "pub use super::compat::a::*;", ""),
        ("a/mod.rs", "#[cfg(test)]\nmod tests {\n    use super::own;\n}", ""),
    ];
    for (path, text, expected) in cases {
        let (folder, imported) = imports(path, text);
        assert_eq!((folder.as_str(), imported.join(" ").as_str()), ("a", expected), "{text}");
    }
}
