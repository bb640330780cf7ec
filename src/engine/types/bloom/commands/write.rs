//! The commands that create filters and add items, with their costs and effects.

use super::options::{Insertion, Parameters};
use super::{NOT_FOUND, Result, peek};
use crate::base::limits::REQUEST_STEPS_MAX;
use crate::engine::base::error::CommandError;
use crate::engine::base::event::EventClasses;
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::Reply;
use crate::engine::base::work::{TOO_MUCH_WORK, steps_of_bytes};
use crate::engine::command::Edit;
use crate::engine::handlers::Context;
use crate::engine::handlers::context::budget::headroom;
use crate::engine::keyspace::Change;
use crate::engine::keyspace::effects::CommandWriter;
use crate::engine::types::bloom::header::{self, Header};
use crate::engine::types::bloom::layer::Layer;
use crate::engine::types::bloom::{
    BYTES_MAX, Bits, Bloom, Filter, Full, Outlook, PAYLOAD_BYTES_MAX, Scaling,
};

const BAD_DATA: CommandError = CommandError::text("ERR received bad data");

/// The undo step for one item takes this much, and up to 8 bytes for each of its bits.
const UNDO_STEP_BYTES: u64 = 96;

impl From<Full> for CommandError {
    fn from(full: Full) -> Self {
        Self::text(match full {
            Full::Fixed => "ERR non scaling filter is full",
            Full::Exhausted => "ERR problem inserting into filter",
        })
    }
}

fn first_layer(parameters: Parameters) -> Result<Layer> {
    let fields = parameters.first_layer();
    if fields.error_rate > 0.0 && fields.bytes() > BYTES_MAX as u64 {
        return Err(CommandError::OverBudget);
    }
    Layer::new(fields).ok_or(CommandError::text("ERR could not create filter"))
}

/// The most that one command may add. This also holds where there is no budget: in an import, whose
/// source need not have touched its pages, and until the voters have reported their memory.
fn growth_max(context: &Context<'_>) -> u64 {
    let is_known = context.keyspace.ceiling().bytes().is_some();
    let free = if is_known { headroom(context.keyspace) } else { 0 };
    free.clamp(PAYLOAD_BYTES_MAX, BYTES_MAX) as u64
}

/// Checks that a filter with `len` bytes of bits may get `growth` more.
fn check_size(context: &Context<'_>, len: usize, growth: u64) -> Result {
    if growth > growth_max(context).min((BYTES_MAX - len) as u64) {
        return Err(CommandError::OverBudget);
    }
    // A linear cost is not checked for a single command, but tens of gigabytes take too long.
    if steps_of_bytes(growth as usize) > context.work_left().max(REQUEST_STEPS_MAX) {
        return Err(TOO_MUCH_WORK);
    }
    context.room().check(Bits::footprint(growth as usize))
}

fn create(context: &mut Context<'_>, key: &[u8], scaling: Scaling, layers: &[Layer]) {
    let bloom = Bloom(Box::new(Filter::new(scaling, layers)));
    context.keyspace.insert(context.database, key, bloom.into());
}

pub(super) fn reserve(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, parameters) = (arguments[0], Parameters::of_reserve(&arguments[1..])?);
    if peek(context, key)?.is_some() {
        return Err(CommandError::text("ERR item exists"));
    }
    let layer = first_layer(parameters)?;
    check_size(context, 0, layer.bytes() as u64)?;
    create(context, key, parameters.scaling(), &[layer]);
    context.notify(EventClasses::MODULE, "bf.reserve", key);
    context.reply.ok();
    Ok(())
}

/// Checks the memory that the items may need, and creates the filter if necessary.
fn prepare(context: &mut Context<'_>, key: &[u8], insertion: Insertion<'_>) -> Result {
    let items = insertion.items;
    let (outlook, new) = match peek(context, key)? {
        Some(filter) => {
            let mut outlook = filter.scaling.outlook(&filter.layers, items.len());
            if outlook.growth > 0 {
                let new_items = items.iter().filter(|item| !filter.contains(item)).count();
                outlook = filter.scaling.outlook(&filter.layers, new_items);
                check_size(context, filter.bits.len(), outlook.growth)?;
            }
            (outlook, None)
        }
        None => {
            let parameters = insertion.parameters.ok_or(NOT_FOUND)?;
            let (scaling, layer) = (parameters.scaling(), first_layer(parameters)?);
            let outlook = scaling.outlook(&[layer], items.len());
            check_size(context, 0, outlook.growth.saturating_add(layer.bytes() as u64))?;
            (outlook, Some((scaling, layer)))
        }
    };
    context.reserve_undo(items.len() * (UNDO_STEP_BYTES + 8 * outlook.hashes) as usize)?;
    if let Some((scaling, layer)) = new {
        create(context, key, scaling, &[layer]);
    }
    Ok(())
}

/// Runs `add`, which returns whether it has changed the filter.
fn change(
    context: &mut Context<'_>,
    key: &[u8],
    add: impl FnOnce(&mut Filter, &mut Reply) -> Result<bool>,
) -> Result {
    let bloom = context.keyspace.change_quietly::<Bloom>(context.database, key)?;
    if add(&mut bloom.expect("invariant: prepared").0, context.reply)? {
        context.keyspace.tell(context.database, key);
        context.notify(EventClasses::MODULE, "bf.add", key);
    }
    Ok(())
}

