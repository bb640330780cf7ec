//! Builds other versions of the project from within a test: releases and patched copies.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::process::built;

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
    command.args(["--config", &format!("profile.dev.package.mayfly.{setting}")]);
    command.env("CARGO_BUILD_BUILD_DIR", built().parent().expect("it is in the target folder"));
    command.env("CARGO_TARGET_DIR", target).current_dir(source).stdin(Stdio::null());
    // `cargo test` sets these, and ring's build script reruns whenever they change.
    let prefixes = ["CARGO_MANIFEST_", "CARGO_PKG_", "OUT_DIR"];
    for (name, _) in env::vars_os() {
        if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}
