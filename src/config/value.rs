//! The value types of directives. Lists, addresses and limits are parsed here, and all single
//! numbers and choices by [`Scalar`].
//!
//! CONFIG GET relies on every formatted value parsing back to the same value.

use std::borrow::Cow;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::units::{NotWhole, Unit};
use crate::base::address::{self, unbracketed};
use crate::engine::base::settings::{self, Kind as Scalar, SettingKey, SettingValue, parse_bytes};

/// What a directive accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A switch without a value on the command line, `yes` or `no` elsewhere.
    Flag,
    YesNo,
    Number {
        min: i64,
        max: i64,
    },
    /// A duration or a size that Redis parses, and refuses, as a plain integer.
    Quantity {
        unit: Unit,
        min: i64,
        max: i64,
    },
    Bytes {
        min: i64,
        max: i64,
    },
    Milliseconds {
        min: i64,
        max: i64,
    },
    OneOf(&'static [&'static str]),
    Text,
    /// CPU numbers and ranges, such as `0,2-4`; empty if unset.
    Cpus {
        count_max: usize,
    },
    /// IP addresses to listen on.
    Addresses,
    /// Any number of `host:port`.
    Peers,
    /// `host`, `host:port` or `host:port@cluster-port`; empty if unset.
    Announce,
    /// `host`; empty if unset.
    Host,
    OutputLimit,
    /// Bytes, or a percentage of `maxmemory`.
    BytesOrShare,
    /// Numbers from 0 to 100, separated by spaces or commas; empty for none.
    Percentiles,
    /// A fixed value. No other value is accepted.
    Constant(&'static str),
    /// A cluster-wide setting.
    OfCluster(SettingKey),
    /// The path of a module and its arguments.
    Module,
}

impl Kind {
    /// Whether a line in the file may have several arguments, like `bind`.
    pub(crate) fn takes_words(self) -> bool {
        matches!(
            self,
            Kind::Cpus { .. }
                | Kind::Addresses
                | Kind::Peers
                | Kind::OutputLimit
                | Kind::Percentiles
                | Kind::Constant(_)
                | Kind::Module
        )
    }

    /// The parser of a value that is a single number, size, duration or choice.
    fn scalar(self) -> Option<Scalar> {
        Some(match self {
            Kind::Flag | Kind::YesNo => Scalar::YesNo,
            Kind::Number { min, max } | Kind::Quantity { min, max, .. } => {
                Scalar::Number { min, max }
            }
            Kind::Bytes { min, max } => Scalar::Bytes { min, max },
            Kind::Milliseconds { min, max } => Scalar::Milliseconds { min, max },
            Kind::OneOf(choices) => Scalar::OneOf(choices),
            Kind::OfCluster(id) => id.setting().kind,
            _ => return None,
        })
    }

    /// The accepted values, if they are a fixed list of words.
    pub fn choices(self) -> &'static [&'static str] {
        if let Some(Scalar::OneOf(choices)) = self.scalar() { choices } else { &[] }
    }

    /// Whether repeating the directive at startup adds to its value, instead of replacing it.
    pub(super) fn adds_up(self) -> bool {
        matches!(self, Kind::Peers | Kind::OutputLimit | Kind::Module)
    }

    fn unit(self) -> Option<Unit> {
        match (self, self.scalar()) {
            (Kind::Quantity { unit, .. }, _) => Some(unit),
            (Kind::OfCluster(SettingKey::ReplTimeout), _) => Some(Unit::Seconds),
            (Kind::OfCluster(SettingKey::LfuDecayTime), _) => Some(Unit::Minutes),
            (Kind::BytesOrShare, _) | (_, Some(Scalar::Bytes { .. })) => Some(Unit::Bytes),
            (_, Some(Scalar::Milliseconds { .. })) => Some(Unit::Milliseconds),
            _ => None,
        }
    }

    /// Converts a duration or a size to a bare number.
    pub(super) fn without_unit(self, text: &str) -> Result<Cow<'_, str>, NotWhole> {
        self.unit().map_or(Ok(text.into()), |unit| unit.convert(text))
    }

    pub fn placeholder(self) -> &'static str {
        match self {
            Kind::Cpus { .. } => "cpus",
            Kind::Addresses => "addresses",
            Kind::Peers => "host:port,...",
            Kind::Announce => "host[:port[@port]]",
            Kind::Host => "host",
            Kind::OutputLimit => "bytes",
            Kind::BytesOrShare => "bytes|%",
            Kind::Percentiles => "percentages",
            _ => self
                .unit()
                .map_or(self.scalar().map_or("text", Scalar::placeholder), Unit::placeholder),
        }
    }
}

