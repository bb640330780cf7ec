//! A node's current certificates and secrets, and reloading them at runtime.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::server::{NoServerSessionStorage, ServerSessionMemoryCache};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

use super::authorities::Authorities;
use super::dial::{Dialler, server_name};
use super::expiry::Expiry;
use super::files::{Files, Identity, problem};
use super::flaw::Flaw;
use super::session::{Gate, Session};
use super::trust::Trust;
use super::verify::{Name, Verifier};
use super::x509::{Certificate, Purpose, UserField, date};
use super::{NODE_PROTOCOL, TlsError, secret};

/// The TLS and cluster secret settings. The `config` module defines and documents them.
#[derive(Clone, Default)]
pub struct Options {
    /// The TLS port, or 0 if there is none.
    pub port: u16,
    /// Whether the node announces the TLS port to others.
    pub announces_tls: bool,
    pub identity: Option<Identity>,
    pub client_identity: Option<Identity>,
    pub authority_file: Option<PathBuf>,
    pub authority_folder: Option<PathBuf>,
    pub client_auth: ClientAuth,
    pub user_field: Option<UserField>,
    pub protocols: String,
    pub suites: String,
    pub prefers_own_suites: bool,
    pub cached_sessions: usize,
    pub cluster: bool,
    pub cluster_name: String,
    pub replication: bool,
    pub verifies_names: bool,
    pub secret: String,
    pub secret_file: Option<PathBuf>,
    /// Whether unauthenticated peers are accepted too.
    pub proof_is_optional: bool,
}

/// Whether clients must present a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    #[default]
    Yes,
    Optional,
    No,
}

/// The kinds of port that a node listens on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Plain,
    Tls,
    Cluster,
}

/// The options together with the contents of their files. A connection keeps the keys it started
/// with.
#[derive(Default)]
pub struct Keys {
    pub options: Options,
    /// When the node's certificate expires, in Unix seconds.
    pub(crate) expires_at: Option<u64>,
    /// The first expiry among the node's certificates and the CAs that it depends on.
    pub(crate) expiry: Option<Expiry>,
    /// Problems with the files that do not prevent their use, for the log.
    pub warnings: Vec<String>,
    clients: Option<Arc<ServerConfig>>,
    client_verifier: Option<Arc<Verifier>>,
    nodes: Option<PeerAuth>,
    /// For connecting to other servers as an ordinary client.
    outward: Option<Dialler>,
    digest: Vec<u8>,
}

/// The client and server configurations for peer authentication.
struct PeerAuth {
    verifier: Arc<Verifier>,
    accepting: Arc<ServerConfig>,
    dialling: Dialler,
}

impl Keys {
    /// Loads and validates the files that the options refer to.
    pub fn load(options: Options) -> Result<Self, TlsError> {
        let mut files = Files::new();
        let mut keys = Self { options, ..Self::default() };
        let choice = Choice::of(&keys.options)?;
        if keys.options.port != 0 || keys.options.cluster || keys.options.replication {
            keys.load_certificates(&mut files, &choice)?;
        }
        let secret = match (&keys.options.secret_file, keys.options.secret.as_str()) {
            (None, "") => None,
            (None, secret) => Some(secret::derive(secret)?),
            (Some(path), "") => {
                Some(secret::derive(&files.secrets(path)?).map_err(|error| problem(path, error))?)
            }
            _ => return Err(setting("set either cluster-secret or cluster-secret-file, not both")),
        };
        if let Some((identity, verifier)) = secret {
            keys.nodes = Some(choice.proof(identity, verifier)?);
        }
        keys.digest = files.digest();
        Ok(keys)
    }

