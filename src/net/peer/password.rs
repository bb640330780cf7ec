//! How a member shows a node without a cluster that it knows the password.
//!
//! Such a node has no cluster key. It logs in at a member that has dialed it, which would give its
//! password to anyone who sends a hello. So it first answers the hello with a challenge.

use aws_lc_rs::hmac;

use super::Links;
use super::key::nonce;
use crate::level::Level;
use crate::net::frame::{
    Encoded, Hello, Mac, Nonce, encode_hello, encode_password_challenge, encode_proof,
};

pub(crate) struct PasswordChallenge {
    message: Vec<u8>,
}

impl PasswordChallenge {
    /// A new challenge for the sender of a hello, and its frame.
    pub(crate) fn new(hello: &Hello, level: Level) -> (Self, Encoded) {
        let nonce = nonce();
        (Self::of(hello, level, nonce), encode_password_challenge(nonce))
    }

    /// The message includes the hello, so a response cannot vouch for another node name.
    pub(crate) fn of(hello: &Hello, level: Level, nonce: Nonce) -> Self {
        Self { message: [&b"password"[..], &encode_hello(hello, level).head, &nonce].concat() }
    }

    pub(crate) fn respond(&self, password: &str) -> Encoded {
        let tag = hmac::sign(&key(password), &self.message);
        encode_proof(tag.as_ref().try_into().ok())
    }

    /// Anyone knows the empty password.
    pub(crate) fn is_met(&self, response: Mac, password: &str) -> bool {
        !password.is_empty() && hmac::verify(&key(password), &self.message, &response).is_ok()
    }
}

fn key(password: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, password.as_bytes())
}

impl Links {
    /// Sets the password with which this node logs in at others.
    pub(crate) fn set_password(&mut self, password: String) {
        self.password = password;
    }
}