pub(super) fn add(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    prepare(context, arguments[0], Insertion::of_items(&arguments[1..]))?;
    let is_imported = context.request.is_imported;
    change(context, arguments[0], |filter, reply| {
        let is_new = match filter.add(arguments[1]) {
            // Redis replicates the command even though it has failed.
            Err(_) if is_imported => false,
            result => result?,
        };
        reply.boolean(is_new);
        Ok(is_new)
    })
}

pub(super) fn madd(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    add_all(context, arguments[0], Insertion::of_items(&arguments[1..]))
}

pub(super) fn insert(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    add_all(context, arguments[0], Insertion::parse(&arguments[1..])?)
}

/// As in Redis, the reply ends with the first item that a non-scaling filter has no room for.
fn add_all(context: &mut Context<'_>, key: &[u8], insertion: Insertion<'_>) -> Result {
    prepare(context, key, insertion)?;
    change(context, key, |filter, reply| {
        let (array, mut len, mut is_changed) = (reply.defer(), 0, false);
        for item in insertion.items {
            let result = filter.add(item);
            len += 1;
            is_changed |= result == Ok(true);
            match result {
                Ok(is_new) => reply.boolean(is_new),
                Err(full) => reply.error(&full.into()),
            }
            if result == Err(Full::Fixed) {
                break;
            }
        }
        reply.fill_array(array, len);
        Ok(is_changed)
    })
}

/// The cursor is what BF.SCANDUMP has returned with the data: 1 for the header, and otherwise one
/// more than the offset at which the data ends.
pub(super) fn load_chunk(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let (key, data) = (arguments[0], arguments[2]);
    let cursor = parse_integer(arguments[1])
        .ok_or(CommandError::text("ERR Second argument must be numeric"))?;
    match peek(context, key)? {
        None if cursor == 1 => {
            let header = Header::decode(data);
            let Header { scaling, layers, bytes } = header.ok_or(BAD_DATA)?;
            check_size(context, 0, bytes as u64)?;
            create(context, key, scaling, &layers);
        }
        None => return Err(NOT_FOUND),
        Some(filter) => {
            let end = usize::try_from(cursor).ok().filter(|end| *end >= data.len().max(1));
            let start = (end.ok_or(BAD_DATA)? - data.len()).checked_sub(1);
            let rest = start.and_then(|start| filter.rest_of_layer(start));
            let rest = rest.ok_or(CommandError::text("ERR invalid offset - no link found"))?;
            if data.len() > rest.len() {
                return Err(CommandError::text("ERR invalid chunk - Too big for current filter"));
            }
            let bloom = context.keyspace.change::<Bloom>(context.database, key)?;
            bloom.expect("invariant: just found").0.overwrite(rest.start, data);
        }
    }
    context.notify(EventClasses::MODULE, "bf.loadchunk", key);
    context.reply.ok();
    Ok(())
}

/// New memory counts only if the command may get it.
fn allocation_steps(context: &Context<'_>, bytes: u64) -> u64 {
    if bytes > 0 && bytes <= growth_max(context) { steps_of_bytes(bytes as usize) } else { 0 }
}

pub(super) fn reserve_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let parameters = Parameters::of_reserve(&arguments[1..]);
    parameters.map_or(0, |parameters| allocation_steps(context, parameters.first_layer().bytes()))
}

pub(super) fn load_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    let header = (arguments[1] == b"1").then(|| Header::decode(arguments[2])).flatten();
    header.map_or(0, |header| allocation_steps(context, header.bytes as u64))
}

pub(super) fn add_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    insertion_steps(context, arguments[0], Insertion::of_items(&arguments[1..]))
}

pub(super) fn insert_steps(context: &Context<'_>, arguments: &[&[u8]]) -> u64 {
    Insertion::parse(&arguments[1..]).map_or(0, |it| insertion_steps(context, arguments[0], it))
}

fn insertion_steps(context: &Context<'_>, key: &[u8], insertion: Insertion<'_>) -> u64 {
    let items = insertion.items.len();
    let (created, Outlook { growth, probes, .. }) = match (peek(context, key), insertion.parameters)
    {
        (Ok(Some(filter)), _) => (0, filter.scaling.outlook(&filter.layers, items)),
        (Ok(None), Some(parameters)) if let Ok(layer) = first_layer(parameters) => {
            (layer.bytes() as u64, parameters.scaling().outlook(&[layer], items))
        }
        _ => return 0,
    };
    super::probe_steps(items, probes) + allocation_steps(context, growth.saturating_add(created))
}

/// Sends the items that the filter has taken. A new filter is first sent empty, as a header, which
/// is small and does not depend on the replica's defaults.
fn send_items(writer: &mut CommandWriter<'_>, edit: &Edit<'_>, items: &[&[u8]]) -> Option<()> {
    let filter = &edit.value::<Bloom>()?.0;
    if edit.before.change == Change::Made {
        let mut first = *filter.layers.first()?;
        first.items = 0;
        writer.write("BF.LOADCHUNK", &[b"1", &header::encode(filter.scaling, &[first])]);
    }
    writer.write_many("BF.MADD", items.iter().take_while(|item| filter.contains(item)));
    Some(())
}

pub(super) fn send_reserve(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    send_items(writer, edit, &[])
}

pub(super) fn send_add(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    send_items(writer, edit, &edit.arguments[1..])
}

pub(super) fn send_insert(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    send_items(writer, edit, Insertion::parse(&edit.arguments[1..]).ok()?.items)
}

pub(super) fn send_chunk(writer: &mut CommandWriter<'_>, edit: &Edit<'_>) -> Option<()> {
    writer.write("BF.LOADCHUNK", &edit.arguments[1..]);
    Some(())
}
