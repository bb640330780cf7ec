//! The list of tests that are left out, with the reasons.

use std::fmt;

/// A row of `skipped.txt`: unit, test and reason, with a tab between them.
#[derive(Clone, Debug, PartialEq)]
pub struct Skipped {
    /// The suite's name for the unit; `*` for a tag in all units.
    pub unit: String,
    pub what: What,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq)]
pub enum What {
    /// Every test with this tag of the suite.
    Tag(String),
    /// `*`: the whole unit.
    Unit,
    /// All tests of this name in the unit.
    Test(String),
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match &self.what {
            What::Tag(tag) => format!("tag:{tag}"),
            What::Unit => "*".to_owned(),
            What::Test(name) => name.clone(),
        };
        write!(f, "{} | {what} | {}", self.unit, self.reason)
    }
}

impl Skipped {
    /// Whether this listed test may pass, because it is merely slow or fails at random.
    pub fn may_pass(&self) -> bool {
        ["slow: ", "by chance: "].iter().any(|kind| self.reason.starts_with(kind))
    }
}

/// Reads the list. Empty lines, and lines that begin with `#`, are ignored.
pub fn parse(text: &str) -> Vec<Skipped> {
    let rows = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    rows.map(row).collect()
}

fn row(line: &str) -> Skipped {
    let columns: Vec<&str> = line.split('\t').collect();
    let [unit, what, reason] = columns[..] else {
        panic!("skipped.txt: not unit, test and reason with tabs between them: {line}");
    };
    assert!(reason.len() > 10, "skipped.txt: a reason is missing: {line}");
    let what = match what.strip_prefix("tag:") {
        Some(tag) => What::Tag(tag.to_owned()),
        None if unit == "*" => panic!("skipped.txt: only tags are left out everywhere: {line}"),
        None if what == "*" => What::Unit,
        // The suite reads such a name as a regular expression, which could match other tests.
        None if what.starts_with('/') => panic!("skipped.txt: not a name: {line}"),
        None => What::Test(what.to_owned()),
    };
    Skipped { unit: unit.to_owned(), what, reason: reason.to_owned() }
}

#[test]
fn a_list_has_tags_units_and_tests() {
    let text = "# unit, test, reason\n\n*\ttag:slow\ttakes minutes\nunit/tls\t*\tno TLS on this \
                port\nunit/dump\tA name\tneeds another server\n";
    let rows = parse(text);
    let whats: Vec<&What> = rows.iter().map(|row| &row.what).collect();
    assert_eq!(whats, [&What::Tag("slow".into()), &What::Unit, &What::Test("A name".into())]);
    assert_eq!(rows[1].unit, "unit/tls");
    assert_eq!(rows[2].reason, "needs another server");
}

#[test]
fn a_row_needs_its_columns() {
    let cases = ["unit/dump\tA name", "unit/dump\tA name\t", "*\tA name\tfor no reason at all"];
    for case in cases {
        let parsed = std::panic::catch_unwind(|| parse(case));
        assert!(parsed.is_err(), "{case:?} was taken for {parsed:?}");
    }
}
