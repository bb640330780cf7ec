//! The BF.* commands of Redis 8.

mod options;
mod read;
#[cfg(test)]
mod tests;
mod write;

use super::{Bloom, Filter};
use crate::engine::base::error::CommandError;
use crate::engine::command::Cost::{Linear, Product};
use crate::engine::command::Effect::Builds;
use crate::engine::command::{CommandSpec, Docs, EngineHandler, Family, Flags, Keys, access};
use crate::engine::handlers::Context;
use crate::engine::handlers::cost::value;
use crate::engine::types::value::Readable;

type Result<T = ()> = std::result::Result<T, CommandError>;

const NOT_FOUND: CommandError = CommandError::text("ERR not found");

/// Looks up a filter without counting an access.
fn peek<'a>(context: &'a Context<'_>, key: &[u8]) -> Result<Option<&'a Filter>> {
    value(context, key).map(|value| Ok(&*Bloom::read(value)?.0)).transpose()
}

/// The work for items that have up to `probes` bits each. Their cache misses overlap.
fn probe_steps(items: usize, probes: u64) -> u64 {
    items as u64 * probes / 4
}

const GROW: Flags = Flags::of(&[Flags::WRITE, Flags::DENYOOM]);
const READ_FAST: Flags = Flags::of(&[Flags::READONLY, Flags::FAST]);

const PER_ITEM: &str = "O(K) for each item, where K is the number of hash functions in all layers.";
const PER_LAYER: &str = "O(L) where L is the number of layers.";
const PER_BYTE: &str = "O(N) where N is the number of bytes.";

const fn row(
    (name, arity, flags): (&'static str, i16, Flags),
    run: EngineHandler,
    (since, complexity): (&'static str, &'static str),
    summary: &'static str,
) -> CommandSpec {
    let docs = Docs::new("bf", since, complexity, summary);
    CommandSpec::engine(name, arity, flags, Keys::FIRST, run, docs)
}

pub(in crate::engine) static FAMILY: Family = Family::new(
    &[COMMANDS],
    &[
        "BF.INSERT k CAPACITY 100 NONSCALING ITEMS {}",
        "BF.RESERVE k 0.01 10 EXPANSION 3000 | BF.ADD k {}",
    ],
);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    row(("bf.add", 3, GROW), write::add, ("1.0.0", PER_ITEM),
        "Adds an item to a Bloom filter, creating it if needed.")
        .takes("key:key#0 item:string").uses(access::INSERT).notifies(&["bf.add"]).amplifies()
        .costs(Linear(write::add_steps)).sends(Builds(write::send_add))
        .samples(&["k new{}", "new 1"]),
    row(("bf.card", 2, READ_FAST), read::card, ("2.4.4", PER_LAYER),
        "Returns the number of items that a Bloom filter has taken as new.")
        .takes("key:key#0").costs(Linear(read::sum_steps)).samples(&["k"]),
    row(("bf.debug", 2, Flags::READONLY), read::debug, ("1.0.0", PER_LAYER),
        "Describes the layers of a Bloom filter.")
        .takes("key:key#0").costs(Linear(read::debug_steps)).samples(&["k"]),
    row(("bf.exists", 3, READ_FAST), read::exists, ("1.0.0", PER_ITEM),
        "Checks whether a Bloom filter may have an item.")
        .takes("key:key#0 item:string").costs(Linear(read::exists_steps)).samples(&["k 1"]),
    row(("bf.info", -2, READ_FAST), read::info, ("1.0.0", PER_LAYER),
        "Returns the capacity, size and item count of a Bloom filter.")
        .takes("key:key#0 field:oneof?(capacity:token='CAPACITY' size:token='SIZE' \
            filters:token='FILTERS' items:token='ITEMS' expansion:token='EXPANSION')")
        .costs(Linear(read::sum_steps)).samples(&["k"]),
    row(("bf.insert", -4, GROW), write::insert, ("1.0.0", PER_ITEM),
        "Adds items to a Bloom filter, creating it with the given options if needed.")
        .takes("key:key#0 capacity:integer?='CAPACITY' error:double?='ERROR' \
            expansion:integer?='EXPANSION' nocreate:token?='NOCREATE' \
            nonscaling:token?='NONSCALING' items:token='ITEMS' item:string*")
        .uses(access::INSERT).notifies(&["bf.add"]).amplifies()
        .costs(Product(write::insert_steps)).sends(Builds(write::send_insert))
        .samples(&["k NOCREATE ITEMS a{} b", "new CAPACITY 1 ERROR 0.1 EXPANSION 3 ITEMS a b"]),
    row(("bf.loadchunk", 4, GROW), write::load_chunk, ("1.0.0", PER_BYTE),
        "Restores a part of a Bloom filter from BF.SCANDUMP.")
        .takes("key:key#0 iterator:integer data:string")
        .uses(access::INSERT).notifies(&["bf.loadchunk"]).amplifies().in_effects()
        .costs(Linear(write::load_steps)).sends(Builds(write::send_chunk))
        .samples(&["k 9 12345678"]),
    row(("bf.madd", -3, GROW), write::madd, ("1.0.0", PER_ITEM),
        "Adds items to a Bloom filter, creating it if needed.")
        .takes("key:key#0 item:string*")
        .uses(access::INSERT).notifies(&["bf.add"]).amplifies().in_effects()
        .costs(Product(write::add_steps)).sends(Builds(write::send_add))
        .samples(&["k 1 a{} b c d e f g h", "new 1 2"]),
    row(("bf.mexists", -3, Flags::READONLY), read::mexists, ("1.0.0", PER_ITEM),
        "Checks for each item whether a Bloom filter may have it.")
        .takes("key:key#0 item:string*")
        .costs(Product(read::exists_steps)).samples(&["k 1 3 150 new"]),
    row(("bf.reserve", -4, GROW.union(Flags::FAST)), write::reserve, ("1.0.0", PER_BYTE),
        "Creates an empty Bloom filter.")
        .takes("key:key#0 error_rate:double capacity:integer expansion:integer?='EXPANSION' \
            nonscaling:token?='NONSCALING'")
        .uses(access::INSERT).notifies(&["bf.reserve"]).amplifies()
        .costs(Linear(write::reserve_steps)).sends(Builds(write::send_reserve))
        .samples(&["new{} 0.001 12000"]),
    row(("bf.scandump", 3, Flags::READONLY), read::scan_dump, ("1.0.0", PER_BYTE),
        "Returns a part of a Bloom filter for BF.LOADCHUNK.")
        .takes("key:key#0 iterator:integer")
        .costs(Linear(read::scan_dump_steps)).samples(&["k 0", "k 17"]),
];
