//! Detects a node that other machines can use without a password.

use super::acl_file::UserLines;
use super::value::BindAddress;
use super::{NodeConfig, Settings, Start, raw};
use crate::engine::state::acl::Seed;

impl Settings {
    /// Whether clients must log in, with these settings and `users`.
    pub(crate) fn requires_password(&self, users: &UserLines) -> bool {
        let requirepass = raw::bytes(self.text("requirepass"));
        Seed { requirepass, all_channels: false, users: users.clone() }.requires_password()
    }
}

impl NodeConfig {
    /// The startup warning for a node that listens on a non-loopback address without a password.
    pub fn exposure(&self) -> Option<String> {
        let is_open = |address: &&BindAddress| !address.ip.is_loopback();
        let open: Vec<String> =
            self.bind.iter().filter(is_open).map(|address| address.ip.to_string()).collect();
        if open.is_empty() || self.settings.boolean("protected-mode") || self.has_password() {
            return None;
        }
        Some(format!(
            "no password is set: anyone who can reach port {} on {} can read and change all data. \
             Set requirepass, or bind only to a trusted network",
            self.port,
            open.join(", ")
        ))
    }

    /// The startup warning for an ACL file without users, which is probably the wrong file.
    pub fn empty_acl_file(&self) -> Option<String> {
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

    /// Whether the default user requires a password or is disabled. A joining node with
    /// `masterauth` counts as protected, because it will adopt the users of its cluster.
    fn has_password(&self) -> bool {
        let joins = matches!(self.start, Start::Join(_) | Start::Listed { .. });
        if joins && !self.settings.text("masterauth").is_empty() {
            return true;
        }
        self.settings.requires_password(&self.users)
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::super::cli::{self, Command};

    fn warning(options: &str) -> Option<String> {
        let words = ["mayfly", "node"].into_iter().chain(options.split_whitespace());
        match cli::parse(words.map(OsString::from)) {
            Ok(Command::Node(config)) => config.exposure(),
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
            let warning = warning(options).unwrap_or_else(|| panic!("{options}"));
            let named = if options.contains('*') { "0.0.0.0" } else { "10.0.0.1" };
            assert!(warning.contains(&format!("port 5001 on {named} can read")), "{warning}");
        }
        for options in [
            "",
            "--bind 127.0.0.1,-::1",
            "--bind 10.0.0.1 --requirepass p",
            "--bind 10.0.0.1 --protected-mode yes",
            "--bind 10.0.0.1 --join 10.0.0.2:5001 --masterauth p",
        ] {
            assert_eq!(warning(options), None, "{options}");
        }
    }
}
