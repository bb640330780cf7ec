//! How a client has logged in.
//!
//! A node without a leader checks logins against users that may be outdated. The credential is
//! kept so that the check can be repeated: by another shard, and by the node once it has caught up.

use crate::engine::state::acl::{PasswordHash, User};

const CERTIFICATE: &[u8] = b"certificate";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Credential {
    /// The default user needed no password.
    None,
    Password(PasswordHash),
    Certificate,
}

impl Credential {
    pub(crate) fn is_valid_for(&self, user: &User) -> bool {
        match self {
            Self::None => user.admits_anyone(),
            Self::Password(hash) => user.admits_hash(hash),
            Self::Certificate => user.is_on(),
        }
    }

    pub(crate) fn encode(&self) -> &[u8] {
        match self {
            Self::None => b"",
            Self::Password(hash) => hash,
            Self::Certificate => CERTIFICATE,
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        match bytes {
            CERTIFICATE => Self::Certificate,
            _ => bytes.try_into().map_or(Self::None, Self::Password),
        }
    }
}

#[test]
fn a_credential_is_valid_until_it_is_revoked() {
    use crate::engine::state::acl::{Acl, hash_of};
    let all = [Credential::None, Credential::Password(hash_of(b"old")), Credential::Certificate];
    let mut users = Acl::default();
    for (rule, expected) in [
        ("nopass", [true, true, true]),
        (">old", [false, true, true]),
        (">new", [false, true, true]),
        ("<old", [false, false, true]),
        ("off", [false, false, false]),
    ] {
        users.set_user(b"default", &[rule.as_bytes()]).unwrap();
        let is_valid =
            |it: Credential| Credential::decode(it.encode()).is_valid_for(users.default_user());
        assert_eq!(all.map(is_valid), expected, "{rule}");
    }
}
