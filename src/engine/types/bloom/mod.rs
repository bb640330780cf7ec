//! Scalable Bloom filters, with the same bits as those of Redis 8.
//!
//! A filter is a list of layers. New items go into the last one. When that is full, a layer with
//! `expansion` times its capacity and half its error rate is added, so that the rates add up to
//! less than the one requested.

pub(in crate::engine) mod commands;
mod data_type;
mod header;
mod layer;
pub(in crate::engine) mod part;

use std::ops::Range;

use smallvec::SmallVec;

use self::layer::{Fields, ItemHash, Layer};
use super::containers::undo_log::UndoLog;
use crate::engine::base::heap::allocated;
use crate::engine::types::containers::chunked_bytes::ChunkedBytes;

/// The size of all layers together. Memory runs out long before.
const BYTES_MAX: usize = (1 << 40) - 1;

/// The most that RESTORE takes in one piece.
const PAYLOAD_BYTES_MAX: usize = 512 << 20;

/// More than a filter can reach by halving its error rate.
const LAYERS_MAX: usize = 1100;

/// The sizes of a [`Filter`] and a [`Layer`], for the memory account.
const FILTER_BYTES: usize = 96;
const LAYER_BYTES: usize = 40;
const _: () = assert!(size_of::<Filter>() <= FILTER_BYTES && size_of::<Layer>() <= LAYER_BYTES);

#[derive(Clone, Debug, Default)]
pub struct Bloom(Box<Filter>);

type Bits = ChunkedBytes<Box<[u8]>>;

/// Invariant: the layers cover the bits exactly. Only while a filter is being read from records
/// does it have bits but no layers.
#[derive(Clone, Debug, Default)]
struct Filter {
    layers: SmallVec<[Layer; 1]>,
    bits: Bits,
    scaling: Scaling,
    undo_log: UndoLog<Filter>,
}

/// How a filter grows.
#[derive(Clone, Copy, Debug, Default)]
struct Scaling {
    expansion: u32,
    /// It never grows, whatever its expansion.
    is_fixed: bool,
    is_rounded: bool,
}

/// Why an item cannot be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Full {
    Fixed,
    /// There is no valid next layer, for example because its error rate would be 0.
    Exhausted,
}

/// An upper bound on the size of a filter after some items have been added.
#[derive(Clone, Copy, Debug, Default)]
struct Outlook {
    /// The bytes of new layers.
    growth: u64,
    /// The bits that one item has in all layers together.
    probes: u64,
    /// The most that it has in one layer.
    hashes: u64,
}

impl Scaling {
    fn after(self, layer: Fields) -> Fields {
        let capacity = layer.capacity.saturating_mul(self.expansion.into());
        Fields::new(capacity, layer.error_rate / 2.0, self.is_rounded)
    }

    /// The outlook for `items` new items in a filter with these layers.
    fn outlook(self, layers: &[Layer], items: usize) -> Outlook {
        let Some(last) = layers.last() else { return Outlook::default() };
        let probes = layers.iter().map(|layer| u64::from(layer.hashes)).sum();
        let mut outlook = Outlook { growth: 0, probes, hashes: last.hashes.into() };
        let (mut layer, mut left) =
            (last.fields(), (items as u64).saturating_sub(last.vacancies()));
        while left > 0 && !self.is_fixed {
            layer = self.after(layer);
            if layer.capacity == 0 || layer.error_rate == 0.0 {
                break;
            }
            left = left.saturating_sub(layer.capacity);
            outlook.growth = outlook.growth.saturating_add(layer.bytes());
            outlook.probes += layer.hashes;
            outlook.hashes = outlook.hashes.max(layer.hashes);
        }
        outlook
    }
}

/// The total size of these layers, if a filter may have them.
fn bytes_of(layers: &[Layer]) -> Option<usize> {
    let bytes = layers.iter().map(Layer::bytes).sum();
    ((1..=LAYERS_MAX).contains(&layers.len()) && bytes <= BYTES_MAX).then_some(bytes)
}

