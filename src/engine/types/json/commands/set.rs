//! The commands that store, merge or delete values of any type.

use std::collections::BTreeMap;

use super::effects::{Effect, may_be_typed};
use super::{Call, Result, Selection};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::types::json::Json;
use crate::engine::types::json::build::Decoded;
use crate::engine::types::json::edit::{Editor, check_depth};
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::node::{Node, NodeRef};
use crate::engine::types::json::number::{Number, Precision};
use crate::engine::types::json::packed::{Kind, View};
use crate::engine::types::json::path::{Address, Leaf, Path, outermost};

const NEEDS_ROOT: CommandError = CommandError::text("ERR new objects must be created at the root");

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Condition {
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

fn locate_all(path: &Path<'_>, root: NodeRef<'_>, meter: &Meter) -> Result<Vec<Address>> {
    Ok(path.locate(root, meter, |_| true)?.into_iter().flatten().collect())
}

/// Where a value is to be stored.
enum Target {
    Existing(Vec<Address>),
    /// The object to which the last name of the path is added.
    Parent(Address),
    Nowhere,
}

impl Target {
    fn find(path: &Path<'_>, root: NodeRef<'_>, when: Condition, meter: &Meter) -> Result<Self> {
        let existing = locate_all(path, root, meter)?;
        match (when, path.leaf(), existing.is_empty()) {
            (Condition::Always | Condition::IfPresent, _, false) => Ok(Self::Existing(existing)),
            (Condition::IfPresent, _, true) | (_, Some(_), false) => Ok(Self::Nowhere),
            (_, None, _) if path.is_root() => Ok(Self::Nowhere),
            (_, None, _) => Err(CommandError::text("ERR wrong static path")),
            (_, Some(Leaf::Index), true) => Err(CommandError::text("ERR array index out of range")),
            (_, Some(Leaf::Name(_)), true) => {
                Ok(path.parent(root, meter)?.map_or(Self::Nowhere, Self::Parent))
            }
        }
    }

    fn addresses(&self) -> &[Address] {
        match self {
            Self::Existing(all) => all,
            Self::Parent(address) => std::slice::from_ref(address),
            Self::Nowhere => &[],
        }
    }

    /// Drops the addresses whose values are replaced along with an outer one.
    fn outermost(self) -> Self {
        if let Self::Existing(all) = self { Self::Existing(outermost(all)) } else { self }
    }

    /// Returns whether the value was stored anywhere.
    fn store(&self, editor: &mut Editor<'_>, path: &Path<'_>, mut value: Decoded) -> Result<bool> {
        let mut is_stored = false;
        match (self, path.leaf()) {
            (Self::Existing(addresses), _) => {
                for (count, address) in (1..).zip(addresses) {
                    let Some((place, _)) = editor.find(address)? else { continue };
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
                if let Some((place, parent)) = editor.find(address)?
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

impl Call<'_, '_> {
    fn create(&mut self, event: &'static str, key: &[u8], value: Decoded) {
        self.context.keyspace.insert(self.context.database, key, Json::new(value.node).into());
        self.context.notify(EventClasses::MODULE, event, key);
    }

    fn reply_stored(&mut self, is_stored: bool) -> Result {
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
        true => call.edit("json.set", |editor, _| {
            let target = Target::find(&path, editor.root(), condition, editor.meter)?;
            target.outermost().store(editor, &path, value)
        })?,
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
        let addresses = match Target::find(&path, editor.root(), Condition::Always, editor.meter)? {
            Target::Existing(addresses) => addresses,
            target => return target.store(editor, &path, patch),
        };
        let mut is_portable = true;
        for address in &addresses {
            let found = editor.find(address)?;
            is_portable &= found.as_ref().is_some_and(|it| !may_be_typed(address, it.1));
            let Some((place, _)) = found else { continue };
            check_depth(place.depth(), patch.depth)?;
            editor.merge(&place, patch.node.borrow())?;
        }
        if !is_portable {
            *effect = Effect::enclosing(&addresses);
        }
        editor.touch();
        Ok(true)
    })?;
    call.reply_stored(is_stored)
}

/// One key, path and value of JSON.MSET.
struct Triple<'a> {
    arguments: &'a [&'a [u8]],
    path: Path<'a>,
    /// `None` if the key does not exist.
    target: Option<Target>,
    value: Decoded,
    is_stored: bool,
}

/// As in RedisJSON, all paths are evaluated before the first change.
pub(super) fn set_many(call: &mut Call<'_, '_>) -> Result {
    let (meter, database) = (call.meter, call.context.database);
    let (mut triples, mut by_key) = (Vec::new(), BTreeMap::<_, Vec<usize>>::new());
    if !call.arguments.len().is_multiple_of(3) {
        return Err(call.wrong_arity());
    }
    for (number, arguments) in call.arguments.chunks_exact(3).enumerate() {
        meter.allocate(4 * size_of::<Triple<'_>>() + arguments[0].len())?;
        let path = call.path(3 * number + 1)?;
        let target = match call.context.keyspace.read::<Json>(database, arguments[0])? {
            Some(it) => Some(Target::find(&path, it.root(), Condition::Always, meter)?.outermost()),
            None if path.is_root() => None,
            None => return Err(NEEDS_ROOT),
        };
        if target.is_some() {
            by_key.entry(arguments[0]).or_default().push(number);
        }
        let value = call.value(arguments[2], None)?;
        triples.push(Triple { arguments, path, target, value, is_stored: false });
    }
    // A document that has been changed cannot be reverted once the next one has been opened.
    for (key, numbers) in &by_key {
        let document = call.context.keyspace.change_quietly::<Json>(database, key)?;
        Editor::rehearse(document.expect("invariant: found above"), meter, |editor| {
            store_all(editor, &mut triples, numbers)
        })?;
    }
    for (key, numbers) in &by_key {
        let document = call.context.keyspace.change_quietly::<Json>(database, key)?;
        let document = document.expect("invariant: found above");
        let (effect, _) =
            Editor::run(document, &Meter::unlimited(), |it| store_all(it, &mut triples, numbers))?;
        let arguments = numbers.iter().flat_map(|it| triples[*it].arguments).copied();
        call.send(key, &arguments.skip(1).collect::<Vec<_>>(), &effect);
    }
    for Triple { arguments, target, value, is_stored, .. } in triples {
        if target.is_none() {
            call.create("json.mset", arguments[0], value);
        } else if is_stored {
            call.context.keyspace.tell(database, arguments[0]);
            call.context.notify(EventClasses::MODULE, "json.mset", arguments[0]);
        }
    }
    call.reply_stored(true)
}

/// If an earlier triple has removed a match, a replica gets the result: RedisJSON might take an
/// index for the name of a member, or the reverse.
fn store_all(
    editor: &mut Editor<'_>,
    triples: &mut [Triple<'_>],
    numbers: &[usize],
) -> Result<Effect> {
    let mut effect = Effect::Command;
    for number in numbers {
        let Triple { path, target: Some(target), value, is_stored, .. } = &mut triples[*number]
        else {
            continue;
        };
        let copy = Decoded { node: editor.copy(value.node.borrow())?, depth: value.depth };
        for address in target.addresses() {
            if editor.find(address)?.is_none() {
                effect = Effect::enclosing([]);
            }
        }
        *is_stored = target.store(editor, path, copy)?;
    }
    Ok(effect)
}

/// Also removes the key if the deletion leaves its root empty.
pub(super) fn delete(call: &mut Call<'_, '_>) -> Result {
    let (key, path) = (call.arguments[0], call.path(1)?);
    let (count, removes_key) = match call.exists(key)? {
        false => (0, false),
        true if path.is_root() => {
            call.context.notify(EventClasses::MODULE, "json.del", key);
            (1, true)
        }
        true => call.edit("json.del", |editor, _| {
            let mut count = 0;
            for address in outermost(locate_all(&path, editor.root(), editor.meter)?) {
                let Some((place, _)) = editor.find(&address)? else { continue };
                editor.remove(place)?;
                count += 1;
            }
            Ok((count, count > 0 && editor.root().at(0).is_none()))
        })?,
    };
    if removes_key {
        call.context.keyspace.remove(call.context.database, key);
    }
    call.context.reply.count(count);
    Ok(())
}

pub(super) fn clear(call: &mut Call<'_, '_>) -> Result {
    if call.arguments.len() > 2 {
        return Err(call.wrong_arity());
    }
    let is_wanted = |value: NodeRef<'_>| match value.view() {
        View::Number(number) => number.to_f64() != 0.0,
        _ => value.at(0).is_some(),
    };
    let selection = Selection { is_wanted, is_inner_first: false };
    let results = call.edit_each("json.clear", &call.path(1)?, selection, |editor, place| {
        let cleared = match editor.at(&place).view() {
            View::Container(kind) => View::Container(kind),
            _ => View::Number(Number::Integer(0)),
        };
        Ok(editor.replace(place, Node::scalar(cleared))?)
    })?;
    call.context.reply.count(results.each.iter().flatten().count());
    Ok(())
}
