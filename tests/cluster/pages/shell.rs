//! Shells in separate network namespaces, where all ports are free and the binary is installed as
//! the pages expect.

use std::cell::Cell;
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::{Command, Stdio};
use std::sync::mpsc::Receiver;

use support::scratch::Scratch;

use crate::namespaces::Namespaces;
use crate::permit::{self, Permit};
use crate::process::{Process, binary};
use crate::wait::{self, LONG};

/// A fake cargo that runs the existing binary instead of building for minutes.
const CARGO: &str = r#"#!/bin/sh
case "$*" in
"run --release -p mayfly-loadgen -- "*) shift 5; exec mayfly-loadgen "$@" ;;
*) echo "this cargo runs the load generator and builds nothing: $*" >&2; exit 64 ;;
esac
"#;

pub struct Shells {
    /// The shells' working directory. The binaries are in its `bin`.
    folder: Scratch,
    pub places: Namespaces,
    /// Number of commands started so far.
    started: Cell<u32>,
    /// Whether `REDISCLI_AUTH` is set.
    has_password: Cell<bool>,
    _permit: Permit,
}

impl Shells {
    /// Opens a shell on each of three machines, starting at 10.0.0.1. `None` if namespaces are
    /// unavailable.
    pub fn open() -> Option<Self> {
        let permit = permit::light();
        let places = Namespaces::new(Ipv4Addr::new(10, 0, 0, 1), 3)?;
        let folder = Scratch::new("pages");
        let programs = folder.join("bin");
        fs::create_dir_all(&programs).unwrap();
        let program = fs::canonicalize(binary()).unwrap();
        symlink(program.with_file_name("mayfly-loadgen"), programs.join("mayfly-loadgen")).unwrap();
        symlink(program, programs.join("mayfly")).unwrap();
        let cargo = programs.join("cargo");
        fs::write(&cargo, CARGO).unwrap();
        fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).unwrap();
        let (started, has_password) = Default::default();
        Some(Self { folder, places, started, has_password, _permit: permit })
    }

    pub fn write(&self, file: &str, text: &str) {
        fs::write(self.folder.join(file), text).unwrap();
    }

    pub fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.join(file)).unwrap()
    }

    /// Runs `steps` with a password in `REDISCLI_AUTH`, as the pages ask for on several machines.
    pub fn with_password(&self, steps: impl FnOnce()) {
        self.has_password.set(true);
        steps();
        self.has_password.set(false);
    }

    fn variables(&self) -> Vec<String> {
        let (own, others) = (self.folder.join("bin"), std::env::var("PATH").unwrap());
        let password = self.has_password.get().then(|| "REDISCLI_AUTH=long-password".to_owned());
        [format!("PATH={}:{others}", own.display())].into_iter().chain(password).collect()
    }

    /// Runs a command to completion, and returns its output.
    pub fn run(&self, place: usize, line: &str) -> String {
        let mut shell = Command::new("ip");
        // With a PATH of its own, `Command` would fork this large process instead of spawning.
        shell.args(["netns", "exec", &self.places.name(place), "env"]);
        shell.args(self.variables()).args(["sh", "-c", line]);
        shell.current_dir(&self.folder).stdin(Stdio::null());
        let output = shell.output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        String::from_utf8_lossy(&text).trim_end().to_owned()
    }

    /// Retries a command until it prints `expected`.
    pub fn run_until(&self, place: usize, line: &str, expected: &str) {
        let mut last = String::new();
        wait::until_true(&format!("{line}: {expected}"), LONG, || {
            let printed = self.run(place, line);
            if printed != last {
                println!("$ {line}\n{printed}");
            }
            last = printed;
            last == expected
        });
    }

    /// Starts a long-running command. Returns the process and its output lines.
    pub fn start(&self, place: usize, line: &str) -> (Process, Receiver<String>) {
        println!("$ {line}");
        // `Process` splits arguments at spaces and ignores quotes, so put the command in a file.
        let number = self.started.replace(self.started.get() + 1);
        let script = self.folder.join(format!("line-{number}"));
        fs::write(&script, format!("cd {}\nexec {line}\n", self.folder.display())).unwrap();
        let shell = format!("netns exec {} sh {}", self.places.name(place), script.display());
        let arguments = format!("{} ip {shell}", self.variables().join(" "));
        Process::start_with_lines("env", &arguments)
    }
}
