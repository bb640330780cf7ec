//! Detects whether another process has recently used this node's ports. The kernel keeps closed
//! connections in TIME_WAIT for a minute, even after their process has exited.
//!
//! If so, this node may be the replacement of a cluster member. A first start finds no such
//! connections.

use super::tcp_table::tables;

/// The state of a listening socket in `/proc/net/tcp`.
const LISTENS: &str = "0A";

/// Whether any connection has one of these ports at either end. Precondition: nothing listens on
/// them yet, so such connections belong to a predecessor.
pub(crate) fn are_left(ports: &[u16]) -> bool {
    tables().iter().flatten().any(|table| names_one_of(table, ports))
}

fn names_one_of(table: &str, ports: &[u16]) -> bool {
    table.lines().skip(1).any(|line| {
        let mut words = line.split_whitespace().skip(1);
        let (local, remote, state) = (words.next(), words.next(), words.next());
        let is_one = |address: Option<&str>| {
            let port = address.and_then(|address| address.rsplit_once(':'));
            let port = port.and_then(|(_, port)| u16::from_str_radix(port, 16).ok());
            port.is_some_and(|port| ports.contains(&port))
        };
        state != Some(LISTENS) && (is_one(local) || is_one(remote))
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    const HEAD: &str =
        "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt";

    #[test]
    fn connections_at_a_port_are_found_at_either_end_and_listeners_are_none() {
        let table = |local: &str, remote: &str, state: &str| {
            format!(
                "{HEAD}\n   0: {local} {remote} {state} 00000000:00000000 03:00000F3A 00000000\n"
            )
        };
        let ours = "0100007F:1389";
        let other = "0100007F:C350";
        assert!(names_one_of(&table(ours, other, "06"), &[5001]));
        assert!(names_one_of(&table(other, ours, "08"), &[15001, 5001]));
        assert!(!names_one_of(&table(ours, "00000000:0000", "0A"), &[5001]));
        assert!(!names_one_of(&table(ours, other, "06"), &[5002]));
        let v6 = "00000000000000000000000001000000:1389";
        assert!(names_one_of(&table(v6, other, "06"), &[5001]));
        assert!(!names_one_of("", &[5001]) && !names_one_of("x\ny z\n", &[5001]));
    }

    #[test]
    fn a_server_that_was_left_by_its_end_leaves_traces() {
        // A free port may still have another test's connections in TIME_WAIT.
        let mut free = std::iter::repeat_with(|| {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            (listener.local_addr().unwrap().port(), listener)
        });
        let fresh = free.by_ref().take(100).find(|(port, _)| !are_left(&[*port]));
        let (port, listener) = fresh.expect("a port without traces");
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        drop(listener.accept().unwrap());
        drop(listener);
        assert_eq!(client.read(&mut [0; 1]).unwrap(), 0);
        drop(client);
        assert!(are_left(&[port]));
    }
}
