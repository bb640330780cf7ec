//! The commands that store or merge values of any type.

use super::each::{Action, Bulk, Selection};
use super::effects::{Effect, may_be_typed};
use super::{Call, Result};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::types::json::Json;
use crate::engine::types::json::build::Decoded;
use crate::engine::types::json::bulk::Change;
use crate::engine::types::json::dialect::{Dialect, Fix};
use crate::engine::types::json::edit::{Editor, check_depth};
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::NodeRef;
use crate::engine::types::json::number::Precision;
use crate::engine::types::json::packed::Kind;
use crate::engine::types::json::path::{Address, Leaf, Path, Step, outermost};

const NOT_SINGULAR: CommandError = CommandError::text("ERR wrong static path");
pub(super) const NEEDS_ROOT: CommandError =
    CommandError::text("ERR new objects must be created at the root");

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Condition {
    #[default]
    Always,
    IfMissing,
    IfPresent,
}

#[derive(Default)]
struct Options {
    condition: Condition,
    precision: Option<Precision>,
}

impl Options {
    /// JSON.MERGE has only FORMAT.
    fn parse(call: &Call<'_, '_>, is_merge: bool) -> Result<Self> {
        let (mut options, mut arguments) = (Self::default(), call.arguments[3..].iter());
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().copied().ok_or_else(|| call.wrong_arity());
            let is_open = options.condition == Condition::Always;
            match argument {
                _ if is_word(argument, "FORMAT") => {
                    if !matches!(value()?, b"JSON" | b"STRING") {
                        return Err(CommandError::text("ERR wrong format"));
                    }
                }
                _ if is_merge => return Err(CommandError::Syntax),
                _ if is_word(argument, "NX") && is_open => options.condition = Condition::IfMissing,
                _ if is_word(argument, "XX") && is_open => options.condition = Condition::IfPresent,
                _ if is_word(argument, "FPHA") => options.precision = Some(precision(value()?)?),
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }
}

fn precision(argument: &[u8]) -> Result<Precision> {
    match argument {
        _ if is_word(argument, "FP16") => Ok(Precision::HALF),
        _ if is_word(argument, "BF16") => Ok(Precision::BFLOAT),
        _ if is_word(argument, "FP32") => Ok(Precision::SINGLE),
        _ if is_word(argument, "FP64") => Ok(Precision::DOUBLE),
        _ => Err(CommandError::text("ERR invalid FPHA type")),
    }
}

pub(super) fn locate_all(
    path: &Path<'_>,
    root: NodeRef<'_>,
    meter: &Meter,
) -> Result<Vec<Address>> {
    Ok(path.locate(root, meter, |_| true)?.into_iter().flatten().collect())
}

/// Where a value is to be stored.
pub(super) enum Target {
    Existing(Vec<Address>),
    /// The object to which the last name of the path is added.
    Parent(Address),
    Nowhere,
}

impl Target {
    pub(crate) fn find(
        path: &Path<'_>,
        root: NodeRef<'_>,
        when: Condition,
        meter: &Meter,
    ) -> Result<Self> {
        let existing = locate_all(path, root, meter)?;
        match (when, path.leaf(), existing.is_empty()) {
            (Condition::Always | Condition::IfPresent, _, false) => Ok(Self::Existing(existing)),
            (Condition::IfPresent, _, true) | (_, Some(_), false) => Ok(Self::Nowhere),
            (_, None, _) if path.is_root() => Ok(Self::Nowhere),
            // The source has found matches, but at addresses that do not exist.
            (_, None, _) if path.dialect.lacks(Fix::ObjectFilters) => Ok(Self::Nowhere),
            (_, None, _) => Err(NOT_SINGULAR),
            (_, Some(Leaf::Index), true) => Err(CommandError::text("ERR array index out of range")),
            (_, Some(Leaf::Name(_)), true) => {
                Ok(path.parents(root, meter)?.pop().map_or(Self::Nowhere, Self::Parent))
            }
        }
    }

    pub(crate) fn addresses(&self) -> &[Address] {
        match self {
            Self::Existing(all) => all,
            Self::Parent(address) => std::slice::from_ref(address),
            Self::Nowhere => &[],
        }
    }

    /// Drops the addresses whose values are replaced along with an outer one.
    pub(crate) fn outermost(self, path: &Path<'_>) -> Self {
        match self {
            Self::Existing(all) if !path.dialect.lacks(Fix::NestedSets) => {
                Self::Existing(outermost(all, path.dialect))
            }
            other => other,
        }
    }

    fn effect(&self, path: &Path<'_>) -> Effect {
        match (self, path.last()) {
            _ if path.is_portable => Effect::Command,
            (Self::Existing(all), _) => Effect::command(path, &all[0]),
            (Self::Parent(parent), Some(Leaf::Name(name))) => {
                Effect::command(path, &[parent, &[Step::Name(name.as_bytes().into())][..]].concat())
            }
            _ => Effect::Command,
        }
    }

