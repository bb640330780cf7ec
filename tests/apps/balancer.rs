//! A round-robin TCP load balancer. Like HAProxy with `option redispatch` and a health check, it
//! skips a node that refuses the connection or does not reply PONG.

use std::net::TcpStream;

use crate::client::{Client, Value};

pub fn start(port: u16, nodes: Vec<u16>) {
    let (count, mut turns) = (nodes.len(), nodes.into_iter().cycle());
    let connect = move || turns.by_ref().take(count).find_map(connect_if_healthy);
    support::proxy::serve(port, connect, |_| {});
}

fn connect_if_healthy(port: u16) -> Option<TcpStream> {
    let mut check = Client::try_connect(port).ok()?;
    (check.try_call("PING").ok()? == Value::Simple("PONG".into())).then_some(())?;
    let node = check.socket().try_clone().ok()?;
    node.set_read_timeout(None).ok()?;
    Some(node)
}
