//! Expectations of released tests that no longer hold, with reasons.

use crate::suite::Outcomes;

/// A row of `changed.txt`.
struct Changed {
    test: &'static str,
    /// A substring of the failure message, or [`ENDLESS`].
    words: &'static str,
    reason: &'static str,
}

/// Marks a test that would wait forever for a process to exit. Such a test is not run.
const ENDLESS: &str = "endless";

/// Prefix of the reason for a test that passes on some machines, or when it runs slowly.
const AT_TIMES: &str = "at times: ";

fn list() -> Vec<Changed> {
    let lines = include_str!("changed.txt").lines();
    let rows = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    rows.map(|line| match line.split('\t').collect::<Vec<_>>()[..] {
        [test, words, reason] if reason.len() > 10 => Changed { test, words, reason },
        _ => panic!("changed.txt: not test, words and reason with tabs between them: {line}"),
    })
    .collect()
}

/// Removes the tests that would never finish, and counts them as failed.
pub fn take_endless(tests: &mut Vec<String>) -> Outcomes {
    let list = list();
    let is_endless = |test: &mut String| {
        list.iter().any(|changed| changed.test == test && changed.words == ENDLESS)
    };
    tests.extract_if(.., is_endless).map(|test| (test, Some(ENDLESS.to_owned()))).collect()
}

/// Checks that exactly the listed tests failed, each with its expected message.
pub fn check(outcomes: &Outcomes) {
    let list = list();
    let mut wrong = Vec::new();
    for (test, failure) in outcomes {
        let listed = list.iter().find(|changed| changed.test == test);
        match (failure, listed) {
            (None, Some(changed)) if !changed.reason.starts_with(AT_TIMES) => {
                wrong.push(format!("{test} passes: take it off changed.txt"));
            }
            (Some(failure), listed) if listed.is_none_or(|it| !failure.contains(it.words)) => {
                wrong.push(format!("{test} fails, and changed.txt does not say so:\n{failure}"));
            }
            _ => {}
        }
    }
    let unknown = list.iter().filter(|changed| !outcomes.contains_key(changed.test));
    wrong.extend(unknown.map(|changed| {
        format!("{} is not among the tests that run here: take it off changed.txt", changed.test)
    }));
    let failed = outcomes.values().flatten().count();
    println!("released: {} tests, of which {failed} expect what has changed", outcomes.len());
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
