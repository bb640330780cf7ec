//! The released ids of settings. An exhaustive public enum cannot grow, so later settings have only
//! a `SettingKey`, and no public function returns their values.

use super::{Setting, SettingKey, SettingValue, Settings, ValueError};
use crate::level::Level;

macro_rules! released {
    ($($id:ident)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum SettingId {
            $($id,)*
        }

        impl SettingId {
            pub const ALL: &[Self] = &[$(Self::$id),*];

            fn key(self) -> SettingKey {
                match self {
                    $(Self::$id => SettingKey::$id,)*
                }
            }
        }
    };
}

released! {
    Maxmemory MaxmemoryPolicy MaxmemorySamples LfuLogFactor LfuDecayTime DefaultTtl MaxTtl
    NotifyKeyspaceEvents HashMaxListpackEntries HashMaxListpackValue ListMaxListpackSize
    SetMaxIntsetEntries SetMaxListpackEntries SetMaxListpackValue ZsetMaxListpackEntries
    ZsetMaxListpackValue ReplicaReadOnly ReplTimeout ScriptMaxInstructions Databases
}

impl SettingId {
    pub(crate) fn of(key: SettingKey) -> Option<Self> {
        Self::ALL.iter().copied().find(|id| id.key() == key)
    }

    pub fn find(name: &str) -> Option<Self> {
        SettingKey::find(name).and_then(Self::of)
    }

    pub fn setting(self) -> &'static Setting {
        self.key().setting()
    }

    pub fn level(self) -> Level {
        self.key().level()
    }

    pub fn is_common_to_shards(self) -> bool {
        self.key().is_common_to_shards()
    }

    pub fn alias(self) -> Option<&'static str> {
        self.key().alias()
    }

    pub fn parse(self, text: &str) -> Result<SettingValue, ValueError> {
        self.key().parse(text)
    }
}

impl SettingValue {
    pub fn id(self) -> SettingId {
        SettingId::of(self.key()).expect("invariant: only released settings leave the crate")
    }
}

impl Settings {
    pub fn get(&self, id: SettingId) -> i64 {
        self.number(id.key())
    }

    pub fn unsigned(&self, id: SettingId) -> u64 {
        self.amount(id.key())
    }

    pub fn value(&self, id: SettingId) -> SettingValue {
        self.value_of(id.key())
    }

    pub fn values(&self) -> impl Iterator<Item = SettingValue> {
        SettingId::ALL.iter().map(|id| self.value(*id))
    }
}