/// Why a value is invalid. Uses Redis's messages where Redis has the same error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    #[error("argument must be a list of distinct CPU numbers up to {CPU_MAX}, such as 0,2-4")]
    NotCpus,
    #[error("too many CPUs; the maximum is {count_max}")]
    TooManyCpus { count_max: usize },
    #[error("'{0}' is not an IP address")]
    NotAnAddress(String),
    #[error("too many addresses; the maximum is {ADDRESSES_MAX}")]
    TooManyAddresses,
    #[error("Address is invalid. It must be in the form of 10.0.0.3:8000")]
    NotHostPort,
    #[error("Wrong number of arguments in buffer limit configuration.")]
    OutputLimitWords,
    #[error("Invalid client class specified in buffer limit configuration.")]
    OutputLimitClass,
    #[error("Error in hard, soft or soft_seconds setting in buffer limit configuration.")]
    OutputLimitNumber,
    #[error("argument must be a memory or percent value")]
    NotBytesOrShare,
    #[error("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")]
    NotPercentiles,
    #[error("only the value '{0}' is supported")]
    Constant(&'static str),
    #[error("RedisRaft has no parameter '{0}'")]
    ModuleParameter(String),
    #[error("argument must not contain control characters")]
    ControlCharacter,
    /// Holds the highest number that the open-file limit allows.
    #[error(
        "The operating system is not able to handle the specified number of clients, try with {0}"
    )]
    TooManyClients(u64),
    #[error("{0}")]
    Conflict(Conflict),
    #[error("Unable to update TLS configuration: {0}")]
    Tls(String),
    #[error(transparent)]
    NotWhole(#[from] NotWhole),
    /// An error shared with the cluster-wide settings.
    #[error(transparent)]
    Common(#[from] settings::ValueError),
}

/// Values that are valid by themselves, but not together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    #[error(
        "raft.election-timeout must be at least twice raft.request-timeout, or followers may start \
         an election between two heartbeats"
    )]
    ElectionTimeout,
    #[error("raft.append-req-max-size must not exceed raft.log-max-cache-size")]
    AppendSize,
    #[error("unixsocketperm must be an octal number up to 777")]
    UnixMode,
    #[error("announce-redis-version must be empty or three numbers, such as 7.2.4")]
    RedisVersion,
    #[error(
        "maint-notifications-endpoint must be auto, nodes, none, or a host name or IPv4 address \
         with a port"
    )]
    MovingEndpoint,
}

/// A parsed value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Boolean(bool),
    Number(i64),
    Text(String),
    Cpus(Vec<usize>),
    Addresses(Vec<BindAddress>),
    Peers(Vec<HostPort>),
    OutputLimit(OutputLimits),
    OfCluster(SettingValue),
}

/// An address to listen on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BindAddress {
    pub(crate) ip: IpAddr,
    pub(crate) presence: Presence,
}

/// Whether an address must belong to this machine. One written as `-::1` may be absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Required,
    Optional,
}

/// An address to connect to. A name is resolved when it is used.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HostPort {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl HostPort {
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        host_port(text)
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&address::join(&self.host, self.port))
    }
}

