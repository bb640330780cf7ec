//! A node's view of its cluster.

use std::collections::HashMap;
use std::time::Duration;

use crate::client::Client;

/// The fields of INFO raft.
pub struct Info(HashMap<String, String>);

impl Info {
    pub fn of(port: u16, timeout: Duration) -> Option<Self> {
        let mut client = Client::try_connect(port).ok()?;
        client.set_timeout(timeout).ok()?;
        let text = client.try_call("INFO raft").ok()?.text();
        let fields = text.lines().filter_map(|line| line.trim_end().split_once(':'));
        Some(Self(fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()))
    }

    pub fn get(&self, name: &str) -> &str {
        self.0.get(&format!("raft_{name}")).map_or("", String::as_str)
    }

    pub fn leads(&self) -> bool {
        self.get("role") == "leader"
    }

    /// Whether the node is a voter that knows a leader, in a cluster of `count` settled members.
    pub fn is_settled(&self, count: usize) -> bool {
        self.is_settled_with_observers(count, 0)
    }

    /// Like [`Info::is_settled`], where some of the `count` members are observers.
    pub fn is_settled_with_observers(&self, count: usize, observers: usize) -> bool {
        self.get("state") == "up"
            && (self.get("is_voting") == "yes" || self.get("is_observer") == "yes")
            && self.get("is_joint") == "no"
            && self.get("num_nodes") == count.to_string()
            && self.get("num_voting_nodes") == (count - observers).to_string()
            && self.get("leader_id").parse::<u64>().is_ok_and(|id| id > 0)
    }

    /// Whether all followers have nearly caught up with this leader.
    pub fn is_followed(&self, count: usize) -> bool {
        let lines = self.0.iter().filter(|(name, _)| {
            name.strip_prefix("raft_node").is_some_and(|rest| rest.parse::<u32>().is_ok())
        });
        lines.filter(|(_, line)| line.contains(",progress=replicate,")).count() + 1 == count
    }
}
