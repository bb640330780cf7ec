//! The URLs and addresses that name a tool's nodes. No error quotes its input, which may hold a
//! password.

use crate::base::address;
use crate::client::url;
pub(crate) use crate::client::url::split_scheme;
use crate::config::HostPort;

#[derive(Clone, Debug)]
pub(crate) struct Url {
    pub(crate) address: HostPort,
    pub(crate) options: UrlOptions,
}

/// What a URL says besides the address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UrlOptions {
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) uses_tls: bool,
    pub(crate) database: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    Address(HostPort),
    Url(Url),
}

pub(crate) fn is_url(text: &str) -> bool {
    text.contains("://")
}

impl Url {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let url = url::Url::parse(text).map_err(|it| it.0)?;
        let database = url.database().map_err(|it| it.0)?;
        let url::Url { host, port, user, password, uses_tls, .. } = url;
        let address = HostPort::parse(&address::join(&host, port));
        let address = address.map_err(|_| url::INVALID_ADDRESS.0)?;
        Ok(Self { address, options: UrlOptions { user, password, uses_tls, database } })
    }
}

impl Endpoint {
    /// Parses a comma-separated list. A comma in a password is not a separator.
    pub(crate) fn parse_list(text: &str) -> Result<Vec<Self>, &'static str> {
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

    pub(crate) fn address(&self) -> &HostPort {
        let (Self::Address(address) | Self::Url(Url { address, .. })) = self;
        address
    }
}

/// A tool connects to all nodes in the same way, so its URLs must agree.
pub(crate) fn common_options(endpoints: &[&Endpoint]) -> Result<UrlOptions, &'static str> {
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
