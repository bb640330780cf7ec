//! The supported signature algorithms and kinds of private key.
//!
//! aws-lc-rs has all that Mayfly shares with OpenSSL but one: RSA-PSS with the longest salt, which
//! was OpenSSL's default before 3.1. The `rsa` crate verifies that.

use std::sync::{Arc, LazyLock};

use pkcs8::der::Decode;
use rsa::{BigUint, Pss, RsaPublicKey};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm, alg_id,
};
use rustls::sign::SigningKey;
use sha2::{Digest, Sha256, Sha384, Sha512};

use super::x509::Certificate;

/// The kinds of key, for messages.
pub(super) const SUPPORTED: &str = "RSA of 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519";

/// The RSA key sizes for which the longest salt is recognised.
const RSA_BITS: [usize; 3] = [2048, 3072, 4096];

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

pub(super) fn for_verifying() -> WebPkiSupportedAlgorithms {
    static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
        let common = super::provider().signature_verification_algorithms;
        let mut all = common.all.to_vec();
        for hash in [Hash::Sha256, Hash::Sha384, Hash::Sha512] {
            all.extend(
                RSA_BITS.map(|bits| Box::leak(Box::new(LongSalt::new(hash, bits))) as Algorithm),
            );
        }
        WebPkiSupportedAlgorithms { all: all.leak(), ..common }
    });
    *ALGORITHMS
}

/// Whether `certificate` was issued with the name and key of `authority`.
pub(super) fn has_signed(authority: &Certificate<'_>, certificate: &Certificate<'_>) -> bool {
    let is_named = |it: &&Algorithm| *it.signature_alg_id() == *certificate.algorithm;
    authority.subject == certificate.issuer && {
        let named = for_verifying().all.iter().filter(is_named);
        is_signed(authority.public_key, named, certificate.signed, certificate.signature)
    }
}

/// Whether the signature is valid under any of the algorithms.
pub(super) fn is_signed(
    public_key: &[u8],
    mut algorithms: impl Iterator<Item = &'static Algorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    webpki::RawPublicKeyEntity::try_from(&public_key.into()).is_ok_and(|key| {
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

pub(super) fn signing_key(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    any_supported_type(key).ok()
}

#[derive(Clone, Copy, Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    fn of(self, message: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(message).to_vec(),
            Self::Sha384 => Sha384::digest(message).to_vec(),
            Self::Sha512 => Sha512::digest(message).to_vec(),
        }
    }
}

/// RSA-PSS with the longest salt that fits a key of some size.
#[derive(Debug)]
struct LongSalt {
    hash: Hash,
    salt_len: u16,
    identifier: AlgorithmIdentifier,
}

impl LongSalt {
    fn new(hash: Hash, key_bits: usize) -> Self {
        /// Where the identifier has the length of its parameters.
        const PARAMETERS_LEN: usize = 12;
        let usual = match hash {
            Hash::Sha256 => alg_id::RSA_PSS_SHA256,
            Hash::Sha384 => alg_id::RSA_PSS_SHA384,
            Hash::Sha512 => alg_id::RSA_PSS_SHA512,
        };
        let salt_len = (key_bits / 8 - hash.of(b"").len() - 2) as u16;
        // The last parameter is the salt length, which grows from one byte to two.
        let head = &usual[..usual.len() - 5];
        let mut identifier = [head, &[0xa2, 4, 2, 2], &salt_len.to_be_bytes()].concat();
        identifier[PARAMETERS_LEN] += 1;
        Self { hash, salt_len, identifier: AlgorithmIdentifier::from_slice(identifier.leak()) }
    }
}

impl SignatureVerificationAlgorithm for LongSalt {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = rsa::pkcs1::RsaPublicKey::from_der(key).map_err(|_| InvalidSignature)?;
        let [modulus, exponent] =
            [key.modulus, key.public_exponent].map(|it| BigUint::from_bytes_be(it.as_bytes()));
        if modulus.bits() < RSA_BITS[0] {
            return Err(InvalidSignature);
        }
        let scheme = match self.hash {
            Hash::Sha256 => Pss::new_with_salt::<Sha256>,
            Hash::Sha384 => Pss::new_with_salt::<Sha384>,
            Hash::Sha512 => Pss::new_with_salt::<Sha512>,
        };
        RsaPublicKey::new(modulus, exponent)
            .and_then(|key| {
                key.verify(scheme(self.salt_len.into()), &self.hash.of(message), signature)
            })
            .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_ENCRYPTION
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.identifier
    }
}
