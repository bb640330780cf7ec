//! All selections of packages and targets share one build of the library.

use std::collections::BTreeSet;

/// Each package with its features.
fn packages(selection: &str) -> BTreeSet<String> {
    let mut command = support::builds::plain_cargo();
    command.args(["tree", "--locked", "--prefix=none", "--color=never", "--format={p} {f}"]);
    let output = command.args(selection.split(' ')).current_dir(crate::root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines().map(|line| line.trim_end_matches("(*)").trim_end().to_owned()).collect()
}

/// Features only add up, so the smallest selections, without and with the unit tests, and the
/// largest stand for all.
#[test]
fn the_tools_and_the_tests_add_no_feature_to_the_librarys_dependencies() {
    let all = packages("--workspace");
    for selection in ["--package=mayfly --edges=no-dev", "--package=mayfly"] {
        let alone = packages(selection);
        assert!(alone.len() > 100, "{alone:?}");
        let differ = &alone - &all;
        assert!(
            differ.is_empty(),
            "give these the workspace's features in Cargo.toml: {differ:#?}"
        );
    }
}
