//! Names the unsupported content of a file, so that users know what to remove.

pub(super) fn describe_module(type_name: &str) -> String {
    let description = match type_name {
        "ReJSON-RL" => "JSON",
        "MBbloomCF" => "a Cuckoo filter",
        "CMSk-TYPE" => "a count-min sketch",
        "TopK-TYPE" => "a Top-K sketch",
        "TDIS-TYPE" => "a t-digest",
        "vectorset" => "a vector set",
        "bloomfltr" => "a Valkey Bloom filter, which hashes differently from Redis's",
        "TSDB-TYPE" => "RedisTimeSeries",
        "ft_index0" => "RediSearch indexes",
        "scdtype00" => "RediSearch dictionaries",
        "trietype0" => "RediSearch suggestions",
        "graphdata" => "RedisGraph",
        _ => return format!("'{type_name}'"),
    };
    format!("'{type_name}' ({description})")
}

pub(super) fn describe_kind(kind: u8) -> String {
    match kind {
        28 => format!("{kind} (a Redis array)"),
        _ => kind.to_string(),
    }
}

pub(super) fn describe_opcode(opcode: u8) -> String {
    match opcode {
        243 => format!("{opcode} (a module's key metadata in Redis, or a slot import in Valkey)"),
        246 => format!("{opcode} (a function from a Redis 7.0 release candidate)"),
        _ => opcode.to_string(),
    }
}
