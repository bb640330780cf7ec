//! Checks that the library still offers what it offered at the first release.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use support::permit;

use crate::{released, root};

/// The supported public modules. The rest are public only for the project's own binaries, and
/// hidden from the docs.
const OFFERED: [&str; 2] = ["client", "raft"];

/// The format of rustdoc's JSON that `public_api` reads. Each release of Rust may have another.
const FORMAT: u64 = 57;

#[test]
fn the_library_offers_what_it_offered() {
    let Some(commit) = released::first() else { return };
    let _permit = permit::exclusive();
    let kept = released::folder(commit).join("library.json");
    if !is_readable(&kept) {
        let source = released::folder(commit).join("library");
        released::unpack(commit, &source);
        fs::copy(document(&source), &kept).unwrap();
        fs::remove_dir_all(source).unwrap();
    }
    let today = document(root());
    if !is_readable(&kept) || !is_readable(&today) {
        support::skip::report(&format!(
            "rustdoc of this toolchain does not write format {FORMAT}, so the library is \
             not compared with that of {commit}: use Rust 1.95"
        ));
        return;
    }
    let (offered, today) = (items(&kept), items(&today));
    let lost: Vec<&String> = offered.difference(&today).collect();
    println!("released: {} items of the library, {} today", offered.len(), today.len());
    assert!(offered.len() > 100, "{offered:?}");
    assert!(lost.is_empty(), "the library has lost or changed {lost:#?}");
}

/// Generates rustdoc JSON for the library in `workspace`.
fn document(workspace: &Path) -> PathBuf {
    // Both versions share a target folder, so each call overwrites the JSON file.
    let target = released::target().join("library");
    let mut command = released::cargo();
    command.args(["rustdoc", "--locked", "--quiet", "--package", "mayfly", "--lib"]);
    command.arg("--target-dir").arg(&target).current_dir(workspace);
    command.args(["--", "-Z", "unstable-options", "--output-format", "json"]);
    // JSON output is unstable, so stable rustdoc needs RUSTC_BOOTSTRAP.
    released::run(command.args(["--cap-lints", "allow"]).env("RUSTC_BOOTSTRAP", "1"));
    target.join("doc/mayfly.json")
}

fn is_readable(documentation: &Path) -> bool {
    let text = fs::read(documentation).unwrap_or_default();
    let value: Value = serde_json::from_slice(&text).unwrap_or_default();
    value["format_version"] == FORMAT
}

/// The public items of the offered modules, each as a line of Rust with its path.
fn items(documentation: &Path) -> BTreeSet<String> {
    let builder = public_api::Builder::from_rustdoc_json(documentation).omit_blanket_impls(true);
    let api = builder.omit_auto_trait_impls(true).build().unwrap();
    let lines = api.items().map(|item| {
        // Moved items exist at both paths, but signatures use the new one. Map it back.
        item.to_string().replace("mayfly::numbers::", "mayfly::raft::types::")
    });
    let is_offered = |line: &String| {
        let (_, path) = line.split_once("mayfly::").unwrap_or_default();
        OFFERED.iter().any(|module| path.starts_with(module))
    };
    lines.filter(is_offered).map(|line| plain(&line)).collect()
}

/// Normalises a constant and its re-export to the same line, so that a moved constant still
/// matches.
fn plain(line: &str) -> String {
    let path = line.strip_prefix("pub use ").or_else(|| line.strip_prefix("pub const "));
    let path = path.and_then(|path| path.split(": ").next());
    path.map_or_else(|| line.to_owned(), |path| format!("item {path}"))
}
