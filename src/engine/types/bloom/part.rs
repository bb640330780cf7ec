//! The parts in which a filter is imported, so that it is never in memory twice.
//!
//! Each part has some bytes of one layer, and describes that layer as if it ended with them. The
//! filter is therefore valid after every part, although it finds its items only after the last.
//! The first part is an ordinary payload. The others have their own version, and a flag in place of
//! the filter's four numbers.

use std::borrow::Cow;

pub(in crate::engine) use super::data_type::read_layer_head;
use super::data_type::{RDB_VERSION, write_layer_head};
pub(in crate::engine) use super::layer::Fields;
use super::layer::Layer;
use super::{Bloom, bytes_of};
use crate::engine::base::rdb::{Bytes, Input, Writer, kind, module};
use crate::engine::types::data_type::DataType;

/// The highest version that an id can hold, far from those of RedisBloom.
const LATER_PART: u64 = 1023;

pub(in crate::engine) struct FilterPart<'a> {
    pub layer: Fields,
    /// The end of the layer. If they are all of it, the layer is new.
    pub bytes: Cow<'a, [u8]>,
    pub is_last: bool,
}

impl<'a> FilterPart<'a> {
    /// Whether the module values with this id can be split.
    pub fn splits(id: u64) -> bool {
        id == module::id(Bloom::NAME, RDB_VERSION)
    }

    /// The body of a payload. Only the first part has `scaling`: the options and the expansion.
    pub fn encode(&self, scaling: Option<[u64; 2]>) -> Vec<u8> {
        let mut out = Writer::default();
        if let Some([options, expansion]) = scaling {
            out.begin_module(Bloom::NAME, RDB_VERSION);
            for number in [self.layer.items, 1, options, expansion] {
                out.unsigned_field(number);
            }
        } else {
            out.begin_module(Bloom::NAME, LATER_PART);
            out.unsigned_field(self.is_last.into());
        }
        write_layer_head(self.layer, self.bytes.len(), &mut out);
        out.raw(&self.bytes);
        out.unsigned_field(self.layer.items);
        out.end_module();
        out.bytes
    }

    /// Reads any part but the first.
    pub fn decode(body: &'a [u8]) -> Option<Self> {
        // Without room, nothing is decompressed.
        let mut input = Input::within(body.strip_prefix(&[kind::MODULE])?, 0);
        input.length().ok().filter(|id| *id == module::id(Bloom::NAME, LATER_PART))?;
        let is_last = input.unsigned_field().ok()? != 0;
        let (layer, bytes) = (read_layer_head(&mut input).ok()?, input.string_field().ok()?);
        let layer = Fields { items: input.unsigned_field().ok()?, ..layer };
        (input.end_module().is_ok() && input.is_empty()).then_some(Self { layer, bytes, is_last })
    }

    /// Changes nothing and returns `None` unless the part continues this filter.
    pub fn append_to(&self, Bloom(filter): &mut Bloom) -> Option<()> {
        let (layer, len) = (Layer::new(self.layer)?, filter.bits.len());
        let mut layers = filter.layers.clone();
        if layer.bytes() != self.bytes.len() {
            layers.pop();
        }
        layers.push(layer);
        layers.shrink_to_fit();
        bytes_of(&layers).filter(|bytes| *bytes == len + self.bytes.len())?;
        let old = std::mem::replace(&mut filter.layers, layers);
        filter.bits.append(&self.bytes);
        filter.undo_log.note(size_of_val(&old[..]), move |filter| {
            filter.layers = old;
            filter.bits.resize(len);
        });
        Some(())
    }
}
