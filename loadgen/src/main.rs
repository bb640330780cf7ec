//! The `mayfly-loadgen` binary.

fn main() -> std::process::ExitCode {
    mayfly_loadgen::main()
}
