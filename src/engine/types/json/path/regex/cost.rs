//! Charges in advance for the work of regex-syntax, which cannot be interrupted. A few bytes of a
//! pattern can make it fold the case of a million characters.

use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag, Flags, Visitor};

use crate::engine::types::json::meter::{Limit, Meter};

/// More than the syntax trees take for a byte of the pattern.
const TREE_BYTES_PER_BYTE: usize = 1024;

/// More than the ranges of a named class take, also once they are folded.
const CLASS_BYTES: usize = 64 << 10;

/// The work of looking up a named class, or of merging an item into one.
const CLASS_STEPS: usize = 512;

const ALL_CHARS: usize = 0x11_0000;
const FOLDED_CHARS_PER_STEP: usize = 8;

pub(super) fn charge_parsing(pattern: &str, meter: &Meter) -> Result<(), Limit> {
    // A class is sorted again after each of its items.
    meter.spend(32 + pattern.len() * (8 + pattern.len() / 32))?;
    meter.check_room(pattern.len() * TREE_BYTES_PER_BYTE)
}

pub(super) fn charge_classes(ast: &Ast, meter: &Meter) -> Result<(), Limit> {
    let bytes = ast.span().end.offset * TREE_BYTES_PER_BYTE;
    ast::visit(ast, Classes { meter, may_fold: false, chars: 0, bytes })
}

struct Classes<'a> {
    meter: &'a Meter,
    may_fold: bool,
    /// An upper bound on the characters of the open class.
    chars: usize,
    bytes: usize,
}

impl Classes<'_> {
    fn note_flags(&mut self, flags: &Flags) {
        self.may_fold |= flags.flag_state(Flag::CaseInsensitive) == Some(true);
    }

    fn add_named(&mut self) -> Result<(), Limit> {
        (self.chars, self.bytes) = (ALL_CHARS, self.bytes + CLASS_BYTES);
        self.meter.spend(CLASS_STEPS)
    }

    fn fold(&mut self) -> Result<(), Limit> {
        let chars = if self.may_fold { self.chars.min(ALL_CHARS) } else { 0 };
        self.bytes += (64 * chars).min(CLASS_BYTES);
        self.meter.spend(chars.min(4 * CLASS_STEPS) + chars / FOLDED_CHARS_PER_STEP)
    }
}

impl Visitor for Classes<'_> {
    type Output = ();
    type Err = Limit;

    fn finish(self) -> Result<(), Limit> {
        self.meter.check_room(self.bytes)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Limit> {
        match ast {
            Ast::Flags(set) => self.note_flags(&set.flags),
            Ast::Group(group) => group.flags().into_iter().for_each(|it| self.note_flags(it)),
            _ => self.chars = 0,
        }
        Ok(())
    }

    fn visit_post(&mut self, ast: &Ast) -> Result<(), Limit> {
        match ast {
            Ast::ClassPerl(_) => self.add_named(),
            Ast::ClassUnicode(_) => self.add_named().and_then(|()| self.fold()),
            Ast::ClassBracketed(_) => self.fold(),
            _ => Ok(()),
        }
    }

    fn visit_class_set_item_post(&mut self, item: &ClassSetItem) -> Result<(), Limit> {
        match item {
            ClassSetItem::Empty(_) | ClassSetItem::Union(_) => {}
            ClassSetItem::Literal(_) => self.chars += 1,
            ClassSetItem::Range(it) => self.chars += 1 + it.end.c as usize - it.start.c as usize,
            ClassSetItem::Ascii(_) | ClassSetItem::Perl(_) => self.add_named()?,
            ClassSetItem::Unicode(_) | ClassSetItem::Bracketed(_) => {
                self.add_named()?;
                self.fold()?;
            }
        }
        self.meter.spend(if self.chars < ALL_CHARS { 0 } else { CLASS_STEPS })
    }

    fn visit_class_set_binary_op_post(&mut self, _: &ClassSetBinaryOp) -> Result<(), Limit> {
        // Each side is folded.
        self.fold().and_then(|()| self.fold())
    }
}
