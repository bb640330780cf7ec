//! Finds out whether a recorded EVALSHA can run. Applications load their scripts when they start,
//! so a recording rarely has the source.

use std::collections::HashMap;
use std::net::SocketAddr;

use mayfly::client::Reply;
use sha1::{Digest, Sha1};

use crate::protocol::server::{self, Login};

/// Above this, all scripts are forgotten, and the servers are asked again.
const BYTES_MAX: usize = 32 << 20;

/// The memory of an entry, without its source.
const ENTRY_BYTES: usize = 160;

const SHA_LEN: usize = 40;

enum Script {
    /// The recording has its source, and has not called it by its hash yet.
    Recorded(Vec<u8>),
    Callable,
    Unknown,
}

pub struct Scripts {
    servers: Vec<SocketAddr>,
    login: Login,
    /// By their hash, in lower case.
    seen: HashMap<Vec<u8>, Script>,
    bytes: usize,
}

impl Scripts {
    pub fn new(servers: Vec<SocketAddr>, login: Login) -> Self {
        Self { servers, login, seen: HashMap::new(), bytes: 0 }
    }

    /// Takes each recorded command in turn. Returns true if it calls a script that neither the
    /// servers nor the recording have. The first call of a script waits for the servers.
    pub fn calls_unknown(&mut self, name: &str, arguments: &[&[u8]]) -> bool {
        match (name, arguments) {
            ("EVAL" | "EVAL_RO", [_, source, ..]) | ("SCRIPT LOAD", [_, _, source]) => {
                let sha = format!("{:x}", Sha1::digest(source)).into_bytes();
                if matches!(self.seen.get(&sha), None | Some(Script::Unknown)) {
                    self.remember(sha, Script::Recorded(source.to_vec()), source.len());
                }
                false
            }
            ("EVALSHA" | "EVALSHA_RO", [_, sha, ..]) if sha.len() == SHA_LEN => {
                self.is_unknown(sha.to_ascii_lowercase())
            }
            _ => false,
        }
    }

    /// A server that cannot be asked gets the call as recorded, so that the report has its error.
    fn is_unknown(&mut self, sha: Vec<u8>) -> bool {
        let is_unknown = match self.seen.get(&sha) {
            Some(Script::Callable) => return false,
            Some(Script::Unknown) => return true,
            // The call may overtake the client that loads the script, or go to another server.
            Some(Script::Recorded(source)) => {
                self.ask_all(&[b"SCRIPT", b"LOAD", source]);
                false
            }
            None => {
                let missing = Reply::Array(vec![Reply::Integer(0)]);
                self.ask_all(&[b"SCRIPT", b"EXISTS", &sha]).contains(&missing)
            }
        };
        self.remember(sha, if is_unknown { Script::Unknown } else { Script::Callable }, 0);
        is_unknown
    }

    fn remember(&mut self, sha: Vec<u8>, script: Script, source_bytes: usize) {
        if self.bytes > BYTES_MAX {
            (self.seen, self.bytes) = (HashMap::new(), 0);
        }
        self.bytes += ENTRY_BYTES + source_bytes;
        self.seen.insert(sha, script);
    }

    /// The replies of the servers that can be reached.
    fn ask_all(&self, command: &[&[u8]]) -> Vec<Reply> {
        let ask = |address: &SocketAddr| {
            let mut client = server::log_in(*address, &self.login, server::TIMEOUT).ok()?;
            client.send(command).and_then(|()| client.receive()).ok()
        };
        self.servers.iter().filter_map(ask).collect()
    }
}
