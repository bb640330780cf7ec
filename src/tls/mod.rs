//! TLS for clients, and peer authentication between nodes.
//!
//! ```text
//! Options --load--> Keys --+--> Gate      what a port accepts --+--> Session: records in and out
//!   settings, files        +--> Dialler   how to dial others  --+
//! ```
//!
//! A node that connects to another requests the ALPN protocol `NODE_PROTOCOL` in its ClientHello.
//! Every port accepts such a connection, even a plaintext port, and both sides then authenticate as
//! nodes of this cluster. The credential is either a server certificate from the cluster's CA or a
//! key derived from the shared secret (`secret`). One mechanism thus covers links, snapshots, joins
//! and discovery, and a secret provides the same encryption as a certificate.
//!
//! This module knows nothing about roles or rings. Only [`Stream`] touches a socket.

mod algorithms;
mod authorities;
pub mod authority;
mod dial;
mod expiry;
mod files;
mod flaw;
mod keys;
mod secret;
mod session;
#[cfg(test)]
mod tests;
mod trust;
mod verify;
mod x509;

use std::io;
use std::path::PathBuf;

pub(crate) use dial::is_rejection;
pub use dial::{ClientOptions, Dialler, Stream};

pub(crate) use files::Identity;
pub(crate) use keys::{ClientAuth, SharedKeys};
pub use keys::{Keys, Options, Port};
pub use session::Session;
pub(crate) use session::{Gate, Mismatch, Refusal, is_alert, is_hello};
pub use x509::{UserField, names};

/// The name of the application protocol (ALPN) between nodes.
const NODE_PROTOCOL: &[u8] = b"mayfly-node";

/// The crypto provider for all sessions.
///
/// rustls ranks the key exchange groups by strength: the post-quantum X25519MLKEM768, then P-384,
/// then the faster ones. Do not reorder them for speed.
fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

/// Why certificates, keys or secrets cannot be used. The messages never include a password or a
/// secret.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{}: {problem}", .path.display())]
    File { path: PathBuf, problem: String },
    #[error("{0}")]
    Setting(String),
    #[error("{0}")]
    Library(#[from] rustls::Error),
    #[error("cannot generate a certificate: {0}")]
    Making(#[from] rcgen::Error),
}
