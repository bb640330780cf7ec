//! Reads the kernel's tables of TCP sockets.

use std::fs::File;
use std::io::{self, Read};

/// The kernel fills a page with whole lines for each read, so a shorter read has reached the end.
const FULL_READ_BYTES_MIN: usize = 4096 - 256;

/// The tables for IPv4 and IPv6. One is missing without `/proc` or without IPv6.
pub(crate) fn tables() -> [io::Result<String>; 2] {
    ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| read_table(File::open(path)?))
}

/// Stops at the first short read instead of at an empty one. A read past the end makes the kernel
/// count through the table again and return as many lines as it has grown by, so an empty read may
/// never come on a machine that is opening connections.
fn read_table(mut file: impl Read) -> io::Result<String> {
    let (mut table, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
    loop {
        let count = file.read(&mut buffer)?;
        table.extend_from_slice(&buffer[..count]);
        if count < FULL_READ_BYTES_MIN {
            return Ok(String::from_utf8_lossy(&table).into_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_growing_table_is_read_once() {
        let (page, last) = ("x".repeat(4050), "y".repeat(150));
        let pages = page.as_bytes().chain(page.as_bytes()).chain(last.as_bytes());
        let table = read_table(pages.chain("growth".as_bytes())).unwrap();
        assert_eq!(table, page.repeat(2) + &last);
    }

    #[test]
    fn a_table_of_several_pages_is_complete() {
        let listeners = [(); 100].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [table, _] = tables();
        let table = table.unwrap();
        // Other tests open and close sockets meanwhile, which can make the kernel skip a line.
        let is_listed = |listener: &&TcpListener| {
            table.contains(&format!(":{:04X} ", listener.local_addr().unwrap().port()))
        };
        assert!(listeners.iter().filter(is_listed).count() > 90, "{table}");
    }
}
