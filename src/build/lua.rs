//! Builds Lua 5.1 from the source in the `lua-src` crate, with our patch and compiler flags.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::{env, fs};

const PATCH: &str = include_str!("lua.patch");

/// These follow Lua's files, in this order.
const OWN_FILES: [(&str, &str); 5] = [
    ("mayfly.h", include_str!("mayfly.h")),
    ("mayfly.c", include_str!("mayfly.c")),
    ("heap.c", include_str!("heap.c")),
    ("builtins.c", include_str!("builtins.c")),
    ("frame.c", include_str!("frame.c")),
];

const FLAGS: [&str; 9] = [
    // `luaconf.h` is read only once, and has sections for particular files.
    "-DLUA_CORE=",
    "-Dloslib_c=",
    // Lua is linked statically, so its functions can be inlined and its variables are at hand.
    "-fvisibility=hidden",
    "-ftls-model=initial-exec",
    // Lua's range checks, such as that of `unpack`, rely on signed overflow wrapping around.
    "-fwrapv",
    "-fno-strict-aliasing",
    // With fused multiply-add, `1 % 0.1` gives different results on arm64 and x86-64.
    "-ffp-contract=off",
    "-fsigned-char",
    "-includemayfly.h",
];

const LIBRARY: &str = "mayfly_lua";

pub fn build() {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let mut compiler = cc::Build::new();
    // Optimize in test builds too, because the effects of undefined behavior depend on the
    // optimization level.
    compiler.opt_level(2).warnings(false).cargo_metadata(false).define("LUA_USE_LINUX", None);
    for flag in FLAGS {
        compiler.flag(flag);
    }
    // Skip recompiling Lua if its inputs are unchanged, since the build script reruns after every
    // change to a Rust file.
    let mut inputs = DefaultHasher::new();
    let command = format!("{:?}", compiler.get_compiler().to_command());
    (PATCH, OWN_FILES, include_str!("lua.rs"), command).hash(&mut inputs);
    let (stamp, inputs) = (out.join("lua.stamp"), inputs.finish().to_string());
    if fs::read_to_string(&stamp).ok().as_ref() != Some(&inputs) {
        write(&stamp, "");
        let edited = out.join("lua");
        compiler.file(edit(&out, &edited)).include(&edited).compile(LIBRARY);
        write(&stamp, &inputs);
    }
    println!("cargo::rustc-link-search=native={}", out.display());
    // mlua comes after this crate on the linker's command line, and needs all of Lua.
    println!("cargo::rustc-link-lib=static:+whole-archive={LIBRARY}");
}

/// Writes the edited source to `edited`, and returns a file that includes all of it. As one
/// translation unit, Lua is faster, and our files can use its static functions.
fn edit(out: &Path, edited: &Path) -> PathBuf {
    let mut files = Vec::new();
    for entry in fs::read_dir(stock_source(out)).expect("lua-src has the source").flatten() {
        let text = fs::read_to_string(entry.path()).expect("the source is text");
        files.push((entry.file_name().to_string_lossy().into_owned(), text));
    }
    files.sort();
    files.extend(OWN_FILES.map(|(name, text)| (name.to_owned(), text.to_owned())));
    for diff in diffs() {
        let patch =
            diffy::Patch::from_str(&diff).unwrap_or_else(|error| panic!("{error}:\n{diff}"));
        let file = patch.original().expect("a diff starts with its file's name");
        let (_, text) = files.iter_mut().find(|(name, _)| name == file).expect("a file of Lua");
        *text = diffy::apply(text, &patch).unwrap_or_else(|error| panic!("{error}:\n{diff}"));
    }
    fs::create_dir_all(edited).expect("OUT_DIR is writable");
    for (name, text) in &files {
        write(&edited.join(name), text);
    }
    let sources = files.iter().filter(|(name, _)| name.ends_with(".c"));
    let includes: Vec<_> = sources.map(|(name, _)| format!("#include \"{name}\"\n")).collect();
    let unit = edited.join("all.c");
    write(&unit, &includes.concat());
    unit
}

/// Splits the patch, because `diffy` takes one file at a time and no comments.
fn diffs() -> Vec<String> {
    let lines: Vec<_> = PATCH.split_inclusive('\n').filter(|line| !line.starts_with('#')).collect();
    lines.chunk_by(|_, next| !next.starts_with("--- ")).map(|diff| diff.concat()).collect()
}

/// Finds the directory with Lua's source. `lua-src` does not expose it, so this has that crate run
/// the preprocessor and reads the path from a line marker in the output.
fn stock_source(out: &Path) -> PathBuf {
    let flags = env::var("CFLAGS").unwrap_or_default();
    set_c_flags(&format!("{flags} -E"));
    let stock = lua_src::Build::new().out_dir(out.join("stock")).build(lua_src::Lua51);
    set_c_flags(&flags);
    let outputs = fs::read_dir(stock.lib_dir()).expect("lua-src has written it").flatten();
    let mut texts = outputs.filter_map(|output| fs::read_to_string(output.path()).ok());
    let source = texts.find_map(|text| {
        let (_, path) = text.lines().next()?.strip_suffix("/lapi.c\"")?.split_once('"')?;
        Some(PathBuf::from(path))
    });
    source.expect("the preprocessor names its input")
}

fn set_c_flags(flags: &str) {
    // SAFETY: no other thread of the build script is running.
    unsafe { env::set_var("CFLAGS", flags) }
}

fn write(path: &Path, text: &str) {
    fs::write(path, text).expect("OUT_DIR is writable");
}
