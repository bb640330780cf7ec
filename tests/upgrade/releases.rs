//! The released commits, and their binaries, built once from this repository's history.
//!
//! `MAYFLY_RELEASED` names a binary to use in place of the last release.

use std::env;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

const RELEASES: &str = include_str!("released.txt");

/// Advice for fetching a missing commit.
const HOW_TO_GET: &str =
    "get the whole history (git fetch --unshallow, or a clone in place of an unpacked archive)";

/// The level of the last release.
pub fn last_level() -> usize {
    commits().count()
}

/// The binary of the release with this level. If the git history is missing, reports that and
/// returns `None`.
pub fn of_level(level: usize) -> Option<String> {
    let given = env::var("MAYFLY_RELEASED").ok().filter(|_| level == last_level());
    given.or_else(|| program_of(commits().nth(level - 1).expect("a released level")))
}

pub fn last() -> Option<String> {
    of_level(last_level())
}

fn commits() -> impl Iterator<Item = &'static str> {
    let lines = RELEASES.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.filter_map(|line| line.split(' ').next())
}

fn is_known(commit: &str) -> bool {
    let known = git(&["cat-file", "-e", &format!("{commit}^{{commit}}")]);
    if !known {
        let lost = "no upgrade from it is tested";
        support::skip::report(&format!("the history lacks {commit}, so {lost}: {HOW_TO_GET}"));
    }
    known
}

/// The build folder shared by all releases.
fn target() -> PathBuf {
    // Next to cargo's temporary folder for tests.
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("released")
}

/// The folder of one release.
fn folder(commit: &str) -> PathBuf {
    target().join(commit)
}

fn program_of(commit: &str) -> Option<String> {
    let program = folder(commit).join("mayfly");
    if !program.exists() {
        if !is_known(commit) {
            return None;
        }
        // All builds use one folder, and another test may be building this very release.
        fs::create_dir_all(target()).unwrap();
        let lock = fs::File::create(target().join("lock")).unwrap();
        lock.lock().unwrap();
        if !program.exists() {
            build(commit, &folder(commit), &target().join("build"));
        }
    }
    Some(program.to_str().expect("the path is UTF-8").to_owned())
}

/// Unpacks the source of a release into `place`, if it is not there.
fn unpack(commit: &str, place: &Path) {
    if place.exists() {
        return;
    }
    let path = |path: &Path| path.to_str().expect("the path is UTF-8").to_owned();
    let (archive, unpacked) = (place.with_extension("tar"), place.with_extension("part"));
    fs::create_dir_all(&unpacked).unwrap();
    let output = format!("--output={}", path(&archive));
    assert!(git(&["archive", "--format=tar", &output, commit]), "git archive {commit}");
    // With their old times, cargo could take the files for those of a release that it has built.
    run(Command::new("tar").args(["-xmf", &path(&archive), "-C", &path(&unpacked)]));
    fs::remove_file(archive).unwrap();
    // Rename last, so that `place` exists only when it is complete.
    fs::rename(unpacked, place).unwrap();
}

/// Builds the binary in `build`, and copies it into `place`.
fn build(commit: &str, place: &Path, build: &Path) {
    say(&format!("building {commit} into {}, once", place.display()));
    let source = place.join("source");
    unpack(commit, &source);
    // Unoptimised code is fast enough for these tests, and several times quicker to build.
    let mut command = support::builds::cargo(&source, build, "debug-assertions=false");
    command.args(["--config", "profile.dev.package.mayfly.overflow-checks=false"]);
    command.args(["build", "--locked", "--package", "mayfly", "--bin", "mayfly"]);
    // The first releases abort, and would need their own build of every dependency for that.
    run(command.envs([("CARGO_PROFILE_DEV_PANIC", "unwind"), ("CARGO_INCREMENTAL", "0")]));
    // Copy, then rename, so that the binary exists only when it is complete.
    let built: PathBuf = build.join("debug/mayfly");
    fs::copy(built, place.join("copied")).unwrap();
    fs::rename(place.join("copied"), place.join("mayfly")).unwrap();
    fs::remove_dir_all(source).unwrap();
}

fn git(arguments: &[&str]) -> bool {
    let mut command = Command::new("git");
    command.args(arguments).current_dir(env!("CARGO_MANIFEST_DIR"));
    command.output().is_ok_and(|output| output.status.success())
}

fn run(command: &mut Command) {
    let status = command.status().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(status.success(), "{command:?}: {status}");
}

/// Prints to stderr, bypassing the test harness's output capture.
fn say(text: &str) {
    std::io::stderr().write_all(format!("released: {text}\n").as_bytes()).unwrap();
}
