//! The table of directives: the single source for the command line, the configuration file, CONFIG
//! GET and CONFIG SET.
//!
//! Every directive falls into one of four groups:
//!
//! - The node implements it ([`super::general`] and others).
//! - It has one fixed value that tools query ([`Kind::Constant`]).
//! - It tunes Redis internals and has no client-visible effect ([`super::housekeeping`]).
//! - It appears in guides for other servers and does not apply here ([`super::foreign`]).
//!
//! At startup, a node logs every configured directive that has no effect ([`Effect`]).

use std::collections::HashMap;
use std::sync::LazyLock;

use super::clients::CLIENTS;
use super::databases;
use super::defrag::DEFRAG;
use super::foreign::FOREIGN;
use super::general::GENERAL;
use super::housekeeping::HOUSEKEEPING;
use super::http::HTTP;
use super::migration::MIGRATION;
use super::sharding::SHARDING;
use super::tls::TLS;
use super::units::Unit;
use super::value::{Kind, Value, ValueError};
use crate::base::hashing::SecretState;
use crate::engine::base::settings::{DatabaseSetting, Setting, SettingKey};

/// One setting of a node.
#[derive(Clone, Copy, Debug)]
pub struct Directive {
    pub name: &'static str,
    /// A second name by which it can be set and read.
    pub alias: Option<&'static str>,
    pub default: &'static str,
    pub kind: Kind,
    pub change: Change,
    pub section: Section,
    pub effect: Effect,
    pub doc: &'static str,
}

/// When the value of a directive can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    AtStart,
    AtRunTime,
    /// At run time, on all nodes at once, through the log.
    ByCluster,
}

/// What happens when a directive is set at startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The value takes effect. A constant accepts only its fixed value.
    Full,
    /// The value is accepted and ignored.
    None,
    /// The value requests unsupported behaviour that the user may depend on. The node logs a
    /// warning with this explanation.
    Promise(&'static str),
}

/// The section of `--help` that lists a directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Cluster,
    Network,
    Tls,
    Limits,
    Dataset,
    Cores,
    Consensus,
    Log,
    /// Hidden from `--help`, because the directive is a constant or has no effect.
    Fixed,
}

/// Whether CONFIG SET of this name changes all nodes.
pub fn is_of_cluster(name: &[u8]) -> bool {
    std::str::from_utf8(name)
        .is_ok_and(|name| SettingKey::find(name).is_some() || DatabaseSetting::find(name).is_some())
}

/// The value of a CONFIG SET as it goes into the log. An invalid one is left for the engine to
/// refuse.
pub(crate) fn value_for_log(name: &[u8], value: &[u8]) -> Vec<u8> {
    let bare = || {
        let (name, text) = (str::from_utf8(name).ok()?, str::from_utf8(value).ok()?);
        match databases::find_list(name) {
            Some(list) => databases::normalize(list, text).ok(),
            None => {
                Kind::OfCluster(SettingKey::find(name)?).without_unit(text).ok().map(Into::into)
            }
        }
    };
    bare().map_or_else(|| value.to_vec(), String::into_bytes)
}

impl Section {
    pub fn heading(self) -> &'static str {
        match self {
            Section::Cluster => "Cluster",
            Section::Network => "Network",
            Section::Tls => "TLS and secrets",
            Section::Limits => "Limits",
            Section::Dataset => "Data (cluster-wide)",
            Section::Cores => "CPU and system",
            Section::Consensus => "Consensus",
            Section::Log => "Log",
            Section::Fixed => "Fixed",
        }
    }
}

/// Finds a directive by name or alias, in any case.
pub(crate) fn find(name: &str) -> Option<usize> {
    static INDEXES: LazyLock<HashMap<&str, usize, SecretState>> = LazyLock::new(|| {
        let all = DIRECTIVES.iter().enumerate();
        all.flat_map(|(index, it)| it.names().map(move |name| (name, index))).collect()
    });
    INDEXES.get(name).or_else(|| INDEXES.get(name.to_ascii_lowercase().as_str())).copied()
}

