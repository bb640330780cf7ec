//! Argument descriptions for COMMAND DOCS. Each command's row has them as a string
//! ([`CommandSpec::takes`]) in this syntax:
//!
//! ```text
//! arguments = argument...
//! argument  = name ":" kind suffix...
//! kind      = string | integer | double | pattern | time | key | token | oneof | block
//! suffix    = "#" number                the position of its key specification
//!           | "?"                       it may be left out
//!           | "*"                       it may be repeated
//!           | "+"                       its token is repeated with it
//!           | "^" version               the first version of Redis that has it
//!           | "~" version               the version of Redis that deprecates it
//!           | "='" token "'"            the preceding keyword, or a token's own keyword
//!           | "(" argument... ")"       the choices of a oneof, or the parts of a block
//! ```

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::table::all;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Argument {
    pub(crate) name: &'static str,
    /// Redis's name of the type.
    pub(crate) kind: &'static str,
    pub(crate) key_spec: Option<i64>,
    pub(crate) is_optional: bool,
    pub(crate) is_multiple: bool,
    pub(crate) repeats_token: bool,
    pub(crate) since: Option<&'static str>,
    pub(crate) deprecated_since: Option<&'static str>,
    pub(crate) token: Option<&'static str>,
    pub(crate) parts: Vec<Argument>,
}

static ARGUMENTS: LazyLock<BTreeMap<String, Vec<Argument>>> = LazyLock::new(|| {
    let mut found = BTreeMap::new();
    for spec in all() {
        found.insert(spec.name.to_owned(), parse(spec.arguments));
        for subcommand in spec.subcommands {
            let name = format!("{}|{}", spec.name, subcommand.name);
            found.insert(name, parse(subcommand.arguments));
        }
    }
    found
});

/// Looks up a command's arguments by its full name (`container|name` for a subcommand).
pub(crate) fn arguments_of(name: &str) -> &'static [Argument] {
    ARGUMENTS.get(name).map_or(&[], Vec::as_slice)
}

fn parse(text: &'static str) -> Vec<Argument> {
    Reader { rest: text }.arguments()
}

struct Reader {
    rest: &'static str,
}

impl Reader {
    /// Parses arguments up to the end of the text, or up to and including a closing parenthesis.
    fn arguments(&mut self) -> Vec<Argument> {
        let mut found = Vec::new();
        loop {
            self.rest = self.rest.trim_start();
            if self.rest.is_empty() || self.takes(")") {
                return found;
            }
            found.push(self.argument());
        }
    }

    fn argument(&mut self) -> Argument {
        let start = self.rest;
        let mut last = self.word();
        let mut name = "";
        // A name may itself contain a colon.
        while self.takes(":") {
            name = &start[..start.len() - self.rest.len() - 1];
            last = self.word();
        }
        let mut argument = Argument { name, kind: kind(last), ..Argument::default() };
        loop {
            if self.takes("#") {
                argument.key_spec = self.word().parse().ok();
            } else if self.takes("?") {
                argument.is_optional = true;
            } else if self.takes("*") {
                argument.is_multiple = true;
            } else if self.takes("+") {
                argument.repeats_token = true;
            } else if self.takes("^") {
                argument.since = Some(self.word());
            } else if self.takes("~") {
                argument.deprecated_since = Some(self.word());
            } else if self.takes("='") {
                let end = self.rest.find('\'').expect("invariant: a token ends");
                argument.token = Some(&self.rest[..end]);
                self.rest = &self.rest[end + 1..];
            } else if self.takes("(") {
                argument.parts = self.arguments();
            } else {
                return argument;
            }
        }
    }

    fn word(&mut self) -> &'static str {
        let is_other = |letter: char| !(letter.is_ascii_alphanumeric() || "._-/".contains(letter));
        let end = self.rest.find(is_other).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word
    }

    fn takes(&mut self, mark: &str) -> bool {
        match self.rest.strip_prefix(mark) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }
}

fn kind(word: &'static str) -> &'static str {
    match word {
        "time" => "unix-time",
        "token" => "pure-token",
        "string" | "integer" | "double" | "pattern" | "key" | "oneof" | "block" => word,
        _ => unreachable!("invariant: {word:?} is no kind of argument"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_read() {
        let a = parse("key:key#0 c:oneof?^2.6(x:token='X' y:integer='Y')");
        let expected =
            Argument { name: "key", kind: "key", key_spec: Some(0), ..Argument::default() };
        assert_eq!((a.len(), &a[0]), (2, &expected));
        assert_eq!((a[1].since, a[1].is_optional, a[1].parts.len()), (Some("2.6"), true, 2));
        assert_eq!((a[1].parts[0].kind, a[1].parts[0].token), ("pure-token", Some("X")));
        assert_eq!((a[1].parts[1].kind, a[1].parts[1].token), ("integer", Some("Y")));
        let v = &parse("v:time*+~7")[0];
        assert!(v.is_multiple && v.repeats_token && !v.is_optional);
        assert_eq!((v.kind, v.deprecated_since), ("unix-time", Some("7")));
    }

    /// A command has an argument description if it requires arguments, and none if it takes none.
    #[test]
    fn every_command_with_arguments_has_them_described() {
        let is_wrong = |name: &str, arity: i16, words: i16| {
            // The SCOPE option does not count toward the arity.
            let is_described = arguments_of(name).iter().any(|it| it.token != Some("SCOPE"));
            let (takes_none, needs_some) = (arity == words, arity.abs() > words);
            is_described && takes_none || !is_described && needs_some
        };
        let mut wrong = Vec::new();
        for spec in all() {
            for subcommand in spec.subcommands {
                let name = format!("{}|{}", spec.name, subcommand.name);
                if is_wrong(&name, subcommand.arity, 2) {
                    wrong.push(name);
                }
            }
            // Internal commands need no description.
            let is_internal = spec.name.starts_with("raft.");
            if spec.subcommands.is_empty() && !is_internal && is_wrong(spec.name, spec.arity, 1) {
                wrong.push(spec.name.to_owned());
            }
        }
        assert!(wrong.is_empty(), "{wrong:?}");
    }

    /// Only `oneof` and `block` arguments have children, and every token argument has a keyword.
    #[test]
    fn arguments_are_whole() {
        fn check(command: &str, argument: &Argument) {
            let has_parts = ["oneof", "block"].contains(&argument.kind);
            assert_eq!(has_parts, !argument.parts.is_empty(), "{command} {}", argument.name);
            assert!(argument.kind != "pure-token" || argument.token.is_some(), "{command}");
            argument.parts.iter().for_each(|part| check(command, part));
        }
        assert!(ARGUMENTS.len() > 200);
        for (command, arguments) in ARGUMENTS.iter() {
            arguments.iter().for_each(|argument| check(command, argument));
        }
    }
}
