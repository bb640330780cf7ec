//! The directives about TLS and the secret of a cluster, and the keys that follow from them.

use std::env;
use std::path::PathBuf;

use super::directives::Section::Tls;
use super::directives::{Directive as D, number};
use super::housekeeping::{DOC, count};
use super::settings::{SettingError, Settings};
use super::value::{Kind, ValueError};
use crate::tls::{ClientAuth, Identity, Keys, Options, TlsError, UserField};

/// Gives the secret where neither `cluster-secret` nor `cluster-secret-file` does.
const SECRET_VARIABLE: &str = "MAYFLY_CLUSTER_SECRET";

const INT_MAX: i64 = i32::MAX as i64;

const fn text(name: &'static str, doc: &'static str) -> D {
    D::at_run_time(Tls, name, "", Kind::Text, doc)
}

const fn switch(name: &'static str, default: &'static str, doc: &'static str) -> D {
    D::at_run_time(Tls, name, default, Kind::YesNo, doc)
}

pub(super) static LOCKS: &[D] = &[
    D::at_start(
        Tls,
        "tls-port",
        "0",
        number(0, 65535),
        "Client port with TLS; 0 is none. With --port 0 it is the only one",
    ),
    text("tls-cert-file", "Certificate of this node with its chain, in PEM form"),
    text("tls-key-file", "Key of that certificate"),
    text("tls-key-file-pass", "Password of that key"),
    text("tls-client-cert-file", "Another certificate for REPLICAOF and MIGRATE"),
    text("tls-client-key-file", "Key of that certificate"),
    text("tls-client-key-file-pass", "Password of that key"),
    text("tls-ca-cert-file", "Trusted authorities, and their lists of revoked certificates"),
    text("tls-ca-cert-dir", "Folder of such files"),
    D::at_run_time(
        Tls,
        "tls-auth-clients",
        "yes",
        Kind::OneOf(&["yes", "no", "optional"]),
        "Whether clients must show a certificate",
    ),
    D::at_run_time(
        Tls,
        "tls-auth-clients-user",
        "off",
        Kind::OneOf(&["off", "CN", "URI"]),
        "Field of a client's certificate that names its ACL user",
    ),
    text("tls-protocols", "TLSv1.2, TLSv1.3 or both; empty is both"),
    text("tls-ciphersuites", "Cipher suites of TLS 1.3, with colons between them"),
    switch(
        "tls-prefer-server-ciphers",
        "no",
        "Choose a suite by this node's order, not the client's",
    ),
    switch("tls-session-caching", "yes", "Let clients resume sessions"),
    D::at_run_time(
        Tls,
        "tls-session-cache-size",
        "20480",
        number(0, INT_MAX),
        "Sessions kept for that; 0 is the most, 131072",
    ),
    D::at_run_time(
        Tls,
        "tls-auto-reload-interval",
        "0",
        number(0, INT_MAX),
        "Seconds between two readings of these files; 0 leaves it to SIGHUP and CONFIG SET",
    ),
    switch("tls-replication", "no", "Speak TLS to the source of REPLICAOF"),
    switch(
        "tls-verify-names",
        "no",
        "The server of REPLICAOF or MIGRATE must have the dialled name in its certificate",
    ),
    switch(
        "tls-cluster",
        "no",
        "Nodes encrypt all that they send each other, and prove themselves by their certificates",
    )
    .alias("raft.tls-enabled"),
    text("tls-cluster-name", "Host name that the certificate of every node must have"),
    text(
        "cluster-secret",
        "Secret by which nodes prove themselves and encrypt, in place of certificates; also from \
         MAYFLY_CLUSTER_SECRET. Of several, the first is proven and all are accepted",
    ),
    text("cluster-secret-file", "File with such secrets, one a line"),
    D::at_run_time(
        Tls,
        "cluster-auth",
        "required",
        Kind::OneOf(&["required", "optional"]),
        "With optional, a node with tls-cluster or a secret still talks to nodes without",
    ),
    D::unseen("tls-ciphers", "", Kind::Text, DOC)
        .promising("TLS 1.2 always has ECDHE with AES-GCM or ChaCha20-Poly1305 here, and no other"),
    D::unseen("tls-dh-params-file", "", Kind::Text, DOC),
    count("tls-session-cache-timeout", "300", 0, INT_MAX),
];

