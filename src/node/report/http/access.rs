//! Access control for every path except the probes.
//!
//! A request must send `http-password`, or the credentials of an ACL user who could run INFO on the
//! client port. Without `http-password`, it must also come from this machine and use a loopback
//! host name. Cross-origin requests are always rejected.
//!
//! Key names are data, and `http-password` is often shared with a monitoring system. They are
//! therefore shown only for credentials that could also list the keys on the client port. The same
//! goes for clients and the slow log.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::HeaderMap;
use hyper::http::uri::Authority;
use sha2::{Digest, Sha256};

use crate::engine::command::lookup;
use crate::engine::state::acl::{Acl, DEFAULT_USER, User};
use crate::node::report::info::NodeView;
use crate::node::report::info::activity::List;
use crate::node::shared::settings::Live;
use crate::tls::ClientAuth;

pub(crate) struct AccessControl {
    /// Stored as a digest, so that the timing of a comparison leaks nothing about the password.
    password: Option<[u8; 32]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("cross-origin requests are not allowed")]
    CrossOrigin,
    #[error(
        "other machines can access only /livez, /readyz and /rollz unless http-password is set"
    )]
    OtherMachine,
    #[error(
        "the host in the URL must be localhost or a loopback address unless http-password is set"
    )]
    NonLoopbackHost,
    #[error(
        "authentication required: send http-password with Basic auth (any user name) or as a \
         Bearer token, or log in as an ACL user who may run INFO"
    )]
    Password,
    #[error(
        "authentication required: log in as an ACL user who may run INFO, or set http-password"
    )]
    UserPassword,
    #[error("authentication required: enter the name and password of an ACL user")]
    NoUser,
    #[error(
        "key names are hidden: log in as an ACL user who may run SCAN and SELECT and read all keys"
    )]
    KeyPermissions,
    #[error("key names are hidden: this node requires client certificates, or has renamed SCAN")]
    KeysRestricted,
    #[error("keys, clients and the slow log are hidden: this node requires client certificates")]
    ActivityRestricted,
}

impl Refusal {
    pub(crate) fn asks_for_login(self) -> bool {
        matches!(self, Self::Password | Self::UserPassword | Self::NoUser)
    }
}

impl AccessControl {
    pub(crate) fn new(password: Option<&str>) -> Self {
        Self { password: password.map(|password| Sha256::digest(password).into()) }
    }

    /// Checks where a request comes from.
    pub(crate) fn check(&self, headers: &HeaderMap, peer: IpAddr) -> Result<(), Refusal> {
        if is_cross_origin(headers) {
            return Err(Refusal::CrossOrigin);
        }
        match self.password {
            Some(_) => Ok(()),
            None if !peer.is_loopback() => Err(Refusal::OtherMachine),
            // DNS rebinding: another site can resolve its own name to 127.0.0.1 and so pass the
            // origin check.
            None if !header(headers, "host").is_none_or(is_loopback) => {
                Err(Refusal::NonLoopbackHost)
            }
            None => Ok(()),
        }
    }

    /// Except for `http-password`, this port reveals no more than the client port would.
    pub(crate) fn check_login(
        &self,
        headers: &HeaderMap,
        users: &Acl,
        needs_certificate: bool,
    ) -> Result<(), Refusal> {
        let info = lookup(b"info").expect("invariant: the node knows INFO");
        let may_read = |user: &User| user.check(info, &[b"info"]).is_ok();
        let digest = |sent| Sha256::digest(sent).into();
        match self.password {
            Some(wanted) if password(headers).map(digest) == Some(wanted) => Ok(()),
            Some(_) if !needs_certificate && named_user(headers, users).is_some_and(may_read) => {
                Ok(())
            }
            Some(_) => Err(Refusal::Password),
            None if self.logins(headers, users).any(may_read) => Ok(()),
            None => Err(Refusal::UserPassword),
        }
    }

    /// Checks whether a request may see key names. Precondition: it has passed the other checks.
    pub(crate) fn check_keys(&self, headers: &HeaderMap, users: &Acl) -> Result<(), Refusal> {
        let may_browse = self.logins(headers, users).any(User::may_browse_keys);
        may_browse.then_some(()).ok_or(Refusal::KeyPermissions)
    }

    /// The lists of `/activity` that a request may see. Precondition: as for [`Self::check_keys`].
    pub(crate) fn visible_lists(&self, headers: &HeaderMap, view: &NodeView<'_>) -> Vec<List> {
        let is_visible = |list: &List| {
            self.logins(headers, view.users).any(|user| list.is_visible_to(user, view))
        };
        List::ALL.into_iter().filter(is_visible).collect()
    }

    /// The users as whom the request could log in on the client port.
    fn logins<'a>(&self, headers: &HeaderMap, users: &'a Acl) -> impl Iterator<Item = &'a User> {
        let (name, password) = credentials(headers).unwrap_or_default();
        let candidates = [users.get(&name), users.get(DEFAULT_USER)].into_iter().flatten();
        candidates.map(|user| &**user).filter(move |user| {
            // With `http-password` the request may come from another machine, which protected
            // mode or a firewall may keep from using a user without a password.
            let is_proven = self.password.is_none() || !user.needs_no_password();
            is_proven && user.admits(&password)
        })
    }
}

/// The user who is named in Basic authentication, if the request has one of that user's passwords.
pub(crate) fn named_user<'a>(headers: &HeaderMap, users: &'a Acl) -> Option<&'a User> {
    let (name, password) = credentials(headers)?;
    let user: &User = users.get(&name)?;
    (!user.needs_no_password() && user.admits(&password)).then_some(user)
}

