//! Administrators' commands that only the leader can carry out. Another member passes them on to
//! it, and answers with its reply.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::client::Reply as Heard;
use crate::engine::reply::Reply;
use crate::limits::PASSED_ON_MAX;
use crate::node::runtime::admin::Admin;
use crate::node::runtime::contact::{Credentials, try_contact};
use crate::node::runtime::mailbox::{AdminCommand, ToNet};

use super::RaftRole;

/// Limit for the leader's answer. It is longer than any transfer or change of members takes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The leader that is known here, and one more if that names its successor.
const LEADERS_ASKED: usize = 2;

impl RaftRole {
    /// Passes a command on if another member leads. Returns it if this node must carry it out.
    pub(super) fn pass_on(&self, admin: Admin, command: AdminCommand) -> Option<AdminCommand> {
        let words = match &command {
            AdminCommand::Remove { id } => {
                vec!["RAFT.NODE".to_owned(), "REMOVE".to_owned(), id.to_string()]
            }
            AdminCommand::Transfer { target } => {
                let target = target.map(|id| id.to_string());
                std::iter::once("RAFT.TRANSFER_LEADER".to_owned()).chain(target).collect()
            }
            _ => return Some(command),
        };
        let raft = self.member.as_ref().map(|member| &member.raft);
        let leader = raft.and_then(|raft| {
            let id = raft.leader_id().filter(|id| *id != raft.id())?;
            Some(raft.configuration().member(id)?.client_address.clone())
        });
        match leader {
            None => Some(command),
            Some(leader) => {
                self.ask_leader(admin, leader, words);
                None
            }
        }
    }

    /// Sends a command to the leader, on a thread of its own, and answers with the reply.
    pub(super) fn ask_leader(&self, admin: Admin, leader: String, words: Vec<String>) {
        // Without a limit, two members that take each other for the leader would pass a command on
        // for ever.
        if Arc::strong_count(&self.passed_on) > PASSED_ON_MAX {
            return self.answers.error(admin, "ERR too many commands wait for the leader");
        }
        let (credentials, under_way) = (Credentials::of(&self.live), Arc::clone(&self.passed_on));
        let net = self.answers.mailbox_of(admin);
        let ask = move || {
            let mut reply = Reply::new(admin.protocol);
            match ask(leader, &credentials, &words) {
                Some(Heard::Simple(_)) => reply.ok(),
                Some(Heard::Error(text)) => reply.error_text(&text),
                _ => reply.error_text("TIMEOUT no reply from leader"),
            }
            drop(under_way);
            let connection = admin.client.connection;
            net.send(ToNet::Answer { connection, reply: reply.buffer });
        };
        if let Err(error) = thread::Builder::new().name("leader".to_owned()).spawn(ask) {
            log::error!("cannot start a thread to ask the leader: {error}");
            self.answers.error(admin, "ERR cannot ask the leader");
        }
    }
}

fn ask(mut leader: String, credentials: &Credentials, words: &[String]) -> Option<Heard> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let mut heard = None;
    for _ in 0..LEADERS_ASKED {
        heard = try_contact(&leader, credentials, ANSWER_TIMEOUT)
            .and_then(|mut client| client.call(&words).ok());
        match &heard {
            Some(Heard::Error(text)) if text.starts_with("MOVED ") => {
                text.rsplit(' ').next().unwrap_or_default().clone_into(&mut leader);
            }
            _ => break,
        }
    }
    heard
}
