//! Keeps this node able to log in to others when its user's password is rotated by ACL.

use std::sync::Arc;

use super::Credentials;
use crate::config::raw;
use crate::engine::command::lookup;
use crate::engine::state::acl::{Acl, AddedPasswords, CallSite, DEFAULT_USER, User};

/// Revoked passwords are dropped first. They are kept at all because other shards may lag behind.
const LEARNED_MAX: usize = 4;

/// A user who may run this can open links between shards.
pub(crate) const LINK_PERMISSION: [&[u8]; 3] = [b"raft.shard", b"apply", b""];

#[derive(Default)]
pub(crate) struct Login {
    users: Arc<Acl>,
    /// Newest first.
    learned: Vec<Credentials>,
}

impl Login {
    /// Remembers the passwords that were added to the user of `configured`.
    pub(crate) fn follow(
        &mut self,
        configured: &Credentials,
        users: &Arc<Acl>,
        added: &AddedPasswords,
    ) {
        self.users = Arc::clone(users);
        for added in added.take().iter().filter(|it| it.user == user_name(configured)) {
            let new = Credentials { password: raw::text(&added.password), ..configured.clone() };
            self.learned.retain(|it| *it != new);
            self.learned.insert(0, new);
            if self.learned.len() > LEARNED_MAX {
                let revoked = self.learned.iter().rposition(|it| self.user_of(it).is_none());
                self.learned.remove(revoked.unwrap_or(LEARNED_MAX));
            }
        }
    }

    pub(crate) fn learned(&self) -> &[Credentials] {
        &self.learned
    }

    /// The password to use if the cluster no longer accepts the configured one.
    pub(crate) fn replacement(&self, configured: &Credentials) -> Option<String> {
        let is_valid = |it: &&Credentials| it.user == configured.user && self.user_of(it).is_some();
        let newest = self.learned.iter().find(is_valid)?;
        self.user_of(configured).is_none().then(|| newest.password.clone())
    }

    /// Whether a shard with these users would accept a link that tries these credentials in turn.
    pub(crate) fn admits_link(&self, all: &[Credentials]) -> bool {
        admits_link(&self.users, all)
    }

    /// `None` if the login would fail.
    fn user_of(&self, credentials: &Credentials) -> Option<&Arc<User>> {
        user_of(&self.users, credentials)
    }
}

fn user_of<'a>(users: &'a Acl, credentials: &Credentials) -> Option<&'a Arc<User>> {
    users.get(&user_name(credentials)).filter(|it| it.admits(&raw::bytes(&credentials.password)))
}

fn admits_link(users: &Acl, all: &[Credentials]) -> bool {
    let anonymous = Some(users.default_user()).filter(|it| it.admits_anyone());
    let user = all.iter().find_map(|it| user_of(users, it)).or(anonymous);
    user.is_some_and(|user| may_link(user))
}

/// Whether a change of the users leaves a node without a login for links. Its current credentials
/// come first in `all`.
pub(crate) fn is_lockout(
    [before, after]: [&Acl; 2],
    added: &AddedPasswords,
    all: &[Credentials],
) -> bool {
    let mut login = Login::default();
    login.follow(&all[0], &Arc::new(after.clone()), added);
    admits_link(before, all) && !login.admits_link(&[login.learned(), all].concat())
}

pub(crate) fn may_link(user: &User) -> bool {
    let id = lookup(LINK_PERMISSION[0]);
    id.is_some_and(|id| user.check_at(CallSite::default(), id, &LINK_PERMISSION).is_ok())
}

pub(crate) fn user_name(credentials: &Credentials) -> Vec<u8> {
    if credentials.user.is_empty() { DEFAULT_USER.to_vec() } else { raw::bytes(&credentials.user) }
}

#[test]
fn a_rotated_password_is_used_once_the_configured_one_is_revoked() {
    let configured = Credentials { password: "old".to_owned(), ..Credentials::default() };
    let (mut login, mut users) = (Login::default(), Acl::default());
    for (user, rules, replacement, is_admitted) in [
        ("default", ">old >new", None, true),
        ("default", "<old", Some("new"), true),
        ("app", "on >other", Some("new"), true),
        ("default", ">1 >2 >3 >4 >5 <1 <2 <3 <4 <5", Some("new"), true),
        ("default", "-@admin", Some("new"), false),
        ("default", "+@all resetpass", None, false),
    ] {
        let rules: Vec<_> = rules.split(' ').map(str::as_bytes).collect();
        let mut added = AddedPasswords::default();
        users.set_user(user.as_bytes(), &rules).unwrap();
        added.note(user.as_bytes(), &rules);
        login.follow(&configured, &Arc::new(users.clone()), &added);
        assert_eq!(login.replacement(&configured).as_deref(), replacement);
        assert_eq!(login.admits_link(login.learned()), is_admitted);
        assert!(login.learned().len() <= LEARNED_MAX);
    }
}
