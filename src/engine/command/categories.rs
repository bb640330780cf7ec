//! The ACL categories of commands.

use bitflags::bitflags;

use super::{CommandSpec, Flags, Handler};

bitflags! {
    /// ACL categories, in the order of COMMAND INFO and ACL CAT.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct Categories: u32 {
        const KEYSPACE = 1;
        const READ = 1 << 1;
        const WRITE = 1 << 2;
        const SET = 1 << 3;
        const SORTEDSET = 1 << 4;
        const LIST = 1 << 5;
        const HASH = 1 << 6;
        const STRING = 1 << 7;
        const BITMAP = 1 << 8;
        const HYPERLOGLOG = 1 << 9;
        const GEO = 1 << 10;
        const STREAM = 1 << 11;
        const PUBSUB = 1 << 12;
        const ADMIN = 1 << 13;
        const FAST = 1 << 14;
        const SLOW = 1 << 15;
        const BLOCKING = 1 << 16;
        const DANGEROUS = 1 << 17;
        const CONNECTION = 1 << 18;
        const TRANSACTION = 1 << 19;
        const SCRIPTING = 1 << 20;
        const JSON = 1 << 21;
        const BLOOM = 1 << 22;
    }
}

const NAMES: [&str; 23] = [
    "@keyspace",
    "@read",
    "@write",
    "@set",
    "@sortedset",
    "@list",
    "@hash",
    "@string",
    "@bitmap",
    "@hyperloglog",
    "@geo",
    "@stream",
    "@pubsub",
    "@admin",
    "@fast",
    "@slow",
    "@blocking",
    "@dangerous",
    "@connection",
    "@transaction",
    "@scripting",
    "@json",
    "@bloom",
];

impl CommandSpec {
    /// The row's own categories, or else those of its group, plus the ones implied by its flags.
    pub(crate) fn categories(&self) -> Categories {
        let of_flags = [
            (Flags::READONLY, Categories::READ),
            (Flags::WRITE, Categories::WRITE),
            (Flags::PUBSUB, Categories::PUBSUB),
            (Flags::ADMIN, Categories::ADMIN),
            (Flags::BLOCKING, Categories::BLOCKING),
        ];
        let of_flags = of_flags.into_iter().filter(|(flag, _)| self.flags.contains(*flag));
        let mut all = self.own_categories.unwrap_or_else(|| self.categories_of_group());
        all.extend(of_flags.map(|(_, category)| category));
        all |= match self.flags.contains(Flags::FAST) {
            true => Categories::FAST,
            false => Categories::SLOW,
        };
        if all.contains(Categories::ADMIN) {
            all |= Categories::DANGEROUS;
        }
        all
    }

    fn categories_of_group(&self) -> Categories {
        match (self.docs.group, self.handler) {
            // A container has no categories; only its subcommands do.
            _ if !self.subcommands.is_empty() => Categories::empty(),
            ("generic" | "server", Handler::Engine(_)) => Categories::KEYSPACE,
            ("sorted-set", _) => Categories::SORTEDSET,
            ("set", _) => Categories::SET,
            ("list", _) => Categories::LIST,
            ("hash", _) => Categories::HASH,
            ("string", _) => Categories::STRING,
            ("bitmap", _) => Categories::BITMAP,
            ("hyperloglog", _) => Categories::HYPERLOGLOG,
            ("geo", _) => Categories::GEO,
            ("stream", _) => Categories::STREAM,
            ("connection", _) => Categories::CONNECTION,
            ("transactions", _) => Categories::TRANSACTION,
            ("scripting", _) => Categories::SCRIPTING,
            ("json", _) => Categories::JSON,
            ("bf", _) => Categories::BLOOM,
            _ => Categories::empty(),
        }
    }
}

/// The names of all categories without the `@`, in bit order.
pub(in crate::engine) fn category_names() -> impl Iterator<Item = &'static str> {
    NAMES.iter().map(|name| &name[1..])
}

/// The names of the categories of a command, in the order of COMMAND INFO.
pub(crate) fn categories(spec: &CommandSpec) -> Vec<&'static str> {
    let bits = spec.categories().bits();
    let names = NAMES.iter().enumerate();
    names.filter(|(bit, _)| bits >> bit & 1 == 1).map(|(_, name)| *name).collect()
}
