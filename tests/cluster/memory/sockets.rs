//! The input that waits in sockets has one budget for all connections.

use std::fs;
use std::process::Command;

use socket2::SockRef;

use crate::client::{Client, Value, encode};
use crate::cluster::{Cluster, Layout, Node};
use crate::memory::client_memory::start;
use crate::permit;
use crate::process::raise_open_files;
use crate::skip;
use crate::wait::{self, LONG};

/// What the kernel holds for the node after each client has sent all that it can of `request`. The
/// node then serves them all.
fn unread_bytes(node: &Node, connect: impl FnOnce() -> Vec<Client>, request: &[u8]) -> usize {
    node.pause();
    let mut clients = connect();
    let send = |it: &Client| {
        it.socket().set_nonblocking(true).unwrap();
        let sent = SockRef::from(it.socket()).send(request).unwrap();
        it.socket().set_nonblocking(false).unwrap();
        sent
    };
    let sent = Vec::from_iter(clients.iter().map(send));
    let unread = |line: &str| {
        let fields = Vec::from_iter(line.split_whitespace());
        let bytes = usize::from_str_radix(fields[4].split_once(':')?.1, 16).ok();
        bytes.filter(|_| fields[1].ends_with(&format!(":{:04X}", node.port)))
    };
    let total = fs::read_to_string("/proc/net/tcp").unwrap().lines().filter_map(unread).sum();
    node.resume();
    clients.iter_mut().zip(sent).for_each(|(it, sent)| it.send(&request[sent..]).unwrap());
    clients.iter_mut().for_each(|it| assert_eq!(it.receive().unwrap(), Value::ok()));
    total
}

fn windows_start_small_and_grow_for_a_fast_client() {
    raise_open_files();
    let cluster = start(Layout::Split, "");
    let (node, set) = (&cluster[0], |len| encode(&[b"SET", b"k", &vec![b'v'; len]]));
    let unaccepted = unread_bytes(node, || (0..100).map(|_| node.client()).collect(), &set(50_000));
    assert!((1..1 << 20).contains(&unaccepted), "{unaccepted}");

    let mut crowd = Vec::from_iter((0..2000).map(|_| node.client()));
    crowd.iter_mut().for_each(|it| _ = it.call("PING"));
    let window = window_after_uploads(node, node.client());
    assert!(window > 100_000, "a fast client has a window of {window} bytes");
    let total = unread_bytes(node, || crowd, &set(50_000));
    assert!(total < 32 << 20, "{total}");
}

/// The window of a client that has just uploaded a few values.
fn window_after_uploads(node: &Node, mut client: Client) -> usize {
    let upload = encode(&[b"SET", b"k", &vec![b'v'; 4_000_000]]);
    for _ in 0..3 {
        client.send(&upload).unwrap();
        assert_eq!(client.receive().unwrap(), Value::ok());
    }
    unread_bytes(node, || vec![client], &upload)
}

fn an_idle_pool_returns_its_windows() {
    let cluster = start(Layout::Split, "");
    let (node, value) = (&cluster[0], vec![b'v'; 1_000_000]);
    let mut pool = Vec::from_iter((0..100).map(|_| node.client()));
    for client in &mut pool {
        assert_eq!(client.call_argv(&[b"SET", b"k", &value]), Value::ok());
    }
    let has_window = || window_after_uploads(node, node.client()) > 100_000;
    wait::until_true("a large window", LONG, has_window);
    for client in &mut pool {
        assert_eq!(client.call_argv(&[b"SET", b"k", &value]), Value::ok());
    }
}

/// Prints how many sockets of a process have a receive buffer that the kernel no longer tunes.
const COUNT_LOCKED: &str = "
import ctypes, os, socket, sys
PIDFD_GETFD, SO_BUF_LOCK, SOCK_RCVBUF_LOCK = 438, 72, 2
process, count = os.pidfd_open(int(sys.argv[1])), 0
for name in os.listdir(f'/proc/{sys.argv[1]}/fd'):
    if os.readlink(f'/proc/{sys.argv[1]}/fd/{name}').startswith('socket:'):
        copy = ctypes.CDLL(None).syscall(PIDFD_GETFD, process, int(name), 0)
        with socket.socket(fileno=copy) as it:
            count += bool(it.getsockopt(socket.SOL_SOCKET, SO_BUF_LOCK) & SOCK_RCVBUF_LOCK)
print(count)";

fn locked_buffers(node: &Node) -> Option<usize> {
    let output =
        Command::new("python3").args(["-c", COUNT_LOCKED, &node.pid().to_string()]).output();
    String::from_utf8(output.ok()?.stdout).ok()?.trim().parse().ok()
}

#[test]
fn an_old_kernel_sizes_buffers_until_the_budget_is_scarce() {
    if skip::without_program("python3") {
        return;
    }
    let cluster = Cluster::start_confined("--linux-5-4", 1, |_| "--memory-limit 1gb".to_owned());
    let (node, value) = (&cluster[0], vec![b'v'; 1_000_000]);
    let upload = || {
        let mut client = node.client();
        (0..2).for_each(|_| assert_eq!(client.call_argv(&[b"SET", b"k", &value]), Value::ok()));
        client
    };
    let mut clients = vec![upload()];
    let Some(locked) = locked_buffers(node) else {
        return skip::report("this machine does not show the options of another process's sockets");
    };
    assert_eq!(locked, 0);
    wait::until_true("a limited buffer", LONG, || {
        clients.extend((0..20).map(|_| upload()));
        locked_buffers(node) > Some(0)
    });
}

// The kernel's table of sockets can skip lines while other tests open connections.
permit::exclusive!(
    windows_start_small_and_grow_for_a_fast_client,
    an_idle_pool_returns_its_windows
);
