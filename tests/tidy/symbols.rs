//! Linking the library must not replace functions of a program's C library.

#![allow(clippy::unwrap_used, reason = "a failed call is a failed test here")]
// With musl, the C library is part of the binary.
#![cfg(target_env = "gnu")]

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

/// The functions that a file exports. `nm` comes with the linker.
fn exported_functions(path: &str) -> BTreeSet<String> {
    let output = Command::new("nm").args(["-DP", "--defined-only", path]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let function = |line: &str| {
        let (symbol, kind) = line.split_once(' ')?;
        let name = symbol.split('@').next()?;
        kind.starts_with(['T', 'W', 'i']).then(|| name.to_owned())
    };
    String::from_utf8(output.stdout).unwrap().lines().filter_map(function).collect()
}

/// The linker exports a program's function if one of its shared libraries has the same name.
#[test]
fn no_function_of_the_c_library_is_overridden() {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    let libc = maps
        .split_whitespace()
        .find(|path| path.contains("/libc.so") || path.contains("/libc-"))
        .unwrap();
    let (folder, _) = libc.rsplit_once('/').unwrap();
    let system = &exported_functions(libc) | &exported_functions(&format!("{folder}/libm.so.6"));
    assert!(system.contains("malloc") && system.contains("pow"));
    let overridden = &system & &exported_functions(env!("CARGO_BIN_EXE_mayfly"));
    assert!(overridden.is_empty(), "{overridden:?}");
}