/// Limits on a client's queued reply bytes. 0 means no limit, as in Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutputLimit {
    /// A client above this limit is disconnected immediately.
    pub(crate) hard: u64,
    /// A client that stays above this limit for `soft_seconds` is disconnected.
    pub(crate) soft: u64,
    pub(crate) soft_seconds: u64,
}

/// The limits of each class of clients. The defaults are Redis's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutputLimits {
    pub(crate) normal: OutputLimit,
    /// For clients that have sent SYNC or PSYNC.
    pub(crate) replica: OutputLimit,
    /// For subscribers.
    pub(crate) pubsub: OutputLimit,
}

impl OutputLimits {
    /// The lowest hard limit; `None` if no class has one.
    pub(crate) fn least_hard(&self) -> Option<u64> {
        [self.normal.hard, self.pubsub.hard].into_iter().filter(|hard| *hard > 0).min()
    }
}

impl Default for OutputLimits {
    fn default() -> Self {
        Self {
            normal: OutputLimit { hard: 0, soft: 0, soft_seconds: 0 },
            replica: OutputLimit { hard: 256 << 20, soft: 64 << 20, soft_seconds: 60 },
            pubsub: OutputLimit { hard: 32 << 20, soft: 8 << 20, soft_seconds: 60 },
        }
    }
}

/// The kernel's own limit of CPU numbers in an affinity mask (`CPU_SETSIZE`).
pub(crate) const CPU_MAX: usize = 1023;

/// The maximum length of a DNS name.
const HOST_BYTES_MAX: usize = 253;

/// Redis's limit of the addresses in `bind`.
pub(crate) const ADDRESSES_MAX: usize = 16;

impl Value {
    /// Parses a replacement for this value. Parts that `text` omits keep their current value.
    pub(crate) fn changed(&self, kind: Kind, text: &str) -> Result<Self, ValueError> {
        match self {
            Value::OutputLimit(limits) => output_limits(text, *limits).map(Value::OutputLimit),
            Value::OfCluster(old) => {
                Ok(Value::OfCluster(old.key().parse(&kind.without_unit(text)?)?))
            }
            _ => Self::parse(kind, text),
        }
    }

    pub(crate) fn parse(kind: Kind, text: &str) -> Result<Self, ValueError> {
        let text = &*kind.without_unit(text)?;
        let number = || kind.scalar().expect("invariant: the kind is scalar").parse(text);
        match kind {
            Kind::Flag | Kind::YesNo => Ok(Value::Boolean(number()? != 0)),
            Kind::Number { .. }
            | Kind::Quantity { .. }
            | Kind::Bytes { .. }
            | Kind::Milliseconds { .. } => Ok(Value::Number(number()?)),
            Kind::OneOf(choices) => Ok(Value::Text(choices[number()? as usize].to_owned())),
            Kind::Text | Kind::Module => plain_text(text),
            Kind::Constant(value) if text.eq_ignore_ascii_case(value) => {
                Ok(Value::Text(value.to_owned()))
            }
            Kind::Constant(value) => Err(ValueError::Constant(value)),
            Kind::Cpus { count_max } => match cpus(text)? {
                cpus if cpus.len() > count_max => Err(ValueError::TooManyCpus { count_max }),
                cpus => Ok(Value::Cpus(cpus)),
            },
            Kind::Addresses => addresses(text).map(Value::Addresses),
            Kind::Peers => words(text).map(host_port).collect::<Result<_, _>>().map(Value::Peers),
            Kind::Announce if text.is_empty() => Ok(Value::Text(String::new())),
            Kind::Announce => announce(text).map(|_| Value::Text(text.to_owned())),
            Kind::Host => host(text).map(|host| Value::Text(host.to_owned())),
            Kind::OutputLimit => {
                output_limits(text, OutputLimits::default()).map(Value::OutputLimit)
            }
            Kind::BytesOrShare => bytes_or_share(text).map(Value::Text),
            Kind::OfCluster(id) => Ok(Value::OfCluster(id.parse(text)?)),
            Kind::Percentiles => {
                let percentiles = percentiles(text)?.into_iter().map(|percent| percent.to_string());
                Ok(Value::Text(percentiles.collect::<Vec<_>>().join(" ")))
            }
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Boolean(value) => f.write_str(if *value { "yes" } else { "no" }),
            Value::Number(number) => number.fmt(f),
            Value::Text(text) => f.write_str(text),
            Value::Cpus(cpus) => list(f, cpus.iter(), ","),
            Value::Addresses(addresses) => list(f, addresses.iter(), " "),
            Value::Peers(peers) => list(f, peers.iter(), ","),
            Value::OutputLimit(OutputLimits { normal, replica, pubsub }) => {
                write!(f, "normal {normal} slave {replica} pubsub {pubsub}")
            }
            Value::OfCluster(value) => value.fmt(f),
        }
    }
}

