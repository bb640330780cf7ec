//! Mayfly is an in-memory, strongly consistent cluster that speaks the Redis protocol.
//!
//! To install, use or operate it, read the [`manual`]. To work on its code, start with the
//! [architecture](manual::architecture).
//!
//! Applications can use any Redis client. For tools, this crate has a small blocking
//! [`Client`](client::Client). With `mayfly local` running, a write through one node is immediately
//! visible through another:
//!
//! ```no_run
//! # use std::time::Duration;
//! # use mayfly::client::{Client, ClientError, Reply};
//! const TIMEOUT: Duration = Duration::from_secs(5);
//!
//! Client::connect(([127, 0, 0, 1], 5001).into(), TIMEOUT)?.call(&["SET", "greeting", "hello"])?;
//! assert_eq!(
//!     Client::connect(([127, 0, 0, 1], 5002).into(), TIMEOUT)?.call(&["GET", "greeting"])?,
//!     Reply::Bulk(b"hello".to_vec()),
//! );
//! # Ok::<(), ClientError>(())
//! ```
//!
//! # Stable API
//!
//! Later releases keep everything in these modules:
//!
//! - [`client`]: the client above, and a parser of `redis://` URLs.
//! - [`raft`]: Raft for nodes without a disk, as a state machine that does no I/O.
//! - [`numbers`]: the ids, log positions and times that it uses.
//!
//! They also keep [`main()`], which is the whole `mayfly` program.
//!
//! The other modules are public only for the binaries and tests of this repository. They are hidden
//! from the documentation, and can change in any release.

#![deny(clippy::print_stderr, clippy::print_stdout)]
#![warn(unreachable_pub)]
// The hidden modules are read with `--document-private-items`.
#![allow(rustdoc::private_intra_doc_links)]
// A long table of cases is no harder to read than a short one.
#![cfg_attr(test, allow(clippy::too_many_lines))]

/// The version of this build, with its commit if that is known.
pub const VERSION: &str = env!("MAYFLY_VERSION");

mod backup;
#[doc(hidden)]
pub mod base;
mod cli;
pub mod client;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod engine;
#[doc(hidden)]
pub mod level;
mod logging;
#[cfg(doc)]
pub mod manual;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod node;
pub mod numbers;
pub mod raft;
#[doc(hidden)]
pub mod shard;
#[doc(hidden)]
pub mod snapshot;
#[doc(hidden)]
pub mod sys;
#[doc(hidden)]
pub mod tls;

pub use self::cli::main;
#[doc(hidden)]
pub use self::cli::{accepts, command};
