//! `mayfly certificates`: generates a CA and certificates for tests and small installations, and
//! later renews and adds certificates with that CA.
//!
//! A renewed certificate keeps its key, so a renewal is one rename, and a node that reloads at any
//! moment finds a matching pair.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyIdMethod, KeyPair, PublicKeyData,
};
use rustls::pki_types::UnixTime;

use super::TlsError;
use super::dial::server_name;
use super::files::{Files, Identity, problem};
use super::x509::{Certificate, date};

/// In seconds.
const DAY: u64 = 24 * 60 * 60;

/// How much longer a new CA is valid than its first certificates.
const AUTHORITY_EXTRA_DAYS: u64 = 3650;

/// The start of the common name of every CA that this command has ever generated.
const AUTHORITY_NAME: &str = "Mayfly authority";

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

/// The command line.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) order: Order,
    /// Whether `order.user` was given, and is not just the default.
    pub(crate) names_user: bool,
    /// Whether to reissue all certificates in the directory.
    pub(crate) renews: bool,
}

/// Generates a CA, or issues certificates with the one in the directory. Returns what to print.
pub(crate) fn run(request: &Request) -> Result<String, TlsError> {
    let Request { order, names_user, renews } = request;
    let folder = Folder(&order.folder);
    let is_change = *names_user || !order.hosts.is_empty();
    if !(*renews || is_change && folder.path("ca.crt").exists()) {
        write(order)?;
        return Ok(format!(
            "wrote the ca, node and client .crt and .key files to {}",
            folder.0.display()
        ));
    }
    check_hosts(order)?;
    let authority = Authority::load(folder)?;
    let mut leaves = Vec::new();
    if !order.hosts.is_empty() || *renews && folder.path("node.crt").exists() {
        let mut hosts = folder.read("node.crt", |it| it.hosts())?.unwrap_or_default();
        hosts.extend_from_slice(&order.hosts);
        leaves.push(Leaf::node(&hosts));
    }
    let clients = folder.clients()?;
    if *names_user && clients.iter().all(|it| it.name != order.user) {
        leaves.push(folder.new_client(&order.user)?);
    }
    leaves.extend(clients.into_iter().filter(|it| *renews || *names_user && it.name == order.user));
    let note = authority.offer_extension(folder, order.days)?;
    if authority.end <= now() {
        return Err(TlsError::Setting(note.unwrap_or_default()));
    }
    if leaves.is_empty() {
        return Err(problem(folder.0, "no certificate to renew; add one with --host or --user"));
    }
    let mut lines = Vec::new();
    for leaf in &leaves {
        lines.push(authority.issue(folder, leaf, order.days)?);
    }
    lines.push("Install the files, then send SIGHUP to each node.".to_owned());
    lines.extend(note);
    Ok(lines.join("\n"))
}

/// Writes `ca`, `node` and `client`, each as `.crt` and `.key`. No file is overwritten.
pub fn write(order: &Order) -> Result<(), TlsError> {
    check_hosts(order)?;
    let folder = Folder(&order.folder);
    let files = ["ca.crt", "ca.key", "node.crt", "node.key", "client.crt", "client.key"];
    if let Some(path) = files.map(|file| folder.path(file)).iter().find(|path| path.exists()) {
        let advice = "the file already exists; use --renew, --host or --user to issue \
                      certificates with an existing CA, or choose another directory with --out";
        return Err(problem(path, advice));
    }
    fs::create_dir_all(folder.0).map_err(failed(folder.0))?;
    let key = new_key()?;
    // Give each CA a unique name, because clients distinguish CAs by name during a rotation.
    let name = format!("{AUTHORITY_NAME} {:08x}", libdeflater::crc32(key.public_key_raw()));
    let end = authority_end(order.days);
    let authority = Authority { name, identifier: KeyIdMethod::Sha256, key, end };
    let certificate = authority.described(end)?.self_signed(&authority.key)?.pem();
    for (file, text, mode) in
        [("ca.key", authority.key.serialize_pem(), 0o600), ("ca.crt", certificate, 0o644)]
    {
        let path = folder.path(file);
        create(&path, &text, mode).map_err(failed(&path))?;
    }
    for leaf in [Leaf::node(&order.hosts), Leaf::client("client", &order.user)] {
        authority.issue(folder, &leaf, order.days)?;
    }
    Ok(())
}

fn check_hosts(order: &Order) -> Result<(), TlsError> {
    let check = |host: &String| server_name(host.strip_prefix("*.").unwrap_or(host)).map(drop);
    order.hosts.iter().try_for_each(check)
}

