//! The HTTP port: probes, metrics, INFO as JSON and the live page. No request changes anything.
//!
//! One thread beside the cores runs hyper. It gets the reports of its own node through
//! [`crate::node::stats::sampling`], and asks other nodes at their client ports, only while a page is
//! open. This file owns the sockets and their limits.

mod access;
mod events;
mod json;
mod metrics;
mod probes;
mod routes;
mod source;
mod timeline;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use socket2::Socket;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use self::routes::Routes;
pub use self::source::Source;
use crate::config::HttpConfig;

/// Connections at each address. One more closes the oldest, so that idle ones cannot keep a probe
/// out, for which a supervisor would kill the node.
const CONNECTIONS_MAX: usize = 64;

/// A request with a longer head gets status 431.
const HEAD_BYTES_MAX: usize = 32 << 10;

/// A connection is closed if no request comes for this long. Prometheus scrapes once a minute by
/// default.
const IDLE_MAX: Duration = Duration::from_secs(75);

/// The pause after a failed accept, which mostly means that the process has no file left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Starts the thread, which ends with the process.
///
/// Precondition: the calling thread may run on all CPUs of the node, not on that of a core alone.
pub fn begin(sockets: Vec<Socket>, config: &HttpConfig, source: Source) -> io::Result<()> {
    if sockets.is_empty() {
        return Ok(());
    }
    source.shared.observed.sampling.switch_on();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(1)
        .enable_all()
        .build()?;
    let routes = Arc::new(Routes::new(source.clone(), config.password.as_deref()));
    for socket in sockets {
        let _within = runtime.enter();
        socket.set_nonblocking(true)?;
        runtime.spawn(accept(TcpListener::from_std(socket.into())?, Arc::clone(&routes)));
    }
    let run = move || runtime.block_on(timeline::record(source));
    thread::Builder::new().name("http".to_owned()).spawn(run).map(drop)
}

async fn accept(listener: TcpListener, routes: Arc<Routes>) {
    let mut connections = VecDeque::<JoinHandle<()>>::new();
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() == CONNECTIONS_MAX
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        connections.push_back(tokio::spawn(serve(stream, peer.ip(), Arc::clone(&routes))));
        // In a flood of connections, each gets its turn before it is the oldest.
        tokio::task::yield_now().await;
    }
}

async fn serve(stream: TcpStream, peer: IpAddr, routes: Arc<Routes>) {
    let routes = &routes;
    let answer = service_fn(|request: hyper::Request<_>| async move {
        Ok::<_, Infallible>(routes.answer(&request.into_parts().0, peer).await)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX).max_buf_size(HEAD_BYTES_MAX);
    // Probes made of `nc` close their side before they read.
    http.half_close(true);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), answer).await {
        log::debug!("HTTP connection of {peer}: {error}");
    }
}
