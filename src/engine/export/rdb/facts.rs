//! The databases and the slot map in a backup's manifest. Their text forms have no comma or equals
//! sign, so INFO carries them unchanged.

use crate::engine::base::settings::{Policy, Settings};
use crate::engine::keyspace::{KeyCounts, Keyspace};
use crate::engine::state::replicated::Replicated;
use crate::shard::{Claim, View};

/// A database that has keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Database {
    pub(crate) number: u8,
    pub(crate) keys: u64,
    /// The keys that have a TTL.
    pub(crate) volatile: u64,
    /// Its size in memory.
    pub(crate) bytes: u64,
    /// All its keys may be evicted, while another database is protected.
    pub(crate) is_cache: bool,
    /// The slot of all its keys, unless it is spread.
    pub(crate) slot: Option<u16>,
}

impl Database {
    pub(crate) fn all(state: &Replicated) -> Vec<Self> {
        let describe = |number| Self::of(&state.keyspace, &state.settings, number);
        state.keyspace.numbers().filter_map(describe).collect()
    }

    pub(crate) fn of(keyspace: &Keyspace, settings: &Settings, number: u8) -> Option<Self> {
        let (policy, rules) = (settings.policy(), &settings.database_rules);
        let has_caches = policy != Policy::Noeviction && !rules.protected().is_empty();
        let KeyCounts { keys, volatile } = keyspace.visible(number);
        // The keys of slots that are moving in or out are not saved.
        let bytes = keyspace.memory_in(number) as u128 * keys as u128;
        let is_evictable = !policy.is_volatile() || volatile == keys;
        (keys > 0).then(|| Self {
            number,
            keys: keys as u64,
            volatile: volatile as u64,
            bytes: (bytes / keyspace.len(number) as u128) as u64,
            is_cache: has_caches && is_evictable && !rules.protects(number),
            slot: rules.layout().whole_slot(number),
        })
    }

    pub(crate) fn encode_all(all: &[Self]) -> String {
        let encode = |&Self { number, keys, volatile, bytes, is_cache, slot }: &Self| {
            let slot = slot.map_or(String::new(), |it| it.to_string());
            format!("{number}/{keys}/{volatile}/{bytes}/{}/{slot}", u8::from(is_cache))
        };
        Vec::from_iter(all.iter().map(encode)).join(" ")
    }

    pub(crate) fn decode_all(text: &str) -> Option<Vec<Self>> {
        let decode = |text: &str| {
            let mut parts = text.split('/');
            Some(Self {
                number: parts.next()?.parse().ok()?,
                keys: parts.next()?.parse().ok()?,
                volatile: parts.next()?.parse().ok()?,
                bytes: parts.next()?.parse().ok()?,
                is_cache: parts.next()? == "1",
                slot: parts.next()?.parse().ok(),
            })
        };
        text.split_whitespace().map(decode).collect()
    }
}

/// The shards of a cluster and their slots. Empty if it is not sharded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardMap {
    /// Includes those without slots.
    pub(crate) shards: Vec<String>,
    pub(crate) claims: Vec<Claim>,
}

impl ShardMap {
    pub(crate) fn of(view: &View) -> Self {
        let unclaimed = view.map.unclaimed();
        // Just after a start, the claims of the other shards have yet to arrive.
        let expected = view.members().map(|it| Claim {
            epoch: 0,
            owner: it.name.clone(),
            slots: it.initial_slots.intersection(&unclaimed),
        });
        let claims = view.map.claims().iter().cloned().chain(expected);
        Self {
            shards: view.members().map(|it| it.name.clone()).collect(),
            claims: claims.filter(|it| !it.slots.is_empty()).collect(),
        }
    }

    pub(crate) fn decode(shards: &str, claims: &str) -> Option<Self> {
        let shards = shards.split_whitespace().map(str::to_owned).collect();
        Some(Self { shards, claims: decode_claims(claims)? })
    }
}

pub(crate) fn encode_claims(claims: &[Claim]) -> String {
    let encode = |Claim { epoch, owner, slots }: &Claim| format!("{owner}/{epoch}/{slots}");
    Vec::from_iter(claims.iter().map(encode)).join(";").replace(',', " ")
}

pub(crate) fn decode_claims(text: &str) -> Option<Vec<Claim>> {
    let decode = |text: &str| {
        let mut parts = text.split('/');
        let (owner, epoch) = (parts.next()?.to_owned(), parts.next()?.parse().ok()?);
        Some(Claim { epoch, owner, slots: parts.next()?.parse().ok()? })
    };
    text.split_terminator(';').map(decode).collect()
}
