//! Builds a crate that contains only the Raft core and the sharding state machine, with every
//! mutant behind a runtime switch.
//!
//! The crate is generated in `target/` from copies of the sources and built once. The environment
//! variable [`SWITCH`] selects the mutant. The library has the same name as the real one, so the
//! core's unit tests and the simulators compile against it unchanged.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, fs};

use crate::patch::{self, Patch, Sources};

/// The environment variable with the name of the chosen mutant.
pub const SWITCH: &str = "MAYFLY_MUTANT";

/// The sources of the core.
const SOURCES: [&str; 8] = [
    "src/raft",
    "src/shard",
    "src/base/address.rs",
    "src/base/attachment.rs",
    "src/base/limits.rs",
    "src/numbers.rs",
    "src/base/random.rs",
    "src/base/shared_bytes.rs",
];

/// Suites that drive the core from outside, and their folders.
const SUITES: [(&str, &str); 3] = [
    ("raft_adversary", "tests/consensus/adversary"),
    ("raft_sim", "tests/consensus/simulation"),
    ("shard_model", "tests/consensus/shard_model"),
];

const GROWS: &str = "a string takes all that is written";

/// The crate's test binaries.
pub struct Programs {
    pub unit: PathBuf,
    /// The suites' binaries, by name. `mayfly` has the simulations among the unit tests.
    pub suites: BTreeMap<&'static str, PathBuf>,
}

pub fn root() -> PathBuf {
    PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it"))
}

/// Builds the crate. Fails unless every mutant compiles.
pub fn build(patches: &[Patch]) -> Programs {
    let root = root();
    let folder = root.join("target/mutants/core");
    let mut sources = patch::read_sources(&root, &SOURCES).unwrap_or_else(|e| panic!("{e}"));
    patch::apply_switchable(&mut sources, patches, "crate::mutant::is")
        .unwrap_or_else(|e| panic!("{e}"));
    sources.insert("src/mutant.rs".to_owned(), switch_source(patches));
    let base = "pub mod address;
pub mod attachment;
pub mod limits;
pub mod random;
\
                pub mod shared_bytes;
";
    sources.insert("src/base/mod.rs".to_owned(), base.to_owned());
    let modules = "//! The core.
pub mod base;
mod mutant;
pub mod numbers;
pub mod raft;
\
                   pub mod shard;
";
    sources.insert("src/lib.rs".to_owned(), modules.to_owned());
    sources.insert("Cargo.toml".to_owned(), manifest(&root, &sources));
    // The engine is not in this crate, so the simulator uses its lightweight state machine.
    let script = r#"fn main() { println!("cargo::rustc-cfg=core_only") }"#;
    sources.insert("build.rs".to_owned(), script.to_owned());
    let lock = fs::read_to_string(root.join("Cargo.lock")).expect("it is in the repository");
    sources.extend(kept_lock(&folder, &lock));
    patch::write_sources(&folder, &sources).unwrap_or_else(|e| panic!("{e}"));
    compile(&folder)
}

/// Cargo prunes the packages that the core does not need from the lock file, so replace it only
/// when the project's lock file has changed.
fn kept_lock(folder: &Path, lock: &str) -> Sources {
    let known = fs::read_to_string(folder.join("Cargo.lock.origin"));
    let pruned = fs::read_to_string(folder.join("Cargo.lock"));
    let pruned = match (known, pruned) {
        (Ok(known), Ok(pruned)) if known == lock => pruned,
        _ => lock.to_owned(),
    };
    let texts = [("Cargo.lock", pruned), ("Cargo.lock.origin", lock.to_owned())];
    texts.map(|(path, text)| (path.to_owned(), text)).into()
}

