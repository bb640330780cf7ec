//! The Unix socket.

use support::cluster::start_node;
use support::permit;
use support::process::{binary, free_ports, run_tool};
use support::wait::{self, LONG};

use crate::site::{Site, cli};

#[test]
fn a_unix_socket_serves_and_replaces_only_a_dead_one() {
    let (_permit, site, port) = (permit::light(), Site::new(), free_ports(2));
    let path = format!("{}/socket", site.folder);
    // The second node finds the socket file left by the first.
    for own in ["--layout split", "--io epoll"] {
        let options = format!("--init-now --unixsocket {path} --unixsocketperm 770 {own}");
        let _node = start_node(port, &(options + " --protected-mode yes"));
        wait::until_true("a write", LONG, || cli(&format!("-s {path} SET k v")) == "OK");
        site.shell("test $(stat -c %a socket) = 770");
        for taken in [&path, &format!("{}/ca.key", site.folder)] {
            let (_, text) =
                run_tool(&binary(), &format!("node --port {} --unixsocket {taken}", port + 1));
            assert!(text.contains(&format!("cannot listen on {taken}")), "{text}");
        }
        let line = cli(&format!("-s {path} CLIENT INFO"));
        assert!(line.contains(&format!(" addr={path}:0 ")) && line.contains("flags=U"), "{line}");
    }
}
