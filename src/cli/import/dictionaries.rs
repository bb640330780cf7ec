//! Tracks the compression dictionaries that a restore sends to each shard.

use std::collections::BTreeMap;

use super::cluster::Cluster;
use crate::cli::job::Result;
use crate::engine::export::rdb::file::Part;
use crate::engine::export::stored::{Carrier, Form};

/// By the name of the shard. One that is added later gets plain values.
#[derive(Clone, Default)]
pub(crate) struct Carriers(BTreeMap<String, Carrier>);

impl Carriers {
    pub(crate) fn of(target: &mut Cluster<'_>) -> Result<Self> {
        let spare = target.infos()?.into_iter().map(|it| it.spare_dictionaries());
        let names = target.shards().iter().map(|(name, _)| name.clone());
        Ok(Self(names.zip(spare.map(Carrier::new)).collect()))
    }

    /// The form in which a compressed value is sent, or `None` for any other part.
    pub(crate) fn form(&mut self, target: &Cluster<'_>, part: &Part) -> Option<Form> {
        let dictionary = part.dictionary.as_ref()?;
        let (name, _) = &target.shards()[target.shard_of(part.database, &part.key)];
        Some(self.0.get_mut(name).map_or(Form::Plain, |it| it.form(part.database, dictionary)))
    }
}