/// Generates the code that looks up the selected mutant's number.
fn switch_source(patches: &[Patch]) -> String {
    let mut text = format!(
        "//! Which mutant this process is.\n\
         use std::sync::LazyLock;\n\
         static ACTIVE: LazyLock<Option<usize>> = LazyLock::new(|| {{\n\
         let name = std::env::var({SWITCH:?}).ok()?;\n\
         let at = NAMES.iter().position(|known| *known == name);\n\
         Some(at.expect(\"a mutant of this name\"))\n\
         }});\n\
         pub fn is(number: usize) -> bool {{ *ACTIVE == Some(number) }}\n\
         const NAMES: &[&str] = &[\n"
    );
    for patch in patches {
        writeln!(text, "{:?},", patch.name).expect(GROWS);
    }
    text + "];\n"
}

/// Generates a manifest with the project's dependencies that the core and the suites use.
fn manifest(root: &Path, sources: &Sources) -> String {
    let product = fs::read_to_string(root.join("Cargo.toml")).expect("it is in the repository");
    let folders = SUITES.map(|(_, folder)| folder);
    let suites = patch::read_sources(root, &folders).unwrap_or_else(|e| panic!("{e}"));
    let texts: Vec<&String> = sources.values().chain(suites.values()).collect();
    let is_named = |line: &&str| {
        let name = line.split([' ', '=']).next().unwrap_or("").replace('-', "_");
        // The suites leave out the model checker here.
        name != "stateright" && texts.iter().any(|text| names_crate(text, &name))
    };
    let headings = ["[dependencies]", "[dev-dependencies]"];
    let sections = headings.map(|heading| product.split(heading).nth(1).unwrap_or(""));
    let lines =
        sections.iter().flat_map(|section| section.split("\n[").next()).flat_map(str::lines);
    let dependencies: Vec<&str> = lines
        .filter(|line| line.contains('=') && !line.starts_with('#'))
        .filter(is_named)
        .collect();
    // Path dependencies are relative to the repository root.
    let path = format!("path = \"{}/", root.display());
    let dependencies = dependencies.join("\n").replace("path = \"", &path);
    let mut suites = String::new();
    for (name, folder) in SUITES {
        let path = root.join(folder).join("main.rs");
        write!(suites, "[[test]]\nname = {name:?}\npath = {path:?}\n\n").expect(GROWS);
    }
    // Warnings are off because mutants leave unused names behind.
    format!(
        "[package]\nname = \"mayfly\"\nversion = \"0.0.0\"\nedition = \"2024\"\npublish = false\n\
         autotests = false\n\n[workspace]\n\n[dependencies]\n{dependencies}\n\n\
         {suites}[lints.rust]\nwarnings = \"allow\"\n\n\
         [profile.dev]\ndebug = \"line-tables-only\"\npackage.support.opt-level = 1\n"
    )
}

/// Whether `text` has a path that begins with the crate `name`.
fn names_crate(text: &str, name: &str) -> bool {
    text.match_indices(&format!("{name}::")).any(|(at, _)| {
        let before = text[..at].chars().next_back();
        !before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':')
    })
}

fn compile(folder: &Path) -> Programs {
    // Light optimization pays off, since the simulator would otherwise run for minutes.
    let output = support::builds::cargo(folder, &folder.with_file_name("build"), "opt-level=1")
        .args(["test", "--no-run", "--message-format=json-render-diagnostics"])
        .stderr(Stdio::inherit())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "the core with its mutants does not compile");
    let messages = String::from_utf8(output.stdout).expect("JSON is UTF-8");
    let program = |target: &str| {
        let named = format!("\"name\":\"{target}\"");
        let mut lines = messages.lines().filter(|line| line.contains(&named));
        let path = lines.find_map(|line| line.split("\"executable\":\"").nth(1)?.split('"').next());
        PathBuf::from(path.unwrap_or_else(|| panic!("no test program of {target}")))
    };
    let names = SUITES.iter().map(|(name, _)| *name).chain(["mayfly"]);
    Programs { unit: program("mayfly"), suites: names.map(|it| (it, program(it))).collect() }
}
