//! The cluster-wide settings whose values are lists of databases.
//!
//! They are not rows of the main table, whose released types hold one number per setting. An empty
//! list appears in no snapshot, backup or digest, so those stay the same for older releases.

use std::collections::BTreeMap;

use super::{DATABASES_MAX, Kind, ValueError};
use crate::level::{Feature, Level};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DatabaseSetting {
    Protected,
    Limits,
}

impl DatabaseSetting {
    pub const ALL: [Self; 2] = [Self::Protected, Self::Limits];
    pub const LEVEL: Level = Feature::DatabaseRules.level();

    pub fn name(self) -> &'static str {
        match self {
            Self::Protected => "noeviction-databases",
            Self::Limits => "maxmemory-databases",
        }
    }

    pub fn doc(self) -> &'static str {
        match self {
            Self::Protected => "Never evict keys from these databases, such as 0,2",
            Self::Limits => {
                "Limit the size of single databases, such as 0:100mb,1:2gb. At its limit, a \
                 database evicts its own keys by maxmemory-policy, or refuses writes if it cannot"
            }
        }
    }

    /// Looks up a setting by name, ignoring case.
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// The items of a value.
    pub fn items(text: &str) -> impl Iterator<Item = &str> {
        text.split([',', ' ', '\t']).filter(|item| !item.is_empty())
    }

    /// Validates a value, and returns it as CONFIG GET shows it.
    pub fn normalize(self, text: &str) -> Result<String, ValueError> {
        let mut rules = DatabaseRules::default();
        rules.set(self, text)?;
        Ok(rules.text(self))
    }
}

/// The values of both settings. Each list is sorted, and may name databases that do not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DatabaseRules {
    protected: Vec<u8>,
    limits: Vec<(u8, usize)>,
}

impl DatabaseRules {
    #[inline]
    pub fn protected(&self) -> &[u8] {
        &self.protected
    }

    #[inline]
    pub fn limits(&self) -> &[(u8, usize)] {
        &self.limits
    }

    #[inline]
    pub fn protects(&self, database: u8) -> bool {
        self.protected.binary_search(&database).is_ok()
    }

    #[inline]
    pub fn limit(&self, database: u8) -> Option<usize> {
        self.limits.binary_search_by_key(&database, |it| it.0).ok().map(|at| self.limits[at].1)
    }

    /// Replaces a list. The last limit for a database counts, and 0 means none.
    pub fn set(&mut self, setting: DatabaseSetting, text: &str) -> Result<(), ValueError> {
        const NUMBER: Kind = Kind::Number { min: 0, max: DATABASES_MAX as i64 - 1 };
        const BYTES: Kind = Kind::Bytes { min: 0, max: i64::MAX };
        const NOT_A_PAIR: ValueError = ValueError::NotOneOf(&["<database>:<bytes>"]);
        let mut all = BTreeMap::new();
        for item in DatabaseSetting::items(text) {
            let (number, bytes) = match setting {
                DatabaseSetting::Protected => (item, "0"),
                DatabaseSetting::Limits => item.split_once(':').ok_or(NOT_A_PAIR)?,
            };
            all.insert(NUMBER.parse(number)? as u8, BYTES.parse(bytes)? as usize);
        }
        match setting {
            DatabaseSetting::Protected => self.protected = all.into_keys().collect(),
            DatabaseSetting::Limits => {
                self.limits = all.into_iter().filter(|it| it.1 > 0).collect()
            }
        }
        Ok(())
    }

    /// Separates the items with spaces, because commas separate the parts of an INFO field.
    pub fn text(&self, setting: DatabaseSetting) -> String {
        let pair = |(database, bytes): &(u8, usize)| format!("{database}:{bytes}");
        let items: Vec<String> = match setting {
            DatabaseSetting::Protected => self.protected.iter().map(u8::to_string).collect(),
            DatabaseSetting::Limits => self.limits.iter().map(pair).collect(),
        };
        items.join(" ")
    }

    /// The name and value of each setting that is not empty.
    pub fn texts(&self) -> impl Iterator<Item = (&'static str, String)> {
        let all = DatabaseSetting::ALL.into_iter().map(|it| (it.name(), self.text(it)));
        all.filter(|(_, text)| !text.is_empty())
    }
}

#[test]
fn lists_are_normalized_or_refused() {
    use DatabaseSetting::{Limits, Protected};
    assert_eq!(Protected.normalize(" 255, 2 0,2,").unwrap(), "0 2 255");
    assert_eq!(Limits.normalize("3:1k, 1:5 1:1KB 2:0").unwrap(), "1:1024 3:1000");
    for text in ["256", "-1", "db0", "0:1", "0-2"] {
        assert!(Protected.normalize(text).is_err(), "{text}");
    }
    for text in ["1", "1 1mb", "1:", ":1", "256:1", "1:-1", "1:1x", "1:99999999999gb"] {
        assert!(Limits.normalize(text).is_err(), "{text}");
    }
}
