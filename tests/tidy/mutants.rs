//! Checks that the mutant patches still apply to the sources, and that patches are parsed and
//! applied correctly.

use std::fs;

use support::mutants::patch::{Patch, Sources, apply, apply_switchable, parse, read_sources};
use support::mutants::table;

use crate::root;

/// Every patch must apply, and the README must match the patches.
#[test]
fn the_mutants_fit_the_sources_and_the_readme() {
    let root = &root();
    let mutants = table::read(root).unwrap_or_else(|e| panic!("{e}"));
    let mut sources = read_sources(root, &["src"]).unwrap_or_else(|e| panic!("{e}"));
    let patches: Vec<Patch> = mutants.iter().map(|mutant| mutant.patch.clone()).collect();
    let fits = apply_switchable(&mut sources, &patches, "is");
    fits.unwrap_or_else(|e| panic!("{e}"));
    let (wanted, is) = table::readme(root, &mutants).unwrap_or_else(|e| panic!("{e}"));
    if std::env::var_os("MAYFLY_MUTANTS_WRITE").is_some() {
        let path = root.join(table::FOLDER).join("README.md");
        fs::write(path, wanted).expect("the README is writable");
    } else {
        assert!(
            wanted == is,
            "the table of {}/README.md is old: MAYFLY_MUTANTS_WRITE=1 cargo test --test tidy",
            table::FOLDER
        );
    }
}

#[test]
fn the_controls_of_the_histories_fit_the_sources() {
    let text = fs::read_to_string(root().join("tests/cluster/history/controls.txt")).unwrap();
    let mut sources = read_sources(&root(), &["src"]).unwrap();
    apply_switchable(&mut sources, &parse(&text).unwrap(), "is").unwrap();
}

#[test]
fn patches_are_applied_alone_or_behind_switches() {
    let text = "patch: one\nbreaks: a rule\n  in two lines\nfile: a.rs\n- if «ok» {\n+ false\n\n\
                patch: two\nfile: a.rs\n- if «ok» {\n+ true\n- f();\n+ g();\n";
    let patches = parse(text).unwrap();
    assert_eq!(patches[0].get("breaks"), Some("a rule in two lines"));
    let sources = Sources::from([("a.rs".to_owned(), "if ok {\n    f();\n}\n".to_owned())]);
    let mut alone = sources.clone();
    apply(&mut alone, &patches[1]).unwrap();
    assert_eq!(alone["a.rs"], "if true {\n    g();\n}\n");
    let mut all = sources;
    apply_switchable(&mut all, &patches, "on").unwrap();
    let words: Vec<&str> = all["a.rs"].split_whitespace().collect();
    let expected = "if (if on(0) { false } else if on(1) { true } else { ok }) { \
                    if on(1) { g(); } else { f(); } }";
    assert_eq!(words.join(" "), expected);
}

#[test]
fn patches_that_do_not_fit_are_refused() {
    let sources = Sources::from([("a.rs".to_owned(), "f(); f(); g(h());".to_owned())]);
    let refused = |changes: &str| {
        let patches = parse(&format!("patch: p\nfile: a.rs\n{changes}\n")).unwrap();
        apply(&mut sources.clone(), &patches[0]).unwrap_err().to_string()
    };
    assert!(refused("- f();\n+ g();").contains("occurs 2 times in a.rs"));
    assert!(refused("- i();").contains("occurs 0 times in a.rs"));
    assert!(refused("file: b.rs\n- i();").contains("b.rs is not among the sources"));
    let text = "patch: p\nfile: a.rs\n- g(h());\n+ i();\npatch: q\nfile: a.rs\n- h()\n+ 1\n";
    let overlap = apply_switchable(&mut sources.clone(), &parse(text).unwrap(), "on");
    assert!(overlap.unwrap_err().to_string().contains("patches p and q"));
    for text in ["- a", "patch: p", "patch: p\n- a", "patch: p\nfile: a\n+ b", "nonsense"] {
        assert!(parse(text).is_err(), "{text}");
    }
}