/// A certificate to issue.
struct Leaf {
    /// The file name without `.crt` or `.key`.
    stem: String,
    name: String,
    /// Empty for a client.
    hosts: Vec<String>,
}

impl Leaf {
    fn node(hosts: &[String]) -> Self {
        let mut seen = BTreeSet::new();
        let hosts = OWN_HOSTS.into_iter().chain(hosts.iter().map(String::as_str));
        let hosts = hosts.filter(|host| seen.insert(*host)).map(str::to_owned).collect();
        Self { stem: "node".to_owned(), name: "Mayfly node".to_owned(), hosts }
    }

    fn client(stem: &str, user: &str) -> Self {
        Self { stem: stem.to_owned(), name: user.to_owned(), hosts: Vec::new() }
    }
}

struct Authority {
    name: String,
    identifier: KeyIdMethod,
    key: KeyPair,
    /// When it expires, in Unix seconds.
    end: u64,
}

impl Authority {
    fn load(folder: Folder<'_>) -> Result<Self, TlsError> {
        let missing =
            |file| problem(&folder.path(file), "not found; the CA is needed to issue certificates");
        let found = folder.read("ca.crt", |it| {
            let identifier = it.key_identifier().map(<[u8]>::to_vec);
            (common_name(it), identifier, it.public_key.to_vec(), it.not_after.as_secs())
        })?;
        let (name, identifier, public_key, end) = found.ok_or_else(|| missing("ca.crt"))?;
        let Some(identifier) = identifier.filter(|_| name.starts_with(AUTHORITY_NAME)) else {
            let advice =
                "this CA is not from `mayfly certificates`; use the tool that generated it";
            return Err(problem(&folder.path("ca.crt"), advice));
        };
        let key = folder.key("ca.key")?.ok_or_else(|| missing("ca.key"))?;
        if key.subject_public_key_info() != public_key {
            return Err(problem(&folder.path("ca.key"), "the key does not match ca.crt"));
        }
        Ok(Self { name, identifier: KeyIdMethod::PreSpecified(identifier), key, end })
    }

    fn described(&self, end: u64) -> Result<CertificateParams, TlsError> {
        let mut certificate = described(&self.name, Vec::new(), end)?;
        certificate.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        certificate.key_usages = vec![KeyCertSign, CrlSign];
        certificate.key_identifier_method = self.identifier.clone();
        Ok(certificate)
    }

    /// Writes a certificate that expires before the CA, and a key if it has none. Returns a line to
    /// print.
    fn issue(&self, folder: Folder<'_>, leaf: &Leaf, days: u16) -> Result<String, TlsError> {
        let end = (now() + DAY * u64::from(days)).min(self.end - 1);
        let mut certificate = described(&leaf.name, leaf.hosts.clone(), end)?;
        certificate.extended_key_usages =
            if leaf.hosts.is_empty() { vec![ClientAuth] } else { vec![ServerAuth, ClientAuth] };
        let [file, key_file] = ["crt", "key"].map(|kind| format!("{}.{kind}", leaf.stem));
        let mut written = folder.path(&file).display().to_string();
        let key = match folder.key(&key_file)? {
            Some(key) => key,
            None => {
                let key = new_key()?;
                folder.replace(&key_file, &key.serialize_pem(), 0o600)?;
                written += &format!(" and {key_file}");
                key
            }
        };
        let issuer = Issuer::new(self.described(self.end)?, &self.key);
        folder.replace(&file, &certificate.signed_by(&key, &issuer)?.pem(), 0o644)?;
        Ok(format!("wrote {written}, valid until {}", date(end)))
    }

    /// If the CA expires within `days`, writes a copy that lasts longer and returns instructions.
    /// The copy has the same name and key, so it verifies both old and new certificates.
    fn offer_extension(&self, folder: Folder<'_>, days: u16) -> Result<Option<String>, TlsError> {
        if self.end > now() + DAY * u64::from(days) {
            return Ok(None);
        }
        let extended = self.described(authority_end(days))?.self_signed(&self.key)?;
        folder.replace("ca-extended.crt", &extended.pem(), 0o644)?;
        Ok(Some(format!(
            "{} is valid only until {}, and no certificate can outlive it. {} is the same CA with \
             a longer life: copy it over ca.crt here and on every node and client, then run this \
             command again.",
            folder.path("ca.crt").display(),
            date(self.end),
            folder.path("ca-extended.crt").display(),
        )))
    }
}

