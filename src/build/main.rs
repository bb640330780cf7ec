//! Builds Lua, and passes the version and commit to the compiler as `MAYFLY_VERSION`.
//!
//! The script reruns only when a source file changes, which forces a rebuild anyway. A new commit
//! or a changed test does not trigger one, so a binary built before a commit reports the previous
//! commit with `-dirty`.

mod lua;

use std::env::var_os;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Number of commit hash digits shown.
const DIGITS: usize = 9;

/// The only way to configure aws-lc-sys's source of entropy: see `.cargo/config.toml`.
const NO_JITTER: &str = "AWS_LC_SYS_NO_JITTER_ENTROPY";

fn main() {
    check_entropy();
    watch(Path::new("src"));
    lua::build();
    let version = env!("CARGO_PKG_VERSION");
    match commit_of_package().or_else(commit_of_checkout) {
        Some(commit) => println!("cargo::rustc-env=MAYFLY_VERSION={version} ({commit})"),
        None => println!("cargo::rustc-env=MAYFLY_VERSION={version}"),
    }
}

/// Fails a build that has missed `.cargo/config.toml`, as `cargo install` does without `--path`.
/// A program that uses the library configures AWS-LC for itself, and docs.rs builds no binary.
fn check_entropy() {
    println!("cargo::rerun-if-env-changed={NO_JITTER}");
    let is_program = option_env!("CARGO_PRIMARY_PACKAGE").is_some() && var_os("DOCS_RS").is_none();
    if is_program && var_os(NO_JITTER).is_none_or(|value| value != "1") {
        println!(
            "cargo::error=set {NO_JITTER}=1 and run cargo again: AWS-LC's default source of \
             entropy, CPU jitter, can abort the server"
        );
    }
}

/// Makes cargo watch all sources except tests and documentation.
fn watch(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let is_documentation = path.ends_with("manual") || path.extension() == Some("md".as_ref());
        if is_documentation || path.file_stem().is_some_and(|name| name == "tests") {
            continue;
        }
        if path.is_dir() {
            watch(&path);
        } else {
            println!("cargo::rerun-if-changed={}", path.display());
        }
    }
}

/// The commit that cargo has recorded in a package.
fn commit_of_package() -> Option<String> {
    let text = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let behind = text.split_once("\"sha1\"")?.1;
    let commit = behind.split('"').nth(1)?.get(..DIGITS)?;
    let changed = if text.contains("\"dirty\": true") { "-dirty" } else { "" };
    Some(format!("{commit}{changed}"))
}

/// The current commit, if this folder is the root of a repository. An enclosing repository may be
/// unrelated.
fn commit_of_checkout() -> Option<String> {
    if git(&["rev-parse", "--show-prefix"])?.is_empty() {
        let digits = format!("--abbrev={DIGITS}");
        return git(&["describe", "--always", "--dirty", "--exclude=*", &digits]);
    }
    None
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--no-optional-locks").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