    fn load_certificates(&mut self, files: &mut Files, choice: &Choice) -> Result<(), TlsError> {
        let options = &self.options;
        let mut load = |it: &Option<Identity>| it.as_ref().map(|it| files.identity(it)).transpose();
        let (own, as_client) = (load(&options.identity)?, load(&options.client_identity)?);
        let (file, folder) = (&options.authority_file, &options.authority_folder);
        let trust = Authorities::load(files, file.as_deref(), folder.as_deref())?.map(Trust::new);
        self.examine(own.as_deref(), as_client.as_deref(), trust.as_deref())?;
        let options = &self.options;
        let needed_own = || own.clone().ok_or_else(|| setting(NO_IDENTITY));
        let needed_trust = || trust.clone().ok_or_else(|| setting(NO_AUTHORITY));
        if options.port != 0 {
            let own = needed_own()?;
            let is_mandatory = options.client_auth == ClientAuth::Yes;
            let verifier = match options.client_auth {
                ClientAuth::No => None,
                _ => Some(Arc::new(Verifier::Client { trust: needed_trust()?, is_mandatory })),
            };
            let mut config = choice.server(own, verifier.clone())?;
            config.ignore_client_order = options.prefers_own_suites;
            if options.cached_sessions > 0 {
                config.session_storage = ServerSessionMemoryCache::new(options.cached_sessions);
                config.send_tls13_tickets = 1;
            }
            (self.clients, self.client_verifier) = (Some(Arc::new(config)), verifier);
        }
        if options.cluster {
            let name = match options.cluster_name.as_str() {
                "" => Name::Any,
                name => Name::This(server_name(name)?),
            };
            let own = needed_own()?;
            self.nodes =
                Some(choice.proof(own, Verifier::Server { trust: needed_trust()?, name })?);
        }
        if options.replication || trust.is_some() {
            let name = if options.verifies_names { Name::Dialled } else { Name::Any };
            let verifier = Verifier::Server { trust: needed_trust()?, name };
            self.outward = Some(choice.dialler(Arc::new(verifier), as_client.or(own))?);
        }
        Ok(())
    }

    /// Finds the first expiry, and checks the node's certificate as others would. A node that could
    /// never rejoin its cluster thus fails at once, which stops a rolling restart.
    fn examine(
        &mut self,
        own: Option<&CertifiedKey>,
        as_client: Option<&CertifiedKey>,
        trust: Option<&Trust>,
    ) -> Result<(), TlsError> {
        let (options, now) = (&self.options, UnixTime::now());
        let authorities = trust.map(|trust| &trust.authorities);
        let [own, as_client] = [(own, &options.identity), (as_client, &options.client_identity)]
            .map(|(key, files)| Some((&key?.cert, &files.as_ref()?.certificate)));
        let chains = own.into_iter().chain(as_client);
        let chains = chains.filter_map(|(chain, file)| Expiry::of_chain(chain, file, authorities));
        self.expiry =
            chains.chain(authorities.and_then(Expiry::of_authorities)).min_by_key(|it| it.at);
        self.warnings.extend(authorities.into_iter().flat_map(|it| it.warnings(now)));
        let Some((chain, file)) = own else { return Ok(()) };
        self.expires_at = Some(check_dates(&chain[0], file, now)?);
        let has_secret = !options.secret.is_empty() || options.secret_file.is_some();
        let is_vital = options.cluster && !has_secret && !options.proof_is_optional;
        let trust = trust.filter(|_| options.port != 0 || options.cluster);
        match trust.map(|trust| trust.check(&chain[0], &chain[1..], Purpose::Server, now)) {
            // The others may trust a CA that this node does not.
            None | Some(Ok(()) | Err(Flaw::Chain(_))) => {}
            Some(Err(flaw)) => {
                let problem = problem(file, format!("others would refuse this node: {flaw}"));
                if is_vital || matches!(flaw, Flaw::AuthorityIgnored(_)) {
                    return Err(problem);
                }
                self.warnings.push(problem.to_string());
            }
        }
        Ok(())
    }

    pub fn gate(&self, port: Port) -> Gate {
        Gate {
            port,
            takes_plain: port == Port::Plain || port == Port::Cluster && !self.demands_proof(),
            clients: self.clients.clone().filter(|_| port == Port::Tls),
            client_verifier: self.client_verifier.clone(),
            nodes: self.nodes.as_ref().map(|proof| proof.accepting.clone()),
        }
    }

    /// Whether this node accepts only authenticated peers.
    pub(crate) fn demands_proof(&self) -> bool {
        self.nodes.is_some() && !self.options.proof_is_optional
    }