    /// Returns whether the value was stored anywhere.
    pub(crate) fn store(
        &self,
        editor: &mut Editor<'_>,
        path: &Path<'_>,
        mut value: Decoded,
    ) -> Result<bool> {
        let mut is_stored = false;
        match (self, path.last()) {
            (Self::Existing(addresses), _) => {
                for (count, address) in (1..).zip(addresses) {
                    let Some((place, _)) = editor.find(address, path.dialect)? else { continue };
                    check_depth(place.depth(), value.depth)?;
                    let node = match count == addresses.len() {
                        true => std::mem::take(&mut value.node),
                        false => editor.copy(value.node.borrow())?,
                    };
                    editor.replace(place, node)?;
                    is_stored = true;
                }
            }
            (Self::Parent(address), Some(Leaf::Name(name))) => {
                if let Some((place, parent)) = editor.find(address, path.dialect)?
                    && parent.is(Kind::Object)
                    && parent.member(name.as_bytes(), editor.meter)?.is_none()
                {
                    check_depth(place.depth() + 1, value.depth)?;
                    editor.add_member(place, name.as_bytes(), value.node)?;
                    is_stored = true;
                }
            }
            _ => {}
        }
        Ok(is_stored)
    }
}

/// Does what JSON.SET does to an existing document. Returns whether the value was stored anywhere.
pub(super) fn store(
    editor: &mut Editor<'_>,
    effect: &mut Effect,
    path: &Path<'_>,
    when: Condition,
    value: Decoded,
) -> Result<bool> {
    if !Action::Replace.is_bulk(path) {
        let target = Target::find(path, editor.root(), when, editor.meter)?;
        *effect = target.effect(path);
        return target.outermost(path).store(editor, path, value);
    }
    let mut is_stored = when != Condition::IfMissing
        && change_all(editor, effect, path, Action::Replace, &mut |editor, place, _| {
            check_depth(place.depth(), value.depth)?;
            Ok(editor.replace(place, editor.copy(value.node.borrow())?)?)
        })?;
    match path.dialect {
        _ if when == Condition::IfPresent => {}
        // It also adds the last name to each object that lacks it.
        Dialect::ValkeyJson if !path.is_recursive() => {
            for parent in path.parents(editor.root(), editor.meter)? {
                is_stored |= Target::Parent(parent).store(editor, path, value.clone())?;
            }
        }
        Dialect::ValkeyJson => {}
        _ if !is_stored => return Err(NOT_SINGULAR),
        _ => {}
    }
    Ok(is_stored)
}

/// Makes a bulk edit, and returns whether the path has selected anything.
fn change_all(
    editor: &mut Editor<'_>,
    effect: &mut Effect,
    path: &Path<'_>,
    action: Action,
    change: &mut Change<'_>,
) -> Result<bool> {
    let bulk = Bulk::find(editor, path, Selection::all(action))?;
    bulk.run(editor, effect, Some(change)).map(|_| bulk.matches.wanted > 0)
}

impl Call<'_, '_> {
    pub(super) fn create(&mut self, event: &'static str, key: &[u8], value: Decoded) {
        self.context.keyspace.insert(self.context.database, key, Json::new(value.node).into());
        self.context.notify(EventClasses::MODULE, event, key);
    }

    pub(super) fn reply_stored(&mut self, is_stored: bool) -> Result {
        if is_stored {
            self.context.reply.ok()
        } else {
            self.context.reply.null()
        }
        Ok(())
    }
}

pub(super) fn set(call: &mut Call<'_, '_>) -> Result {
    let (key, path) = (call.arguments[0], call.path(1)?);
    let Options { condition, precision } = Options::parse(call, false)?;
    let exists = call.exists(key)?;
    let value = call.value(call.arguments[2], precision)?;
    let is_stored = match exists {
        true => call.edit("json.set", |it, effect| store(it, effect, &path, condition, value))?,
        false if condition == Condition::IfPresent => false,
        false if !path.is_root() => return Err(NEEDS_ROOT),
        false => {
            call.create("json.set", key, value);
            true
        }
    };
    call.reply_stored(is_stored)
}

pub(super) fn merge(call: &mut Call<'_, '_>) -> Result {
    let (key, path) = (call.arguments[0], call.path(1)?);
    Options::parse(call, true)?;
    let exists = call.exists(key)?;
    let patch = call.value(call.arguments[2], None)?;
    if !exists {
        path.is_root().then(|| call.create("json.merge", key, patch)).ok_or(NEEDS_ROOT)?;
        return call.reply_stored(true);
    }
    let is_stored = call.edit("json.merge", |editor, effect| {
        let change: &mut Change<'_> = &mut |editor, place, _| {
            check_depth(place.depth(), patch.depth)?;
            Ok(editor.merge(&place, patch.node.borrow())?)
        };
        if Action::Merge.is_bulk(&path) {
            editor.touch();
            let is_found = change_all(editor, effect, &path, Action::Merge, change)?;
            return if is_found { Ok(true) } else { Err(NOT_SINGULAR) };
        }
        let target = Target::find(&path, editor.root(), Condition::Always, editor.meter)?;
        *effect = target.effect(&path);
        let addresses = match target {
            Target::Existing(addresses) => addresses,
            target => return target.store(editor, &path, patch),
        };
        let mut is_portable = true;
        for (number, address) in addresses.iter().enumerate() {
            let found = editor.find(address, path.dialect)?;
            let is_element = matches!(address.last(), Some(Step::Index(_)));
            is_portable &= found.as_ref().is_some_and(|it| !may_be_typed(is_element, it.1));
            let Some((place, _)) = found else { continue };
            change(editor, place, number)?;
        }
        if !is_portable {
            *effect = Effect::enclosing(&addresses);
        }
        editor.touch();
        Ok(true)
    })?;
    call.reply_stored(is_stored)
}
