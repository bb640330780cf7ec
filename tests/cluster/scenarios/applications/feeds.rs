//! Readers of a stream and of a channel. They get every acknowledged item, once and in order.

use std::collections::VecDeque;

use support::resp::Value;

use super::{Application, Clients};
use crate::scenarios::connection::number;
use crate::scenarios::verdict::{Outcome, promise, worst};

/// Resumes at its last entry after a disconnect, and trims what it has read.
#[derive(Default)]
pub struct StreamReader {
    last_added: u64,
    last_read: u64,
    unread: VecDeque<u64>,
}

impl StreamReader {
    fn add(&mut self, clients: &mut Clients) -> Outcome {
        self.last_added += 1;
        let (key, id) = (clients.key("stream"), self.last_added);
        clients.any()?.call(&format!("XADD {key} MINID {} {id}-0 number {id}", self.last_read))?;
        self.unread.push_back(id);
        Ok(())
    }

    fn take(&mut self, reply: &Value) -> Outcome {
        // The key, and then an id, a field and a value for each entry.
        let scalars = reply.scalars();
        promise!(scalars.len() >= 4, "XREAD replies {reply:?}");
        for entry in scalars[1..].chunks_exact(3) {
            let id = number(&Value::Text(b'$', entry[2].to_vec()))?;
            let previous = std::mem::replace(&mut self.last_read, id);
            let due = self.unread.pop_front_if(|due| *due <= id);
            promise!(id > previous && due.is_none_or(|it| it == id), "{id} follows {previous}");
        }
        Ok(())
    }
}

impl Application for StreamReader {
    fn round(&mut self, clients: &mut Clients) -> Outcome {
        let read = format!("XREAD BLOCK 0 STREAMS {}", clients.key("stream"));
        let sent = clients.home().and_then(|it| it.send(&format!("{read} {}", self.last_read)));
        // The stream also grows while the reader is away.
        worst([sent, self.add(clients).and_then(|()| self.add(clients))])?;
        self.take(&clients.home()?.receive()?)?;
        while !self.unread.is_empty() {
            self.take(&clients.home()?.call(&format!("{read} {}", self.last_read))?)?;
        }
        Ok(())
    }
}

/// Misses no message for as long as it stays connected, not even just before it unsubscribes.
#[derive(Default)]
pub struct Subscriber {
    /// Each connection has its own channel, on which no interrupted PUBLISH can arrive late.
    channel: u64,
    published: u64,
}

impl Application for Subscriber {
    fn round(&mut self, clients: &mut Clients) -> Outcome {
        self.channel += u64::from(clients.at_home.is_none());
        let channel = clients.key(&format!("chat:{}", self.channel));
        clients.home_with(&[&format!("SUBSCRIBE {channel}")])?;
        let messages = self.published..self.published + 2;
        self.published = messages.end;
        for message in messages.clone() {
            clients.any()?.call(&format!("PUBLISH {channel} {message}"))?;
        }
        let resubscribes = self.published.is_multiple_of(4);
        if resubscribes {
            clients.home()?.send("UNSUBSCRIBE")?;
        }
        for message in messages {
            let got = clients.home()?.receive()?;
            let is_next = got.is_message() && number(&got.elements()[2])? == message;
            promise!(is_next, "{got:?} arrives instead of message {message}");
        }
        if resubscribes {
            clients.home()?.receive()?;
            clients.home()?.call(&format!("SUBSCRIBE {channel}"))?;
        }
        Ok(())
    }
}
