//! Changes all matches of a path in one pass, inner values first.
//!
//! An array or object with many matches is rebuilt, and replaces the old one in a single edit. One
//! with few is edited in place, so that the cost does not depend on the rest of the document.

use super::append::Appender;
use super::container::Container;
use super::edit::{Editor, Place, charge_copy};
use super::meter::{Limit, Meter};
use super::node::{Node, NodeRef};
use super::packed::{BODY_BYTES_MAX, Kind};
use super::path::{Children, Matches, Visit, name_order};
use crate::engine::base::error::CommandError;

type Result<T = ()> = std::result::Result<T, CommandError>;

/// A container is rebuilt if it has at most this many bytes for each item that changes.
const REBUILT_BYTES_PER_ITEM: usize = 1024;

/// The memory to sort and reorder a member, when some are removed from its object.
const REORDER_BYTES: usize = 128;

/// Changes the value at a place. It also gets the number of the match.
pub(super) type Change<'a> = dyn FnMut(&mut Editor<'_>, Place, usize) -> Result + 'a;

#[derive(Default)]
pub(super) struct Outcome {
    pub(crate) removed: usize,
    /// A value was selected more than once.
    pub(crate) has_repeats: bool,
    /// A match was inside another.
    pub(crate) has_nested: bool,
}

pub(super) struct Pass<'a> {
    pub(crate) matches: &'a Matches,
    pub(crate) meter: &'a Meter,
    /// `None` removes the matches.
    pub(crate) change: Option<&'a mut Change<'a>>,
    /// The change discards a value's items, so matches among them are skipped.
    pub(crate) skips_nested: bool,
    pub(crate) skips_repeats: bool,
    pub(crate) outcome: Outcome,
}