    /// Whether peers authenticate with a certificate that an application could have too.
    pub(crate) fn has_unmarked_certificate(&self) -> bool {
        let verifier = self.nodes.as_ref().map(|proof| &*proof.verifier);
        matches!(verifier, Some(Verifier::Server { name: Name::Any, .. }))
    }

    /// Whether the other nodes require a proof that also replaces this node's password.
    pub(crate) fn replaces_password(&self) -> bool {
        self.demands_proof() && !self.has_unmarked_certificate()
    }

    /// Whether the remote side has a proof that only nodes have. The handshake alone does not show
    /// that, because it may have used earlier keys.
    pub(crate) fn identifies_node(&self, session: &Session) -> bool {
        session.is_node()
            && !self.has_unmarked_certificate()
            && self.nodes.as_ref().is_some_and(|proof| session.passes(&proof.verifier))
    }

    /// The peer authentication method, for INFO.
    pub(crate) fn proof_name(&self) -> &'static str {
        match self.nodes.as_ref().map(|proof| &*proof.verifier) {
            None => "none",
            Some(Verifier::Secret(_)) => "secret",
            Some(_) => "certificate",
        }
    }

    /// Whether a link that was opened with earlier keys may stay open. `session` is `None` for a
    /// plaintext link.
    pub(crate) fn keeps_link(&self, session: Option<&Session>) -> bool {
        let both = session.zip(self.nodes.as_ref());
        !self.demands_proof() || both.is_some_and(|(it, proof)| it.passes(&proof.verifier))
    }

    /// For connecting to any port of another node with mutual authentication.
    pub fn for_nodes(&self) -> Option<&Dialler> {
        self.nodes.as_ref().map(|proof| &proof.dialling)
    }

    /// For connecting to another node's announced port without peer authentication. That port is
    /// assumed to use TLS if this node's does.
    pub(crate) fn for_unproven(&self) -> Result<Option<&Dialler>, TlsError> {
        let none = || {
            setting(
                "this node needs tls-ca-cert-file or a cluster-secret to connect to other nodes",
            )
        };
        self.options.announces_tls.then(|| self.outward.as_ref().ok_or_else(none)).transpose()
    }

    /// For connecting to the source of REPLICAOF.
    pub(crate) fn for_replication(&self) -> Option<&Dialler> {
        self.outward.as_ref().filter(|_| self.options.replication)
    }

    /// For connecting to the target of MIGRATE. As in Redis, this follows `tls-cluster`.
    pub(crate) fn for_migration(&self) -> Option<&Dialler> {
        self.outward.as_ref().filter(|_| self.options.cluster)
    }
}

const NO_IDENTITY: &str = "tls-port and tls-cluster need tls-cert-file and tls-key-file";

const NO_AUTHORITY: &str = "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when \
                            tls-cluster, tls-replication or tls-auth-clients are enabled";

/// Returns when the node's certificate expires, if it is valid now.
fn check_dates(own: &[u8], file: &Path, now: UnixTime) -> Result<u64, TlsError> {
    let own = Certificate::parse(own).map_err(rustls::Error::from)?;
    let (start, end) = (own.not_before.as_secs(), own.not_after.as_secs());
    let text = match now.as_secs() {
        now if now > end => format!(
            "the certificate has expired (on {}); renew it, with `mayfly certificates --renew` or \
             your own CA",
            date(end)
        ),
        now if now < start => {
            format!("the certificate is not valid until {}; check the clock", date(start))
        }
        _ => return Ok(end),
    };
    Err(problem(file, text))
}

fn setting(text: &str) -> TlsError {
    TlsError::Setting(text.to_owned())
}

/// The versions and cipher suites that may be used.
struct Choice {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
}

