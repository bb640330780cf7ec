//! Whose rules a command follows.
//!
//! JSON servers replicate the client's command rather than its result. An import therefore ends
//! with the source's data only if it repeats what that version has done, bugs included.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// RFC 9535, with the extensions that do not contradict it.
    Standard,
    /// What another cluster or shard sends: RedisJSON 8.8 with ASCII patterns.
    Mayfly,
    /// Like `Mayfly`, but edits matches one by one, as a model for bulk edits.
    #[cfg(test)]
    SingleEdits,
    /// With the module's version, such as 20808 for 2.8.8.
    RedisJson(u32),
    ValkeyJson,
}

/// A change in RedisJSON that affects the result of a write.
#[derive(Clone, Copy)]
pub(super) enum Fix {
    /// JSON.SET skips the matches inside another match.
    NestedSets,
    /// JSON.DEL removes a key whose root it has emptied.
    EmptyRoots,
    /// `[10]` no longer counts as being inside `[1]`.
    Prefixes,
    /// A write through a filter no longer takes a member's position for its name.
    ObjectFilters,
    /// Quoted names are unescaped in writes.
    Escapes,
    /// JSON.CLEAR refuses further paths instead of ignoring them.
    ClearArity,
    /// Integers no longer wrap around.
    Overflow,
    /// An operand may select several values, and a filter no longer tests a scalar itself.
    NodeLists,
    /// Nested arrays are changed from the inside out.
    ArrayOrder,
    /// Text after a value is an error.
    TrailingText,
    /// Filters have functions and more operators, and a pattern may contain quotes and escapes.
    Expressions,
}

impl Fix {
    /// The first release with the fix in each older series, and then that of the main line.
    fn releases(self) -> (&'static [u32], u32) {
        match self {
            Self::NestedSets => (&[20612], 20804),
            Self::EmptyRoots => (&[], 80000),
            Self::Prefixes | Self::ObjectFilters => (&[20417, 20621, 20814, 80002], 80201),
            Self::Escapes | Self::ClearArity => (&[], 80580),
            Self::Overflow => (&[], 80780),
            Self::NodeLists | Self::ArrayOrder | Self::TrailingText => {
                (&[20418, 20623, 20818, 80004, 80210, 80403, 80601], 80791)
            }
            Self::Expressions => (&[], 80980),
        }
    }
}

impl Dialect {
    /// For a source that does not report its module.
    pub(crate) const ASSUMED: Self = Self::RedisJson(80800);

    /// The dialect of a module, as MODULE LIST names it.
    pub(crate) fn of_module(name: &[u8], version: u32) -> Option<Self> {
        match name {
            b"ReJSON" => Some(Self::RedisJson(version)),
            b"json" => Some(Self::ValkeyJson),
            b"mayfly" => Some(Self::Mayfly),
            _ => None,
        }
    }

    /// Whether this is a version of RedisJSON from before a fix.
    #[inline]
    pub(super) fn lacks(self, fix: Fix) -> bool {
        let Self::RedisJson(version) = self else { return false };
        let (backports, main) = fix.releases();
        version < main && !backports.iter().any(|it| it / 100 == version / 100 && *it <= version)
    }

    /// Whether it has the results in which all versions of RedisJSON depart from the standard.
    #[inline]
    pub(super) fn is_like_redis(self) -> bool {
        !matches!(self, Self::Standard | Self::ValkeyJson)
    }

    pub(super) fn has_ascii_paths(self) -> bool {
        !matches!(self, Self::Standard | Self::RedisJson(_) | Self::ValkeyJson)
    }

    /// Whether it has the filter expressions of RedisJSON 8.10.
    pub(super) fn has_redis_expressions(self) -> bool {
        matches!(self, Self::RedisJson(_)) && !self.lacks(Fix::Expressions)
    }
}
