//! The serialized form of requests, views and a shard's state: one rkyv archive each.

use rkyv::api::high::{HighDeserializer, HighSerializer, HighValidator};
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor::Failure;
use rkyv::ser::allocator::ArenaHandle;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::Refusal;
use crate::base::limits::SHARD_MESSAGE_BYTES_MAX;

pub fn encode<T>(value: &T) -> Vec<u8>
where
    T: for<'a> Serialize<HighSerializer<AlignedVec, ArenaHandle<'a>, Failure>>,
{
    rkyv::to_bytes(value).expect("invariant: plain data always archives").into_vec()
}

/// Checks the layout only. The state machine checks the contents of a request.
pub fn decode<T>(bytes: &[u8]) -> Result<T, Refusal>
where
    T: Archive,
    T::Archived:
        for<'a> CheckBytes<HighValidator<'a, Failure>> + Deserialize<T, HighDeserializer<Failure>>,
{
    if bytes.len() > SHARD_MESSAGE_BYTES_MAX {
        return Err(Refusal::Malformed);
    }
    let mut aligned = AlignedVec::<16>::with_capacity(bytes.len());
    aligned.extend_from_slice(bytes);
    rkyv::from_bytes(&aligned).map_err(|Failure| Refusal::Malformed)
}
