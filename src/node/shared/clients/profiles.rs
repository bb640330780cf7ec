//! What cluster clients are told about a node beyond its advertised address: its ports for plain
//! and TLS connections, and its zone.
//!
//! No log entry depends on them, so they are not replicated. Nodes ask each other with
//! RAFT.CLUSTER PROFILE.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::base::limits::SHARD_TEXT_BYTES_MAX;
use crate::client;
use crate::config::HostPort;
use crate::engine::base::reply::Reply;
use crate::node::shared::identity::Identity;
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::stats::lock;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortKind {
    Plain,
    Tls,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    pub(crate) plain_port: Option<u16>,
    pub(crate) tls_port: Option<u16>,
    pub(crate) zone: Option<String>,
}

impl Profile {
    pub(crate) fn own(identity: &Identity, settings: &SharedSettings) -> Self {
        let number = |name| settings.get(name).parse::<u16>().ok().filter(|port| *port != 0);
        let advertised = HostPort::parse(&identity.client_address).ok().map(|it| it.port);
        let (plain, tls) = (number("port"), number("tls-port"));
        let announced_tls = number("cluster-announce-tls-port");
        let (plain_port, tls_port) = match tls == Some(identity.port) {
            // On its own, `cluster-announce-port` stands for the advertised port.
            true => {
                let announced = announced_tls.and(number("cluster-announce-port"));
                (plain.map(|port| announced.unwrap_or(port)), advertised)
            }
            false => (advertised, tls.map(|port| announced_tls.unwrap_or(port))),
        };
        let zone = Some(settings.get("availability-zone")).filter(|zone| !zone.is_empty());
        Self { plain_port, tls_port, zone }
    }

    pub(crate) fn port(&self, kind: PortKind) -> Option<u16> {
        match kind {
            PortKind::Plain => self.plain_port,
            PortKind::Tls => self.tls_port,
        }
    }

    pub(crate) fn both_ports(&self) -> Option<(u16, u16)> {
        self.plain_port.zip(self.tls_port)
    }

    pub(crate) fn write(&self, reply: &mut Reply) {
        reply.array(3);
        reply.integer(self.plain_port.unwrap_or(0).into());
        reply.integer(self.tls_port.unwrap_or(0).into());
        reply.bulk(self.zone.as_deref().unwrap_or_default().as_bytes());
    }

    /// Leaves out a zone that is too long to keep for every node.
    pub(crate) fn read(reply: &client::Reply) -> Option<Self> {
        use client::Reply::{Array, Bulk, Integer};
        let Array(items) = reply else { return None };
        let [Integer(plain), Integer(tls), Bulk(zone), ..] = &items[..] else { return None };
        let port = |number: i64| u16::try_from(number).ok().filter(|port| *port != 0);
        let has_zone = (1..=SHARD_TEXT_BYTES_MAX).contains(&zone.len());
        let zone = has_zone.then(|| String::from_utf8_lossy(zone).into_owned());
        Some(Self { plain_port: port(*plain), tls_port: port(*tls), zone })
    }
}

/// The profiles of the other nodes of all shards, by their advertised addresses as MOVED has them.
#[derive(Default)]
pub(crate) struct Profiles(Mutex<BTreeMap<String, Profile>>);

fn key_of(address: &str) -> String {
    address.replace(['[', ']'], "")
}

impl Profiles {
    pub(crate) fn get(&self, address: &str) -> Option<Profile> {
        lock(&self.0).get(&key_of(address)).cloned()
    }

    pub(crate) fn insert(&self, address: &str, profile: Profile) {
        lock(&self.0).insert(key_of(address), profile);
    }

    pub(crate) fn remove(&self, address: &str) {
        lock(&self.0).remove(&key_of(address));
    }

    /// An advertised address with its node's port of this kind, if that is known.
    pub(crate) fn translate(&self, address: &str, kind: PortKind) -> Option<String> {
        // In a redirect, an IPv6 host has no brackets, and must not get any.
        Some(format!("{}:{}", address.rsplit_once(':')?.0, self.get(address)?.port(kind)?))
    }
}
