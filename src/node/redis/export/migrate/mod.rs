//! MIGRATE: sends keys to another Redis-compatible server. The transfer blocks, so it has its own
//! thread.
//!
//! The keys are read at a read index, sent with RESTORE, and then deleted through the log. A key is
//! deleted only if the target has accepted it and it has not changed since it was read; otherwise
//! it stays here, and the target may hold its older value. No write is lost, and every key is
//! always on at least one side.

use std::time::{Duration, Instant};

use crate::base::address;
use crate::client::{Client, ClientError, Reply};
use crate::engine::base::number::parse_integer;
use crate::engine::export::rdb::for_valkey;
use crate::engine::handlers::migrate::DUMPED_WORDS;
use crate::net::resp::{Arguments, Authentication, Limits, ParseState, Parsed, parse};
use crate::net::ring::Connection;
use crate::node::shared::mail::payloads::transfer::{SendError, Sent};

use crate::node::shared::contact::{Credentials, Unreachable, dial};
use crate::node::shared::mail::{Completion, Mailbox, ToNet};
use crate::sys;

/// A MIGRATE command and its progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Migration {
    pub(crate) target: Target,
    pub(crate) keys: Vec<Vec<u8>>,
    /// COPY: the keys stay here too.
    pub(crate) copies: bool,
    /// REPLACE: existing keys on the target are overwritten.
    pub(crate) replaces: bool,
    pub(crate) stage: Stage,
}

/// The destination server, as given by the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) host: String,
    pub(crate) port: String,
    pub(crate) credentials: Credentials,
    pub(crate) database: i64,
    /// The timeout for connecting and for each reply.
    pub(crate) timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The engine reads the values.
    Reading,
    /// A thread sends the values.
    Sending,
    /// The keys that the target has accepted are being deleted here. `failure` is reported to the
    /// client afterwards.
    Releasing { failure: Option<String> },
}

/// A key to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Dumped {
    pub(crate) key: Vec<u8>,
    /// The version of the entry, in decimal digits.
    pub(crate) version: Vec<u8>,
    /// The time to live; 0 if the key does not expire.
    pub(crate) ttl_ms: u64,
    pub(crate) payload: Vec<u8>,
}

impl Sent {
    /// Records the target's reply. Only the first error is kept.
    fn note(&mut self, value: &Dumped, refusal: Option<String>) {
        match refusal {
            None => self.taken.push((value.key.clone(), value.version.clone())),
            Some(text) => _ = self.failure.get_or_insert(SendError::Refused(text)),
        }
    }
}

/// The pipeline depth, which bounds the replies that the target has to buffer.
const UNANSWERED_MAX: usize = 64;

/// Parses the keys that the engine has read. Precondition: `reply` is the reply to RAFT.DUMP.
pub(crate) fn dumped(reply: &[u8]) -> Vec<Dumped> {
    let limits = Limits {
        words_max: i64::MAX,
        bulk_bytes_max: i64::MAX,
        authentication: Authentication::Done,
    };
    let mut args = Arguments::default();
    match parse(reply, &limits, &mut ParseState::default(), &mut args) {
        Ok(Parsed::Request { .. }) => {}
        Ok(Parsed::Empty { .. }) => return Vec::new(),
        other => unreachable!("invariant: the engine tells bulk strings, not {other:?}"),
    }
    let args = args.slices(reply);
    let (values, _) = args.as_chunks::<DUMPED_WORDS>();
    let value = |[key, version, ttl_ms, payload]: &[&[u8]; DUMPED_WORDS]| Dumped {
        key: key.to_vec(),
        version: version.to_vec(),
        ttl_ms: parse_integer(ttl_ms).map_or(0, i64::unsigned_abs),
        payload: payload.to_vec(),
    };
    values.iter().map(value).collect()
}

/// Sends the values from a new thread, which reports back with [`Completion::Migrated`].
///
/// # Errors
/// Fails if the thread cannot be started.
pub(crate) fn start(
    target: Target,
    replaces: bool,
    values: Vec<Dumped>,
    connection: Connection,
    net: Mailbox<ToNet>,
) -> std::io::Result<()> {
    let work = move || {
        let sent = send(&target, replaces, &values);
        net.send(Completion::Migrated { connection, sent });
    };
    sys::spawn("migrate", work).map(drop)
}

fn send(target: &Target, replaces: bool, values: &[Dumped]) -> Sent {
    let mut sent = Sent::default();
    if let Err(failure) = try_send(target, replaces, values, &mut sent) {
        sent.failure = Some(failure);
    }
    sent
}

/// Sends the values. On an error, `sent` still lists the keys that were accepted before it.
fn try_send(
    target: &Target,
    replaces: bool,
    values: &[Dumped],
    sent: &mut Sent,
) -> Result<(), SendError> {
    let began = Instant::now();
    let mut client = connect(target)?;
    if let Some(command) = target.credentials.command() {
        ask(&mut client, &command)?;
    }
    ask(&mut client, &["SELECT", &target.database.to_string()])?;
    let restore = |client: &mut Client, Dumped { key, ttl_ms, .. }: &Dumped, payload: &[u8]| {
        let passed_ms = began.elapsed().as_millis() as u64;
        let ttl_ms = if *ttl_ms == 0 { 0 } else { ttl_ms.saturating_sub(passed_ms).max(1) };
        let ttl = ttl_ms.to_string();
        let mut args: Vec<&[u8]> = vec![b"RESTORE", key, ttl.as_bytes(), payload];
        if replaces {
            args.push(b"REPLACE");
        }
        client.send(&args).map_err(|_| SendError::Write)
    };
    for values in values.chunks(UNANSWERED_MAX) {
        for value in values {
            restore(&mut client, value, &value.payload)?;
        }
        // Valkey identifies itself as Redis, so only a rejected payload suggests that the target is
        // Valkey.
        let mut again = Vec::new();
        for value in values {
            let refusal = refused(client.receive())?;
            let is_of_form = refusal.as_ref().is_some_and(|text| text.starts_with("ERR "));
            match is_of_form.then(|| for_valkey(&value.payload)).flatten() {
                Some(payload) => again.push((value, payload)),
                None => sent.note(value, refusal),
            }
        }
        for (value, payload) in again {
            restore(&mut client, value, &payload)?;
            sent.note(value, refused(client.receive())?);
        }
    }
    Ok(())
}

fn connect(target: &Target) -> Result<Client, SendError> {
    let Target { host, port, timeout, .. } = target;
    let keys = target.credentials.locks.keys();
    dial(&address::join(host, port), keys.for_migration(), *timeout).map_err(|why| match why {
        Unreachable::Name(_) => SendError::Connect,
        _ => SendError::Write,
    })
}

fn ask(client: &mut Client, args: &[&str]) -> Result<(), SendError> {
    let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
    client.send(&args).map_err(|_| SendError::Write)?;
    match refused(client.receive())? {
        None => Ok(()),
        Some(text) => Err(SendError::Refused(text)),
    }
}

/// Returns the text of an error reply, or `None` for any other reply.
fn refused(reply: Result<Reply, ClientError>) -> Result<Option<String>, SendError> {
    match reply {
        Ok(Reply::Error(text)) => Ok(Some(text)),
        Ok(_) => Ok(None),
        Err(_) => Err(SendError::Read),
    }
}

#[cfg(test)]
mod tests;
