//! A minimal HTTP/1.0 client for servers on loopback. It sends requests verbatim, even invalid
//! ones.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use support::wait::{self, LONG};

pub struct Response {
    pub status: u16,
    pub head: String,
    pub body: String,
}

/// Returns `None` if there is no response.
pub fn send(port: u16, request: &str) -> Option<Response> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(LONG)).unwrap();
    stream.write_all(request.as_bytes()).ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    Some(Response { status, head: head.to_owned(), body: body.to_owned() })
}

pub fn get(port: u16, path: &str, headers: &[&str]) -> Option<Response> {
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    send(port, &format!("GET {path} HTTP/1.0\r\n{headers}\r\n"))
}

/// Returns the body of the first response with this status.
pub fn await_status(port: u16, path: &str, status: u16) -> String {
    poll_until(&format!("{status} for {path}"), || {
        get(port, path, &[]).filter(|response| response.status == status).map(|it| it.body)
    })
}

/// Waits for a condition that is expensive to check, so it polls only every 100 ms.
pub fn poll_until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    wait::until(what, 3 * LONG, || {
        condition().or_else(|| {
            wait::rest(Duration::from_millis(100));
            None
        })
    })
}
