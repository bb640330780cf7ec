//! Scales default buffer sizes down on nodes with little memory, to leave room for the data.

use super::directives::find;
use super::settings::Settings;
use super::value::{OutputLimits, Value};
use crate::engine::base::pools::Pools;

const BYTES_MIN: i64 = 1 << 20;

impl Settings {
    /// Lowers the defaults for a node with this much memory. Explicit values are not changed.
    pub(crate) fn fit_memory(&mut self, memory: u64) {
        self.memory = memory;
        let pools = Pools::of(memory);
        let part = |bytes: u64| (bytes as i64).max(BYTES_MIN);
        for (name, cap) in [
            ("raft.log-max-cache-size", pools.log()),
            ("uncommitted-bytes-max", pools.uncommitted()),
            ("client-query-buffer-limit", pools.client_input()),
        ] {
            let index = find(name).expect("invariant: the table has what is fitted");
            if !self.explicit.contains(index)
                && let Value::Number(bytes) = &mut self.values[index]
            {
                *bytes = part(cap).min(*bytes);
            }
        }
        // An append request must fit into the log.
        let index = find("raft.append-req-max-size").expect("invariant: the table has it");
        let log_bytes = self.number("raft.log-max-cache-size");
        if !self.explicit.contains(index)
            && let Value::Number(bytes) = &mut self.values[index]
        {
            *bytes = log_bytes.min(*bytes);
        }
        let index = find("client-output-buffer-limit").expect("invariant: the table has it");
        if !self.explicit.contains(index)
            && let Value::OutputLimit(OutputLimits { pubsub, .. }) = &mut self.values[index]
        {
            let hard = part(pools.subscriber_output()) as u64;
            pubsub.hard = pubsub.hard.min(hard);
            pubsub.soft = pubsub.soft.min(hard);
        }
    }

    /// Whether `client-query-buffer-limit` is anything but the lowered default.
    pub(super) fn is_query_buffer_limit_set(&self) -> bool {
        let name = "client-query-buffer-limit";
        self.is_explicit(name) || self.number(name) as u64 != Pools::of(self.memory).client_input()
    }

    /// The value of `memory-limit`; `None` if the available memory is the limit.
    pub(crate) fn memory_limit(&self) -> Option<u64> {
        Some(self.number("memory-limit") as u64).filter(|bytes| *bytes > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The settings of a node with this many megabytes and these options.
    fn fitted(megabytes: u64, options: &[(&str, &str)]) -> Settings {
        let mut settings = Settings::default();
        for (name, value) in options {
            settings.preset(find(name).unwrap(), value).unwrap();
        }
        settings.fit_memory(megabytes << 20);
        settings.check().unwrap();
        settings
    }

    #[test]
    fn defaults_follow_a_small_memory_and_what_was_set_stays() {
        let names =
            ["raft.log-max-cache-size", "uncommitted-bytes-max", "raft.append-req-max-size"];
        let sizes = |settings: Settings| names.map(|name| settings.number(name) >> 20);
        assert_eq!(sizes(fitted(400, &[])), [25, 6, 2]);
        assert_eq!(sizes(fitted(8, &[])), [1, 1, 1]);
        assert_eq!(sizes(fitted(400, &[("raft.log-max-cache-size", "256mb")])), [256, 6, 2]);
        assert_eq!(sizes(fitted(400, &[("uncommitted-bytes-max", "64mb")])), [25, 64, 2]);
        let output = |settings: Settings| settings.get("client-output-buffer-limit").unwrap();
        let output = output(fitted(400, &[]));
        assert!(output.starts_with("normal 0 0 0 "), "{output}");
        assert!(output.ends_with(" pubsub 26214400 8388608 60"), "{output}");
    }

    #[test]
    fn a_large_machine_has_the_defaults_of_the_table() {
        let (large, default) = (fitted(8192, &[]), Settings::default());
        assert_eq!(large.matching(&[b"*"]), default.matching(&[b"*"]));
    }
}
