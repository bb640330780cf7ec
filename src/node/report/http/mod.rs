//! The HTTP port: probes, metrics, INFO as JSON and the live page. All requests are read-only.
//!
//! hyper runs in background tasks, separate from the cores. It gets this node's reports through
//! [`crate::node::shared::stats::sampling`]. While a page is open, it also queries the other nodes
//! on their client ports. This file owns the sockets and their limits.

mod access;
mod activity;
mod events;
mod json;
mod keys;
mod metrics;
mod prefixes;
mod probes;
mod routes;
mod source;
mod timeline;
mod transport;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, TcpListener};
use std::rc::Rc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use socket2::Socket;

use self::routes::Routes;
pub(crate) use self::source::Source;
use self::transport::{Stream, Timer};
use crate::config::HttpConfig;
use crate::node::host::tasks::{self, Direction, Pollable, Queue, Task};

/// Maximum connections per listening address. At the limit the oldest is closed, so that idle
/// connections cannot block a probe and get the node killed by its supervisor.
const CONNECTIONS_MAX: usize = 64;

/// Maximum size of the request line and headers. A larger request gets status 431.
const HEAD_BYTES_MAX: usize = 32 << 10;

/// Idle timeout. It is longer than Prometheus's default scrape interval of one minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// Delay after a failed accept, which usually means that the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Starts the HTTP server, which runs until the process exits.
pub(crate) fn begin(sockets: Vec<Socket>, config: &HttpConfig, source: Source) -> io::Result<()> {
    if sockets.is_empty() {
        return Ok(());
    }
    source.shared.observed.sampling.switch_on();
    sockets.iter().try_for_each(|socket| socket.set_nonblocking(true))?;
    let password = config.password.clone();
    tasks::submit(Queue::Control, async move || {
        let routes = Rc::new(Routes::new(source.clone(), password.as_deref()));
        for socket in sockets {
            match Pollable::new(TcpListener::from(socket)) {
                Ok(listener) => tasks::spawn(Queue::Control, accept(listener, Rc::clone(&routes))),
                Err(error) => log::error!("cannot serve the HTTP port: {error}"),
            }
        }
        timeline::record(source).await;
    })
}

async fn accept(mut listener: Pollable<TcpListener>, routes: Rc<Routes>) {
    let mut connections = VecDeque::<Task<()>>::new();
    let next = |listener: &TcpListener| {
        let (socket, peer) = listener.accept()?;
        socket.set_nonblocking(true)?;
        Ok((Stream(Pollable::new(socket)?), peer.ip()))
    };
    loop {
        let Ok((stream, peer)) = listener.io(Direction::Read, next).await else {
            tasks::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() == CONNECTIONS_MAX {
            connections.pop_front();
        }
        connections.push_back(Task::start(Queue::Control, serve(stream, peer, Rc::clone(&routes))));
        // Let the new connection run, so that a flood cannot evict it before it has been served.
        tasks::yield_now().await;
    }
}

async fn serve(stream: Stream, peer: IpAddr, routes: Rc<Routes>) {
    let routes = &routes;
    let answer = service_fn(|request: hyper::Request<_>| async move {
        Ok::<_, Infallible>(routes.answer(&request.into_parts().0, peer).await)
    });
    let mut http = http1::Builder::new();
    http.timer(Timer).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    // Probes that use `nc` shut down their sending side before they read the response.
    http.half_close(true);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), answer).await {
        log::debug!("HTTP connection from {peer} failed: {error}");
    }
}
