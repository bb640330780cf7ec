//! Files in the repository that a test generates.

use std::fs;

/// Checks that the file at `path`, relative to the repository, has this text. With `REWRITE` set,
/// writes it instead.
pub fn check(path: &str, wanted: &str) {
    let full = format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"));
    let found = fs::read_to_string(&full).unwrap_or_default();
    if found != wanted && std::env::var_os("REWRITE").is_some() {
        return fs::write(&full, wanted).unwrap();
    }
    let advice = format!("{path} is stale; run this test with REWRITE=1");
    for (found, wanted) in found.lines().zip(wanted.lines()) {
        assert_eq!(found, wanted, "{advice}");
    }
    assert!(found == wanted, "{advice}");
}
