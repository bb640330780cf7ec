//! Starts a private redis-server for a test.

use std::net::SocketAddr;

use support::process::{Process, free_ports};

pub struct Redis {
    _process: Process,
    pub address: SocketAddr,
    pub bus_port: u16,
}

impl Redis {
    /// `PORT` in the options stands for the port of [`Self::address`], and `BUS` for
    /// [`Self::bus_port`].
    pub fn start(options: &str) -> Self {
        let (port, bus_port, folder) = (free_ports(1), free_ports(1), env!("CARGO_TARGET_TMPDIR"));
        let options = format!("--port PORT --bind 127.0.0.1 --save '' {options}");
        let options =
            options.replace("PORT", &port.to_string()).replace("BUS", &bus_port.to_string());
        let line = format!("-C {folder} redis-server {}", options.trim());
        let (_process, log) = Process::start_with_lines("env", &line);
        assert!(log.iter().any(|line| line.contains("Ready to accept connections")), "{line}");
        Self { _process, address: ([127, 0, 0, 1], port).into(), bus_port }
    }
}
