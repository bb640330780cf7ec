//! Takes back all that a script has done, if a limit ends it.

use std::collections::BTreeMap;

use crate::engine::command::Context;
use crate::engine::effects::EffectsMark;
use crate::engine::handover::Handovers;
use crate::engine::keyspace::Place;
use crate::engine::locks::Grant;
use crate::engine::pubsub::PublishedMark;

/// The state beside the keys at the start of a script, as far as the script changes it. The
/// keyspace has a way back of its own.
pub struct Before {
    published: PublishedMark,
    effects: Option<EffectsMark>,
    last_token: u64,
    grants: BTreeMap<Place, Option<Grant>>,
    handovers: Option<Box<Handovers>>,
    register: Option<Vec<u8>>,
}

impl Before {
    #[inline(always)]
    pub fn new(context: &mut Context<'_>) -> Self {
        context.keyspace.begin_undo();
        Self {
            published: context.subscribers.mark(),
            effects: context.keyspace.effects().map(|effects| effects.mark()),
            last_token: context.locks.last_token(),
            grants: BTreeMap::new(),
            handovers: None,
            register: None,
        }
    }

    /// Saves what the command of this name is about to change beside keys.
    #[inline]
    pub fn save(&mut self, context: &Context<'_>, database: u8, name: &str, words: &[&[u8]]) {
        match name {
            "lock" | "unlock" => {
                let grant = |place: &Place| context.locks.grants().get(place).cloned();
                self.grants.entry((database, words[1].into())).or_insert_with_key(grant);
            }
            "flushall" | "flushdb" | "swapdb" => {
                self.handovers.get_or_insert_with(|| Box::new(context.waiting.handovers.clone()));
            }
            "raft.write" => _ = self.register.get_or_insert_with(|| context.register.clone()),
            _ => {}
        }
    }

    pub fn restore(self, context: &mut Context<'_>) {
        let Context { keyspace, locks, .. } = context;
        keyspace.undo_changes();
        if let (Some(effects), Some(mark)) = (keyspace.effects(), self.effects) {
            effects.rewind(mark);
        }
        locks.set_last_token(self.last_token);
        for (place, grant) in self.grants {
            locks.remove(keyspace, &place);
            let is_sound = grant.is_none_or(|grant| locks.restore(keyspace, place, grant));
            debug_assert!(is_sound);
        }
        context.subscribers.rewind(&self.published);
        if let Some(handovers) = self.handovers {
            context.waiting.handovers = *handovers;
        }
        if let Some(register) = self.register {
            *context.register = register;
        }
    }
}
