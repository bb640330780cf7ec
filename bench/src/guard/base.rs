//! Builds the server of another commit, without touching the working tree or git's own state.

use std::fs;
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::process::{ProcessError, run_tool};

/// Returns the server binary of `revision`, cached in `folder` per commit and compiler.
pub fn build(repository: &Path, revision: &str, profile: &str, folder: &Path) -> Result<PathBuf> {
    let repository = repository.to_string_lossy();
    let git = |words: &[&str]| run("git", &[&["-C", &repository], words].concat());
    let wanted = format!("{revision}^{{commit}}");
    let commit = git(&["rev-parse", "--verify", "--end-of-options", &wanted])
        .map_err(|source| Error::NoCommit { revision: revision.to_owned(), source })?;
    let commit = commit.trim();
    let compiler = run("rustc", &["--version"])?;
    let compiler = compiler.split(' ').nth(1).unwrap_or_default();
    let binary = folder.join(format!("mayfly-{commit}-{profile}-{compiler}"));
    if binary.exists() {
        return Ok(binary);
    }
    eprintln!("building {commit} in {}", folder.display());
    let failed = |source| Error::File { path: folder.to_owned(), source };
    let [source, archive, manifest, target] =
        ["source", "source.tar", "source/Cargo.toml", "build"]
            .map(|name| folder.join(name).display().to_string());
    if Path::new(&source).exists() {
        fs::remove_dir_all(&source).map_err(failed)?;
    }
    fs::create_dir_all(&source).map_err(failed)?;
    git(&["archive", "--output", &archive, commit])?;
    // With an older commit's timestamps, cargo would consider the previous build up to date.
    run("tar", &["--extract", "--touch", "--file", &archive, "--directory", &source])?;
    let build = ["build", "--quiet", "--locked", "--package", "mayfly", "--bin", "mayfly"];
    let places = ["--profile", profile, "--manifest-path", &manifest, "--target-dir", &target];
    run("cargo", &[&build[..], &places].concat())?;
    let built = Path::new(&target).join(if profile == "dev" { "debug" } else { profile });
    let partial = folder.join("partial");
    fs::copy(built.join("mayfly"), &partial).map_err(failed)?;
    fs::rename(partial, &binary).map_err(failed)?;
    Ok(binary)
}

fn run(program: &str, words: &[&str]) -> Result<String, ProcessError> {
    run_tool(program, &words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
}

#[test]
fn each_commit_gets_its_own_binary() {
    let scratch = crate::scratch::Scratch::new().unwrap();
    let root = scratch.path();
    let write = |name: &str, text: &str| fs::write(root.join(name), text).unwrap();
    let git = |line: &str| {
        let line = format!("-c user.name=test -c user.email= -c commit.gpgsign=false {line}");
        let mut git = std::process::Command::new("git");
        // A git hook that runs the tests sets environment variables that point to its own
        // repository.
        git.env_clear().envs(std::env::vars().filter(|(name, _)| name == "PATH"));
        assert!(git.args(line.split(' ')).current_dir(root).status().unwrap().success());
    };
    let package = "name = \"mayfly\"\nversion = \"0.1.0\"\n";
    write("Cargo.toml", &format!("[workspace]\n[package]\n{package}"));
    write("Cargo.lock", &format!("version = 4\n[[package]]\n{package}"));
    fs::create_dir(root.join("src")).unwrap();
    git("init -q");
    for word in ["older", "newer"] {
        write("src/main.rs", &format!("fn main() {{ print!(\"{word}\") }}"));
        git("add .");
        git("commit -qm change");
    }
    let folder = root.join("target/guard");
    for (revision, word) in [("HEAD", "newer"), ("HEAD~1", "older"), ("HEAD", "newer")] {
        let binary = build(root, revision, "dev", &folder).unwrap();
        assert_eq!(run(binary.to_str().unwrap(), &[]).unwrap(), word);
    }
    assert!(matches!(build(root, "HEAD~2", "dev", &folder), Err(Error::NoCommit { .. })));
}
