//! Reads certificates and keys from PEM files.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest;
use pkcs8::EncryptedPrivateKeyInfo;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::TlsError;
use super::algorithms::{SUPPORTED, signing_key};
use super::x509::{Certificate, split_trusted};
use crate::sys::text_file;

/// The maximum file size. The bundle of all public CAs is about 256 KiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The files of a certificate and its key.
#[derive(Clone, Default)]
pub struct Identity {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    /// Empty if the key is not encrypted.
    pub(crate) password: String,
}

/// Reads files and keeps a digest of their names and contents, so that a reload can detect changes.
pub(super) struct Files(digest::Context);

impl Files {
    pub(crate) fn new() -> Self {
        Self(digest::Context::new(&digest::SHA256))
    }

    pub(crate) fn digest(self) -> Vec<u8> {
        self.0.finish().as_ref().to_vec()
    }

    /// Reads a text file. Invalid UTF-8 becomes U+FFFD.
    fn text(&mut self, path: &Path) -> Result<String, TlsError> {
        let bytes = text_file::read(path, FILE_BYTES_MAX)
            .map_err(|source| TlsError::Io { path: path.to_owned(), source })?;
        self.0.update(path.as_os_str().as_encoded_bytes());
        self.0.update(&bytes);
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The secrets in a file, one on each line.
    pub(crate) fn secrets(&mut self, path: &Path) -> Result<String, TlsError> {
        let secrets = text_file::read_secrets(path)
            .map_err(|source| TlsError::Io { path: path.to_owned(), source })?
            .join("\n");
        self.0.update(path.as_os_str().as_encoded_bytes());
        self.0.update(secrets.as_bytes());
        Ok(secrets)
    }

    pub(crate) fn sections(&mut self, path: &Path) -> Result<Vec<pem::Pem>, TlsError> {
        // Discard the parser's error, which may quote part of a key.
        pem::parse_many(self.text(path)?).map_err(|_| problem(path, "the PEM data is malformed"))
    }

    /// Loads a certificate and its chain. The result starts with a well-formed certificate.
    pub(crate) fn chain(&mut self, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let chain: Vec<_> = certificates(&self.sections(path)?).map(|(it, _)| it).collect();
        match chain.first().is_some_and(|own| Certificate::parse(own).is_ok()) {
            true => Ok(chain),
            false => Err(problem(path, NO_CERTIFICATE)),
        }
    }

    /// Loads a certificate chain and its private key.
    pub(crate) fn identity(&mut self, identity: &Identity) -> Result<Arc<CertifiedKey>, TlsError> {
        let path = &identity.certificate;
        let chain = self.chain(path)?;
        let own = Certificate::parse(&chain[0]).map_err(rustls::Error::from)?;
        let key = signing_key(&self.key(identity)?)
            .ok_or_else(|| problem(&identity.key, format!("the key must be {SUPPORTED}")))?;
        if key.public_key().is_some_and(|public| *public != *own.public_key) {
            let text = format!("the key does not match the certificate in {}", path.display());
            return Err(problem(&identity.key, text));
        }
        Ok(Arc::new(CertifiedKey::new(chain, key)))
    }

    pub(crate) fn key(&mut self, identity: &Identity) -> Result<PrivateKeyDer<'static>, TlsError> {
        let Identity { key: path, password, .. } = identity;
        let sections = self.sections(path)?;
        let section = sections.into_iter().find(|section| section.tag().ends_with("PRIVATE KEY"));
        let section = section.ok_or_else(|| problem(path, "no PEM private key found"))?;
        let outdated = || {
            problem(path, "the key uses legacy encryption; convert it with `openssl pkcs8 -topk8`")
        };
        if section.headers().get("DEK-Info").is_some() {
            return Err(outdated());
        }
        let bytes = match section.tag() {
            "ENCRYPTED PRIVATE KEY" => EncryptedPrivateKeyInfo::try_from(section.contents())
                .map_err(|_| outdated())?
                .decrypt(password)
                .map_err(|_| problem(path, "the key's password is missing or wrong"))?
                .as_bytes()
                .to_vec(),
            _ => section.into_contents(),
        };
        PrivateKeyDer::try_from(bytes).map_err(|error| problem(path, error))
    }
}

pub(super) const NO_CERTIFICATE: &str = "no PEM certificate found";

/// The certificates among the sections, each with OpenSSL's trust settings if it has any.
pub(super) fn certificates(
    sections: &[pem::Pem],
) -> impl Iterator<Item = (CertificateDer<'static>, Vec<u8>)> {
    let found = sections.iter().filter_map(|section| match section.tag() {
        "CERTIFICATE" | "X509 CERTIFICATE" => Some((section.contents(), &[][..])),
        "TRUSTED CERTIFICATE" => split_trusted(section.contents()),
        _ => None,
    });
    found.map(|(certificate, settings)| (certificate.to_vec().into(), settings.to_vec()))
}

pub(super) fn problem(path: &Path, problem: impl Display) -> TlsError {
    TlsError::File { path: path.to_owned(), problem: problem.to_string() }
}
