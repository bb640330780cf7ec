//! Derives a key pair from a shared secret, so that all nodes with that secret get the same key.
//!
//! In the handshake, each side signs both sides' fresh random values with this key. That proves
//! knowledge of the secret without sending it, and prevents replays. Anyone who connects sees the
//! public key and can test guesses offline, so the secret must be long and random.
//!
//! The derivation is part of the peer protocol and must never change.
//!
//! Using the secret as a TLS key, rather than in a handshake of its own, also keeps a third party
//! from taking over a link after it has been authenticated.

use std::num::NonZeroU32;
use std::sync::Arc;

use aws_lc_rs::pbkdf2;
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519, PublicKeyData};
use rustls::crypto::aws_lc_rs::sign::any_eddsa_type;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;

use super::TlsError;
use super::verify::Verifier;

const SECRET_BYTES_MIN: usize = 16;

/// Rotating a secret requires two at once.
const SECRETS_MAX: usize = 4;

const SALT: &[u8] = b"mayfly cluster-secret 1";

/// Takes only a few milliseconds, because CONFIG SET derives keys on a serving core.
const ROUNDS: NonZeroU32 = NonZeroU32::new(10_000).expect("it is not zero");

/// The bytes before the seed in the PKCS #8 encoding of an Ed25519 key (RFC 8410).
const KEY_HEAD: [u8; 16] = [0x30, 46, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 34, 4, 32];

/// Derives the identity from the first of the whitespace-separated secrets in `text`, and a
/// verifier that accepts all of them.
pub(super) fn derive(text: &str) -> Result<(Arc<CertifiedKey>, Verifier), TlsError> {
    let secrets: Vec<&str> = text.split_whitespace().collect();
    let is_fit = |secret: &&str| {
        secret.len() >= SECRET_BYTES_MIN && !secret.contains(char::REPLACEMENT_CHARACTER)
    };
    if !(1..=SECRETS_MAX).contains(&secrets.len()) || !secrets.iter().all(is_fit) {
        return Err(TlsError::Setting(format!(
            "a cluster secret must have at least {SECRET_BYTES_MIN} characters and no spaces, \
             and 1 to {SECRETS_MAX} may be given; generate one with `openssl rand -hex 32`"
        )));
    }
    let pairs = secrets.into_iter().map(key_pair).collect::<Result<Vec<_>, _>>()?;
    let certificate = CertificateParams::default().self_signed(&pairs[0])?;
    let key = any_eddsa_type(&pairs[0].serialized_der().into())?;
    let identity = Arc::new(CertifiedKey::new(vec![certificate.into()], key));
    Ok((identity, Verifier::Secret(pairs.iter().map(KeyPair::subject_public_key_info).collect())))
}

fn key_pair(secret: &str) -> Result<KeyPair, rcgen::Error> {
    let mut seed = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, SALT, secret.as_bytes(), &mut seed);
    let key = PrivatePkcs8KeyDer::from([&KEY_HEAD[..], &seed].concat());
    KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ED25519)
}
