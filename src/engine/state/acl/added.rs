//! The passwords that ACL rules have added, until the node has read them.
//!
//! Users keep only hashes, but a node needs its own user's password to log in to other nodes. This
//! is node-local, and no result depends on it.

use std::cell::RefCell;
use std::collections::VecDeque;

/// Beyond this many, the oldest is dropped.
const COUNT_MAX: usize = 256;

/// A password is ignored if it is longer than this together with its user's name.
const BYTES_MAX: usize = 1024;

pub(crate) struct AddedPassword {
    pub(crate) user: Vec<u8>,
    pub(crate) password: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct AddedPasswords(RefCell<VecDeque<AddedPassword>>);

impl AddedPasswords {
    pub(crate) fn note(&mut self, user: &[u8], rules: &[impl AsRef<[u8]>]) {
        let passwords = rules.iter().filter_map(|rule| rule.as_ref().strip_prefix(b">"));
        let all = self.0.get_mut();
        for password in passwords.filter(|it| user.len() + it.len() <= BYTES_MAX) {
            if all.len() == COUNT_MAX {
                all.pop_front();
            }
            all.push_back(AddedPassword { user: user.to_vec(), password: password.to_vec() });
        }
    }

    /// Oldest first.
    pub(crate) fn take(&self) -> VecDeque<AddedPassword> {
        self.0.take()
    }
}
