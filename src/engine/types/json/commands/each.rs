//! Changes each value that a path selects, and collects the results.

use super::effects::{Effect, may_be_typed};
use super::{Call, Result, no_path_or};
use crate::engine::base::reply::Reply;
use crate::engine::types::json::bulk::{Change, Outcome, Pass};
use crate::engine::types::json::dialect::{Dialect, Fix};
use crate::engine::types::json::edit::{Editor, Place};
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::NodeRef;
use crate::engine::types::json::path::{Matches, Path, Step, inner_first};

/// What a command does to a value. That decides what happens if its matches overlap.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// Leaves all items where they are.
    Modify,
    /// Moves elements.
    Shift,
    Merge,
    Clear,
    Replace,
    Remove,
}

impl Action {
    /// Whether the matches are changed in one pass. Otherwise each is looked up by its address,
    /// which is faster for a single one, and gives RedisJSON's results if they overlap.
    pub(crate) fn is_bulk(self, path: &Path<'_>) -> bool {
        let dialect = path.dialect;
        match self {
            _ if path.is_singular() => false,
            #[cfg(test)]
            _ if dialect == Dialect::SingleEdits => false,
            _ if !dialect.is_like_redis() => true,
            Self::Modify | Self::Clear => true,
            Self::Shift => !(dialect.lacks(Fix::ArrayOrder) && path.is_recursive()),
            Self::Merge => !path.is_recursive() && !dialect.lacks(Fix::ObjectFilters),
            Self::Replace => !dialect.lacks(Fix::Prefixes) && !dialect.lacks(Fix::NestedSets),
            Self::Remove => !dialect.lacks(Fix::Prefixes) && !path.may_repeat(),
        }
    }
}

/// Which of the selected values a command changes, and how.
#[derive(Clone, Copy)]
pub(super) struct Selection {
    pub(crate) is_wanted: fn(NodeRef<'_>) -> bool,
    pub(crate) action: Action,
}

impl Selection {
    pub(crate) fn all(action: Action) -> Self {
        Self { is_wanted: |_| true, action }
    }
}

/// A bulk edit whose matches have been found.
pub(super) struct Bulk<'a, 'p> {
    pub(crate) matches: Matches,
    path: &'a Path<'p>,
    action: Action,
    may_be_typed: bool,
}

impl<'a, 'p> Bulk<'a, 'p> {
    pub(crate) fn find(
        editor: &Editor<'_>,
        path: &'a Path<'p>,
        selection: Selection,
    ) -> Result<Self> {
        let mut is_typed = false;
        let matches = path.matches(editor.root(), editor.meter, &mut |value, is_element| {
            let is_wanted = (selection.is_wanted)(value);
            is_typed |= is_wanted && may_be_typed(is_element, value);
            is_wanted
        })?;
        Ok(Self { matches, path, action: selection.action, may_be_typed: is_typed })
    }

