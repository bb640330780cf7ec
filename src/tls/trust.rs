//! Verifies certificate chains with the same results as OpenSSL, and so as Redis.
//!
//! webpki builds the path and checks signatures, dates, name constraints and revocation. It treats
//! a trusted CA as just a name and a key, and ignores key usage, so those checks are added here.
//!
//! webpki also rejects two kinds of leaf that many Redis guides generate: version 1, and `CA:TRUE`.
//! It is given a copy without that property, and checks the signature against the original.

use std::cell::Cell;
use std::sync::Arc;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    TrustAnchor, UnixTime,
};
use webpki::Error::{BadDer, InvalidSignatureForPublicKey, UnknownIssuer};
use webpki::{
    CertRevocationList, EndEntityCert, KeyUsage, RevocationOptionsBuilder, UnknownStatusPolicy,
    VerifiedPath,
};

use super::algorithms::{self, has_signed};
use super::authorities::{Authorities, Authority};
use super::flaw::Flaw;
use super::x509::{Certificate, Purpose, is_trusted_for};

/// Bounds the work for one chain, and ends cycles of CAs that have signed each other.
const CHAIN_LEN_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct Trust {
    pub(crate) authorities: Authorities,
    /// One for each of `authorities.trusted`.
    anchors: Vec<TrustAnchor<'static>>,
    /// For each of them, the positions of the others that have signed it. Empty for a root.
    issuers: Vec<Vec<usize>>,
}

impl Trust {
    pub(crate) fn new(authorities: Authorities) -> Arc<Self> {
        let anchors = authorities.trusted.iter().map(|it| it.anchor.clone()).collect();
        let all: Vec<_> = authorities.trusted.iter().map(Authority::certificate).collect();
        let issuers = all.iter().map(|it| {
            (0..all.len()).filter(|at| !it.is_self_issued() && has_signed(&all[*at], it)).collect()
        });
        let issuers = issuers.collect();
        Arc::new(Self { authorities, anchors, issuers })
    }

