//! Checks that relative links in Markdown files lead to existing files and headings, and that the
//! manual's links also work in rustdoc (see `src/manual/mod.rs`). Also limits its length.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use crate::{root, tracked};

const RUSTDOC_LINKS: &str = "src/manual/rustdoc-links.txt";

/// The text outside fenced code blocks.
fn outside_blocks(text: &str) -> String {
    text.split("```").step_by(2).collect()
}

/// The text outside code blocks and code spans.
fn prose(text: &str) -> String {
    outside_blocks(text).split('`').step_by(2).collect()
}

/// Each piece of `text` between `open` and the next `close`.
fn between<'a>(text: &'a str, open: &'a str, close: char) -> impl Iterator<Item = &'a str> {
    text.split(open).skip(1).filter_map(move |rest| Some(rest.split_once(close)?.0))
}

/// The lines of the form `[label]: target`.
fn definitions(text: &str) -> BTreeMap<&str, &str> {
    text.lines().filter_map(|line| line.strip_prefix('[')?.split_once("]: ")).collect()
}

/// The anchors that git hosts and rustdoc derive from the headings.
fn anchors(text: &str) -> BTreeSet<String> {
    let anchor = |heading: &str| {
        let kept = heading.trim().chars().filter(|&c| c.is_alphanumeric() || "_- ".contains(c));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    outside_blocks(text)
        .lines()
        .filter(|line| line.starts_with('#'))
        .map(|line| anchor(line.trim_start_matches('#')))
        .collect()
}

/// Whether `target` is a file or an anchor, rather than a URL or a Rust path.
fn is_relative(target: &str) -> bool {
    !target.contains(':')
}

/// The broken links in `text`, which is the content of the file at `path`.
fn broken(path: &str, text: &str) -> Vec<String> {
    let file = root().join(path);
    let prose = prose(text);
    let defined = definitions(&prose);
    let undefined = between(&prose, "][", ']').filter(|label| !defined.contains_key(label));
    let mut found: Vec<_> = undefined.map(|it| format!("{path}: [{it}] is not defined")).collect();
    let targets = between(&prose, "](", ')').chain(defined.values().copied());
    for target in targets.filter(|target| is_relative(target)) {
        let (name, anchor) = target.split_once('#').unwrap_or((target, ""));
        let linked = file.parent().unwrap().join(name);
        let content = || match name {
            "" => text.to_owned(),
            _ => fs::read_to_string(&linked).unwrap_or_default(),
        };
        if !linked.exists() {
            found.push(format!("{path}: {name} does not exist"));
        } else if !anchor.is_empty() && !anchors(&content()).contains(anchor) {
            found.push(format!("{path}: no heading for {target}"));
        }
    }
    found
}

/// The rustdoc path for a link target in the manual.
fn rustdoc_path(target: &str) -> String {
    if target.starts_with("images/") {
        // rustdoc copies no images, so this leads from `target/doc` back to the source.
        return format!("../../../../../src/manual/{target}");
    }
    match target.split_once(".md").unwrap_or((target, "")) {
        ("README", anchor) => format!("crate::manual{anchor}"),
        ("../raft/SPECIFICATION", anchor) => format!("crate::raft::specification{anchor}"),
        ("../shard/SPECIFICATION", anchor) => format!("crate::shard::specification{anchor}"),
        (page, anchor) => format!("crate::manual::{page}{anchor}"),
    }
}

/// The path and text of each Markdown file under `folder`.
fn pages(folder: &str) -> Vec<(String, String)> {
    let paths = tracked(&root()).into_iter();
    let paths = paths.filter(|path| path.starts_with(folder) && path.ends_with(".md"));
    let read = |path: String| (path.clone(), fs::read_to_string(root().join(path)).unwrap());
    let pages: Vec<_> = paths.map(read).collect();
    assert!(pages.len() > 10, "only {} pages found", pages.len());
    pages
}

#[test]
fn relative_links_in_markdown_resolve() {
    let found: Vec<_> = pages("").iter().flat_map(|(path, text)| broken(path, text)).collect();
    assert!(found.is_empty(), "broken links:\n{}", found.join("\n"));
}

#[test]
fn broken_links_are_detected() {
    let text = "# A `b`, c\n[1](#a-b-c) [2](#d) [3](src) [4](none.md) [5][e] [6][f] `[7](code)`\n\n\
                [f]: README.md#none\n";
    let expected = [
        "x.md: [e] is not defined",
        "x.md: no heading for #d",
        "x.md: none.md does not exist",
        "x.md: no heading for README.md#none",
    ];
    assert_eq!(broken("x.md", text), expected);
}

#[test]
fn the_manual_works_in_rustdoc() {
    let module = fs::read_to_string(root().join("src/manual/mod.rs")).unwrap();
    let (_, modules) = module.split_once("\npages! {").unwrap();
    let mut wanted = BTreeSet::new();
    for (path, text) in pages("src/manual/") {
        let name = path.trim_start_matches("src/manual/").trim_end_matches(".md");
        let is_listed = name == "README" || modules.split_whitespace().any(|it| it == name);
        assert!(is_listed, "{path} is not listed in src/manual/mod.rs");
        let untagged = text.split("```").skip(1).step_by(2).any(|block| block.starts_with('\n'));
        assert!(!untagged, "{path}: rustdoc runs a code block without a language as a Rust test");
        let prose = prose(&text);
        for target in between(&prose, "](", ')').filter(|target| is_relative(target)) {
            assert!(target.starts_with('#'), "{path}: link to {target} by reference, not inline");
        }
        for (label, target) in definitions(&prose).into_iter().filter(|it| is_relative(it.1)) {
            wanted.insert(format!("[{label}]: {}", rustdoc_path(target)));
        }
    }
    let links = fs::read_to_string(root().join(RUSTDOC_LINKS)).unwrap();
    let present: BTreeSet<_> = links.lines().map(str::to_owned).collect();
    let (missing, unused) = (&wanted - &present, &present - &wanted);
    assert!(missing.is_empty(), "add to {RUSTDOC_LINKS}: {missing:#?}");
    assert!(unused.is_empty(), "remove from {RUSTDOC_LINKS}: {unused:#?}");
}

/// A manual that grows with every feature stops being read. Make room by moving the details that
/// users cannot act on into the code's comments.
#[test]
fn the_manual_stays_short() {
    const WORDS_MAX: usize = 45_000;
    let is_for_users = |path: &str| {
        !["architecture.md", "changelog.md", "contributing.md"].iter().any(|it| path.ends_with(it))
    };
    let pages = pages("src/manual/").into_iter().filter(|page| is_for_users(&page.0));
    let words: usize = pages.map(|(_, text)| text.split_whitespace().count()).sum();
    assert!(words <= WORDS_MAX, "the manual has {words} words");
}
