//! Creates sockets with Mayfly's options. Options are set once, before a socket is added to a ring.
//!
//! A connection inherits the options of its listener, so accepting needs no calls to set them.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Protocol, SockAddr, Socket, TcpKeepalive, Type};

/// The idle time before TCP keepalive starts. A dead machine is detected after three more probes,
/// spaced a third of this time apart, as with Redis's default `tcp-keepalive 300`.
const KEEPALIVE: Duration = Duration::from_secs(300);

/// A connection is closed if its peer acknowledges nothing for this long. Elections do not wait for
/// this timeout, but it allows the link to be reopened.
pub(crate) const PEER_USER_TIMEOUT: Duration = Duration::from_secs(5);

/// A segment size that works on every path, since IPv4 guarantees 576-byte packets.
const SMALL_SEGMENT_BYTES: u32 = 536;

/// The placeholder address for both ends of a Unix socket connection: localhost, port 0.
pub(crate) const UNIX_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The address of one end of a connection.
pub(crate) fn address_of(address: &SockAddr) -> Option<SocketAddr> {
    address.as_socket().or(address.is_unix().then_some(UNIX_ADDRESS))
}

/// A socket that listens for TCP connections on `address`.
pub(crate) fn listen_socket(address: SocketAddr, backlog: i32) -> io::Result<Socket> {
    let socket = stream_socket(address)?;
    // Lets a restarted node rebind its port while old connections are still in TIME_WAIT.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        // `0.0.0.0` and `::` are separate addresses in the configuration, as they are in Redis.
        socket.set_only_v6(true)?;
    }
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket)
}

/// An unconnected socket for a connection to a peer at `address`.
pub(crate) fn peer_socket(address: SocketAddr) -> io::Result<Socket> {
    let socket = stream_socket(address)?;
    // Otherwise no server could bind the ephemeral port of this connection until a minute after it
    // closes.
    socket.set_reuse_address(true)?;
    set_peer_options(&socket)?;
    Ok(socket)
}

/// Like [`peer_socket`], but limits the segment size in both directions, for a path that drops
/// large packets.
pub(crate) fn peer_socket_of_small_packets(address: SocketAddr) -> io::Result<Socket> {
    let socket = peer_socket(address)?;
    socket.set_tcp_mss(SMALL_SEGMENT_BYTES)?;
    Ok(socket)
}

/// Sets the additional options of links between nodes. On a listener, they apply to all connections
/// that it accepts.
pub(crate) fn set_peer_options(socket: &Socket) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(PEER_USER_TIMEOUT))
}

/// Extends the socket's TCP user timeout to [`PEER_USER_TIMEOUT`] plus `longer`.
pub(crate) fn extend_peer_timeout(socket: &Socket, longer: Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(PEER_USER_TIMEOUT + longer))
}

/// Sends as much as the socket accepts without blocking, even if it is a blocking socket.
pub(crate) fn send_at_once(socket: &Socket, bytes: &[u8]) -> io::Result<usize> {
    socket.send_with_flags(bytes, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL)
}

/// Configures TCP keepalive so that connections to dead clients close after twice `time`. `None`
/// disables it. The default is inherited from the listener and needs no system call.
pub(crate) fn set_keepalive(socket: &Socket, time: Option<Duration>) -> io::Result<()> {
    match time {
        Some(KEEPALIVE) => Ok(()),
        Some(time) => socket.set_tcp_keepalive(&keepalive(time)),
        None => socket.set_keepalive(false),
    }
}

fn keepalive(time: Duration) -> TcpKeepalive {
    // The kernel requires a nonzero number of whole seconds.
    let interval = (time / 3).max(Duration::from_secs(1));
    TcpKeepalive::new().with_time(time).with_interval(interval).with_retries(3)
}

fn stream_socket(address: SocketAddr) -> io::Result<Socket> {
    // `Socket::new` sets CLOEXEC.
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A reply is sent whole, once per pass, so delaying it would gain nothing.
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(&keepalive(KEEPALIVE))?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepted_sockets_inherit_tcp_nodelay() {
        let listener = listen_socket("127.0.0.1:0".parse().unwrap(), 4).unwrap();
        let address = listener.local_addr().unwrap();
        let client = peer_socket(address.as_socket().unwrap()).unwrap();
        client.connect(&address).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        assert!(client.tcp_nodelay().unwrap());
        assert!(accepted.tcp_nodelay().unwrap(), "options are inherited from the listener");
        assert!(accepted.keepalive().unwrap());
        set_keepalive(&accepted, None).unwrap();
        assert!(!accepted.keepalive().unwrap());
        set_keepalive(&accepted, Some(Duration::from_secs(1))).unwrap();
        assert_eq!(accepted.tcp_keepalive_time().unwrap(), Duration::from_secs(1));
    }
}
