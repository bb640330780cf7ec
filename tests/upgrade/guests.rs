//! Clients that stay blocked, watching or subscribed on one node while another is replaced.

use crate::client::{Client, Value};
use crate::cluster::Node;

pub struct Guests {
    port: u16,
    /// Waits for an element of a list.
    queue: Client,
    /// Waits for an entry of a stream, as a member of a group.
    reader: Client,
    subscriber: Client,
    /// Watches a key that does not change.
    calm: Client,
    /// Watches a key that changes.
    disturbed: Client,
}

impl Guests {
    pub fn arrive(node: &Node) -> Self {
        let port = node.port;
        let [mut queue, mut reader, mut subscriber, mut calm, mut disturbed] =
            std::array::from_fn(|_| node.client());
        // An earlier round may have created the group.
        reader.call(&format!("XGROUP CREATE jobs:{port} workers $ MKSTREAM"));
        reader.send_command(&format!("XREADGROUP GROUP workers one BLOCK 0 STREAMS jobs:{port} >"));
        queue.send_command(&format!("BLPOP queue:{port} 0"));
        subscriber.call(&format!("SUBSCRIBE news:{port}"));
        assert_eq!(calm.call(&format!("WATCH calm:{port}")), Value::ok());
        assert_eq!(disturbed.call(&format!("WATCH disturbed:{port}")), Value::ok());
        Self { port, queue, reader, subscriber, calm, disturbed }
    }

    /// Writes through another node, and checks that each client is served.
    pub fn are_served(mut self, through: &Node) {
        let (port, mut other) = (self.port, through.client());
        let mut send = |command: String| {
            let reply = other.call(&command);
            assert!(!matches!(reply, Value::Error(_)), "{command}: {reply:?}");
        };
        send(format!("RPUSH queue:{port} element"));
        let popped = [format!("queue:{port}"), "element".into()].map(|text| Value::bulk(&text));
        assert_eq!(self.queue.receive().unwrap(), Value::Array(popped.to_vec()));
        send(format!("XADD jobs:{port} * field value"));
        let read = self.reader.receive().unwrap();
        assert!(matches!(&read, Value::Array(streams) if streams.len() == 1), "{read:?}");
        send(format!("PUBLISH news:{port} text"));
        let message = ["message", &format!("news:{port}"), "text"].map(Value::bulk);
        assert_eq!(self.subscriber.receive().unwrap(), Value::Array(message.to_vec()));
        send(format!("INCR disturbed:{port}"));
        let transaction = |client: &mut Client| {
            assert_eq!(client.call("MULTI"), Value::ok());
            client.call(&format!("INCR transactions:{port}"));
            client.call("EXEC")
        };
        assert_eq!(transaction(&mut self.disturbed), Value::Null, "a watched key has changed");
        let done = transaction(&mut self.calm);
        assert!(matches!(done, Value::Array(_)), "no watched key has changed: {done:?}");
    }
}
