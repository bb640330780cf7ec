//! The parts in which a filter is imported, so that it is never in memory twice.
//!
//! Each part has some bytes of one layer, and describes that layer as if it ended with them. The
//! filter is therefore valid after every part, although it finds its items only after the last.
//! The first part is an ordinary payload. The others are continuations with just the layer.

use std::borrow::Cow;

pub(in crate::engine) use super::data_type::read_layer_head;
use super::data_type::{RDB_VERSION, write_layer_head};
pub(in crate::engine) use super::layer::Fields;
use super::layer::Layer;
use super::{Bloom, bytes_of};
use crate::engine::base::rdb::{Input, Result, Writer, module};
use crate::engine::types::data_type::DataType;

pub(in crate::engine) struct FilterPart<'a> {
    pub(crate) layer: Fields,
    /// The end of the layer. If they are all of it, the layer is new.
    pub(crate) bytes: Cow<'a, [u8]>,
}

impl<'a> FilterPart<'a> {
    /// Whether the module values with this id can be split.
    pub(crate) fn splits(id: u64) -> bool {
        id == module::id(Bloom::NAME, RDB_VERSION)
    }

    /// The body of a payload. Only the first part has `scaling`: the options and the expansion.
    pub(crate) fn encode(&self, scaling: Option<[u64; 2]>) -> Vec<u8> {
        let mut out = Writer::default();
        if let Some([options, expansion]) = scaling {
            out.begin_module(Bloom::NAME, RDB_VERSION);
            for number in [self.layer.items, 1, options, expansion] {
                out.unsigned_field(number);
            }
        } else {
            out = Writer::continuation(Bloom::CODE);
        }
        write_layer_head(self.layer, self.bytes.len(), &mut out);
        out.raw(&self.bytes);
        out.unsigned_field(self.layer.items);
        out.end_module();
        out.bytes
    }

    /// Reads any part but the first.
    pub(super) fn read(input: &mut Input<'a>) -> Result<Self> {
        let (layer, bytes) = (read_layer_head(input)?, input.string_field()?);
        let layer = Fields { items: input.unsigned_field()?, ..layer };
        input.end_module().map(|()| Self { layer, bytes })
    }

    /// Changes nothing and returns `None` unless the part continues this filter.
    pub(super) fn append_to(&self, Bloom(filter): &mut Bloom) -> Option<()> {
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
