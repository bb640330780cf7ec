//! `/keys`: the hottest and the biggest keys.

use super::source::Source;
use crate::engine::keyspace::top_keys::{Ranking, TopKey};
use crate::node::overview::Json;

/// The last complete result, or else what the first search has found so far.
pub(crate) fn request(source: &Source) -> Json {
    let searcher = &source.sampling().keys;
    let (age_ms, [hottest, biggest]) = match searcher.request() {
        Some(found) => (Some(found.age_ms()), [found.hottest.clone(), found.biggest.clone()]),
        None => (None, searcher.found_so_far()),
    };
    let list = |ranking: Ranking| Json::array(ranking.keys().map(json));
    Json::object([
        ("age_ms", age_ms.into()),
        ("hottest", list(hottest)),
        ("biggest", list(biggest)),
    ])
}

fn json(key: &TopKey) -> Json {
    Json::object([
        ("database", u64::from(key.database).into()),
        ("name", key.name.as_str().into()),
        ("type", key.type_name.into()),
        ("bytes", key.bytes.into()),
        ("counter", key.counter.into()),
    ])
}
