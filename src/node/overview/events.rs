//! The events of a cluster, merged from the timelines of its members.

use super::{Info, Json};

/// Maximum events shown, across all members.
const EVENTS_MAX: usize = 50;

/// Members notice the same event within this time of each other.
const SPREAD_MS: u64 = 3000;

pub(crate) struct Event<'a> {
    pub(crate) age_ms: u64,
    pub(crate) tone: &'a str,
    pub(crate) text: &'a str,
    /// The position of the last member that has reported it.
    reporter: usize,
}

/// Newest first. An event that several members report appears once, at the earliest time.
pub(crate) fn merge_events<'a>(infos: impl Iterator<Item = &'a Info>) -> Vec<Event<'a>> {
    let mut all: Vec<Event<'a>> = Vec::new();
    for (reporter, info) in infos.enumerate() {
        for event in info.numbered("timeline_event").filter_map(|it| parse(it, info, reporter)) {
            match all.iter_mut().find(|known| known.is_same(&event)) {
                Some(known) => *known = Event { age_ms: known.age_ms.max(event.age_ms), ..event },
                None => all.push(event),
            }
        }
    }
    all.reverse();
    all.sort_by_key(|it| it.age_ms);
    all.truncate(EVENTS_MAX);
    all
}

/// An inherited event may predate its node's clock, so its time is signed.
fn parse<'a>(line: &'a str, info: &Info, reporter: usize) -> Option<Event<'a>> {
    let [at, _, tone, text] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else { return None };
    let at_ms = at.parse::<i64>().ok()?;
    let age_ms = info.number("timeline_now_ms")?.saturating_add_signed(at_ms.saturating_neg());
    Some(Event { age_ms, tone, text, reporter })
}

impl Event<'_> {
    /// A node reports the current leader's election when it joins, however old that is.
    fn is_same(&self, other: &Self) -> bool {
        let is_close = self.age_ms.abs_diff(other.age_ms) <= SPREAD_MS;
        self.text == other.text
            && (self.tone == "election" || is_close && self.reporter != other.reporter)
    }

    pub(super) fn to_json(&self) -> Json {
        let Self { age_ms, tone, text, .. } = *self;
        Json::object([("age_ms", age_ms.into()), ("tone", tone.into()), ("text", text.into())])
    }
}
