//! Startup log messages about configured options that have no effect.
//!
//! Harmless options are listed together in one line. Each option whose effect the user may depend
//! on gets its own warning with an explanation.

use std::collections::BTreeMap;

use super::directives::{DIRECTIVES, Effect};
use super::value::Kind;

/// The directives that were set explicitly at startup, by table index, and whether each took the
/// requested value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Explicit(BTreeMap<usize, bool>);

impl Explicit {
    /// Records a directive. If it is repeated, the last occurrence wins.
    pub(super) fn note(&mut self, index: usize, is_applied: bool) {
        self.0.insert(index, is_applied);
    }

    pub(super) fn indexes(&self) -> impl Iterator<Item = usize> {
        self.0.keys().copied()
    }

    pub(crate) fn contains(&self, index: usize) -> bool {
        self.0.contains_key(&index)
    }

    /// The names of explicit directives that have no effect.
    fn ignored(&self) -> Vec<&'static str> {
        let ignored = self.0.iter().filter(|(index, is_applied)| {
            let directive = &DIRECTIVES[**index];
            // Setting a constant to its fixed value needs no message.
            let is_true = **is_applied && matches!(directive.kind, Kind::Constant(_));
            directive.effect == Effect::None && !is_true
        });
        ignored.map(|(index, _)| DIRECTIVES[*index].name).collect()
    }

    /// The names of explicit directives that request unsupported behaviour, each with its
    /// explanation.
    fn unsupported(&self) -> Vec<(&'static str, &'static str)> {
        let unsupported = self.0.iter().filter_map(|(index, is_applied)| {
            let directive = &DIRECTIVES[*index];
            match directive.effect {
                Effect::Promise(instead) if !is_applied => Some((directive.name, instead)),
                _ => None,
            }
        });
        unsupported.collect()
    }

    /// The lines for the log.
    pub(crate) fn remarks(&self) -> Vec<(log::Level, String)> {
        let ignored = self.ignored();
        let summary = (!ignored.is_empty()).then(|| {
            let names = ignored.join(", ");
            (log::Level::Info, format!("these settings have no effect in Mayfly: {names}"))
        });
        let unsupported = self
            .unsupported()
            .into_iter()
            .map(|(name, instead)| (log::Level::Warn, format!("{name} is ignored: {instead}")));
        summary.into_iter().chain(unsupported).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::super::NodeConfig;
    use crate::cli::{self, Tool};

    fn node(options: &str) -> NodeConfig {
        let words = ["mayfly", "node"].into_iter().chain(options.split_whitespace());
        match cli::parse(words.map(OsString::from).collect()) {
            Ok(Tool::Node(config)) => *config,
            other => panic!("{options}: {other:?}"),
        }
    }

    fn remarks(options: &str) -> Vec<String> {
        let remarks = node(options).settings.remarks();
        remarks.into_iter().map(|(level, text)| format!("{level} {text}")).collect()
    }

    #[test]
    fn options_without_effect_are_logged_in_one_line() {
        let ignored = "INFO these settings have no effect in Mayfly: ";
        for (options, expected) in [
            ("--port 7 --timeout 5 --loglevel debug", ""),
            ("--dbfilename a.rdb --dir /x --hz 10", "hz, dir, dbfilename"),
            // Options that match the actual behaviour are not mentioned.
            ("--appendonly no --raft.follower-proxy yes --raft.log-fsync no --databases 16", ""),
            ("--raft.follower-proxy no", "raft.follower-proxy"),
            (
                "--loadmodule /x/redisraft.so raft-log-filename=a.db addr=127.0.0.1:5001",
                "raft.log-filename",
            ),
        ] {
            let expected = Some(format!("{ignored}{expected}")).filter(|_| !expected.is_empty());
            assert_eq!(remarks(options), Vec::from_iter(expected), "{options}");
        }
    }

    #[test]
    fn unsupported_options_get_a_warning_with_an_explanation() {
        for (options, expected) in [
            ("--appendonly yes", "appendonly is ignored: nothing is written"),
            ("--cluster-announce-hostname h", "cluster-announce-hostname is ignored: clients are"),
            (
                "--cluster-enabled yes --cluster-config-file nodes.conf --init",
                "cluster-config-file is",
            ),
            ("--raft.id 7", "raft.id is ignored: the cluster assigns"),
            ("--loadmodule /x/search.so a b", "loadmodule is ignored: modules are not"),
        ] {
            let [remark] = &remarks(options)[..] else {
                panic!("{options}: {:?}", remarks(options))
            };
            assert!(remark.starts_with(&format!("WARN {expected}")), "{options}: {remark}");
        }
        assert!(remarks("--appendonly yes --appendonly no").is_empty(), "the last value wins");
    }

    #[test]
    fn the_arguments_of_redisrafts_module_are_settings() {
        let line = "--loadmodule /x/redisraft.so addr=h:7 request-timeout 30 cluster-password=p";
        let config = node(line);
        assert_eq!(config.client_address, "h:7");
        assert_eq!(config.settings.tunables().request_timeout.as_millis(), 30);
        assert_eq!(config.settings.tunables().masterauth, "p");
        assert_eq!(node(&format!("{line} --raft.addr g:8")).client_address, "g:8");
        for (arguments, expected) in [
            ("adr=h:7", "RedisRaft has no parameter 'adr'"),
            ("addr", "RedisRaft has no parameter 'addr'"),
            ("request-timeout=x", "argument must be a time"),
        ] {
            let line = format!("mayfly node --loadmodule redisraft.so {arguments}");
            let error =
                cli::parse(line.split(' ').map(OsString::from).collect()).unwrap_err().to_string();
            assert!(error.contains(expected), "{arguments}: {error}");
        }
    }

    #[test]
    fn a_long_heartbeat_interval_raises_the_default_election_timeout() {
        let election = |options| node(options).settings.tunables().election_timeout.as_millis();
        assert_eq!(election("--raft.request-timeout 200"), 400);
        assert_eq!(election("--raft.request-timeout 250"), 1000);
        assert_eq!(election("--raft.request-timeout 250 --raft.election-timeout 500"), 500);
        let line = "mayfly node --raft.request-timeout 250 --raft.election-timeout 499";
        let error =
            cli::parse(line.split(' ').map(OsString::from).collect()).unwrap_err().to_string();
        assert!(error.contains("must be at least twice raft.request-timeout"), "{error}");
    }
}
