//! Function libraries: their code and their registered functions. They are replicated state.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::cache::Sha;
use super::shebang::ScriptFlags;
use crate::base::limits::{LIBRARIES_MAX, LIBRARY_BYTES_MAX};
use crate::engine::base::error::CommandError;
use crate::engine::keyspace::digest_of;

/// A function registered by a library.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LibraryFunction {
    pub(crate) name: String,
    pub(crate) flags: ScriptFlags,
    pub(crate) description: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Library {
    pub(crate) name: String,
    pub(crate) code: Arc<[u8]>,
    /// The SHA1 of the code.
    pub(crate) sha: Sha,
    /// Sorted by name. Names are unique even when case is ignored.
    pub(crate) functions: Vec<LibraryFunction>,
}

impl Library {
    /// Returns `None` if there are no functions, or if the library or a function has an invalid
    /// name.
    pub(crate) fn new(
        name: &str,
        code: &[u8],
        mut functions: Vec<LibraryFunction>,
    ) -> Option<Self> {
        functions.sort_by(|left, right| left.name.cmp(&right.name));
        let are_names = functions.iter().all(|function| is_name(function.name.as_bytes()));
        let is_one = is_name(name.as_bytes()) && are_names && !functions.is_empty();
        let sha = Sha::of(code);
        is_one.then(|| Self { name: name.to_owned(), code: code.into(), sha, functions })
    }

    pub(in crate::engine) fn footprint(&self) -> usize {
        self.bytes() + 3 * self.name.len() + 64 * self.functions.len() + 320
    }

    fn bytes(&self) -> usize {
        let of = |function: &LibraryFunction| {
            2 * function.name.len() + function.description.as_ref().map_or(0, Vec::len) + OVERHEAD
        };
        self.functions.iter().map(of).sum::<usize>() + self.code.len() + OVERHEAD
    }
}

/// Accounted overhead of a library and of each function, in addition to their strings.
const OVERHEAD: usize = 128;

/// Whether a library or a function can have this name.
pub(crate) fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

/// Why a library cannot be added.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub(crate) enum LibraryError {
    #[error("ERR Library {0} already exists")]
    Library(String),
    #[error("ERR Function {0} already exists")]
    Function(String),
    #[error("ERR There is no room for the library {0}")]
    Full(String),
}

impl From<LibraryError> for CommandError {
    fn from(error: LibraryError) -> Self {
        Self::Text(error.to_string().into())
    }
}

/// At most [`LIBRARIES_MAX`] libraries, totalling at most [`LIBRARY_BYTES_MAX`]. Function names are
/// unique across libraries, ignoring case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Libraries {
    by_name: BTreeMap<String, Library>,
    /// Maps each lower-case function name to its library.
    owners: BTreeMap<String, Owner>,
    bytes: usize,
    footprint: usize,
    digest: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Owner {
    library: Arc<str>,
    /// The function's position in the library.
    index: usize,
}

/// Leaves out `index`, which older releases do not have.
impl Hash for Owner {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.library.hash(state);
    }
}

/// Leaves out `footprint` and `digest`, which older releases do not have.
impl Hash for Libraries {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.by_name, &self.owners, self.bytes).hash(state);
    }
}

impl Libraries {
    /// A digest of the code of all libraries, in constant time.
    #[inline]
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&Library> {
        self.by_name.get(std::str::from_utf8(name).ok()?)
    }

    /// Looks up a function and its library, ignoring case.
    pub(crate) fn function(&self, name: &[u8]) -> Option<(&Library, &LibraryFunction)> {
        let name = std::str::from_utf8(name).ok()?;
        let owner =
            self.owners.get(name).or_else(|| self.owners.get(&name.to_ascii_lowercase()))?;
        let library = self.by_name.get(&*owner.library)?;
        Some((library, &library.functions[owner.index]))
    }

    /// Adds a library. If `replaces` is set, it may replace one of the same name.
    ///
    /// # Errors
    ///
    /// On error, nothing is changed.
    pub(crate) fn insert(&mut self, library: Library, replaces: bool) -> Result<(), LibraryError> {
        let previous = self.by_name.get(&library.name);
        if previous.is_some() && !replaces {
            return Err(LibraryError::Library(library.name));
        }
        let mut names = BTreeMap::new();
        for (index, function) in library.functions.iter().enumerate() {
            let name = function.name.to_ascii_lowercase();
            let owner = self.owners.get(&name);
            if owner.is_some_and(|owner| *owner.library != *library.name)
                || names.insert(name, index).is_some()
            {
                return Err(LibraryError::Function(function.name.clone()));
            }
        }
        let count = self.by_name.len() + usize::from(previous.is_none());
        let bytes = self.bytes - previous.map_or(0, Library::bytes) + library.bytes();
        if count > LIBRARIES_MAX || bytes > LIBRARY_BYTES_MAX {
            return Err(LibraryError::Full(library.name));
        }
        self.remove(library.name.as_bytes());
        self.bytes = bytes;
        self.digest ^= digest_of(&library.sha) as u64;
        self.footprint += library.footprint();
        let owner: Arc<str> = library.name.as_str().into();
        for (name, index) in names {
            self.owners.insert(name, Owner { library: Arc::clone(&owner), index });
        }
        self.by_name.insert(library.name.clone(), library);
        Ok(())
    }

    /// Returns false if there is no such library.
    pub(crate) fn remove(&mut self, name: &[u8]) -> bool {
        let name = std::str::from_utf8(name).unwrap_or_default();
        let Some(library) = self.by_name.remove(name) else { return false };
        self.bytes -= library.bytes();
        self.footprint -= library.footprint();
        self.digest ^= digest_of(&library.sha) as u64;
        for function in &library.functions {
            self.owners.remove(&function.name.to_ascii_lowercase());
        }
        true
    }

    /// Sorted by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Library> {
        self.by_name.values()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(crate) fn function_count(&self) -> usize {
        self.owners.len()
    }

    pub(crate) fn footprint(&self) -> usize {
        self.footprint
    }

    /// The accounted size of all libraries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}
