//! What all subcommands use to define their options, and to report errors in them.

use std::ffi::OsString;
use std::time::Duration;

use clap::Arg;
use clap::builder::ArgAction;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::base::address::userinfo;
use crate::config::units::Unit;
use crate::config::{ConfigError, HostPort};

#[derive(Debug, thiserror::Error)]
pub(crate) enum CliError {
    /// The output of `--help` or `--version`.
    #[error("{0}")]
    Answer(String),
    #[error("{message}; see '{help}'")]
    Usage { message: String, help: &'static str },
    #[error(transparent)]
    Config(#[from] ConfigError),
}

/// A problem with options that clap has accepted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Invalid {
    #[error("{0}")]
    Usage(&'static str),
    #[error(transparent)]
    Config(#[from] ConfigError),
}

pub(crate) fn flag(name: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue)
}

pub(crate) fn option(name: &'static str, value: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value)
}

pub(crate) fn address(text: &str) -> Result<String, &'static str> {
    HostPort::parse(text).map(|address| address.to_string()).map_err(|_| "expected host:port")
}

pub(crate) fn seconds(text: &str) -> Result<Duration, &'static str> {
    let with_unit = || Some(Unit::Milliseconds.convert(text).ok()?.parse::<f64>().ok()? / 1000.0);
    let seconds = text.parse().ok().or_else(with_unit);
    let seconds = seconds.filter(|seconds| (0.001..=3600.0).contains(seconds));
    seconds
        .map(Duration::from_secs_f64)
        .ok_or("expected seconds from 0.001 to 3600, or a duration such as 500ms")
}

/// Hides the passwords of URLs in a message that may quote these arguments.
pub(crate) fn redacted(mut message: String, arguments: &[OsString]) -> String {
    for url in arguments.iter().map(|it| it.to_string_lossy()).filter(|it| it.contains("://")) {
        let login = userinfo(url.as_bytes()).unwrap_or_default();
        // Any parameter may be a secret.
        if let Some((_, parameters)) = url[login.end..].split_once('?') {
            message = message.replace(&format!("?{parameters}"), "?***");
        }
        if !login.is_empty() {
            let end = if login.end < url.len() { "@" } else { "" };
            message = message.replace(&format!("{}{end}", &url[login]), &format!("***{end}"));
        }
    }
    message
}

/// Reduces clap's error to one line.
pub(crate) fn usage_error(
    error: &clap::Error,
    arguments: &[OsString],
    help: &'static str,
) -> CliError {
    let mut rendered = redacted(error.render().to_string(), arguments);
    // The value may be a URL that lacks its scheme.
    if let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue)
        && let Some((login, _)) = value.rsplit_once('@')
    {
        rendered = rendered.replace(&format!("'{login}@"), "'***@");
    }
    if !error.use_stderr() {
        return CliError::Answer(rendered);
    }
    let first = rendered.lines().next().unwrap_or_default();
    let mut message = first.strip_prefix("error: ").unwrap_or(first).to_owned();
    if error.kind() == ErrorKind::MissingRequiredArgument
        && let Some(missing) = error.get(ContextKind::InvalidArg)
    {
        message.push_str(&format!(" {missing}"));
    }
    if let Some(ContextValue::String(name)) = error.get(ContextKind::SuggestedArg) {
        message.push_str(&format!("; did you mean '{name}'?"));
    }
    CliError::Usage { message, help }
}
