//! A mock server whose replies are scripted by each test.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use support::resp::{self, Value};

/// The server's answer to a request.
pub enum Answer {
    Reply(&'static [u8]),
    Text(String),
    /// Ends the connection without a reply.
    Close,
}

/// Serves requests of exactly `request_len` bytes; each is given to `answer` with its number, which
/// counts from 0 over all connections. `answer` may block: its connection then stalls.
pub fn serve(
    request_len: usize,
    answer: impl Fn(u64, &[u8]) -> Answer + Send + Sync + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let number = AtomicU64::new(0);
    listen(
        listener,
        || true,
        move |input| {
            let mut request = vec![0; request_len];
            input.read_exact(&mut request)?;
            Ok(answer(number.fetch_add(1, Ordering::SeqCst), &request))
        },
    )
}

/// Serves RESP commands, and accepts connections while `is_alive`. If `answer` has no reply, the
/// connection is closed.
pub fn serve_commands(
    listener: TcpListener,
    is_alive: impl Fn() -> bool + Send + 'static,
    answer: impl Fn(&[String]) -> Option<String> + Send + Sync + 'static,
) -> SocketAddr {
    listen(listener, is_alive, move |input| {
        let arguments: Vec<_> = resp::read(input)?.elements().iter().map(Value::text).collect();
        Ok(answer(&arguments).map_or(Answer::Close, Answer::Text))
    })
}

fn listen(
    listener: TcpListener,
    is_alive: impl Fn() -> bool + Send + 'static,
    answer: impl Fn(&mut BufReader<TcpStream>) -> io::Result<Answer> + Send + Sync + 'static,
) -> SocketAddr {
    let (address, answer) = (listener.local_addr().unwrap(), Arc::new(answer));
    let converse = move |stream: TcpStream| -> io::Result<()> {
        // Disable Nagle's algorithm, so that pipelined replies do not wait for each other.
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        loop {
            match answer(&mut stream)? {
                Answer::Reply(bytes) => stream.get_mut().write_all(bytes)?,
                Answer::Text(text) => stream.get_mut().write_all(text.as_bytes())?,
                Answer::Close => return Ok(()),
            }
        }
    };
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok).take_while(|_| is_alive()) {
            let converse = converse.clone();
            thread::spawn(move || converse(stream));
        }
    });
    address
}