impl fmt::Display for OutputLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.hard, self.soft, self.soft_seconds)
    }
}

impl fmt::Display for BindAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.presence == Presence::Optional {
            f.write_str("-")?;
        }
        self.ip.fmt(f)
    }
}

/// Writes `items` with `separator` between them.
pub(crate) fn list<T: fmt::Display>(
    f: &mut fmt::Formatter<'_>,
    items: impl Iterator<Item = T>,
    separator: &str,
) -> fmt::Result {
    for (position, item) in items.enumerate() {
        if position > 0 {
            f.write_str(separator)?;
        }
        item.fmt(f)?;
    }
    Ok(())
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ', '\t']).filter(|word| !word.is_empty())
}

/// Normalises a size to a number of bytes, or to a percentage with a `%` sign.
fn bytes_or_share(text: &str) -> Result<String, ValueError> {
    let number = match text.strip_suffix('%') {
        Some(percent) => percent.parse().ok().filter(|percent| (0..=100).contains(percent)),
        None => parse_bytes(text).filter(|bytes| *bytes >= 0),
    };
    let number: i64 = number.ok_or(ValueError::NotBytesOrShare)?;
    Ok(if text.ends_with('%') && number > 0 { format!("{number}%") } else { number.to_string() })
}

/// Parses percentages.
pub(crate) fn percentiles(text: &str) -> Result<Vec<f64>, ValueError> {
    let percentile = |word| match str::parse::<f64>(word) {
        Ok(percent) if (0.0..=100.0).contains(&percent) => Ok(percent),
        _ => Err(ValueError::NotPercentiles),
    };
    words(text).map(percentile).collect()
}

/// Values appear in INFO lines and membership tables, so they must not contain line breaks.
fn plain_text(text: &str) -> Result<Value, ValueError> {
    if text.chars().any(char::is_control) {
        return Err(ValueError::ControlCharacter);
    }
    Ok(Value::Text(text.to_owned()))
}

fn cpus(text: &str) -> Result<Vec<usize>, ValueError> {
    let number =
        |word: &str| word.parse().ok().filter(|cpu| *cpu <= CPU_MAX).ok_or(ValueError::NotCpus);
    let mut cpus = Vec::new();
    for word in words(text) {
        let (first, last) = match word.split_once('-') {
            Some((first, last)) => (number(first)?, number(last)?),
            None => (number(word)?, number(word)?),
        };
        if first > last {
            return Err(ValueError::NotCpus);
        }
        for cpu in first..=last {
            if cpus.contains(&cpu) {
                return Err(ValueError::NotCpus);
            }
            cpus.push(cpu);
        }
    }
    Ok(cpus)
}

fn addresses(text: &str) -> Result<Vec<BindAddress>, ValueError> {
    let addresses = words(text).map(address).collect::<Result<Vec<_>, _>>()?;
    match addresses.len() {
        0 => Err(ValueError::NotAnAddress(text.to_owned())),
        1..=ADDRESSES_MAX => Ok(addresses),
        _ => Err(ValueError::TooManyAddresses),
    }
}

