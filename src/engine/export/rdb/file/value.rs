//! The RDB layout of the types that are copied verbatim: where they end and can be split.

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
    Module,
}

pub(super) fn form_of(kind: u8) -> Option<Form> {
    use Atom::{Bytes, Decimal, Length, String};
    Some(match kind {
        kind::STRING
        | kind::HASH_ZIPMAP
        | kind::LIST_ZIPLIST
        | kind::SET_INTSET
        | kind::ZSET_ZIPLIST
        | kind::HASH_ZIPLIST
        | kind::HASH_LISTPACK
        | kind::ZSET_LISTPACK
        | kind::SET_LISTPACK => Form::Plain(&[String]),
        kind::HASH_LISTPACK_EX | kind::SET_LISTPACK_EX => Form::Plain(&[Bytes(8), String]),
        kind::LIST | kind::SET | kind::LIST_QUICKLIST => Form::Elements(0, &[String]),
        kind::LIST_QUICKLIST_2 => Form::Elements(0, &[Length, String]),
        kind::ZSET => Form::Elements(0, &[String, Decimal]),
        kind::ZSET_2 => Form::Elements(0, &[String, Bytes(8)]),
        kind::HASH => Form::Elements(0, &[String, String]),
        kind::SET_METADATA => Form::Elements(8, &[Length, String]),
        kind::HASH_METADATA => Form::Elements(8, &[Length, String, String]),
        kind::HASH_DEADLINES => Form::Elements(0, &[String, String, Bytes(8)]),
        _ => return None,
    })
}

/// A value that is being read.
pub(super) struct Open {
    form: Form,
    /// The bytes that precede the count in each part.
    head: Vec<u8>,
    /// The number of elements not read yet.
    left: u64,
}

impl Open {
    pub(crate) fn begin(kind: u8, form: Form) -> Self {
        Self { form, head: vec![kind], left: 0 }
    }

    /// Reads the next part into the input's buffer. Returns whether it is the value's last part.
    pub(crate) fn read_part<F: Feed>(
        &mut self,
        input: &mut Input<F>,
        goes_on: bool,
    ) -> Result<bool, F> {
        match self.form {
            Form::Plain(atoms) => atoms.iter().try_for_each(|atom| input.atom(*atom))?,
            Form::Module => input.module_fields()?,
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
    pub(super) fn atom(&mut self, atom: Atom) -> Result<(), F> {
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
}