impl Directive {
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name).chain(self.alias)
    }

    /// Whether a line in the file may have several arguments.
    pub(super) fn takes_words(&self) -> bool {
        self.kind.takes_words() || databases::find_list(self.name).is_some()
    }

    pub(super) fn default_value(&self) -> Value {
        match SettingKey::find(self.name) {
            Some(key) => Value::OfCluster(key.default_value()),
            None => Value::parse(self.kind, self.default).expect("invariant: it is a valid value"),
        }
    }

    /// Parses a replacement for the value `old`.
    pub(super) fn parse(&self, old: &Value, text: &str) -> Result<Value, ValueError> {
        match databases::find_list(self.name) {
            Some(list) => databases::normalize(list, text).map(Value::Text),
            None => old.changed(self.kind, text),
        }
    }

    /// The default as `--help` and the manual describe it. For some directives, being unset means
    /// something other than the value that CONFIG GET shows.
    pub fn described_default(&self) -> &'static str {
        match self.name {
            "name" => "the advertised client address",
            "announce-address" => "the first bind address and the listening ports",
            "sentinel-requirepass" => "the cluster's users apply",
            "io-threads" => "depends on the number of CPUs",
            _ => self.default,
        }
    }

    pub(super) const fn at_start(
        section: Section,
        name: &'static str,
        default: &'static str,
        kind: Kind,
        doc: &'static str,
    ) -> Self {
        let change = Change::AtStart;
        Self { name, alias: None, default, kind, change, section, effect: Effect::Full, doc }
    }

    pub(super) const fn at_run_time(
        section: Section,
        name: &'static str,
        default: &'static str,
        kind: Kind,
        doc: &'static str,
    ) -> Self {
        let change = Change::AtRunTime;
        Self { name, alias: None, default, kind, change, section, effect: Effect::Full, doc }
    }

    /// A directive that is stored and shown by CONFIG GET, but has no effect.
    pub(super) const fn without_effect(
        name: &'static str,
        default: &'static str,
        kind: Kind,
        doc: &'static str,
    ) -> Self {
        Self::at_run_time(Section::Fixed, name, default, kind, doc).ignored()
    }

    pub(super) const fn constant(name: &'static str, value: &'static str) -> Self {
        Self {
            name,
            alias: None,
            default: value,
            kind: Kind::Constant(value),
            change: Change::AtRunTime,
            section: Section::Fixed,
            effect: Effect::Full,
            doc: "Supports only its default value",
        }
    }

    pub(super) const fn alias(mut self, alias: &'static str) -> Self {
        self.alias = Some(alias);
        self
    }

    /// Accepts and ignores any value at startup.
    pub(super) const fn ignored(mut self) -> Self {
        self.effect = Effect::None;
        self
    }

    /// Accepts any value at startup, but logs a warning with the explanation `instead`.
    pub(super) const fn unsupported(mut self, instead: &'static str) -> Self {
        self.effect = Effect::Promise(instead);
        self
    }
}

const INT_MAX: i64 = i32::MAX as i64;

pub(super) const fn number(min: i64, max: i64) -> Kind {
    Kind::Number { min, max }
}

pub(super) const fn bytes(min: i64) -> Kind {
    Kind::Bytes { min, max: i64::MAX }
}

pub(super) const fn milliseconds(min: i64) -> Kind {
    Kind::Milliseconds { min, max: INT_MAX }
}

pub(super) const fn seconds(min: i64) -> Kind {
    Kind::Quantity { unit: Unit::Seconds, min, max: INT_MAX }
}

pub(super) const fn quantity(unit: Unit, min: i64) -> Kind {
    Kind::Quantity { unit, min, max: i64::MAX }
}

/// All directives: the per-node ones first, then the cluster-wide ones.
pub static DIRECTIVES: LazyLock<Vec<Directive>> = LazyLock::new(|| {
    let of_cluster = SettingKey::ALL.iter().map(of_cluster);
    GENERAL
        .iter()
        .chain(SHARDING)
        .chain(DEFRAG)
        .chain(TLS)
        .chain(MIGRATION)
        .chain(CLIENTS)
        .chain(HTTP)
        .chain(HOUSEKEEPING)
        .chain(FOREIGN)
        .copied()
        .chain(of_cluster)
        .chain(DatabaseSetting::ALL.map(databases::directive))
        .collect()
});

fn of_cluster(id: &SettingKey) -> Directive {
    let Setting { name, default, doc, .. } = *id.setting();
    Directive {
        name,
        alias: id.alias(),
        default,
        kind: Kind::OfCluster(*id),
        change: if *id == SettingKey::Databases { Change::AtStart } else { Change::ByCluster },
        section: Section::Dataset,
        effect: Effect::Full,
        doc,
    }
}

#[test]
fn each_name_finds_its_directive_in_any_case() {
    for (index, directive) in DIRECTIVES.iter().enumerate() {
        for name in directive.names() {
            assert_eq!([find(name), find(&name.to_uppercase())], [Some(index); 2], "{name}");
        }
    }
}
