//! The commands that take a backup and that recover from a lost majority, ready to paste into a
//! shell. They contain no password, which the tools read from `REDISCLI_AUTH`.

use std::cmp::Reverse;

use super::{Condition, Warning};
use crate::base::address::host_and_port;
use crate::node::overview::{Member, Overview};

impl Overview {
    /// `None` if there is no member to take it from.
    pub(crate) fn backup_command(&self) -> Option<String> {
        let survivor = self.best_survivor();
        let viewer = self.view.number("raft_node_id");
        let node = survivor.or_else(|| self.members.iter().find(|it| Some(it.id) == viewer))?;
        let address = self.address_of(node);
        let backup = |subcommand| command_line(subcommand, address, &self.cli_options);
        if survivor.is_some() && node.text("health_load").is_some() {
            return Some(backup("mayfly backup . --last-copy"));
        }
        let download = match self.view.get("shard_name").is_some() && survivor.is_some() {
            true => backup("mayfly backup . --own-shard"),
            false => backup("mayfly backup ."),
        };
        if survivor.is_none() || node.text("health_quorum_reads") == Some("no") {
            return Some(download);
        }
        // The setting is restored even if the download fails.
        let set = self.tool("call", address, &["CONFIG", "SET", "quorum-reads"]);
        Some(format!("{set} no && {download}; {set} yes"))
    }

    /// Whether [`Self::backup_command`] covers the other shards too. A survivor's data is urgent.
    pub(crate) fn backs_up_all_shards(&self) -> bool {
        self.best_survivor().is_none()
    }

    /// After a lost majority, the member with the most recent log. The choice does not depend on
    /// the node that was asked, or two operators could recover two clusters.
    fn best_survivor(&self) -> Option<&Member> {
        let survivors = self.members.iter().filter(|it| last_log_id(it).is_some());
        let best = survivors.max_by_key(|it| (last_log_id(it), it.votes(), Reverse(it.id)));
        best.filter(|_| self.leader().is_none())
    }

    /// The shell command that runs a subcommand against the node at `address`.
    pub(crate) fn tool(&self, name: &str, address: &str, arguments: &[impl AsRef<str>]) -> String {
        let start = command_line(&format!("mayfly {name}"), address, &self.cli_options);
        arguments.iter().fold(start, |line, it| line + " " + &quoted(it.as_ref()))
    }

    /// Like [`Self::tool`], for a subcommand that any serving node of this shard can take.
    pub(crate) fn subcommand(&self, name: &str, arguments: &[&str]) -> String {
        let serving = self.serving_addresses();
        self.tool(name, serving.first().unwrap_or(&self.asked_at), arguments)
    }

    /// The shell command that sends a request to this shard.
    pub(super) fn call(&self, arguments: &[&str]) -> String {
        self.subcommand("call", arguments)
    }
}

/// The start of a shell command that sends a request to the node at `address`.
pub(crate) fn redis_cli(address: &str, options: &[String]) -> String {
    // redis-cli has no `--config`, which comes last.
    let known = options.split(|it| it == "--config").next().unwrap_or_default();
    command_line("redis-cli", address, known)
}

pub(crate) fn command_line(program: &str, address: &str, options: &[String]) -> String {
    let (host, port) = host_and_port(address);
    let port = port.to_string();
    let words = ["-h", host, "-p", &port].into_iter();
    let words = words.chain(options.iter().map(String::as_str));
    words.fold(program.to_owned(), |line, word| line + " " + &quoted(word))
}

pub(super) fn quorum_lost(overview: &Overview) -> Warning {
    let warning = |advice: &str| {
        Condition::QUORUM_LOST.warning(
            "The cluster has lost a majority of its voters and cannot serve requests.",
            format!("Do not restart the surviving nodes: they hold the data. {advice}"),
        )
    };
    let voters = || overview.members.iter().filter(|it| it.votes());
    let is_majority_running =
        2 * voters().filter(|it| it.info().is_some()).count() > voters().count();
    let survivor = overview.best_survivor().filter(|_| !is_majority_running);
    let Some((survivor, (term, index))) = survivor.and_then(|it| Some((it, last_log_id(it)?)))
    else {
        return warning("Check that the voters can reach each other's cluster ports.");
    };
    let is_uncompared = |it: &&Member| !it.is_gone() && last_log_id(it).is_none();
    let caution = overview.members.iter().find(is_uncompared).map_or(String::new(), |it| {
        format!("{} is running, and may have a higher raft_last_log_id; compare them. ", it.name())
    });
    let command = format!(
        "{} {} {term}:{index} ACCEPT-DATA-LOSS",
        overview.tool("call", overview.address_of(survivor), &["RAFT.CLUSTER", "FORCE-RECOVER"]),
        quoted(overview.view.text("raft_dbid")),
    );
    let advice = format!(
        "Check the network first. {caution}If the other nodes are gone for good, take a backup, \
         recover with this command, and then restart all nodes except {}:",
        survivor.name()
    );
    warning(&advice).run(command)
}

/// The term and index. A node reports them only while its quorum is lost.
fn last_log_id(member: &Member) -> Option<(u64, u64)> {
    let (term, index) = member.text("raft_last_log_id")?.split_once(':')?;
    Some((term.parse().ok()?, index.parse().ok()?))
}

/// Quotes a word for a POSIX shell. Some words come from other machines.
fn quoted(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./:@".contains(it);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
