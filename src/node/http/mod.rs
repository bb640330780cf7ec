//! The HTTP port: probes, metrics, INFO as JSON and the live page. All requests are read-only.
//!
//! hyper runs on a thread of its own, separate from the cores. It gets this node's reports through
//! [`crate::node::stats::sampling`]. While a page is open, it also queries the other nodes on their
//! client ports. This file owns the sockets and their limits.

mod access;
mod events;
mod json;
mod keys;
mod metrics;
mod probes;
mod routes;
mod source;
mod timeline;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use socket2::Socket;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use self::routes::Routes;
pub use self::source::Source;
use crate::config::HttpConfig;
use crate::sys;

/// Maximum connections per listening address. At the limit the oldest is closed, so that idle
/// connections cannot block a probe and get the node killed by its supervisor.
const CONNECTIONS_MAX: usize = 64;

/// Maximum size of the request line and headers. A larger request gets status 431.
const HEAD_BYTES_MAX: usize = 32 << 10;

/// Idle timeout. It is longer than Prometheus's default scrape interval of one minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// Delay after a failed accept, which usually means that the process is out of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Starts the HTTP thread, which runs until the process exits.
pub fn begin(sockets: Vec<Socket>, config: &HttpConfig, source: Source) -> io::Result<()> {
    if sockets.is_empty() {
        return Ok(());
    }
    source.shared.observed.sampling.switch_on();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(1)
        .enable_all()
        .build()?;
    let context = runtime.enter();
    let routes = Arc::new(Routes::new(source.clone(), config.password.as_deref()));
    for socket in sockets {
        socket.set_nonblocking(true)?;
        runtime.spawn(accept(TcpListener::from_std(socket.into())?, Arc::clone(&routes)));
    }
    drop(context);
    let run = move || runtime.block_on(timeline::record(source));
    sys::spawn("http", run).map(drop)
}

async fn accept(listener: TcpListener, routes: Arc<Routes>) {
    let mut connections = VecDeque::<JoinHandle<()>>::new();
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() == CONNECTIONS_MAX
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        connections.push_back(tokio::spawn(serve(stream, peer.ip(), Arc::clone(&routes))));
        // Let the new connection run, so that a flood cannot evict it before it has been served.
        tokio::task::yield_now().await;
    }
}

async fn serve(stream: TcpStream, peer: IpAddr, routes: Arc<Routes>) {
    let routes = &routes;
    let answer = service_fn(|request: hyper::Request<_>| async move {
        Ok::<_, Infallible>(routes.answer(&request.into_parts().0, peer).await)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    // Probes that use `nc` shut down their sending side before they read the response.
    http.half_close(true);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), answer).await {
        log::debug!("HTTP connection from {peer} failed: {error}");
    }
}
