//! The cluster-wide settings for databases: their eviction rules, and their layout on shards.
//!
//! They are not rows of the main table, which holds one number per setting. A default value appears
//! in no snapshot, backup or digest.

use std::collections::BTreeMap;

use super::{DATABASES_MAX, Kind, ValueError};
use crate::shard::{ByteSet, Layout};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DatabaseSetting {
    Protected,
    Limits,
    PlainClients,
    Spread,
    SplitTransactions,
}

impl DatabaseSetting {
    pub(crate) const ALL: [Self; 5] =
        [Self::Protected, Self::Limits, Self::PlainClients, Self::Spread, Self::SplitTransactions];
    /// Those that have no effect without shards.
    pub(crate) const OF_SHARDS: [Self; 3] =
        [Self::PlainClients, Self::Spread, Self::SplitTransactions];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Protected => "noeviction-databases",
            Self::Limits => "maxmemory-databases",
            Self::PlainClients => "plain-clients",
            Self::Spread => "spread-databases",
            Self::SplitTransactions => "split-transactions",
        }
    }

    /// Whether its value is `yes` or `no`, rather than a list.
    pub(crate) fn is_switch(self) -> bool {
        matches!(self, Self::PlainClients | Self::SplitTransactions)
    }

    pub(crate) fn default_text(self) -> &'static str {
        if self.is_switch() { "no" } else { "" }
    }

    pub(crate) fn doc(self) -> &'static str {
        match self {
            Self::Protected => "Never evict keys from these databases, such as 0,2",
            Self::Limits => {
                "Limit the size of single databases, such as 0:100mb,1:2gb. At its limit, a \
                 database evicts its own keys by maxmemory-policy, or refuses writes if it cannot"
            }
            Self::PlainClients => {
                "Let every node of a sharded cluster serve clients without cluster support, with \
                 all databases. Each database lives on one shard, unless spread-databases names it"
            }
            Self::Spread => {
                "With plain-clients, divide these databases among all shards by hash slot, such as \
                 0,1. With several shards, only empty databases can be added or removed"
            }
            Self::SplitTransactions => {
                "With plain-clients, let a MULTI without WATCH use several hash slots. It is then \
                 atomic only within each slot"
            }
        }
    }

    /// Looks up a setting by name, ignoring case.
    pub(crate) fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// The items of a value.
    pub(crate) fn items(text: &str) -> impl Iterator<Item = &str> {
        text.split([',', ' ', '\t']).filter(|item| !item.is_empty())
    }

    /// Validates a value, and returns it as CONFIG GET shows it.
    pub(crate) fn normalize(self, text: &str) -> Result<String, ValueError> {
        let mut rules = DatabaseRules::default();
        rules.set(self, text)?;
        Ok(rules.text(self))
    }
}

/// The values of these settings. Each list is sorted, and may name databases that do not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DatabaseRules {
    protected: Vec<u8>,
    limits: Vec<(u8, usize)>,
    is_plain: bool,
    spread: ByteSet,
    splits_transactions: bool,
}

impl DatabaseRules {
    /// The layout that the cluster has, or will have, as a shard.
    pub(crate) fn layout(&self) -> Layout {
        if self.is_plain { Layout::plain(self.spread) } else { Layout::default() }
    }

    pub(crate) fn set_layout(&mut self, layout: Layout) {
        self.is_plain = layout.is_plain();
        if self.is_plain {
            self.spread = layout.spread();
        }
    }

    #[inline]
    pub(crate) fn protected(&self) -> &[u8] {
        &self.protected
    }

    #[inline]
    pub(crate) fn limits(&self) -> &[(u8, usize)] {
        &self.limits
    }

    #[inline]
    pub(crate) fn protects(&self, database: u8) -> bool {
        self.protected.binary_search(&database).is_ok()
    }

    #[inline]
    pub(crate) fn limit(&self, database: u8) -> Option<usize> {
        self.limits.binary_search_by_key(&database, |it| it.0).ok().map(|at| self.limits[at].1)
    }

    /// Replaces a value. The last limit for a database counts, and 0 means none.
    pub(crate) fn set(&mut self, setting: DatabaseSetting, text: &str) -> Result<(), ValueError> {
        const NUMBER: Kind = Kind::Number { min: 0, max: DATABASES_MAX as i64 - 1 };
        const BYTES: Kind = Kind::Bytes { min: 0, max: i64::MAX };
        const NOT_A_PAIR: ValueError = ValueError::NotOneOf(&["<database>:<bytes>"]);
        let number = |item| NUMBER.parse(item).map(|it| it as u8);
        let numbers = || DatabaseSetting::items(text).map(number).collect::<Result<ByteSet, _>>();
        let is_on = || Kind::YesNo.parse(text).map(|it| it != 0);
        match setting {
            DatabaseSetting::Protected => self.protected = numbers()?.iter().collect(),
            DatabaseSetting::Spread => self.spread = numbers()?,
            DatabaseSetting::PlainClients => self.is_plain = is_on()?,
            DatabaseSetting::SplitTransactions => self.splits_transactions = is_on()?,
            DatabaseSetting::Limits => {
                let mut all = BTreeMap::new();
                for item in DatabaseSetting::items(text) {
                    let (database, bytes) = item.split_once(':').ok_or(NOT_A_PAIR)?;
                    all.insert(number(database)?, BYTES.parse(bytes)? as usize);
                }
                self.limits = all.into_iter().filter(|it| it.1 > 0).collect();
            }
        }
        Ok(())
    }

    /// Separates the items with spaces, because commas separate the parts of an INFO field.
    pub(crate) fn text(&self, setting: DatabaseSetting) -> String {
        let pair = |(database, bytes): &(u8, usize)| format!("{database}:{bytes}");
        let switch = |is_on| if is_on { "yes" } else { "no" }.to_owned();
        let items: Vec<String> = match setting {
            DatabaseSetting::Protected => self.protected.iter().map(u8::to_string).collect(),
            DatabaseSetting::Limits => self.limits.iter().map(pair).collect(),
            DatabaseSetting::Spread => return self.spread.to_string(),
            DatabaseSetting::PlainClients => return switch(self.is_plain),
            DatabaseSetting::SplitTransactions => return switch(self.splits_transactions),
        };
        items.join(" ")
    }

    /// The name and value of each setting that differs from its default.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&'static str, String)> {
        let all = DatabaseSetting::ALL.into_iter().map(|it| (it, self.text(it)));
        all.filter(|(it, text)| text != it.default_text()).map(|(it, text)| (it.name(), text))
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
