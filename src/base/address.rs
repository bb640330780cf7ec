//! Addresses of the form `host:port`, in which an IPv6 host has brackets.

use std::fmt::Display;
use std::ops::Range;

pub(crate) fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((unbracketed(host), port.parse().ok()?))
}

/// Splits an address into host and port. One without a valid port is a host with port 0.
pub(crate) fn host_and_port(address: &str) -> (&str, u16) {
    split(address).unwrap_or((address, 0))
}

pub(crate) fn host_of(address: &str) -> &str {
    host_and_port(address).0
}

pub(crate) fn join(host: &str, port: impl Display) -> String {
    match unbracketed(host) {
        host if host.contains(':') => format!("[{host}]:{port}"),
        host => format!("{host}:{port}"),
    }
}

/// Removes brackets, which only an IPv6 address may have.
pub(crate) fn unbracketed(host: &str) -> &str {
    let inner = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    inner.filter(|inner| inner.contains(':')).unwrap_or(host)
}

/// The part of a text with URLs that may hold a password. It ends at the last `@`, so that it also
/// covers a password whose special characters are not percent-encoded. If the password is a
/// parameter, it ends with the text.
pub(crate) fn userinfo(text: &[u8]) -> Option<Range<usize>> {
    let start = text.windows(3).position(|it| it == b"://")? + 3;
    if has_password_parameter(&String::from_utf8_lossy(&text[start..])) {
        return Some(start..text.len());
    }
    Some(start..text.iter().rposition(|it| *it == b'@')?).filter(|it| !it.is_empty())
}

/// Whether a URL, without its scheme, has the password as a parameter, as some clients allow. If
/// such a password has an `@`, its end looks like the host. A `?` that does not follow an address
/// is part of a login instead.
pub(crate) fn has_password_parameter(url: &str) -> bool {
    let Some((before, parameters)) = url.split_once('?') else { return false };
    let location = before.rsplit_once('@').map_or(before, |it| it.1);
    let address = location.split_once('/').map_or(location, |it| it.0);
    let is_address = !address.contains(':') || address.ends_with(']') || split(address).is_some();
    is_address && parameters.split('&').any(|it| it.starts_with("password="))
}
