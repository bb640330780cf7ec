//! A fake wall clock for one process, controlled by the test through Debian's libfaketime.

use std::fs;
use support::scratch::Scratch;

pub struct WallClock {
    file: Scratch,
}

impl WallClock {
    /// `name` must be unique within the test binary.
    pub fn new(seconds_ahead: i64) -> Self {
        let clock = Self { file: Scratch::new("clock") };
        clock.set(seconds_ahead);
        clock
    }

    /// `NAME=value` arguments for `env`. The library rereads `file` on every wall clock call, and
    /// leaves other clocks alone.
    pub fn environment(file: &str) -> String {
        let libraries = fs::read_dir("/usr/lib").unwrap().flatten();
        let library = libraries
            .map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"))
            .find(|path| path.exists())
            .expect("Debian's package libfaketime is installed");
        format!(
            "LD_PRELOAD={} FAKETIME_TIMESTAMP_FILE={file} FAKETIME_NO_CACHE=1 \
             FAKETIME_DONT_FAKE_MONOTONIC=1",
            library.display()
        )
    }

    /// The `env` arguments for a process that uses this clock.
    pub fn own_environment(&self) -> String {
        Self::environment(&self.file.0)
    }

    /// Takes effect immediately.
    pub fn set(&self, seconds_ahead: i64) {
        let new = self.file.with_extension("new");
        fs::write(&new, format!("{seconds_ahead:+}s\n")).unwrap();
        fs::rename(&new, &self.file).unwrap();
    }

    pub fn seconds_ahead(&self) -> i64 {
        fs::read_to_string(&self.file).unwrap().trim().trim_end_matches('s').parse().unwrap()
    }
}
