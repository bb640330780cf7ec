//! "Come back after a power cut" on the README's three machines, in the order of the page.

use rustix::process::Signal;

use super::page::Page;
use super::shell::Shells;
use super::{ask, on_machine};
use crate::process::Process;
use crate::wait::{self, LONG};

pub fn come_back(shells: &Shells, page: &Page) {
    let schedule = page.command("mayfly backup backups --every");
    let node = page.command_with("mayfly node --bind", "backups");
    let readme = Page::read("README.md");
    assert_eq!(node, format!("{} --load backups", readme.command("mayfly node --bind")));
    // Each machine has its own disk.
    let start = |place: usize, line: &str| {
        shells.run(place, &format!("mkdir -p machine{place}"));
        shells.start(place, &format!("env -C machine{place} {line}")).0
    };
    let boot = |place: usize| {
        let address = shells.places.address(place).to_string();
        let schedule = start(place, &schedule.replace("10.0.0.1", &address));
        shells.run_until(
            place,
            &format!("ls -d machine{place}/*"),
            &format!("machine{place}/backups"),
        );
        [schedule, start(place, &on_machine(shells, node, place))]
    };
    let await_protection = || {
        wait::until_true("a backup on each machine", LONG, || {
            let status = shells.run(0, page.command("mayfly status -h"));
            let is_watched = |place| {
                let address = format!("{}:5001", shells.places.address(place));
                shells.run(0, &ask(&address, "INFO health")).contains("local=1,remote=2")
            };
            status.starts_with("OK: ") && status.contains("would load") && (0..3).all(is_watched)
        });
    };
    let mut all: Vec<Process> = (0..3).flat_map(boot).collect();
    await_protection();
    shells.run_until(0, &ask("10.0.0.2:5001", "SET last write"), "OK");
    shells.run(
        0,
        "for h in 1 2 3; do redis-cli -h 10.0.0.$h -p 5001 CONFIG SET shutdown-timeout 0; done",
    );
    all.iter().for_each(|it| it.signal(Signal::TERM));
    all.iter_mut().for_each(|it| assert!(it.wait("its exit").success(), "{}", it.complaints()));

    let _all: Vec<Process> = (0..3).flat_map(boot).collect();
    shells.run_until(0, &ask("10.0.0.3:5001", "GET last"), "write");
}
