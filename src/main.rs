//! The `mayfly` binary. Only a binary can choose the allocator; the rest is in the library.

use std::process::ExitCode;

use mayfly::node::memory;

/// Keys and values are many allocations of all sizes, and glibc's malloc would not return their
/// memory after they are freed.
#[global_allocator]
static ALLOCATOR: memory::Allocator = memory::ALLOCATOR;

fn main() -> ExitCode {
    mayfly::main()
}