#[derive(Clone, Copy)]
struct Folder<'a>(&'a Path);

impl Folder<'_> {
    fn path(self, file: &str) -> PathBuf {
        self.0.join(file)
    }

    /// Reads something from a certificate. `None` if the file does not exist.
    fn read<T>(
        self,
        file: &str,
        pick: impl FnOnce(&Certificate<'_>) -> T,
    ) -> Result<Option<T>, TlsError> {
        let path = self.path(file);
        let Some(chain) = path.exists().then(|| Files::new().chain(&path)).transpose()? else {
            return Ok(None);
        };
        Ok(Some(pick(&Certificate::parse(&chain[0]).map_err(rustls::Error::from)?)))
    }

    fn key(self, file: &str) -> Result<Option<KeyPair>, TlsError> {
        let identity = Identity { key: self.path(file), ..Identity::default() };
        let read = || {
            let key = Files::new().key(&identity)?;
            KeyPair::try_from(&key).map_err(|error| problem(&identity.key, error))
        };
        identity.key.exists().then(read).transpose()
    }

    /// `client.crt` and every `client-*.crt`.
    fn clients(self) -> Result<Vec<Leaf>, TlsError> {
        let entries = fs::read_dir(self.0).map_err(failed(self.0))?.flatten();
        let files: BTreeSet<_> =
            entries.filter_map(|it| it.file_name().into_string().ok()).collect();
        let mut clients = Vec::new();
        for file in &files {
            if let Some(stem) = file.strip_suffix(".crt")
                && (stem == "client" || stem.starts_with("client-"))
            {
                clients.extend(self.read(file, |it| Leaf::client(stem, &common_name(it)))?);
            }
        }
        Ok(clients)
    }

    fn new_client(self, user: &str) -> Result<Leaf, TlsError> {
        let stem = format!("client-{}", user.replace('/', "_"));
        let path = self.path(&format!("{stem}.crt"));
        match path.exists() {
            true => Err(problem(&path, "the file already exists, and is for another user")),
            false => Ok(Leaf::client(&stem, user)),
        }
    }

    /// Writes a file atomically. A file that exists keeps its owner and mode, which the node may
    /// need in order to read it.
    fn replace(self, file: &str, text: &str, mode: u32) -> Result<(), TlsError> {
        let path = fs::canonicalize(self.path(file)).unwrap_or_else(|_| self.path(file));
        let temporary = path.with_file_name(format!(".{file}.{}.tmp", std::process::id()));
        let write = || {
            let new = create(&temporary, text, mode)?;
            if let Ok(old) = fs::metadata(&path) {
                new.set_permissions(old.permissions())?;
                // Only root may give a file away, and for anyone else there is no better choice.
                let _ = fchown(&new, Some(old.uid()), Some(old.gid()));
            }
            fs::rename(&temporary, &path)
        };
        write().inspect_err(|_| drop(fs::remove_file(&temporary))).map_err(failed(&path))
    }
}

/// Fails if the file exists.
fn create(path: &Path, text: &str, mode: u32) -> io::Result<fs::File> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    Ok(file)
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> TlsError {
    move |source| TlsError::Io { path: path.to_owned(), source }
}

fn common_name(certificate: &Certificate<'_>) -> String {
    String::from_utf8_lossy(certificate.common_name().unwrap_or_default()).into_owned()
}

fn now() -> u64 {
    UnixTime::now().as_secs()
}

fn authority_end(days: u16) -> u64 {
    now() + DAY * (u64::from(days) + AUTHORITY_EXTRA_DAYS)
}

/// A handshake takes several times as long with the library's default curve, P-384.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn described(name: &str, hosts: Vec<String>, end: u64) -> Result<CertificateParams, TlsError> {
    let mut certificate = CertificateParams::new(hosts)?;
    certificate.distinguished_name.push(DnType::CommonName, name);
    let time = |seconds| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    // Backdate the certificate in case other machines' clocks are slow.
    certificate.not_before = time(now().saturating_sub(DAY));
    certificate.not_after = time(end);
    // The default is derived from the key, which a renewal keeps.
    let mut serial = [0; 16];
    aws_lc_rs::rand::fill(&mut serial).map_err(|_| rcgen::Error::RingUnspecified)?;
    certificate.serial_number = Some(rcgen::SerialNumber::from_slice(&serial));
    certificate.is_ca = IsCa::ExplicitNoCa;
    certificate.key_usages = vec![DigitalSignature];
    certificate.use_authority_key_identifier_extension = true;
    Ok(certificate)
}
