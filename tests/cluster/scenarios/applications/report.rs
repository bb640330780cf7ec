//! A script that works in passes and keeps a sample of each, which fragments its memory.

use super::{Clients, Surge};
use crate::scenarios::verdict::{Outcome, promise};

/// The values of each pass are too large for the holes that the last one has left.
const SCRIPT: &str = "
    local kept = {}
    for pass = 0, 6 do
        local all, text = {}, ('x'):rep(100 * 4 ^ pass)
        for i = 1, ARGV[1] / #text do all[i] = i .. text end
        for i = 1, #all, 4 do kept[#kept + 1] = all[i] end
    end
    redis.call('SET', KEYS[1], #kept)
    return #kept";

/// Runs the script with passes of this size, and stores its result at `key`.
pub fn command(key: &str, bytes: usize) -> String {
    let script = SCRIPT.split_whitespace().collect::<Vec<_>>().join("\t");
    format!("EVAL {script} 1 {key} {bytes}")
}

pub fn run(clients: &mut Clients, surge: &Surge<'_>) -> Outcome {
    const BYTES: usize = 2_000_000;
    let key = format!("report:{}", surge.number);
    let expected: usize = (0..=6).map(|pass| (BYTES / (100 << (2 * pass))).div_ceil(4)).sum();
    (surge.begin)();
    let returned = clients.home()?.number(&command(&key, BYTES))?;
    promise!(returned == expected as u64, "the script keeps {returned} of {expected} values");
    Ok(())
}
