//! Protected mode: remote clients while no password is set. Needs root and `ip`.

use std::net::Ipv4Addr;

use crate::namespaces::Namespaces;
use crate::permit;
use crate::process::{Process, binary};
use crate::wait::{self, LONG};

const PORT: u16 = 21_000;

#[test]
fn protected_mode_admits_remote_clients_only_with_a_password() {
    let _permit = permit::light();
    let Some(places) = Namespaces::new(Ipv4Addr::new(10, 91, 0, 1), 3) else { return };
    let warning = "no password is set: anyone who can reach";
    for (place, options, reply, warns) in [
        (0, "", "PONG", true),
        (1, "--protected-mode yes", "DENIED Redis is running in protected mode", false),
        (2, "--protected-mode yes --requirepass pw", "NOAUTH Authentication required.", false),
    ] {
        let listen = format!("--bind {} --port {PORT} --init-now", places.address(place));
        let command = format!("netns exec {} {} node {listen}", places.name(place), binary());
        let node = Process::start("ip", format!("{command} {options}").trim());
        wait::until_true(reply, LONG, || {
            let reported =
                places.try_client(place, PORT).and_then(|mut it| it.try_call("PING").ok());
            reported.is_some_and(|reported| reported.text().starts_with(reply))
        });
        assert_eq!(node.complaints().contains(warning), warns, "{options}");
    }
}