/// Whether the client port accepts only clients with certificates.
pub(crate) fn needs_certificate(settings: &Live) -> bool {
    settings.shared().get("port") == "0"
        && settings.locks.keys().options.client_auth == ClientAuth::Yes
}

/// Refuses if the client port needs more than a password to list keys.
pub(crate) fn check_client_port(settings: &Live) -> Result<(), Refusal> {
    let is_renamed = settings.renames.commands().any(|it| ["scan", "select"].contains(&it.name));
    if needs_certificate(settings) || is_renamed { Err(Refusal::KeysRestricted) } else { Ok(()) }
}

/// A value that is not valid text is returned as an empty string.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Following a link from another site is allowed, because that site cannot read the response.
fn is_cross_origin(headers: &HeaderMap) -> bool {
    let is_other_site =
        matches!(header(headers, "sec-fetch-site"), Some("cross-site" | "same-site"));
    let is_link = header(headers, "sec-fetch-dest") == Some("document");
    let is_same_origin = |origin: &str| {
        origin.split_once("://").is_some_and(|(_, host)| Some(host) == header(headers, "host"))
    };
    is_other_site && !is_link || !header(headers, "origin").is_none_or(is_same_origin)
}

fn is_loopback(host: &str) -> bool {
    host.parse::<Authority>().is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost")
            || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    })
}

fn password(headers: &HeaderMap) -> Option<Vec<u8>> {
    credentials(headers).map(|(_, password)| password)
}

/// The user name, which is empty for a Bearer token, and the password.
fn credentials(headers: &HeaderMap) -> Option<(Vec<u8>, Vec<u8>)> {
    let value = std::str::from_utf8(headers.get("authorization")?.as_bytes()).ok()?;
    let (scheme, sent) = value.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some((Vec::new(), sent.trim_start().into())),
        "basic" => {
            let pair = STANDARD.decode(sent.trim_start()).ok()?;
            let mut parts = pair.splitn(2, |byte| *byte == b':').map(<[u8]>::to_vec);
            parts.next().zip(parts.next())
        }
        _ => None,
    }
}

#[test]
fn other_machines_need_the_http_password() {
    let (local, remote) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([192, 0, 2, 1]));
    let mut headers = HeaderMap::new();
    headers.insert("host", "[::1]:8401".parse().unwrap());
    assert_eq!(AccessControl::new(None).check(&headers, local), Ok(()));
    assert_eq!(AccessControl::new(None).check(&headers, remote), Err(Refusal::OtherMachine));
    assert_eq!(AccessControl::new(Some("word")).check(&headers, remote), Ok(()));
}

#[cfg(test)]
fn user_and_login(rules: &str, login: &str) -> (Acl, HeaderMap) {
    let (mut users, mut headers) = (Acl::default(), HeaderMap::new());
    let words: Vec<&[u8]> = rules.split(' ').map(str::as_bytes).collect();
    users.set_user(words[0], &words[1..]).unwrap();
    let basic = format!("basic {}", STANDARD.encode(login));
    headers.insert("authorization", basic.parse().unwrap());
    (users, headers)
}

#[test]
fn a_login_needs_the_http_password_or_a_user_who_may_run_info() {
    for (http_password, rules, login, is_admitted) in [
        (Some("a:b"), "default on", "anybody:a:b", true),
        (Some("b"), "default on", "anybody:a:b", false),
        (Some("word"), "default on", "default:any", false),
        (Some("word"), "default >own", "anybody:own", false),
        (Some("word"), "ann on >own +info", "ann:own", true),
        (Some("word"), "ann on >own +info", "ann:other", false),
        (Some("word"), "ann off >own +info", "ann:own", false),
        (Some("word"), "ann on nopass +info", "ann:own", false),
        (Some("word"), "ann on >own +@all -info", "ann:own", false),
        (None, "default on", "", true),
        (None, "default -info", "", false),
        (None, "default >own", "anybody:own", true),
        (None, "default >own", "anybody:other", false),
    ] {
        let (users, headers) = user_and_login(rules, login);
        let check = |needs_certificate| {
            AccessControl::new(http_password).check_login(&headers, &users, needs_certificate)
        };
        assert_eq!(check(false).is_ok(), is_admitted, "{rules}, {login}");
        assert!(!login.starts_with("ann") || check(true).is_err(), "{rules}, {login}");
    }
}

#[test]
fn key_names_need_credentials_that_could_list_them_on_the_client_port() {
    for (http_password, rules, login, is_shown) in [
        (None, "default on", "", true),
        (None, "default -scan", "", false),
        (None, "default -select +select|0", "", false),
        (None, "default resetkeys ~app:* %W~*", "", false),
        (None, "default >word", "any:word", true),
        (Some("word"), "default on", "any:word", false),
        (Some("word"), "default >other", "default:word", false),
        (Some("word"), "default >word", "any:word", true),
        (Some("word"), "ann on >word +scan +select %R~*", "ann:word", true),
        (Some("word"), "ann on >word +scan +select %R~*", "bob:word", false),
        (Some("word"), "ann off >word +@all ~*", "ann:word", false),
        (Some("word"), "ann on nopass +@all ~*", "ann:word", false),
    ] {
        let (users, headers) = user_and_login(rules, login);
        let checked = AccessControl::new(http_password).check_keys(&headers, &users);
        assert_eq!(checked.is_ok(), is_shown, "{rules}, {login}");
    }
}
