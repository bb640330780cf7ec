//! Decides from a node's configuration whether other machines can use it, and on what terms.

use std::net::IpAddr;

use super::acl_file::UserLines;
use super::{HostPort, NodeConfig, Settings, Start, raw};
use crate::engine::state::acl::Seed;
use crate::tls::ClientAuth;

pub(crate) const UNMARKED_CERTIFICATE: &str = "the nodes would have no valid login: a \
    certificate replaces the password only if it is marked as a node's. On all nodes, set \
    tls-cluster-name to a host name that only the nodes' certificates have, or set masteruser and \
    masterauth to a user with all permissions";

/// Why the nodes of this configuration would refuse each other.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessError {
    #[error(
        "{0} is not a loopback address, and the default user has no password, so protected mode \
         would keep the nodes from connecting to each other. Add '--requirepass PASSWORD' to all \
         nodes, or give 'user default' a password if you define that user. In a running cluster, \
         give the clients the password first. On a trusted network, you can add \
         '--protected-mode no' instead"
    )]
    NoPassword(HostPort),
    #[error("{UNMARKED_CERTIFICATE}")]
    UnmarkedCertificate,
}

impl Settings {
    /// Whether clients must log in, with these settings and `users`.
    pub(crate) fn requires_password(&self, users: &UserLines) -> bool {
        let requirepass = raw::bytes(self.text("requirepass"));
        Seed { requirepass, all_channels: false, users: users.clone() }.requires_password()
    }

    /// Whether protected mode would refuse clients that could otherwise use a node with `users`.
    pub(crate) fn refuses_remote_clients(&self, users: &UserLines) -> bool {
        self.boolean("protected-mode") && self.is_reachable_without_login(users)
    }

    fn is_reachable_without_login(&self, users: &UserLines) -> bool {
        let needs_certificate = self.number("port") == 0 && self.client_auth() == ClientAuth::Yes;
        !self.remote_addresses().is_empty() && !needs_certificate && !self.requires_password(users)
    }

    fn remote_addresses(&self) -> Vec<String> {
        let remote = self.addresses("bind").iter().filter(|it| !it.ip.is_loopback());
        remote.map(|it| it.ip.to_string()).collect()
    }

    /// Whether nodes connect to each other with a secret or a certificate.
    fn has_peer_proof(&self) -> bool {
        self.tunables().locks.keys().for_nodes().is_some()
            || self.announces_tls() && self.client_auth() != ClientAuth::No
    }

    fn client_auth(&self) -> ClientAuth {
        self.tunables().locks.keys().options.client_auth
    }
}

impl NodeConfig {
    /// Fails if nodes with this configuration could not connect to each other.
    pub(crate) fn check_access(&self) -> Result<(), AccessError> {
        let (settings, keys) = (&self.settings, self.settings.tunables().locks.keys());
        let others = match &self.start {
            Start::Join(others) | Start::Listed { others, .. } => &others[..],
            _ => &[],
        };
        let mut others = others.iter().chain(self.shard.iter().flat_map(|it| &it.seeds)).peekable();
        // The cluster may have a password that only ACL SETUSER or CONFIG SET has given it.
        if others.peek().is_none() || !settings.text("masterauth").is_empty() {
            return Ok(());
        }
        if keys.has_unmarked_certificate()
            && settings.text("requirepass").is_empty()
            && settings.text("masteruser").is_empty()
            && settings.requires_password(&self.users)
        {
            return Err(AccessError::UnmarkedCertificate);
        }
        let has_proof = settings.has_peer_proof();
        match others.find(|it| !is_loopback(&it.host)) {
            Some(remote) if !has_proof && settings.refuses_remote_clients(&self.users) => {
                Err(AccessError::NoPassword(remote.clone()))
            }
            _ => Ok(()),
        }
    }

