//! Sets of commands and subcommands, and ACL categories.

use std::sync::LazyLock;

use crate::engine::command::{
    CommandId, CommandSpec, category_names, command_count, lookup, spec, table,
};

/// All commands, each followed by its subcommands.
struct Units {
    units: Vec<Unit>,
    /// The position of each command in `units`, indexed by command id.
    starts: Vec<usize>,
}

struct Unit {
    name: String,
    /// One bit per category. A subcommand inherits its container's categories.
    categories: u32,
}

static UNITS: LazyLock<Units> = LazyLock::new(|| {
    let (mut units, mut starts) = (Vec::new(), Vec::new());
    for command in table::all() {
        starts.push(units.len());
        let of_command = bits_of(command);
        units.push(Unit { name: command.name.to_owned(), categories: of_command });
        for subcommand in command.shown_subcommands() {
            let name = format!("{}|{}", command.name, subcommand.name);
            units.push(Unit { name, categories: of_command | bits_of(subcommand) });
        }
    }
    Units { units, starts }
});

fn bits_of(spec: &CommandSpec) -> u32 {
    spec.categories().bits()
}

/// Looks up a category's index by name, ignoring case.
pub(crate) fn category(name: &[u8]) -> Option<usize> {
    category_names().position(|category| category.as_bytes().eq_ignore_ascii_case(name))
}

/// The full names of the commands and subcommands that have this category directly, not by
/// inheritance.
pub(crate) fn names_of_category(category: usize) -> Vec<String> {
    let mut names = Vec::new();
    for command in table::all() {
        let is_of = |spec: &CommandSpec| bits_of(spec) >> category & 1 == 1;
        if is_of(command) {
            names.push(command.name.to_owned());
        }
        let subcommands = command.shown_subcommands().iter().filter(|spec| is_of(spec));
        names.extend(subcommands.map(|spec| format!("{}|{}", command.name, spec.name)));
    }
    names
}

/// The target of an ACL rule: a command with or without its subcommands, or a single subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Named {
    /// A command including any subcommands.
    Command(CommandId),
    Subcommand(CommandId, usize),
}

/// Finds the command or subcommand that a rule names, such as `get` or `config|get`, ignoring case.
pub(crate) fn find(name: &[u8]) -> Option<Named> {
    let mut parts = name.splitn(2, |byte| *byte == b'|');
    let id = lookup(parts.next()?)?;
    let Some(subcommand) = parts.next() else { return Some(Named::Command(id)) };
    let is_it = |spec: &CommandSpec| spec.name.as_bytes().eq_ignore_ascii_case(subcommand);
    spec(id).shown_subcommands().iter().position(is_it).map(|place| Named::Subcommand(id, place))
}

/// The position of the command or subcommand that `argv` calls.
fn unit_of(id: CommandId, argv: &[&[u8]]) -> usize {
    let start = UNITS.starts[usize::from(id.0)];
    let subcommands = spec(id).shown_subcommands();
    if subcommands.is_empty() {
        return start;
    }
    let is_it = |name: &&[u8]| {
        let fits = |spec: &CommandSpec| spec.name.as_bytes().eq_ignore_ascii_case(name);
        subcommands.iter().position(fits)
    };
    argv.get(1).and_then(is_it).map_or(start, |place| start + 1 + place)
}

/// The name of the command that `argv` calls, such as `config|get`.
pub(crate) fn full_name(id: CommandId, argv: &[&[u8]]) -> &'static str {
    let units: &'static Units = &UNITS;
    &units.units[unit_of(id, argv)].name
}

/// A set of commands and subcommands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandSet {
    bits: Box<[u64]>,
}

impl CommandSet {
    pub(crate) fn none() -> Self {
        Self { bits: vec![0; UNITS.units.len().div_ceil(64)].into() }
    }

    /// Adds or removes all commands.
    pub(crate) fn set_all(&mut self, contained: bool) {
        (0..UNITS.units.len()).for_each(|unit| self.set_unit(unit, contained));
    }

    pub(crate) fn set(&mut self, named: Named, contained: bool) {
        match named {
            Named::Command(id) => {
                let start = UNITS.starts[usize::from(id.0)];
                for unit in start..=start + spec(id).shown_subcommands().len() {
                    self.set_unit(unit, contained);
                }
            }
            Named::Subcommand(id, place) => {
                self.set_unit(UNITS.starts[usize::from(id.0)] + 1 + place, contained);
            }
        }
    }

    /// Adds or removes all commands in a category, including their subcommands.
    pub(crate) fn set_category(&mut self, category: usize, contained: bool) {
        for (number, unit) in UNITS.units.iter().enumerate() {
            if unit.categories >> category & 1 == 1 {
                self.set_unit(number, contained);
            }
        }
    }

    fn set_unit(&mut self, unit: usize, contained: bool) {
        let bit = 1 << (unit % 64);
        let arg = &mut self.bits[unit / 64];
        *arg = if contained { *arg | bit } else { *arg & !bit };
    }

    /// Whether the set contains the command that `argv` calls.
    pub(crate) fn has(&self, id: CommandId, argv: &[&[u8]]) -> bool {
        self.has_unit(unit_of(id, argv))
    }

    fn has_unit(&self, unit: usize) -> bool {
        self.bits[unit / 64] >> (unit % 64) & 1 == 1
    }

    pub(crate) fn is_all(&self) -> bool {
        (0..UNITS.units.len()).all(|unit| self.has_unit(unit))
    }
}

/// The ids of the commands in a category.
pub(crate) fn ids_of_category(category: usize) -> impl Iterator<Item = CommandId> {
    let all = (0..command_count() as u16).map(CommandId);
    all.filter(move |id| {
        UNITS.units[UNITS.starts[usize::from(id.0)]].categories >> category & 1 == 1
    })
}
