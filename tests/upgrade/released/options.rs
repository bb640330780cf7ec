//! Released settings and options are still accepted, and have the same defaults.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use mayfly::client::{Client, Reply};
use support::permit;
use support::process::{Process, binary, free_ports, run_tool};
use support::wait::{self, LONG};

/// Settings whose default has changed since the first release.
const CHANGED: [&str; 2] = [
    // Defragmentation is on.
    "activedefrag",
    // Replies of any size are delivered.
    "client-output-buffer-limit",
];

/// The lines of a table, without comments.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.starts_with('#'))
}

/// A config file with every released default gives the same settings as no file, except for changed
/// defaults.
#[test]
fn released_settings_are_taken_and_have_their_defaults() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/upgrade/released/settings.conf");
    let _permit = permit::light();
    let port = free_ports(2);
    let start = |line: &str, port| Process::start(&binary(), &format!("{line} --port {port}"));
    let _nodes =
        [start(&format!("node {file} --init-now"), port), start("node --init-now", port + 1)];
    let mut clients = [port, port + 1].map(client);
    let given_as_options = ["port", "init"];
    for line in lines(include_str!("settings.conf")) {
        let (name, _) = line.split_once(' ').unwrap();
        if !given_as_options.contains(&name) {
            let reported = clients.each_mut().map(|it| it.call(&["CONFIG", "GET", name]).unwrap());
            assert!(
                matches!(&reported[0], Reply::Array(pair) if pair.len() == 2),
                "{name}: {reported:?}"
            );
            assert_eq!(reported[0] != reported[1], CHANGED.contains(&name), "{name}: {reported:?}");
        }
    }
}

fn client(port: u16) -> Client {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    wait::until("a node that serves", LONG, || {
        let mut client = Client::connect(address, Duration::from_secs(5)).ok()?;
        let reply = client.call(&["PING"]).ok()?;
        (reply == Reply::Simple("PONG".to_owned())).then_some(client)
    })
}

#[test]
fn released_options_are_known() {
    let server = binary();
    let generator = Path::new(&server).with_file_name("mayfly-loadgen");
    let generator = generator.to_str().unwrap();
    for line in lines(include_str!("options.txt")) {
        let (command, options) = line.split_once(": ").unwrap();
        let (name, arguments) = command.split_once(' ').unwrap_or((command, ""));
        let program = if name == "mayfly" { server.as_str() } else { generator };
        let (success, help) = run_tool(program, format!("{arguments} --help").trim());
        assert!(success, "{command}: {help}");
        let known: Vec<&str> = help.split([' ', ',', '\n']).collect();
        for option in options.split(' ') {
            assert!(known.contains(&option), "{command} does not know {option}");
        }
    }
}
