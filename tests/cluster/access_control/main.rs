//! Access control on real nodes: TLS for clients, peer authentication, and the Unix socket. The
//! other ends are redis-cli, redis-benchmark, redis-server, redis-py and OpenSSL.

// Tests fail by panicking, which clippy allows in test functions, but not in their helpers.
#![allow(clippy::unwrap_used)]

mod clients;
mod configured_password;
mod generated;
mod peers;
mod site;
mod trust;
mod unix;