    /// Checks everything about a certificate except its name.
    pub(crate) fn check(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Flaw> {
        let leaf = parse(own)?;
        match () {
            () if !leaf.has_extended_key_usage_for(purpose) => Err(Flaw::ExtendedKeyUsage(purpose)),
            () if !leaf.has_key_usage_for(purpose) => Err(Flaw::KeyUsage),
            () if !leaf.has_netscape_type_for(purpose) => Err(Flaw::NetscapeType(purpose)),
            () => Ok(()),
        }?;
        let Authorities { trusted, ignored, .. } = &self.authorities;
        if let Some(itself) = trusted.iter().find(|it| it.der == *own && leaf.is_self_issued()) {
            return self.check_self_signed(itself, purpose, now);
        }
        let checked = self.check_chain(own, &leaf, chain, purpose, now);
        if let Err(Flaw::Chain(UnknownIssuer | InvalidSignatureForPublicKey)) = checked {
            let sent = std::iter::once(own).chain(chain).take(CHAIN_LEN_MAX);
            for sent in sent.filter_map(|it| parse(it).ok()) {
                if let Some(it) = ignored.iter().find(|it| has_signed(&it.certificate(), &sent)) {
                    return Err(Flaw::AuthorityIgnored(it.file.clone()));
                }
            }
        }
        checked
    }

    /// Checks a leaf that is itself trusted. It need not be a CA, and its signature is irrelevant.
    fn check_self_signed(
        &self,
        itself: &Authority,
        purpose: Purpose,
        time: UnixTime,
    ) -> Result<(), Flaw> {
        let certificate = itself.certificate();
        let Certificate { not_before, not_after, issuer, serial, .. } = certificate;
        let lists = self.authorities.revocations.iter();
        let mut lists = lists.filter(|list| issuer.ends_with(list.issuer()));
        Err(match () {
            () if !is_trusted_for(&itself.settings, purpose) => {
                Flaw::AuthorityPurpose(itself.file.clone(), purpose)
            }
            () if time < not_before => {
                Flaw::Chain(webpki::Error::CertNotValidYet { time, not_before })
            }
            () if time > not_after => Flaw::Chain(webpki::Error::CertExpired { time, not_after }),
            () if lists.any(|list| matches!(list.find_serial(serial), Ok(Some(_)))) => {
                Flaw::Chain(webpki::Error::CertRevoked)
            }
            () => return Ok(()),
        })
    }

    fn check_chain(
        &self,
        own: &CertificateDer<'_>,
        leaf: &Certificate<'_>,
        chain: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Flaw> {
        let copy = leaf.as_end_entity();
        let shown = copy.as_ref().unwrap_or(own);
        let original = leaf.signed;
        let copied = copy.as_deref().map(parse).transpose()?.map_or(original, |it| it.signed);
        let all = algorithms::for_verifying().all.iter();
        let all: Vec<_> =
            all.map(|&algorithm| OverOriginal { algorithm, copied, original }).collect();
        let all: Vec<_> = all.iter().map(|it| it as &dyn SignatureVerificationAlgorithm).collect();
        // A CA with no revocation list is assumed to have revoked nothing.
        let lists: Vec<&CertRevocationList> = self.authorities.revocations.iter().collect();
        let revocation = RevocationOptionsBuilder::new(&lists).ok();
        let revocation = revocation.map(|it| it.with_status_policy(UnknownStatusPolicy::Allow));
        let usage = match purpose {
            Purpose::Client => KeyUsage::client_auth(),
            Purpose::Server => KeyUsage::server_auth(),
        };
        // webpki goes on to other paths after an error, such as one to a renewed copy of the CA.
        let found = Cell::new(None);
        let check_path = |path: &VerifiedPath<'_>| {
            self.check_path(path, purpose, now).map_err(|flaw| {
                found.set(Some(flaw));
                UnknownIssuer
            })
        };
        let shown = EndEntityCert::try_from(shown).map_err(Flaw::Chain)?;
        let revocation = revocation.map(RevocationOptionsBuilder::build);
        shown
            .verify_for_usage(&all, &self.anchors, chain, now, usage, revocation, Some(&check_path))
            .map(drop)
            .map_err(|error| found.take().unwrap_or(Flaw::Chain(error)))
    }

    /// Checks the CAs of a path that webpki has accepted.
    fn check_path(
        &self,
        path: &VerifiedPath<'_>,
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Flaw> {
        let mut below = 0;
        for intermediate in path.intermediate_certificates().map(webpki::Cert::der) {
            let intermediate = parse(&intermediate)?;
            if !intermediate.is_authority() {
                return Err(Flaw::NoAuthority);
            }
            below += usize::from(!intermediate.is_self_issued());
        }
        let position = self.anchors.element_offset(path.anchor());
        self.check_authority(position.ok_or(Flaw::Chain(UnknownIssuer))?, below, purpose, now)
    }

    /// Checks a trusted CA, and the trusted CAs above it. `below` intermediate CAs lead to it.
    fn check_authority(
        &self,
        position: usize,
        below: usize,
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Flaw> {
        let authority = &self.authorities.trusted[position];
        let (it, file) = (authority.certificate(), || authority.file.clone());
        let has_purpose =
            it.has_extended_key_usage_for(purpose) && is_trusted_for(&authority.settings, purpose);
        match () {
            () if !it.is_authority() => Err(Flaw::NoAuthority),
            () if now > it.not_after => Err(Flaw::AuthorityExpired(file(), it.not_after.as_secs())),
            () if now < it.not_before => {
                Err(Flaw::AuthorityNotValidYet(file(), it.not_before.as_secs()))
            }
            () if it.path_length().is_some_and(|max| below > max) => Err(Flaw::PathTooLong(file())),
            () if !has_purpose => Err(Flaw::AuthorityPurpose(file(), purpose)),
            () => Ok(()),
        }?;
        let mut checked = Ok(());
        for &issuer in self.issuers[position].iter().filter(|_| below < CHAIN_LEN_MAX) {
            checked = self.check_authority(issuer, below + 1, purpose, now);
            if checked.is_ok() {
                break;
            }
        }
        checked
    }
}

fn parse(certificate: &[u8]) -> Result<Certificate<'_>, Flaw> {
    Certificate::parse(certificate).map_err(|_| Flaw::Chain(BadDer))
}

/// An algorithm that checks the signature of a copied leaf against the original. The copy is no CA,
/// so an intermediate with the same bytes cannot profit from that.
#[derive(Debug)]
struct OverOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    copied: &'a [u8],
    original: &'a [u8],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let message = if message == self.copied { self.original } else { message };
        self.algorithm.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
