//! Decides whether the other side of a handshake is trusted.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::algorithms::{for_verifying as algorithms, is_signed};
use super::trust::Trust;
use super::x509::{Certificate, Purpose};

/// The error for a key that was not derived from any of our secrets.
pub(super) const OTHER_SECRET: CertificateError = CertificateError::ApplicationVerificationFailure;

/// How to verify the remote side, for both clients and servers.
#[derive(Debug)]
pub(super) enum Verifier {
    /// A client certificate issued by a trusted CA.
    Client { trust: Arc<Trust>, is_mandatory: bool },
    /// A server certificate issued by a trusted CA.
    Server { trust: Arc<Trust>, name: Name },
    /// One of these public keys.
    Secret(Vec<Vec<u8>>),
    /// Any certificate, for the tools' `--insecure` option.
    Anybody,
}

/// The name that a server's certificate must have.
#[derive(Debug)]
pub(super) enum Name {
    Any,
    Dialled,
    This(ServerName<'static>),
}

impl Verifier {
    /// Checks a certificate and its chain. `dialled` is `None` on the server side.
    pub(crate) fn check(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        dialled: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<(), Error> {
        match self {
            Self::Anybody => Ok(()),
            Self::Secret(keys) => {
                let theirs = Certificate::parse(own)?.public_key;
                if keys.iter().any(|key| key == theirs) { Ok(()) } else { Err(OTHER_SECRET.into()) }
            }
            Self::Client { trust, .. } => Ok(trust.check(own, chain, Purpose::Client, now)?),
            Self::Server { trust, name } => {
                trust.check(own, chain, Purpose::Server, now)?;
                let name = match name {
                    Name::Any => return Ok(()),
                    Name::Dialled => dialled,
                    Name::This(name) => Some(name),
                };
                // A version 1 certificate has no subject alternative names.
                let both = ParsedCertificate::try_from(own).ok().zip(name);
                let (own, name) = both.ok_or(CertificateError::NotValidForName)?;
                rustls::client::verify_server_name(&own, name)
            }
        }
    }
}

/// The methods common to both verifier traits. They check that the remote side holds its
/// certificate's private key.
macro_rules! signature_checks {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let key = Certificate::parse(certificate)?.public_key;
            let named = algorithms().mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
            match is_signed(key, named.flat_map(|(_, all)| *all), message, signed.signature()) {
                true => Ok(HandshakeSignatureValid::assertion()),
                false => Err(CertificateError::BadSignature.into()),
            }
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let key = Certificate::parse(certificate)?.public_key.into();
            verify_tls13_signature_with_raw_key(message, &key, signed, &algorithms())
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            algorithms().supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        dialled: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(own, chain, Some(dialled), now).map(|()| ServerCertVerified::assertion())
    }

    signature_checks!();
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        !matches!(self, Self::Client { is_mandatory: false, .. })
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(own, chain, None, now).map(|()| ClientCertVerified::assertion())
    }

    signature_checks!();
}
