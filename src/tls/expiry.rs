//! Finds the first of a node's certificates to expire.

use std::path::{Path, PathBuf};

use rustls::pki_types::CertificateDer;

use super::algorithms::has_signed;
use super::authorities::Authorities;
use super::x509::{Certificate, date};

/// The bounds of the warning period, in seconds.
const NOTICE_MIN: u64 = 10 * 60;
const NOTICE_MAX: u64 = 14 * 24 * 60 * 60;

/// When a certificate that the node depends on expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expiry {
    /// In Unix seconds.
    pub(crate) at: u64,
    /// When to start warning, in Unix seconds: two weeks ahead, or for the last fifth of a short
    /// lifetime, by when automatic renewal is overdue.
    pub(crate) warn_at: u64,
    /// The file that holds the certificate.
    pub(crate) file: PathBuf,
}

impl Expiry {
    fn of(certificate: &Certificate<'_>, file: &Path) -> Self {
        let at = certificate.not_after.as_secs();
        let lifetime = at.saturating_sub(certificate.not_before.as_secs());
        let warn_at = at.saturating_sub((lifetime / 5).clamp(NOTICE_MIN, NOTICE_MAX));
        Self { at, warn_at, file: file.to_owned() }
    }

    /// Negative once it has expired. `now` is in Unix seconds.
    pub(crate) fn seconds_left(&self, now: u64) -> i64 {
        self.at.cast_signed() - now.cast_signed()
    }

    /// The line for the log at this Unix time, once it is time to warn.
    pub(crate) fn warning(&self, now: u64) -> Option<String> {
        let (file, end) = (self.file.display(), date(self.at));
        let verb = if now > self.at { "expired" } else { "expires" };
        (now >= self.warn_at).then(|| {
            format!(
                "{file}: a certificate {verb} on {end}, after which new TLS connections fail; \
                 renew it, with `mayfly certificates --renew` or your own CA, then send SIGHUP"
            )
        })
    }

    /// The first expiry on the path from a certificate, through its chain, to its CA.
    pub(super) fn of_chain(
        chain: &[CertificateDer<'_>],
        file: &Path,
        authorities: Option<&Authorities>,
    ) -> Option<Self> {
        let trusted = authorities.map_or(Vec::new(), parsed);
        let sent = chain.iter().filter_map(|it| Some((Certificate::parse(it).ok()?, file)));
        let sent: Vec<_> = sent.collect();
        let mut path = vec![sent.first()?];
        while let Some((last, _)) = path.last() {
            // Verifiers prefer a trusted CA to one in the chain, and any copy that is still valid.
            let issuer = [&trusted, &sent].into_iter().find_map(|all| {
                let issuers = all.iter().filter(|(it, _)| has_signed(it, last));
                issuers.max_by_key(|(it, _)| it.not_after)
            });
            let is_new = |new: &Certificate| path.iter().all(|(it, _)| it.signed != new.signed);
            let Some(issuer) = issuer.filter(|(it, _)| is_new(it)) else { break };
            path.push(issuer);
        }
        path.into_iter().map(|(it, file)| Self::of(it, file)).min_by_key(|it| it.at)
    }

    /// When the last trusted CA expires. Others may be left over from a rotation.
    pub(super) fn of_authorities(authorities: &Authorities) -> Option<Self> {
        parsed(authorities).iter().map(|(it, file)| Self::of(it, file)).max_by_key(|it| it.at)
    }
}

fn parsed(authorities: &Authorities) -> Vec<(Certificate<'_>, &Path)> {
    authorities.trusted.iter().map(|it| (it.certificate(), it.file.as_path())).collect()
}