    /// The startup warning for a node that listens on a non-loopback address without a password.
    pub(crate) fn exposure(&self) -> Option<String> {
        let settings = &self.settings;
        if !settings.is_reachable_without_login(&self.users) {
            return None;
        }
        // A node with a login adopts the users of its cluster, as long as there is one.
        match (&self.start, settings.text("masterauth")) {
            (_, "") | (Start::Init | Start::InitNow | Start::Uninitialised, _) => {}
            (Start::Listed { .. }, _)
                if settings.boolean("protected-mode") && !settings.has_peer_proof() =>
            {
                let text = "the default user has no password in this node's configuration, so \
                            protected mode would keep the nodes from bootstrapping a new cluster. \
                            Set requirepass";
                return Some(text.to_owned());
            }
            _ => return None,
        }
        let place = format!("port {} on {}", self.port, settings.remote_addresses().join(", "));
        Some(match settings.boolean("protected-mode") {
            true => format!(
                "no password is set: protected mode refuses clients from other machines at \
                 {place}. Set requirepass to serve them"
            ),
            false => format!(
                "no password is set: anyone who can reach {place} can read and change all data. \
                 Set requirepass, or bind only to a trusted network"
            ),
        })
    }

    /// The startup warning for an ACL file without users, which is probably the wrong file.
    pub(crate) fn empty_acl_file(&self) -> Option<String> {
        if self.acl_file.as_os_str().is_empty() || !self.users.is_empty() {
            return None;
        }
        let access = match self.settings.text("requirepass") {
            "" => "no password",
            _ => "the password in requirepass",
        };
        Some(format!(
            "the ACL file {} is empty, so it defines only the default user, with all permissions \
             and {access}; add 'user' lines and run ACL LOAD",
            self.acl_file.display()
        ))
    }
}

pub(crate) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::NodeConfig;
    use crate::cli::{self, Tool};

    fn config(options: &str) -> Box<NodeConfig> {
        let words = ["mayfly", "node"].into_iter().chain(options.split_whitespace());
        match cli::parse(words.map(OsString::from).collect()) {
            Ok(Tool::Node(config)) => config,
            other => panic!("{options}: {other:?}"),
        }
    }

    #[test]
    fn an_open_address_without_a_password_is_warned_of() {
        for options in [
            "--bind 10.0.0.1",
            "--bind 127.0.0.1,10.0.0.1",
            "--bind * --announce-address a.example",
            "--bind 10.0.0.1 --masterauth p --init",
            "--bind 10.0.0.1 --join 10.0.0.2:5001",
        ] {
            let warning = config(&format!("{options} --protected-mode no")).exposure().unwrap();
            let named = if options.contains('*') { "0.0.0.0" } else { "10.0.0.1" };
            assert!(warning.contains(&format!("port 5001 on {named} can read")), "{warning}");
            assert!(config(options).exposure().unwrap().contains("protected mode refuses"));
        }
        for options in [
            "",
            "--bind 127.0.0.1,-::1",
            "--bind 10.0.0.1 --requirepass p",
            "--bind 10.0.0.1 --join 10.0.0.2:5001 --masterauth p",
        ] {
            assert_eq!(config(options).exposure(), None, "{options}");
        }
        let listed = config("--bind 10.0.0.1 --peers 10.0.0.1:5001,10.0.0.2:5001 --masterauth p");
        assert!(listed.exposure().unwrap().contains("from bootstrapping"));
    }

    #[test]
    fn remote_peers_need_credentials_or_an_explicit_choice() {
        for peers in [
            "--peers 10.0.0.1:5001,10.0.0.2:5001",
            "--join a.example:5001",
            "--join 10.0.0.2:5001 --protected-mode yes",
            "--init --shard b --shard-seeds 10.0.0.2:5001",
        ] {
            let check = |more| config(&format!("--bind 10.0.0.1 {peers} {more}")).check_access();
            let error = check("").unwrap_err().to_string();
            assert!(error.contains("--requirepass") && error.contains("the clients"), "{error}");
            for more in [
                "--requirepass p",
                "--masterauth p",
                "--cluster-secret 0123456789abcdef",
                "--protected-mode no",
            ] {
                check(more).unwrap();
            }
        }
        for options in [
            "--bind 10.0.0.1 --init",
            "--bind 10.0.0.1 --peers 10.0.0.1:5001",
            "--bind 127.0.0.1,10.0.0.1 --join localhost:5002,127.0.0.2:5001,[::1]:5003",
            "--join a.example:5002",
        ] {
            config(options).check_access().unwrap();
        }
    }
}
