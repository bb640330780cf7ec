//! Loads the trusted CAs and their revocation lists from a file and a directory.
//!
//! OpenSSL reads only the files of a directory that `openssl rehash` has named. So do we, if there
//! are any. In a directory without them, we read the files that `openssl rehash` would link to.

use std::fs;
use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{CertRevocationList, OwnedCertRevocationList};

use super::TlsError;
use super::files::{Files, NO_CERTIFICATE, certificates, problem};
use super::x509::{Certificate, date};

/// The file name extensions that `openssl rehash` looks for.
const EXTENSIONS: [&str; 4] = ["pem", "crt", "cer", "crl"];

const HOW_TO_TRUST: &str = "to trust it, give it a name that ends in .crt and run `openssl rehash` \
                            on the directory";

#[derive(Debug)]
pub(super) struct Authority {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) anchor: TrustAnchor<'static>,
    pub(crate) file: PathBuf,
    /// The trust settings of a `TRUSTED CERTIFICATE`, or empty.
    pub(crate) settings: Vec<u8>,
}

impl Authority {
    /// `None` for a malformed certificate, which must not make the rest of a bundle unusable.
    fn new(der: CertificateDer<'static>, settings: Vec<u8>, file: &Path) -> Option<Self> {
        Certificate::parse(&der).ok()?;
        let anchor = webpki::anchor_from_trusted_cert(&der).ok()?.to_owned();
        Some(Self { der, anchor, file: file.to_owned(), settings })
    }

    pub(crate) fn certificate(&self) -> Certificate<'_> {
        Certificate::parse(&self.der).expect("invariant: it was parsed when it was loaded")
    }
}

#[derive(Debug, Default)]
pub(super) struct Authorities {
    /// Invariant: not empty once loaded.
    pub(crate) trusted: Vec<Authority>,
    /// The CAs that are only in ignored files of the directory, to explain rejections.
    pub(crate) ignored: Vec<Authority>,
    /// From all files, because ignoring a list would admit revoked certificates.
    pub(crate) revocations: Vec<CertRevocationList<'static>>,
}

impl Authorities {
    /// `None` if neither a file nor a directory is given.
    pub(crate) fn load(
        files: &mut Files,
        file: Option<&Path>,
        folder: Option<&Path>,
    ) -> Result<Option<Self>, TlsError> {
        let Some(named) = file.or(folder) else { return Ok(None) };
        let mut paths: Vec<_> = file.map(|file| (file.to_owned(), true)).into_iter().collect();
        paths.extend(folder.map(listed).transpose()?.unwrap_or_default());
        let mut all = Self::default();
        for (path, is_trusted) in paths {
            let sections = match files.sections(&path) {
                Err(_) if !is_trusted && !is_revocation_list(&path) => continue,
                sections => sections?,
            };
            let found = certificates(&sections);
            let found = found.filter_map(|(der, settings)| Authority::new(der, settings, &path));
            if is_trusted { &mut all.trusted } else { &mut all.ignored }.extend(found);
            for list in sections.iter().filter(|section| section.tag() == "X509 CRL") {
                let list = OwnedCertRevocationList::from_der(list.contents());
                let unusable = |error| format!("cannot use the revocation list ({error})");
                all.revocations.push(list.map_err(|error| problem(&path, unusable(error)))?.into());
            }
        }
        all.ignored.retain(|it| {
            let could_be_trusted = |it: Certificate| it.is_authority() || it.is_self_issued();
            could_be_trusted(it.certificate()) && all.trusted.iter().all(|ours| ours.der != it.der)
        });
        match (&all.trusted[..], &all.ignored[..]) {
            ([], []) => Err(problem(named, NO_CERTIFICATE)),
            ([], [first, ..]) => Err(TlsError::Setting(ignoring(first))),
            _ => Ok(Some(all)),
        }
    }

    /// Names the first ignored CA, and the first expired one that has no renewed copy.
    pub(crate) fn warnings(&self, now: UnixTime) -> impl Iterator<Item = String> {
        let is_expired = |it: &&Authority| it.certificate().not_after < now;
        let is_needed = |old: &&Authority| {
            self.trusted.iter().filter(|it| it.anchor == old.anchor).all(|it| is_expired(&it))
        };
        let expired = self.trusted.iter().filter(is_expired).find(is_needed).map(|it| {
            let (file, end) = (it.file.display(), date(it.certificate().not_after.as_secs()));
            format!("{file}: a CA expired on {end}, so its certificates are refused")
        });
        self.ignored.first().map(ignoring).into_iter().chain(expired)
    }
}

fn ignoring(authority: &Authority) -> String {
    format!("{}: tls-ca-cert-dir ignores this file; {HOW_TO_TRUST}", authority.file.display())
}

/// The files of a directory, and whether the certificates in each are trusted.
fn listed(folder: &Path) -> Result<Vec<(PathBuf, bool)>, TlsError> {
    let entries =
        fs::read_dir(folder).map_err(|source| TlsError::Io { path: folder.to_owned(), source })?;
    let mut paths: Vec<_> =
        entries.flatten().map(|it| it.path()).filter(|it| it.is_file()).collect();
    paths.sort();
    let has_hashes = paths.iter().any(|path| is_hashed(path, ""));
    let is_trusted = |path: &Path| match has_hashes {
        true => is_hashed(path, ""),
        false => EXTENSIONS.iter().any(|extension| has_extension(path, extension)),
    };
    Ok(paths.iter().map(|path| (path.clone(), is_trusted(path))).collect())
}

/// Whether the name is like `9d66eef0.0`, with `prefix` after the dot.
fn is_hashed(path: &Path, prefix: &str) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()?.split_once('.'));
    name.is_some_and(|(hash, number)| {
        hash.len() == 8
            && hash.bytes().all(|digit| digit.is_ascii_hexdigit())
            && number.strip_prefix(prefix).is_some_and(|number| number.parse::<u32>().is_ok())
    })
}

fn is_revocation_list(path: &Path) -> bool {
    is_hashed(path, "r") || has_extension(path, "crl")
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|it| it.eq_ignore_ascii_case(extension))
}
