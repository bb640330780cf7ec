//! The semaphore that test programs share, and the measure of their starvation.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use support::process::Killed;
use support::scratch::Scratch;
use support::semaphore::Semaphore;
use support::{skip, starvation, wait};

#[test]
fn units_are_taken_all_at_once_or_not_at_all() {
    let folder = Scratch::folder("units");
    let semaphore = Semaphore { folder: folder.join("locks"), capacity: 6 };
    let four = semaphore.try_acquire(4).unwrap();
    assert!(semaphore.try_acquire(3).is_none());
    let two = semaphore.try_acquire(2).unwrap();
    assert!(semaphore.try_acquire(1).is_none());
    drop((four, two));
    assert!(semaphore.try_acquire(6).is_some());
}

#[test]
fn another_process_holds_its_unit_until_it_dies() {
    if skip::without_program("flock") {
        return;
    }
    let folder = Scratch::folder("units");
    let semaphore = Semaphore { folder: folder.0.clone().into(), capacity: 6 };
    let mut command = Command::new("flock");
    command.arg("--no-fork").arg(folder.join("3")).args(["sh", "-c", "echo; read never"]);
    let mut holder = Killed(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    BufReader::new(holder.0.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    assert!(semaphore.try_acquire(6).is_none() && semaphore.try_acquire(5).is_some());
    drop(holder);
    assert!(semaphore.try_acquire(6).is_some());
}

#[test]
fn the_run_queue_delay_of_a_process_is_known_until_it_exits() {
    if !std::fs::exists("/proc/self/schedstat").unwrap() {
        return skip::report("the kernel has no schedstat");
    }
    let idle = Killed(Command::new("cat").stdin(Stdio::piped()).spawn().unwrap());
    let pid = idle.0.id();
    wait::until_true("its statistics", wait::LONG, || {
        starvation::most_delayed(pid).is_some_and(|it| it.name == "cat" && !it.running.is_zero())
    });
    drop(idle);
    assert!(starvation::most_delayed(pid).is_none());
}