impl Pass<'_> {
    pub(crate) fn run(mut self, editor: &mut Editor<'_>) -> Result<Outcome> {
        self.edit_in_place(editor, &Place::default(), self.matches.root())?;
        Ok(self.outcome)
    }

    fn is_removed(&self, visits: &[Visit]) -> bool {
        self.change.is_none() && self.matches.numbers(visits).next().is_some()
    }

    fn count_removal(&mut self, visits: &[Visit]) {
        self.outcome.removed += 1;
        self.outcome.has_repeats |= self.matches.numbers(visits).count() > 1;
    }

    /// The items to change before the value itself.
    fn children(&mut self, visits: &[Visit]) -> Result<Option<Children>> {
        let own = self.matches.numbers(visits).count();
        self.outcome.has_repeats |= own > 1;
        self.outcome.has_nested |= own > 0 && own < visits.len();
        if own == visits.len() || own > 0 && self.skips_nested {
            return Ok(None);
        }
        Ok(Some(self.matches.children(visits, self.meter)?))
    }

    fn change(&mut self, editor: &mut Editor<'_>, place: &Place, visits: &[Visit]) -> Result {
        let Some(change) = &mut self.change else { return Ok(()) };
        let count = if self.skips_repeats { 1 } else { usize::MAX };
        let mut numbers = self.matches.numbers(visits).take(count);
        numbers.try_for_each(|number| change(editor, place.clone(), number))
    }

    fn edit_in_place(
        &mut self,
        editor: &mut Editor<'_>,
        place: &Place,
        visits: &[Visit],
    ) -> Result {
        if let Some(children) = self.children(visits)? {
            let value = editor.seek(place)?;
            let items = value.footprint() / REBUILT_BYTES_PER_ITEM;
            if matches!(value, NodeRef::Packed(_)) || children.iter().nth(items).is_some() {
                let new = self.rebuild(value, place.depth(), &children)?;
                if let Node::Packed(bytes) = &new {
                    charge_copy(bytes.len(), self.meter)?;
                }
                editor.replace(place.clone(), new)?;
            } else {
                self.edit_items(editor, place, &children)?;
            }
        }
        self.change(editor, place, visits)
    }

    fn edit_items(&mut self, editor: &mut Editor<'_>, place: &Place, items: &Children) -> Result {
        let mut names = Vec::new();
        // Backwards, because a removal moves the later elements.
        for (position, visits) in items.iter().rev() {
            let parent = editor.seek(place)?;
            let (name, _) = parent.item(position);
            let item = place.clone().enter(parent, position, name);
            if !self.is_removed(visits) {
                self.edit_in_place(editor, &item, visits)?;
                continue;
            }
            self.count_removal(visits);
            if parent.is(Kind::Array) {
                editor.splice(
                    place.clone(),
                    position..position + 1,
                    Container::new(Kind::Array),
                )?;
            } else {
                charge_copy(REORDER_BYTES + name.len(), self.meter)?;
                names.push(name.to_vec());
            }
        }
        for at in removal_order(&mut names.iter().map(Vec::as_slice).zip(0..), self.meter)? {
            let member = editor.member(place, &names[at])?;
            editor.remove(member.expect("invariant: not removed yet"))?;
        }
        Ok(())
    }

    /// A changed copy of a value that is `depth` levels below the root.
    fn changed(&mut self, value: NodeRef<'_>, depth: usize, visits: &[Visit]) -> Result<Node> {
        let node = match self.children(visits)? {
            Some(children) => self.rebuild(value, depth, &children)?,
            None if value.footprint() <= BODY_BYTES_MAX => value.to_node(),
            None => charge_copy(value.footprint(), self.meter).map(|()| value.to_node())?,
        };
        Editor::draft(node, depth, self.meter, |editor, place| self.change(editor, place, visits))
    }

    fn rebuild(&mut self, value: NodeRef<'_>, depth: usize, children: &Children) -> Result<Node> {
        let mut new = Appender::like(value, self.meter);
        let mut pending = children.iter().peekable();
        let items = value.items().enumerate().map(|(position, (name, value))| {
            let visits = pending.next_if(|it| it.0 == position).map_or(&[][..], |it| it.1);
            Item { name, value, visits }
        });
        if value.is(Kind::Object) && children.iter().any(|it| self.is_removed(it.1)) {
            // Small objects return this memory at once, and there may be millions of them.
            if let NodeRef::Container(object) = value {
                self.meter.allocate(object.len() * REORDER_BYTES)?;
            }
            let members: Vec<_> = items.collect();
            for at in self.reordered(&members)? {
                self.append(&mut new, members[at], depth + 1)?;
            }
        } else {
            for item in items {
                self.append(&mut new, item, depth + 1)?;
            }
        }
        Ok(new.finish()?)
    }

    fn append(&mut self, new: &mut Appender<'_>, item: Item<'_>, depth: usize) -> Result {
        let Item { name, value, visits } = item;
        match visits {
            [] => new.push_copy(name, value)?,
            _ if self.is_removed(visits) => self.count_removal(visits),
            _ => new.push(name, self.changed(value, depth, visits)?)?,
        }
        Ok(())
    }

    /// The positions of the members in the order that [`Container::remove_member`] would leave,
    /// followed by those of the removed ones.
    fn reordered(&self, members: &[Item<'_>]) -> Result<Vec<usize>> {
        let removed = members.iter().zip(0..).filter(|(it, _)| self.is_removed(it.visits));
        let removed = removal_order(&mut removed.map(|(it, at)| (it.name, at)), self.meter)?;
        let mut order: Vec<usize> = (0..members.len()).collect();
        let mut positions = order.clone();
        for (member, last) in removed.into_iter().zip((0..members.len()).rev()) {
            let gap = positions[member];
            order.swap(gap, last);
            positions[order[gap]] = gap;
        }
        Ok(order)
    }
}

#[derive(Clone, Copy)]
struct Item<'a> {
    name: &'a [u8],
    value: NodeRef<'a>,
    /// Empty if the item stays as it is.
    visits: &'a [Visit],
}

/// Takes names with numbers, and returns the numbers in the order in which a replica removes them.
fn removal_order(
    members: &mut dyn Iterator<Item = (&[u8], usize)>,
    meter: &Meter,
) -> std::result::Result<Vec<usize>, Limit> {
    let mut keys = Vec::new();
    for (name, number) in members {
        meter.spend(8 + name.len() / 8)?;
        keys.push((name_order(name), number));
    }
    keys.sort_unstable();
    Ok(keys.into_iter().map(|(_, number)| number).collect())
}
