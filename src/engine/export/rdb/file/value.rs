//! The RDB layout of each value type: where a value ends, and where it can be split.

use super::{Feed, FileError, Input, PART_BYTES, Result};
use crate::engine::base::rdb::{Bytes, kind, length, module};

/// The primitives that elements and values are made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Atom {
    String,
    Length,
    /// This many bytes.
    Bytes(u8),
    /// A length-prefixed decimal number.
    Decimal,
}

/// The layout of a value type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// A fixed sequence of atoms.
    Plain(&'static [Atom]),
    /// A header of this many bytes, a count, and that many elements made of these atoms.
    Elements(u8, &'static [Atom]),
    Stream,
    Module,
}

pub(super) fn form_of(kind: u8) -> Option<Form> {
    use Atom::{Bytes, Decimal, Length, String};
    Some(match kind {
        kind::STRING
        | kind::LIST_ZIPLIST
        | kind::SET_INTSET
        | kind::ZSET_ZIPLIST
        | kind::HASH_ZIPLIST
        | kind::HASH_LISTPACK
        | kind::ZSET_LISTPACK
        | kind::SET_LISTPACK => Form::Plain(&[String]),
        kind::HASH_LISTPACK_EX => Form::Plain(&[Bytes(8), String]),
        kind::LIST | kind::SET | kind::LIST_QUICKLIST => Form::Elements(0, &[String]),
        kind::LIST_QUICKLIST_2 => Form::Elements(0, &[Length, String]),
        kind::ZSET => Form::Elements(0, &[String, Decimal]),
        kind::ZSET_2 => Form::Elements(0, &[String, Bytes(8)]),
        kind::HASH => Form::Elements(0, &[String, String]),
        kind::HASH_METADATA => Form::Elements(8, &[Length, String, String]),
        kind::HASH_DEADLINES => Form::Elements(0, &[String, String, Bytes(8)]),
        kind::STREAM_LISTPACKS
        | kind::STREAM_LISTPACKS_2
        | kind::STREAM_LISTPACKS_3
        | kind::STREAM_LISTPACKS_4
        | kind::STREAM_LISTPACKS_5 => Form::Stream,
        _ => return None,
    })
}

/// A value that is being read.
pub(super) struct Open {
    kind: u8,
    form: Form,
    /// The bytes that precede the count in each part.
    head: Vec<u8>,
    /// The number of elements not read yet.
    left: u64,
}

impl Open {
    pub fn begin(kind: u8, form: Form) -> Self {
        Self { kind, form, head: vec![kind], left: 0 }
    }

    /// Reads the next part into the input's buffer. Returns whether it is the value's last part.
    pub fn read_part<F: Feed>(&mut self, input: &mut Input<F>, goes_on: bool) -> Result<bool, F> {
        match self.form {
            Form::Plain(atoms) => atoms.iter().try_for_each(|atom| input.atom(*atom))?,
            Form::Module => input.module_fields()?,
            Form::Stream => input.stream(self.kind)?,
            Form::Elements(head_bytes, atoms) => {
                if !goes_on {
                    input.take(head_bytes.into())?;
                    self.head.clone_from(&input.taken);
                    // Do not capture the total count: each part gets its own once it is known.
                    input.takes = false;
                    self.left = input.length()?;
                }
                return self.read_elements(input, atoms);
            }
        }
        Ok(true)
    }

    fn read_elements<F: Feed>(&mut self, input: &mut Input<F>, atoms: &[Atom]) -> Result<bool, F> {
        input.takes = true;
        input.taken.clone_from(&self.head);
        input.taken.push(length::BITS_64);
        let count_at = input.taken.len();
        input.taken.extend_from_slice(&[0; 8]);
        let mut count = 0u64;
        while self.left > 0 && input.taken.len() + input.expansion < PART_BYTES {
            atoms.iter().try_for_each(|atom| input.atom(*atom))?;
            self.left -= 1;
            count += 1;
        }
        input.taken[count_at..count_at + 8].copy_from_slice(&count.to_be_bytes());
        Ok(self.left == 0)
    }
}

impl<F: Feed> Input<F> {
    fn atom(&mut self, atom: Atom) -> Result<(), F> {
        match atom {
            Atom::String => self.string(),
            Atom::Length => self.length().map(drop),
            Atom::Bytes(len) => self.take(len.into()),
            Atom::Decimal => match self.byte()? {
                // These encode NaN and the infinities.
                253..=255 => Ok(()),
                len => self.take(len.into()),
            },
        }
    }

    fn module_fields(&mut self) -> Result<(), F> {
        loop {
            match self.length()? {
                module::END => return Ok(()),
                module::SIGNED | module::UNSIGNED => self.lengths(1)?,
                module::FLOAT => self.take(4)?,
                module::DOUBLE => self.take(8)?,
                module::STRING => self.string()?,
                _ => return Err(FileError::Damaged),
            }
        }
    }

    /// Reads a stream: listpacks keyed by their first id, then counters, groups and producers.
    fn stream(&mut self, kind: u8) -> Result<(), F> {
        let is_first_form = kind == kind::STREAM_LISTPACKS;
        for _ in 0..self.length()? {
            self.string()?;
            self.string()?;
        }
        // The length and last id. Newer formats add the first id, the highest deleted id and the
        // number of entries added.
        self.lengths(if is_first_form { 3 } else { 8 })?;
        for _ in 0..self.length()? {
            self.string()?;
            self.lengths(if is_first_form { 2 } else { 3 })?;
            for _ in 0..self.length()? {
                self.take(16 + 8)?;
                self.length()?;
            }
            for _ in 0..self.length()? {
                self.string()?;
                self.take(if kind >= kind::STREAM_LISTPACKS_3 { 16 } else { 8 })?;
                self.ids()?;
            }
            if kind >= kind::STREAM_LISTPACKS_5 {
                self.ids()?;
            }
        }
        if kind >= kind::STREAM_LISTPACKS_4 { self.producers() } else { Ok(()) }
    }

    /// Reads a count, followed by that many entry ids.
    fn ids(&mut self) -> Result<(), F> {
        let count = self.length()?;
        self.take(count.checked_mul(16).ok_or(FileError::Damaged)?)
    }

    /// Reads two limits, each producer with its entry names, and two counters.
    fn producers(&mut self) -> Result<(), F> {
        self.lengths(2)?;
        for _ in 0..self.length()? {
            self.string()?;
            for _ in 0..self.length()? {
                self.string()?;
                self.lengths(2)?;
            }
        }
        self.lengths(2)
    }
}
