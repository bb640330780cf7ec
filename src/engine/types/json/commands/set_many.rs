//! JSON.MSET.
//!
//! A document that has been changed cannot be reverted once the next one has been opened, so all
//! changes are rehearsed first.

use std::collections::BTreeMap;

use super::effects::Effect;
use super::imported::NO_EFFECT;
use super::set::{Condition, NEEDS_ROOT, Target, store};
use super::{Call, NO_PATH, Result};
use crate::engine::base::event::EventClasses;
use crate::engine::types::json::Json;
use crate::engine::types::json::build::Decoded;
use crate::engine::types::json::dialect::Dialect;
use crate::engine::types::json::edit::Editor;
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::path::Path;

/// The memory of a triple in vectors and maps that grow. A change needs a level.
const TRIPLE_BYTES: usize = 448;

/// One key, path and value.
struct Triple<'a> {
    arguments: &'a [&'a [u8]],
    path: Path<'a>,
    value: Decoded,
    plan: Plan,
    is_stored: bool,
    effect: Effect,
}

enum Plan {
    /// The path is evaluated after the earlier triples, and the value must be stored.
    InOrder,
    /// RedisJSON evaluates all paths before the first change, and skips what it cannot store.
    At(Target),
    /// The value becomes the document of a new key.
    Create,
}

pub(super) fn set_many(call: &mut Call<'_, '_>) -> Result {
    let (meter, database) = (call.meter, call.context.database);
    let (mut triples, mut by_key) = (Vec::new(), BTreeMap::<_, Vec<usize>>::new());
    if !call.arguments.len().is_multiple_of(3) {
        return Err(call.wrong_arity());
    }
    for (number, arguments) in call.arguments.chunks_exact(3).enumerate() {
        meter.allocate(TRIPLE_BYTES + arguments[0].len())?;
        let path = call.path(3 * number + 1)?;
        let is_in_order = !call.dialect.is_like_redis();
        let numbers = by_key.entry(arguments[0]).or_default();
        let plan = match call.context.keyspace.read::<Json>(database, arguments[0])? {
            found if is_in_order && (found.is_some() || !numbers.is_empty()) => Plan::InOrder,
            Some(it) => {
                Plan::At(Target::find(&path, it.root(), Condition::Always, meter)?.outermost(&path))
            }
            None if path.is_root() => Plan::Create,
            None => return Err(NEEDS_ROOT),
        };
        numbers.push(number);
        let (value, effect) = (call.value(arguments[2], None)?, Effect::Command);
        triples.push(Triple { arguments, path, value, plan, is_stored: false, effect });
    }
    let is_new = |first: &Triple<'_>| matches!(first.plan, Plan::Create);
    for (key, numbers) in &by_key {
        if is_new(&triples[numbers[0]]) {
            let root = std::mem::take(&mut triples[numbers[0]].value.node);
            triples[numbers[0]].value.node =
                Editor::draft(root, 0, meter, |it, _| store_all(it, &mut triples, numbers))?;
        } else {
            Editor::rehearse(open(call, key)?, meter, |it| store_all(it, &mut triples, numbers))?;
        }
    }
    // An earlier triple may have removed the parent of a later one.
    if call.context.request.may_create_json_paths
        && triples.iter().any(|it| !it.is_stored && !is_new(it))
    {
        return Err(NO_EFFECT);
    }
    for (key, numbers) in &by_key {
        if !is_new(&triples[numbers[0]]) {
            let document = open(call, key)?;
            Editor::run(document, &Meter::unlimited(), |it| store_all(it, &mut triples, numbers))?;
            send(call, key, &numbers.iter().map(|it| &triples[*it]).collect::<Vec<_>>());
        }
    }
    for Triple { arguments, plan, value, is_stored, .. } in triples {
        if matches!(plan, Plan::Create) {
            call.create("json.mset", arguments[0], value);
        } else if is_stored {
            call.context.keyspace.tell(database, arguments[0]);
            call.context.notify(EventClasses::MODULE, "json.mset", arguments[0]);
        }
    }
    call.reply_stored(true)
}

fn open<'a>(call: &'a mut Call<'_, '_>, key: &[u8]) -> Result<&'a mut Json> {
    let document = call.context.keyspace.change_quietly(call.context.database, key)?;
    Ok(document.expect("invariant: the key exists"))
}

fn store_all(editor: &mut Editor<'_>, triples: &mut [Triple<'_>], numbers: &[usize]) -> Result {
    for number in numbers {
        let Triple { path, value, plan, is_stored, effect, .. } = &mut triples[*number];
        if matches!(plan, Plan::Create) {
            continue;
        }
        let copy = Decoded { node: editor.copy(value.node.borrow())?, depth: value.depth };
        if let Plan::At(target) = plan {
            // If an earlier triple has removed a match, a replica gets the result: RedisJSON might
            // take an index for the name of a member, or the reverse.
            for address in target.addresses() {
                if editor.find(address, path.dialect)?.is_none() {
                    *effect = Effect::enclosing([]);
                }
            }
            *is_stored = target.store(editor, path, copy)?;
        } else {
            *is_stored = store(editor, effect, path, Condition::Always, copy)?;
            // valkey-json skips a triple that an earlier one has made impossible.
            if !*is_stored && path.dialect != Dialect::ValkeyJson {
                return Err(NO_PATH);
            }
        }
    }
    Ok(())
}

/// Sends the triples of one document.
fn send(call: &mut Call<'_, '_>, key: &[u8], triples: &[&Triple<'_>]) {
    if triples.len() > 1 && triples.iter().any(|it| matches!(it.effect, Effect::Value(_))) {
        // The value that such a triple has left may have changed again.
        call.send("json.set", key, &[], &Effect::enclosing([]));
    } else if call.dialect.is_like_redis() {
        let arguments: Vec<_> = triples.iter().flat_map(|it| it.arguments).copied().collect();
        call.send("json.mset", key, &arguments[1..], &triples[0].effect);
    } else {
        // With JSON.MSET, the receiver would evaluate all paths first.
        triples.iter().for_each(|it| call.send("json.set", key, &it.arguments[1..], &it.effect));
    }
}
