//! The directives for TLS and the cluster secret, and loading the keys that they name.

use std::env;
use std::path::PathBuf;

use super::directives::Section::Tls;
use super::directives::{Directive as D, number, seconds};
use super::housekeeping::DOC;
use super::settings::{SettingError, Settings};
use super::value::{Kind, ValueError};
use crate::tls::{ClientAuth, Identity, Keys, Options, TlsError, UserField};

/// Supplies the secret if neither `cluster-secret` nor `cluster-secret-file` is set.
const SECRET_VARIABLE: &str = "MAYFLY_CLUSTER_SECRET";

const INT_MAX: i64 = i32::MAX as i64;

const fn text(name: &'static str, doc: &'static str) -> D {
    D::at_run_time(Tls, name, "", Kind::Text, doc)
}

const fn switch(name: &'static str, default: &'static str, doc: &'static str) -> D {
    D::at_run_time(Tls, name, default, Kind::YesNo, doc)
}

pub(super) static TLS: &[D] = &[
    D::at_start(
        Tls,
        "tls-port",
        "0",
        number(0, 65535),
        "Listen for TLS clients on this port; 0 disables it. Add --port 0 to accept only TLS",
    ),
    text("tls-cert-file", "Present this certificate and its chain (PEM)"),
    text("tls-key-file", "Read the private key for tls-cert-file from this file"),
    text("tls-key-file-pass", "Decrypt tls-key-file with this passphrase"),
    text(
        "tls-client-cert-file",
        "Present this certificate instead of tls-cert-file when connecting out for REPLICAOF and \
         MIGRATE",
    ),
    text("tls-client-key-file", "Read the private key for tls-client-cert-file from this file"),
    text("tls-client-key-file-pass", "Decrypt tls-client-key-file with this passphrase"),
    text(
        "tls-ca-cert-file",
        "Trust the CA certificates in this file, and apply its revocation lists",
    ),
    text(
        "tls-ca-cert-dir",
        "Trust the CA certificates in this directory, and apply its revocation lists",
    ),
    D::at_run_time(
        Tls,
        "tls-auth-clients",
        "yes",
        Kind::OneOf(&["yes", "no", "optional"]),
        "Require TLS clients to present a certificate; optional verifies one only if it is \
         presented",
    ),
    D::at_run_time(
        Tls,
        "tls-auth-clients-user",
        "off",
        Kind::OneOf(&["off", "CN", "URI"]),
        "Authenticate a TLS client as the ACL user named in this field of its certificate",
    ),
    text(
        "tls-protocols",
        "Allow only these TLS versions: TLSv1.2, TLSv1.3 or both; empty allows both",
    ),
    text("tls-ciphersuites", "Allow only these TLS 1.3 cipher suites, separated by colons"),
    switch(
        "tls-prefer-server-ciphers",
        "no",
        "Choose the cipher suite by the server's order of preference instead of the client's",
    ),
    switch("tls-session-caching", "yes", "Allow clients to resume TLS sessions"),
    D::at_run_time(
        Tls,
        "tls-session-cache-size",
        "20480",
        number(0, INT_MAX),
        "Limit the number of cached TLS sessions; 0 uses the maximum, 131072",
    ),
    D::at_run_time(
        Tls,
        "tls-auto-reload-interval",
        "0",
        seconds(0),
        "Reload certificate, key and secret files at this interval in seconds; 0 reloads only on \
         SIGHUP and CONFIG SET",
    ),
    switch("tls-replication", "no", "Use TLS to connect to a REPLICAOF source"),
    switch(
        "tls-verify-names",
        "no",
        "Verify that the certificate of a REPLICAOF source or MIGRATE target matches its host name",
    ),
    switch(
        "tls-cluster",
        "no",
        "Encrypt all traffic between nodes with TLS, and authenticate nodes by their certificates",
    )
    .alias("raft.tls-enabled"),
    text(
        "tls-cluster-name",
        "Accept only nodes whose certificate is valid for this host name. Such a certificate \
         replaces the password",
    ),
    text(
        "cluster-secret",
        "Authenticate nodes and encrypt their traffic with this shared secret instead of \
         certificates; also read from MAYFLY_CLUSTER_SECRET. To rotate, list several: the node \
         uses the first and accepts all",
    ),
    text("cluster-secret-file", "Read the cluster secrets from this file, one per line"),
    D::at_run_time(
        Tls,
        "cluster-auth",
        "required",
        Kind::OneOf(&["required", "optional"]),
        "Reject unauthenticated nodes (required), or still accept them (optional) while you roll \
         out tls-cluster or a cluster secret",
    ),
    D::without_effect("tls-ciphers", "", Kind::Text, DOC)
        .unsupported("TLS 1.2 always uses ECDHE with AES-GCM or ChaCha20-Poly1305"),
    D::without_effect("tls-dh-params-file", "", Kind::Text, DOC),
    D::without_effect("tls-session-cache-timeout", "300", seconds(0), DOC),
];

/// The cache preallocates its table, about 100 bytes per session.
const CACHED_SESSIONS_MAX: usize = 1 << 17;

impl Settings {
    /// Reads the configured key files and activates the keys.
    pub(super) fn load_keys(&self) -> Result<(), TlsError> {
        Keys::load(self.tls_options()).map(|keys| self.locks.replace(keys))
    }

    /// Reloads the keys if CONFIG SET names any of these directives, even with an unchanged value.
    pub(super) fn reload_keys_for(&self, names: &[&str]) -> Result<(), SettingError> {
        let is_tls = |name: &&&str| TLS.iter().any(|it| it.name == **name);
        let Some(name) = names.iter().find(is_tls) else { return Ok(()) };
        // The advertised address cannot change at run time.
        if self.locks.keys().options.announces_tls != self.announces_tls() {
            return Err(SettingError::Immutable { name: "tls-cluster".to_owned() });
        }
        self.load_keys().map_err(|error| SettingError::Value {
            name: (*name).to_owned(),
            source: ValueError::Tls(error.to_string()),
        })
    }

    /// Whether this node advertises its TLS port. The rule is the same as in Redis Cluster.
    pub(super) fn announces_tls(&self) -> bool {
        self.number("tls-port") != 0 && (self.number("port") == 0 || self.boolean("tls-cluster"))
    }

    fn tls_options(&self) -> Options {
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
