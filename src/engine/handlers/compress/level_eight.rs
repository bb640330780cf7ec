//! What compression costs without [`Feature::StoredForms`](crate::level::Feature::StoredForms).

use crate::engine::command::CommandSpec;

pub(super) const COMMAND_BYTES_MAX: usize = 4 << 20;

pub(super) fn decodes(CommandSpec { name, docs, .. }: &CommandSpec) -> bool {
    match docs.group {
        "string" => !matches!(*name, "mset" | "msetex" | "psetex" | "setex" | "strlen"),
        group => matches!(group, "bitmap" | "hyperloglog") || matches!(*name, "copy" | "move"),
    }
}

/// Every read decodes the whole string, and BITOP does so for each chunk.
pub(super) fn decoded_bytes(spec: &CommandSpec, len: usize) -> usize {
    if spec.name == "bitop" { len * len.div_ceil(64 << 10) } else { len }
}
