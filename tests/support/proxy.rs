//! TCP proxies on loopback, which listen until the suite exits.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::thread;

/// Forwards connections from `port` to `target`. `watch` sees the bytes of both directions.
pub fn forward(port: u16, target: u16, watch: impl Fn(&[u8]) + Clone + Send + 'static) {
    serve(port, move || TcpStream::connect((Ipv4Addr::LOCALHOST, target)).ok(), watch);
}

/// Like [`forward`], to wherever `connect` leads. If that fails, the client is disconnected.
pub fn serve(
    port: u16,
    mut connect: impl FnMut() -> Option<TcpStream> + Send + 'static,
    watch: impl Fn(&[u8]) + Clone + Send + 'static,
) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Some(far) = connect() else { continue };
            for (from, to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                let watch = watch.clone();
                thread::spawn(move || copy(from, to, watch));
            }
        }
    });
}

fn copy(mut from: TcpStream, mut to: TcpStream, watch: impl Fn(&[u8])) -> std::io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 1 << 16];
    while let Ok(len @ 1..) = from.read(&mut buffer) {
        watch(&buffer[..len]);
        if to.write_all(&buffer[..len]).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Both)
}
