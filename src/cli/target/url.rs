//! URLs of the form `redis://[[user:]password@]host[:port][/database]`, as redis-cli's `-u` takes
//! them. No error quotes its input, which may hold a password.

use crate::config::HostPort;

/// A URL without a port means this one to every Redis client.
const DEFAULT_PORT: u16 = 6379;

#[derive(Clone, Debug)]
pub struct Url {
    pub address: HostPort,
    pub options: UrlOptions,
}

/// What a URL says besides the address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UrlOptions {
    pub user: Option<String>,
    pub password: Option<String>,
    pub uses_tls: bool,
    pub database: u64,
}

#[derive(Clone, Debug)]
pub enum Endpoint {
    Address(HostPort),
    Url(Url),
}

pub fn is_url(text: &str) -> bool {
    text.contains("://")
}

/// Whether a URL's scheme asks for TLS, and the text after it. `None` for a foreign scheme.
pub fn split_scheme(text: &str) -> Option<(bool, &str)> {
    let (scheme, rest) = text.split_once("://")?;
    match scheme.to_ascii_lowercase().as_str() {
        "redis" | "valkey" => Some((false, rest)),
        "rediss" | "valkeys" => Some((true, rest)),
        _ => None,
    }
}

impl Url {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let (uses_tls, rest) = split_scheme(text).ok_or("expected a redis:// or rediss:// URL")?;
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        if rest.contains(['?', '#']) {
            return Err("a URL cannot have parameters; use the command's options instead");
        }
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
        let database = match database {
            "" => 0,
            number => number.parse().map_err(|_| "a URL's path must be a database number")?,
        };
        let host = if address.is_empty() || address.starts_with(':') { "127.0.0.1" } else { "" };
        let address = match address.contains(':') && !address.ends_with(']') {
            true => format!("{host}{address}"),
            false => format!("{host}{address}:{DEFAULT_PORT}"),
        };
        let address = HostPort::parse(&address).map_err(|_| "the URL's host or port is invalid")?;
        let (user, password) = (decode(user)?, decode(password)?);
        Ok(Self { address, options: UrlOptions { user, password, uses_tls, database } })
    }
}

/// Undoes percent-encoding. Returns `None` for an empty text.
fn decode(text: &str) -> Result<Option<String>, &'static str> {
    const INVALID: &str = "a URL's user and password must be percent-encoded UTF-8; write % as %25";
    let mut pieces = text.split('%');
    let mut bytes = Vec::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2).ok_or(INVALID)?;
        let byte = u8::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'));
        bytes.push(byte.ok_or(INVALID)?);
        bytes.extend(rest.bytes());
    }
    Ok(Some(String::from_utf8(bytes).map_err(|_| INVALID)?).filter(|it| !it.is_empty()))
}

impl Endpoint {
    /// Parses a comma-separated list. A comma in a password is not a separator.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, &'static str> {
        let is_in_login = |at: usize| text[at..].split("://").take(1).any(|it| it.contains('@'));
        let commas = text.match_indices(',').map(|it| it.0).filter(|at| !is_in_login(*at));
        let (mut all, mut start) = (Vec::new(), 0);
        for end in commas.chain([text.len()]) {
            all.push(match &text[start..end] {
                item if is_url(item) => Self::Url(Url::parse(item)?),
                item => Self::Address(HostPort::parse(item).map_err(|_| "expected host:port")?),
            });
            start = end + 1;
        }
        Ok(all)
    }

    pub fn address(&self) -> &HostPort {
        let (Self::Address(address) | Self::Url(Url { address, .. })) = self;
        address
    }
}

/// A tool connects to all nodes in the same way, so its URLs must agree.
pub fn common_options(endpoints: &[&Endpoint]) -> Result<UrlOptions, &'static str> {
    let mut all = endpoints.iter().filter_map(|it| match it {
        Endpoint::Url(url) => Some(&url.options),
        Endpoint::Address(_) => None,
    });
    let first = all.next().cloned().unwrap_or_default();
    match all.all(|it| *it == first) {
        true => Ok(first),
        false => Err("all URLs must have the same scheme, login and database"),
    }
}
