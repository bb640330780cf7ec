//! `mayfly certificates`: generates a CA and certificates for tests and small installations.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::pki_types::UnixTime;

use super::TlsError;
use super::dial::server_name;
use super::files::problem;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The node certificate always includes these names.
const OWN_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Describes the certificates to generate.
#[derive(Clone, Debug)]
pub struct Order {
    pub folder: PathBuf,
    /// Additional hostnames and addresses for the node certificate.
    pub hosts: Vec<String>,
    /// The common name of the client's certificate.
    pub user: String,
    pub days: u16,
}

/// Writes `ca`, `node` and `client`, each as `.crt` and `.key`. No file is overwritten.
pub fn write(order: &Order) -> Result<(), TlsError> {
    for host in &order.hosts {
        server_name(host.strip_prefix("*.").unwrap_or(host))?;
    }
    let key = new_key()?;
    // Give each CA a unique name, because clients distinguish CAs by name during a rotation.
    let name = format!("Mayfly authority {:08x}", crc32fast::hash(key.public_key_raw()));
    let mut authority = described(&name, Vec::new(), order.days)?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyCertSign, CrlSign];
    let mut made = vec![("ca", authority.self_signed(&key)?.pem(), key.serialize_pem())];
    let issuer = Issuer::new(authority, key);
    let hosts = OWN_HOSTS.map(str::to_owned).into_iter().chain(order.hosts.clone()).collect();
    for (file, name, hosts, purposes) in [
        ("node", "Mayfly node", hosts, vec![ServerAuth, ClientAuth]),
        ("client", &order.user, Vec::new(), vec![ClientAuth]),
    ] {
        let (mut certificate, key) = (described(name, hosts, order.days)?, new_key()?);
        certificate.extended_key_usages = purposes;
        made.push((file, certificate.signed_by(&key, &issuer)?.pem(), key.serialize_pem()));
    }
    let path = |file: &str, kind| order.folder.join(file).with_extension(kind);
    let files = made.iter().flat_map(|(file, certificate, key)| {
        [(path(file, "crt"), certificate, 0o644), (path(file, "key"), key, 0o600)]
    });
    if let Some((path, ..)) = files.clone().find(|(path, ..)| path.exists()) {
        return Err(problem(&path, "the file already exists; choose another directory with --out"));
    }
    let failed = |path: &Path, source| TlsError::Io { path: path.to_owned(), source };
    fs::create_dir_all(&order.folder).map_err(|error| failed(&order.folder, error))?;
    for (path, text, mode) in files {
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes()))
            .map_err(|error| failed(&path, error))?;
    }
    Ok(())
}

/// A handshake takes several times as long with the library's default curve, P-384.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn described(name: &str, hosts: Vec<String>, days: u16) -> Result<CertificateParams, TlsError> {
    let mut certificate = CertificateParams::new(hosts)?;
    certificate.distinguished_name.push(DnType::CommonName, name);
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(UnixTime::now().as_secs());
    // Backdate the certificate in case other machines' clocks are slow.
    certificate.not_before = now - DAY;
    certificate.not_after = now + DAY * u32::from(days);
    certificate.is_ca = IsCa::ExplicitNoCa;
    certificate.key_usages = vec![DigitalSignature];
    certificate.use_authority_key_identifier_extension = true;
    Ok(certificate)
}
