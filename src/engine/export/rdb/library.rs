//! The FUNCTION DUMP payload: an opcode and the code for each library, followed by the usual
//! footer.

use super::body_of;
use crate::base::limits::LIBRARIES_MAX;
use crate::engine::base::rdb::{Bytes, Input, RdbError, Result, VERSION, Writer, close};

/// The opcode that precedes a library's code.
const FUNCTION: u8 = 245;

/// Builds a payload from the code of these libraries.
pub(crate) fn dump_libraries<'a>(codes: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut writer = Writer::default();
    for code in codes {
        writer.raw(&[FUNCTION]);
        writer.string(code);
    }
    close(writer.into_bytes(), VERSION)
}

/// Extracts each library's code from a payload made by [`dump_libraries`] or by Redis.
#[cfg(test)]
pub(crate) fn load_libraries(payload: &[u8]) -> Result<Vec<Vec<u8>>> {
    load_libraries_within(payload, usize::MAX)
}

/// Like [`load_libraries`], but limited to `room` bytes of memory.
pub(crate) fn load_libraries_within(payload: &[u8], room: usize) -> Result<Vec<Vec<u8>>> {
    let mut input = Input::within(body_of(payload)?.0, room);
    let mut codes = Vec::new();
    while !input.is_empty() {
        if input.byte()? != FUNCTION || codes.len() == LIBRARIES_MAX {
            return Err(RdbError::Format);
        }
        codes.push(input.string()?.into_owned());
    }
    Ok(codes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A payload with one library, from redis-server 7.0.
    const OF_REDIS: &[u8] = b"\xf58#!lua name=d\nredis.register_function('d',function() end)\n\
        \x00)\x81\xe8\xfdF\xb6?\xda";

    #[test]
    fn payloads_are_those_of_redis() {
        let code = b"#!lua name=d\nredis.register_function('d',function() end)";
        assert_eq!(load_libraries(OF_REDIS), Ok(vec![code.to_vec()]));
        assert_eq!(dump_libraries([&code[..]].into_iter()), OF_REDIS);
        assert_eq!(dump_libraries([].into_iter()), b"\n\x00]\x9b\\@\x0f\x7f\xa2\xda");
        assert_eq!(load_libraries(&dump_libraries([].into_iter())), Ok(Vec::new()));
    }

    #[test]
    fn other_payloads_are_refused() {
        for cut in 0..OF_REDIS.len() {
            assert_eq!(load_libraries(&OF_REDIS[..cut]), Err(RdbError::Footer), "{cut}");
        }
        for body in [&b"\x00\x01x"[..], b"\xf6\x01x", b"\xf5", b"\xf5\x05x", b"\xf5\x01xy"] {
            let payload = close(body.to_vec(), VERSION);
            assert_eq!(load_libraries(&payload), Err(RdbError::Format), "{body:?}");
        }
        assert_eq!(load_libraries(&close(Vec::new(), 99)), Ok(Vec::new()));
        let many = close(b"\xf5\x01x".repeat(LIBRARIES_MAX + 1), VERSION);
        assert_eq!(load_libraries(&many), Err(RdbError::Format));
    }
}