fn address(word: &str) -> Result<BindAddress, ValueError> {
    let (name, presence) = match word.strip_prefix('-') {
        Some(name) => (name, Presence::Optional),
        None => (word, Presence::Required),
    };
    let ip = match name {
        "*" => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        "::*" => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
        _ => name.parse().map_err(|_| ValueError::NotAnAddress(word.to_owned()))?,
    };
    Ok(BindAddress { ip, presence })
}

fn host_port(text: &str) -> Result<HostPort, ValueError> {
    let (host, port) = address::host_and_port(text);
    if port == 0 || !is_host(host) {
        return Err(ValueError::NotHostPort);
    }
    Ok(HostPort { host: host.to_owned(), port })
}

fn port_number(text: &str) -> Result<u16, ValueError> {
    text.parse().ok().filter(|port| *port > 0).ok_or(ValueError::NotHostPort)
}

/// Parses a host without a port; empty for none.
fn host(text: &str) -> Result<&str, ValueError> {
    let host = unbracketed(text);
    match host.is_empty() || is_host(host) {
        true => Ok(host),
        false => Err(ValueError::NotAnAddress(text.to_owned())),
    }
}

/// Whether the text is a name, or an IP address. IPv6 may have a zone (`fe80::1%eth0`).
fn is_host(text: &str) -> bool {
    if text.contains(':') {
        let (address, zone) = text.split_once('%').unwrap_or((text, "0"));
        return address.parse::<Ipv6Addr>().is_ok() && is_name(zone);
    }
    is_name(text)
}

fn is_name(text: &str) -> bool {
    let is_foreign = |c: char| c.is_whitespace() || c.is_control() || ",[]".contains(c);
    (1..=HOST_BYTES_MAX).contains(&text.len()) && !text.contains(is_foreign)
}

/// The parts of a node's address that were given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Announced {
    pub(crate) host: String,
    pub(crate) port: Option<u16>,
    pub(crate) cluster_port: Option<u16>,
}

/// Splits `host`, `host:port` or an IP address into its parts. A cluster port may follow an `@`, as
/// in CLUSTER NODES.
pub(crate) fn announce(text: &str) -> Result<Announced, ValueError> {
    let (place, cluster_port) = match text.rsplit_once('@') {
        Some((place, port)) => (place, Some(port_number(port)?)),
        None => (text, None),
    };
    let bare = unbracketed(place);
    if is_host(bare) {
        return Ok(Announced { host: bare.to_owned(), port: None, cluster_port });
    }
    let HostPort { host, port } = host_port(place)?;
    Ok(Announced { host, port: Some(port), cluster_port })
}

/// A single number is the hard limit of the normal class. A class that is not named keeps its
/// limits.
fn output_limits(text: &str, mut limits: OutputLimits) -> Result<OutputLimits, ValueError> {
    let number = |word: &str| {
        let number = Unit::Bytes.convert(word)?.parse::<i64>().ok();
        number.and_then(|number| u64::try_from(number).ok()).ok_or(ValueError::OutputLimitNumber)
    };
    let words: Vec<&str> = text.split_whitespace().collect();
    if let [hard] = *words {
        limits.normal = OutputLimit { hard: number(hard)?, soft: 0, soft_seconds: 0 };
        return Ok(limits);
    }
    let (classes, []) = words.as_chunks::<4>() else { return Err(ValueError::OutputLimitWords) };
    if classes.is_empty() {
        return Err(ValueError::OutputLimitWords);
    }
    for [class, hard, soft, seconds] in classes {
        let limit = match class.to_ascii_lowercase().as_str() {
            "normal" => &mut limits.normal,
            "replica" | "slave" => &mut limits.replica,
            "pubsub" => &mut limits.pubsub,
            _ => return Err(ValueError::OutputLimitClass),
        };
        // Redis refuses a unit here, and its test suite checks that.
        let soft_seconds = seconds.parse().map_err(|_| ValueError::OutputLimitNumber)?;
        *limit = OutputLimit { hard: number(hard)?, soft: number(soft)?, soft_seconds };
    }
    Ok(limits)
}
