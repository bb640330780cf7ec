//! Decides who may read more than the probes.
//!
//! With `http-password`, whoever sends it. Without, only this machine, under a loopback name, and
//! only where the default user could run INFO with the same password. Pages of other hosts are
//! refused either way.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::HeaderMap;
use hyper::http::uri::Authority;
use sha2::{Digest, Sha256};

use crate::engine::acl::Acl;
use crate::engine::command::lookup;

pub struct AccessControl {
    /// Digests are compared, so that the time of a comparison tells nothing about the password.
    password: Option<[u8; 32]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("pages of other hosts may not ask this port")]
    ForeignPage,
    #[error("without http-password, other machines get only /livez, /readyz and /rollz")]
    OtherMachine,
    #[error("without http-password, the host of the URL must be localhost or a loopback address")]
    ForeignName,
    #[error("send http-password, as Basic with any user or as Bearer")]
    Password,
    #[error("send the password of the default user, as Basic or as Bearer, or set http-password")]
    UserPassword,
    #[error("the default user may not run INFO: set http-password")]
    UserRights,
}

impl AccessControl {
    pub fn new(password: Option<&str>) -> Self {
        Self { password: password.map(|password| Sha256::digest(password).into()) }
    }

    /// The checks that need nothing from a core.
    pub fn check(&self, headers: &HeaderMap, peer: IpAddr) -> Result<(), Refusal> {
        if is_from_foreign_page(headers) {
            return Err(Refusal::ForeignPage);
        }
        let digest = |sent| Sha256::digest(sent).into();
        match self.password {
            Some(wanted) if password(headers).map(digest) == Some(wanted) => Ok(()),
            Some(_) => Err(Refusal::Password),
            None if !peer.is_loopback() => Err(Refusal::OtherMachine),
            // A foreign page can point its own name at 127.0.0.1, and is then no longer foreign.
            None if !header(headers, "host").is_none_or(is_loopback) => Err(Refusal::ForeignName),
            None => Ok(()),
        }
    }

    /// Keeps a port without a password of its own from showing what the client port hides.
    pub fn check_user(&self, headers: &HeaderMap, users: &Acl) -> Result<(), Refusal> {
        let user = users.default_user();
        let info = lookup(b"info").expect("invariant: the node knows INFO");
        let is_user =
            || user.admits_anyone() || password(headers).is_some_and(|it| user.admits(&it));
        match self.password {
            None if !is_user() => Err(Refusal::UserPassword),
            None if user.check(info, &[b"info"]).is_err() => Err(Refusal::UserRights),
            _ => Ok(()),
        }
    }
}

/// The value is empty if it is no text.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// A link that the user follows is no request of the page that has it.
fn is_from_foreign_page(headers: &HeaderMap) -> bool {
    let is_other_site =
        matches!(header(headers, "sec-fetch-site"), Some("cross-site" | "same-site"));
    let is_link = header(headers, "sec-fetch-dest") == Some("document");
    let is_own = |origin: &str| {
        origin.split_once("://").is_some_and(|(_, host)| Some(host) == header(headers, "host"))
    };
    is_other_site && !is_link || !header(headers, "origin").is_none_or(is_own)
}

fn is_loopback(host: &str) -> bool {
    host.parse::<Authority>().is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost")
            || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    })
}

fn password(headers: &HeaderMap) -> Option<Vec<u8>> {
    let value = std::str::from_utf8(headers.get("authorization")?.as_bytes()).ok()?;
    let (scheme, sent) = value.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(sent.trim_start().into()),
        "basic" => {
            let pair = STANDARD.decode(sent.trim_start()).ok()?;
            pair.splitn(2, |byte| *byte == b':').nth(1).map(<[u8]>::to_vec)
        }
        _ => None,
    }
}

#[test]
fn other_machines_need_the_password_of_the_port() {
    let (here, there) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([192, 0, 2, 1]));
    let mut headers = HeaderMap::new();
    headers.insert("host", "[::1]:8401".parse().unwrap());
    assert_eq!(AccessControl::new(None).check(&headers, here), Ok(()));
    assert_eq!(AccessControl::new(None).check(&headers, there), Err(Refusal::OtherMachine));
    assert_eq!(AccessControl::new(Some("a:b")).check(&headers, there), Err(Refusal::Password));
    let basic = format!("basic {}", STANDARD.encode("anybody:a:b"));
    headers.insert("authorization", basic.parse().unwrap());
    assert_eq!(AccessControl::new(Some("a:b")).check(&headers, there), Ok(()));
    assert_eq!(AccessControl::new(Some("b")).check(&headers, there), Err(Refusal::Password));
}
