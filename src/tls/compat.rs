//! Released public items that have since been renamed or replaced. New code does not use them.

use rustls::server::VerifierBuilderError;

pub use super::keys::SharedKeys as Locks;

impl From<VerifierBuilderError> for super::TlsError {
    fn from(error: VerifierBuilderError) -> Self {
        Self::Setting(format!("the authorities cannot be used: {error}"))
    }
}