impl Choice {
    fn of(options: &Options) -> Result<Self, TlsError> {
        let wrong = || setting("tls-protocols must name TLSv1.2, TLSv1.3 or both");
        let mut versions = Vec::new();
        for name in options.protocols.to_ascii_lowercase().split_whitespace() {
            match name {
                "tlsv1.2" => versions.push(&TLS12),
                "tlsv1.3" => versions.push(&TLS13),
                // A Redis configuration may list these too. They are accepted but never negotiated.
                "tlsv1" | "tlsv1.1" => {}
                _ => return Err(wrong()),
            }
        }
        match (options.protocols.trim(), &versions[..]) {
            ("", _) => versions = vec![&TLS13, &TLS12],
            (_, []) => return Err(wrong()),
            _ => {}
        }
        let mut provider = super::provider();
        if !options.suites.is_empty() {
            provider.cipher_suites = suites(&options.suites, &provider.cipher_suites)?;
        }
        Ok(Self { provider: Arc::new(provider), versions })
    }

    fn server(
        &self,
        identity: Arc<CertifiedKey>,
        verifier: Option<Arc<Verifier>>,
    ) -> Result<ServerConfig, TlsError> {
        let builder = ServerConfig::builder_with_provider(self.provider.clone());
        let builder = builder.with_protocol_versions(&self.versions)?;
        let builder = match verifier {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    fn dialler(
        &self,
        verifier: Arc<Verifier>,
        identity: Option<Arc<CertifiedKey>>,
    ) -> Result<Dialler, TlsError> {
        let builder = ClientConfig::builder_with_provider(self.provider.clone());
        Ok(Dialler::new(builder.with_protocol_versions(&self.versions)?, verifier, identity))
    }

    /// Peers always use TLS 1.3, so that changing `tls-protocols` cannot partition a cluster.
    fn proof(&self, identity: Arc<CertifiedKey>, verifier: Verifier) -> Result<PeerAuth, TlsError> {
        let choice = Self { provider: self.provider.clone(), versions: vec![&TLS13] };
        let verifier = Arc::new(verifier);
        let mut accepting = choice.server(identity.clone(), Some(verifier.clone()))?;
        accepting.alpn_protocols = vec![NODE_PROTOCOL.to_vec()];
        let dialling = choice.dialler(verifier.clone(), Some(identity))?.of_node();
        Ok(PeerAuth { verifier, accepting: Arc::new(accepting), dialling })
    }
}

/// The listed TLS 1.3 suites in the given order, plus all TLS 1.2 suites. As in OpenSSL, unknown
/// names are skipped as long as one name is known.
fn suites(
    names: &str,
    all: &[SupportedCipherSuite],
) -> Result<Vec<SupportedCipherSuite>, TlsError> {
    let (newer, older): (Vec<_>, Vec<_>) = all.iter().partition(|suite| suite.tls13().is_some());
    let name =
        |suite: &SupportedCipherSuite| format!("{:?}", suite.suite()).replace("TLS13", "TLS");
    let find = |wanted: &str| newer.iter().find(|suite| name(suite) == wanted.trim()).copied();
    let named: Vec<_> = names.split(':').filter_map(find).collect();
    if named.is_empty() {
        let known: Vec<_> = newer.iter().map(name).collect();
        return Err(setting(&format!("tls-ciphersuites must name one of {}", known.join(":"))));
    }
    Ok([named, older].concat())
}

/// The current keys, shared by all of a node's threads. Clones refer to the same keys.
#[derive(Clone, Default)]
pub(crate) struct SharedKeys(Arc<Mutex<Arc<Keys>>>);

impl SharedKeys {
    pub(crate) fn keys(&self) -> Arc<Keys> {
        self.lock().clone()
    }

    pub(crate) fn replace(&self, keys: Keys) {
        *self.lock() = Arc::new(keys);
    }

    /// Reloads the files and returns whether they changed. On error, the old keys stay in use.
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        let former = self.keys();
        let loaded = Keys::load(former.options.clone())?;
        let mut keys = self.lock();
        // CONFIG SET may have installed newer options in the meantime.
        let is_new = Arc::ptr_eq(&keys, &former) && loaded.digest != former.digest;
        if is_new {
            *keys = Arc::new(loaded);
        }
        Ok(is_new)
    }

    fn lock(&self) -> MutexGuard<'_, Arc<Keys>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for SharedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Locks")
    }
}

/// A process has only one instance, so it is ignored when comparing the values that contain it.
impl PartialEq for SharedKeys {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for SharedKeys {}