    /// `change` is `None` for [`Action::Remove`].
    pub(crate) fn run(
        &self,
        editor: &mut Editor<'_>,
        effect: &mut Effect,
        change: Option<&mut Change<'_>>,
    ) -> Result<Outcome> {
        let Self { ref matches, path, action, may_be_typed } = *self;
        let (mut address, is_match) = matches.enclosing(editor.root(), editor.meter)?;
        let pass = Pass {
            matches,
            meter: editor.meter,
            change: change.map(|it| it as &mut Change<'_>),
            skips_nested: matches!(action, Action::Clear | Action::Replace),
            skips_repeats: action == Action::Replace || path.dialect == Dialect::ValkeyJson,
            outcome: Outcome::default(),
        };
        let outcome @ Outcome { has_repeats, has_nested, .. } = pass.run(editor)?;
        let differs_in_redis = match action {
            Action::Replace => false,
            Action::Remove => has_repeats,
            Action::Modify | Action::Shift => may_be_typed || has_repeats,
            Action::Merge | Action::Clear => may_be_typed || has_repeats || has_nested,
        };
        if !differs_in_redis && (path.is_portable || matches.wanted == 1) {
            *effect = Effect::command(path, &address);
        } else {
            address.pop_if(|_| is_match && action == Action::Remove);
            *effect = Effect::enclosing([&address]);
        }
        Ok(outcome)
    }
}

/// The results of a change, in the order of the selected values.
pub(super) struct Results<T> {
    pub(crate) each: Vec<Option<T>>,
    /// The one that RedisJSON changes last.
    last: Option<usize>,
}

type Edit<'a, T> = dyn FnMut(&mut Editor<'_>, Place) -> Result<T> + 'a;

impl Call<'_, '_> {
    /// Changes each wanted value that the path selects in the document of the first key.
    pub(super) fn edit_each<T>(
        &mut self,
        event: &'static str,
        path: &Path<'_>,
        selection: Selection,
        mut edit: impl FnMut(&mut Editor<'_>, Place) -> Result<T>,
    ) -> Result<Results<T>> {
        self.edit(event, |editor, effect| edit_each(editor, effect, path, selection, &mut edit))
    }
}

pub(super) fn edit_each<T>(
    editor: &mut Editor<'_>,
    effect: &mut Effect,
    path: &Path<'_>,
    selection: Selection,
    edit: &mut Edit<'_, T>,
) -> Result<Results<T>> {
    if !selection.action.is_bulk(path) {
        return edit_by_address(editor, effect, path, selection, edit);
    }
    let bulk = Bulk::find(editor, path, selection)?;
    let mut results = Results::new(bulk.matches.selected, editor.meter)?;
    if path.is_legacy && selection.action == Action::Shift {
        results.last = bulk.matches.outermost(editor.root(), bulk.matches.root(), editor.meter)?;
    }
    let change: &mut Change<'_> =
        &mut |editor, place, at| edit(editor, place).map(|it| results.each[at] = Some(it));
    bulk.run(editor, effect, Some(change))?;
    results.last = results.last.or_else(|| results.each.iter().rposition(Option::is_some));
    Ok(results)
}

fn edit_by_address<T>(
    editor: &mut Editor<'_>,
    effect: &mut Effect,
    path: &Path<'_>,
    selection: Selection,
    edit: &mut Edit<'_, T>,
) -> Result<Results<T>> {
    let addresses = path.locate(editor.root(), editor.meter, selection.is_wanted)?;
    let mut results = Results::new(addresses.len(), editor.meter)?;
    let wanted = addresses.iter().enumerate().filter_map(|(at, it)| Some((at, it.as_ref()?)));
    let mut wanted: Vec<_> = wanted.collect();
    let shifts = selection.action == Action::Shift;
    if shifts && !path.dialect.lacks(Fix::ArrayOrder) {
        sort_inner_first(&mut wanted);
    }
    let mut is_portable = true;
    for (at, address) in wanted {
        // Without that order, another value may have moved to the address.
        let found =
            editor.find(address, path.dialect)?.filter(|it| !shifts || (selection.is_wanted)(it.1));
        let is_element = matches!(address.last(), Some(Step::Index(_)));
        // RedisJSON also fails at a value that an earlier change has removed.
        is_portable &= found.as_ref().is_some_and(|it| !may_be_typed(is_element, it.1));
        if let Some((place, _)) = found {
            (results.each[at], results.last) = (Some(edit(editor, place)?), Some(at));
            *effect = Effect::command(path, address);
        }
    }
    if !is_portable {
        *effect = Effect::enclosing(addresses.iter().flatten());
    }
    Ok(results)
}

/// Outside the generic code, so that the sort is compiled only once.
fn sort_inner_first(addresses: &mut [(usize, &Vec<Step>)]) {
    addresses.sort_by(|one, other| inner_first(one.1, other.1));
}

impl<T> Results<T> {
    fn new(len: usize, meter: &Meter) -> Result<Self> {
        meter.allocate(len * (size_of::<Option<T>>() + 32))?;
        Ok(Self { each: (0..len).map(|_| None).collect(), last: None })
    }

    /// The result for a legacy path. `lack` describes a value of the wrong type.
    pub(crate) fn into_last(mut self, lack: &str) -> Result<T> {
        self.last.and_then(|at| self.each[at].take()).ok_or_else(|| no_path_or(lack))
    }

    pub(crate) fn reply_each(self, reply: &mut Reply, mut write: impl FnMut(&mut Reply, T)) {
        reply.array(self.each.len());
        for result in self.each {
            match result {
                Some(result) => write(reply, result),
                None => reply.null(),
            }
        }
    }

    pub(crate) fn reply(
        self,
        reply: &mut Reply,
        path: &Path<'_>,
        lack: &str,
        mut write: impl FnMut(&mut Reply, T),
    ) -> Result {
        match path.is_legacy {
            true => write(reply, self.into_last(lack)?),
            false => self.reply_each(reply, write),
        }
        Ok(())
    }
}
