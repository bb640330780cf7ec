//! Gives the [replicas](crate::node::export) of this node their messages and their turns.

use std::sync::atomic::Ordering;

use super::ApplyRole;
use crate::node::runtime::mailbox::ClientHandle;
use crate::node::runtime::payloads::transfer::FromReplica;

impl ApplyRole {
    pub(super) fn on_replica(&mut self, client: ClientHandle, message: FromReplica) {
        let net = &self.nets[usize::from(client.stream)];
        self.feeds.on_message(&mut self.engine, (client, net), message);
    }

    #[cold]
    pub(super) fn feed_replicas(&mut self) {
        self.settings_seen.refresh();
        self.feeds.limit = self.settings_seen.client_output_buffer_limit.replica;
        self.feeds.spare_bytes = self.spare_bytes();
        if self.shared.state().refusal().is_some() {
            self.feeds.end_all(&mut self.engine.keyspace, "this node is in no cluster");
        }
        let is_short_of_memory = self.shared.raft.is_short_of_memory.load(Ordering::Relaxed);
        self.feeds.turn(&mut self.engine, is_short_of_memory);
    }
}
