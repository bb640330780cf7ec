//! `rename-command`: renames or disables commands for the clients of one node.
//!
//! The new names are secrets, so CONFIG GET does not show them, and they never reach the log.

use crate::engine::command::{CommandSpec, lookup, spec};

/// The renamed and disabled commands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Renames(Vec<Rename>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rename {
    /// The original name, as in the command table.
    own: &'static str,
    /// Empty if clients cannot call the command.
    new: Vec<u8>,
}

/// Uses Redis's messages where Redis has the same error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RenameError {
    #[error("No such command in rename-command")]
    Unknown,
    #[error("Target command name already exists")]
    Taken,
    #[error("'{0}' cannot be renamed, because nodes send it to each other; use ACL rules instead")]
    Needed(&'static str),
}

impl Renames {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Renames the command that is currently called `old`.
    pub(super) fn rename(&mut self, old: &[u8], new: &[u8]) -> Result<(), RenameError> {
        let own = self.find(old).ok_or(RenameError::Unknown)?.name;
        if own == "auth" || own.starts_with("raft.") {
            return Err(RenameError::Needed(own));
        }
        if self.find(new).is_some_and(|other| other.name != own) {
            return Err(RenameError::Taken);
        }
        self.0.retain(|rename| rename.own != own);
        if !new.eq_ignore_ascii_case(own.as_bytes()) {
            self.0.push(Rename { own, new: new.to_vec() });
        }
        Ok(())
    }

    /// The command that clients call by this name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        match self.0.iter().find(|it| !name.is_empty() && it.new.eq_ignore_ascii_case(name)) {
            Some(rename) => lookup(rename.own.as_bytes()).map(spec),
            None => lookup(name).map(spec).filter(|it| self.0.iter().all(|to| to.own != it.name)),
        }
    }

    /// All renamed and disabled commands.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &'static CommandSpec> {
        self.0.iter().filter_map(|rename| lookup(rename.own.as_bytes()).map(spec))
    }
}

#[test]
fn each_line_goes_by_the_names_that_earlier_ones_have_left() {
    let mut renames = Renames::default();
    for (old, new, expected) in [
        ("KEYS", "", Ok(())),
        ("keys", "k", Err(RenameError::Unknown)),
        ("", "k", Err(RenameError::Unknown)),
        ("del", "UNLINK", Err(RenameError::Taken)),
        ("del", "spare", Ok(())),
        ("unlink", "del", Ok(())),
        ("SPARE", "erase", Ok(())),
        ("raft.node", "", Err(RenameError::Needed("raft.node"))),
    ] {
        assert_eq!(renames.rename(old.as_bytes(), new.as_bytes()), expected, "{old} {new}");
    }
    let found = ["keys", "DEL", "Erase", "spare", "unlink", "get"]
        .map(|name| renames.find(name.as_bytes()).map(|spec| spec.name));
    assert_eq!(found, [None, Some("unlink"), Some("del"), None, None, Some("get")]);
}
