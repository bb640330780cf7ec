//! The one parser of the URLs that the tools and the load generator take.

use std::fmt;

use crate::base::address::has_password_parameter;

/// A URL without a port means this one to every Redis client.
const DEFAULT_PORT: u16 = 6379;

pub(crate) const INVALID_ADDRESS: UrlError = UrlError("the URL's host or port is invalid");

/// A URL of the form `redis://[[user:]password@]host[:port][/database][?db=database]`.
///
/// The schemes `rediss` and `valkeys` ask for TLS, and `valkey` is the same as `redis`.
#[derive(Clone)]
pub struct Url {
    /// Without brackets, and `127.0.0.1` if the URL has none. It may not be a valid name.
    pub host: String,
    /// 6379 if the URL has none.
    pub port: u16,
    /// Percent-decoded, and never empty.
    pub user: Option<String>,
    /// Percent-decoded, and never empty.
    pub password: Option<String>,
    /// Whether the scheme asks for TLS.
    pub uses_tls: bool,
    database: Result<u64, UrlError>,
}

/// Why a URL is invalid. The message never quotes the URL, which may hold a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UrlError(pub(crate) &'static str);

impl Url {
    /// The login ends at the last `@`, so a password may contain any character, with `%` as `%25`.
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let (uses_tls, rest) =
            split_scheme(text).ok_or(UrlError("expected a redis:// or rediss:// URL"))?;
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (rest, parameter) =
            rest.split_once("?db=").map_or((rest, None), |it| (it.0, Some(it.1)));
        if has_password_parameter(login)
            || rest.contains(['?', '#'])
            || parameter.is_some_and(|it| it.contains(['&', '#']))
        {
            return Err(UrlError(
                "a URL cannot have parameters other than db; use options instead",
            ));
        }
        let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
        let database = match (parameter, path) {
            (Some(text), _) => text.parse().map_err(|_| "a URL's db must be a database number"),
            (None, "") => Ok(0),
            (None, text) => text.parse().map_err(|_| "a URL's path must be a database number"),
        };
        let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| INVALID_ADDRESS)?),
            None => (address, DEFAULT_PORT),
        };
        let host = if host.is_empty() { "127.0.0.1" } else { host.trim_matches(['[', ']']) };
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let (user, password, database) =
            (decode(user)?, decode(password)?, database.map_err(UrlError));
        Ok(Self { host: host.to_owned(), port, user, password, uses_tls, database })
    }

    /// The number in `?db=`, which overrides the path as in redis-py, or else in the path, or 0.
    /// An invalid one is an error only here, since a caller may have chosen its own database.
    pub fn database(&self) -> Result<u64, UrlError> {
        self.database
    }
}

/// Leaves out the login.
impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Url")
            .field("host", &self.host)
            .field("port", &self.port)
            .finish_non_exhaustive()
    }
}

/// Whether a URL's scheme asks for TLS, and the text after it. `None` for a foreign scheme.
pub(crate) fn split_scheme(text: &str) -> Option<(bool, &str)> {
    let (scheme, rest) = text.split_once("://")?;
    match scheme.to_ascii_lowercase().as_str() {
        "redis" | "valkey" => Some((false, rest)),
        "rediss" | "valkeys" => Some((true, rest)),
        _ => None,
    }
}

/// Undoes percent-encoding. Returns `None` for an empty text.
fn decode(text: &str) -> Result<Option<String>, UrlError> {
    const INVALID: UrlError =
        UrlError("a URL's user and password must be percent-encoded UTF-8; write % as %25");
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