impl Filter {
    /// A filter without any set bits. Precondition: [`bytes_of`] accepts the layers.
    fn new(scaling: Scaling, layers: &[Layer]) -> Self {
        let mut filter = Self { scaling, layers: SmallVec::from_slice(layers), ..Self::default() };
        filter.bits.resize(layers.iter().map(Layer::bytes).sum());
        filter
    }

    fn footprint(&self) -> usize {
        let layers = self.layers.len();
        let of_layers = if layers > 1 { allocated(layers * LAYER_BYTES) } else { 0 };
        FILTER_BYTES + of_layers + Bits::footprint(self.bits.len())
    }

    fn items(&self) -> u64 {
        self.layers.iter().map(|layer| layer.items).sum()
    }

    /// Each layer, with the range of its bytes.
    fn spans(&self) -> impl Iterator<Item = (&Layer, Range<usize>)> {
        self.layers.iter().scan(0, |end, layer| {
            *end += layer.bytes();
            Some((layer, *end - layer.bytes()..*end))
        })
    }

    /// The bytes from `offset` to the end of its layer.
    fn rest_of_layer(&self, offset: usize) -> Option<Range<usize>> {
        self.spans().find(|(_, span)| span.contains(&offset)).map(|(_, span)| offset..span.end)
    }

    fn contains(&self, item: &[u8]) -> bool {
        self.has_bits(ItemHash::of(item))
    }

    fn has_bits(&self, hash: ItemHash) -> bool {
        self.spans().any(|(layer, span)| layer.probes(span.start, hash).all(|it| self.bits.bit(it)))
    }

    /// Returns whether the item is new. The caller must have checked the [`Outlook`].
    fn add(&mut self, item: &[u8]) -> Result<bool, Full> {
        let hash = ItemHash::of(item);
        if self.has_bits(hash) {
            return Ok(false);
        }
        if self.layers.last().is_none_or(|last| last.vacancies() == 0) {
            self.grow()?;
        }
        let last = self.layers.last_mut().expect("invariant: it has just grown");
        last.items += 1;
        let mut flipped =
            Vec::with_capacity(if self.undo_log.is_on() { last.hashes.into() } else { 0 });
        for bit in last.probes(self.bits.len() - last.bytes(), hash) {
            if !self.bits.bit(bit) {
                self.bits.flip(bit);
                flipped.extend(self.undo_log.is_on().then_some(bit));
            }
        }
        self.undo_log.note(size_of_val(&flipped[..]), |filter| {
            flipped.into_iter().for_each(|bit| filter.bits.flip(bit));
            filter.layers.last_mut().expect("invariant: it has the item").items -= 1;
        });
        Ok(true)
    }

    #[cold]
    fn grow(&mut self) -> Result<(), Full> {
        if self.scaling.is_fixed {
            return Err(Full::Fixed);
        }
        let len = self.bits.len();
        let next = self.layers.last().and_then(|it| Layer::new(self.scaling.after(it.fields())));
        let fits = |it: &Layer| len + it.bytes() <= BYTES_MAX && self.layers.len() < LAYERS_MAX;
        let next = next.filter(fits).ok_or(Full::Exhausted)?;
        self.layers.reserve_exact(1);
        self.layers.push(next);
        self.bits.resize(len + next.bytes());
        self.undo_log.note(0, move |filter| {
            filter.layers.pop();
            filter.layers.shrink_to_fit();
            filter.bits.resize(len);
        });
        Ok(())
    }

    /// Precondition: the filter has these bytes.
    fn overwrite(&mut self, start: usize, bytes: &[u8]) {
        if self.undo_log.is_on() {
            let old = self.bits.copy(start..start + bytes.len());
            self.undo_log.note(old.len(), move |filter| filter.bits.overwrite(start, &old));
        }
        self.bits.overwrite(start, bytes);
    }
}
