//! Builds other versions of the project from within a test: releases and patched copies.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::process::built;

const MANIFEST: &str = include_str!("../../Cargo.toml");

/// The cargo and the toolchain that have built the tests. Without its name, rustup would follow the
/// `rust-toolchain` file of a dependency.
pub fn plain_cargo() -> Command {
    let mut command = Command::new(env!("CARGO"));
    command.envs(option_env!("RUSTUP_TOOLCHAIN").map(|name| ("RUSTUP_TOOLCHAIN", name)));
    command
}

/// A cargo for the workspace in `source` that reuses the dependencies that were compiled for the
/// tests, and puts its binaries into `target`.
///
/// `setting` changes the dev profile of the package `mayfly`. Each caller needs a different one:
/// cargo names its files by version and profile, not by location, so the copy would otherwise
/// overwrite the real library.
pub fn cargo(source: &Path, target: &Path, setting: &str) -> Command {
    let mut command = plain_cargo();
    // The copy's own profile may differ, and would have all dependencies compiled again.
    let (_, profile) = MANIFEST.split_once("[profile.dev]").expect("the manifest has that profile");
    let lines = profile.lines().take_while(|line| !line.starts_with('['));
    for line in lines.filter(|line| line.starts_with("package.")) {
        command.args(["--config", &format!("profile.dev.{line}")]);
    }
    command.args(["--config", &format!("profile.dev.package.mayfly.{setting}")]);
    command.env("CARGO_BUILD_BUILD_DIR", built().parent().expect("it is in the target folder"));
    command.env("CARGO_TARGET_DIR", target).current_dir(source).stdin(Stdio::null());
    // The copy may be outside the repository, where cargo does not find `.cargo/config.toml`.
    command.env("AWS_LC_SYS_NO_JITTER_ENTROPY", "1");
    // CI compiles with clippy, whose lints are not for these copies.
    command.env_remove("RUSTC_WORKSPACE_WRAPPER");
    // `cargo test` sets these, and a build script may rerun whenever they change.
    let prefixes = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];
    for (name, _) in env::vars_os() {
        if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}