/// The cache takes its table at once, about 100 bytes for each session.
const CACHED_SESSIONS_MAX: usize = 1 << 17;

impl Settings {
    /// Reads the files that the directives name, and puts their keys in force.
    pub(super) fn load_keys(&self) -> Result<(), TlsError> {
        Keys::load(self.lock_options()).map(|keys| self.locks.replace(keys))
    }

    /// Does so if CONFIG SET names any of these directives, even with the value that it has.
    pub(super) fn change_keys(&self, names: &[&str]) -> Result<(), SettingError> {
        let is_of_locks = |name: &&&str| LOCKS.iter().any(|it| it.name == **name);
        let Some(name) = names.iter().find(is_of_locks) else { return Ok(()) };
        // The address of a node is fixed at its start.
        if self.locks.keys().options.announces_tls != self.announces_tls() {
            return Err(SettingError::Immutable { name: "tls-cluster".to_owned() });
        }
        self.load_keys().map_err(|error| SettingError::Value {
            name: (*name).to_owned(),
            source: ValueError::Tls(error.to_string()),
        })
    }

    /// Whether others know this node by its port for TLS. The rule is that of Redis Cluster.
    pub(super) fn announces_tls(&self) -> bool {
        self.number("tls-port") != 0 && (self.number("port") == 0 || self.boolean("tls-cluster"))
    }

    fn lock_options(&self) -> Options {
        let path =
            |name: &str| Some(self.text(name)).filter(|it| !it.is_empty()).map(PathBuf::from);
        let identity = |prefix: &str| {
            let certificate = path(&format!("{prefix}-cert-file"))?;
            let key = path(&format!("{prefix}-key-file")).unwrap_or_else(|| certificate.clone());
            let password = self.text(&format!("{prefix}-key-file-pass")).to_owned();
            Some(Identity { certificate, key, password })
        };
        let secret_file = path("cluster-secret-file");
        Options {
            port: super::narrow(self, "tls-port"),
            announces_tls: self.announces_tls(),
            identity: identity("tls"),
            client_identity: identity("tls-client"),
            authority_file: path("tls-ca-cert-file"),
            authority_folder: path("tls-ca-cert-dir"),
            client_auth: match self.text("tls-auth-clients") {
                "no" => ClientAuth::No,
                "optional" => ClientAuth::Optional,
                _ => ClientAuth::Yes,
            },
            user_field: match self.text("tls-auth-clients-user") {
                "CN" => Some(UserField::CommonName),
                "URI" => Some(UserField::Uri),
                _ => None,
            },
            protocols: self.text("tls-protocols").to_owned(),
            suites: self.text("tls-ciphersuites").to_owned(),
            prefers_own_suites: self.boolean("tls-prefer-server-ciphers"),
            cached_sessions: match super::narrow(self, "tls-session-cache-size") {
                _ if !self.boolean("tls-session-caching") => 0,
                0 => CACHED_SESSIONS_MAX,
                count => CACHED_SESSIONS_MAX.min(count),
            },
            cluster: self.boolean("tls-cluster"),
            cluster_name: self.text("tls-cluster-name").to_owned(),
            replication: self.boolean("tls-replication"),
            verifies_names: self.boolean("tls-verify-names"),
            secret: match (self.text("cluster-secret"), &secret_file) {
                ("", None) => {
                    env::var_os(SECRET_VARIABLE).unwrap_or_default().to_string_lossy().into()
                }
                (secret, _) => secret.to_owned(),
            },
            secret_file,
            proof_is_optional: self.text("cluster-auth") == "optional",
        }
    }
}
