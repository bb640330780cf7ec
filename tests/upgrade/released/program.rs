//! A shim for the binaries that the released tests start. It runs the current ones: `MAYFLY_BIN`,
//! and the load generator next to it.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

fn main() {
    let mut words = env::args_os();
    let own = PathBuf::from(words.next().expect("a name"));
    let mut program = PathBuf::from(env::var_os("MAYFLY_BIN").expect("MAYFLY_BIN"));
    if own.ends_with("mayfly-loadgen") {
        program.set_file_name("mayfly-loadgen");
    }
    let error = Command::new(&program).args(words).exec();
    panic!("{}: {error}", program.display());
}
