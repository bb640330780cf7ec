//! The payload of a unit: a sequence of operations, each a RESP array of bulk strings.
//!
//! ```text
//! RECORDS shape blob                     stores keys; see `export::records`
//! REPLAY time has-failed command ...     runs a stream command at the source's time
//! GRANT key owner token lease            records a lock, which has this many milliseconds left
//! TOKEN token                            the highest fencing token
//! MARK expires-until keys keys-total     ends each piece: the limit on expiry, and the progress
//! command ...                            an effect, as for a Redis replica
//! ABSOLUTE key [field]                   the deadline is a Unix time; since level 9
//! DATE time                              the date of a backup of the source; since level 9
//! STORED key deadline payload            stores a compressed value; since level 9
//! IN database operation ...              an operation on a key outside database 0
//! ```

use crate::engine::base::number::unsigned;
use crate::engine::base::reply::Reply;
use crate::engine::base::skew::TargetClock;
use crate::engine::export::records::{Layout, Records, Sink};

pub(crate) const RECORDS: &[u8] = b"RECORDS";
pub(crate) const STORED: &[u8] = b"STORED";
pub(crate) const REPLAY: &[u8] = b"REPLAY";
pub(crate) const GRANT: &[u8] = b"GRANT";
pub(crate) const TOKEN: &[u8] = b"TOKEN";
pub(crate) const DATE: &[u8] = b"DATE";
pub(crate) const MARK: &[u8] = b"MARK";

/// Writes an operation whose last arguments are numbers.
pub(crate) fn write(out: &mut Reply, arguments: &[&[u8]], numbers: &[u64]) {
    out.array(arguments.len() + numbers.len());
    arguments.iter().for_each(|argument| out.bulk(argument));
    numbers.iter().for_each(|number| out.bulk(itoa::Buffer::new().format(*number).as_bytes()));
}

/// Reads the header of the next operation, and returns the number of its arguments.
pub(crate) fn read_count(rest: &mut &[u8]) -> Option<usize> {
    read_length(rest, b'*')
}

pub(crate) fn read_argument<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = read_length(rest, b'$')?;
    let (argument, after) = rest.split_at_checked(len)?;
    *rest = after.strip_prefix(b"\r\n")?;
    Some(argument)
}

fn read_length(rest: &mut &[u8], prefix: u8) -> Option<usize> {
    let line = rest.strip_prefix(&[prefix])?;
    let (digits, after) = line.split_at(line.iter().position(|byte| *byte == b'\r')?);
    *rest = after.strip_prefix(b"\r\n")?;
    unsigned(digits)?.try_into().ok()
}

/// Writes each chunk of records as an operation.
pub(crate) struct RecordSink<'a> {
    pub(crate) records: &'a mut Records,
    pub(crate) out: &'a mut Reply,
    pub(crate) clock: TargetClock,
}

impl Sink for RecordSink<'_> {
    fn layout(&self) -> Layout {
        Layout::Migration
    }

    fn clock(&self) -> TargetClock {
        self.clock
    }

    fn records(&mut self) -> &mut Records {
        self.records
    }

    fn written(&self) -> usize {
        self.out.buffer.len() + self.records.bytes()
    }

    fn cut(&mut self) {
        if !self.records.shape.is_empty() {
            let shape: Vec<_> =
                self.records.shape.iter().map(|word| word.to_native().to_le_bytes()).collect();
            write(self.out, &[RECORDS, shape.as_flattened(), &self.records.blob], &[]);
            self.records.clear();
        }
    }
}
