//! Compares COMMAND DOCS with that of both references, so that the command reference cannot call a
//! command supported while an option is missing.
//!
//! The references describe some commands with differently nested arguments, so the trees are not
//! compared directly. Instead, each tree is expanded into forms such as `<key> <value> NOVALUES`,
//! which take each choice, leave out each optional argument and repeat each repeatable one. Every
//! form must fit Mayfly's tree. `missing_options.txt` lists the exceptions.

use std::collections::{BTreeMap, BTreeSet};

use support::differential::missing;

use crate::cluster::{Cluster, Layout};
use crate::grammar;
use crate::process::free_ports;
use crate::reference::{BOTH, Reference};
use crate::wire::{Connection, Value};

const KEY: &str = "<key>";
const VALUE: &str = "<value>";

/// What the grammar draws from its pools of words, instead of naming it in a rule.
const FROM_POOLS: [&str; 6] = [KEY, VALUE, "M", "KM", "FT", "MI"];

/// Options of Redis 8.10, which neither reference has.
const TOO_NEW: [&str; 2] = ["MAXCOUNT", "MAXSIZE"];

/// Tokens, and placeholders for the other arguments.
type Form = Vec<String>;

#[derive(Clone)]
enum Syntax {
    Word(String),
    Sequence(Vec<Syntax>),
    Choice(Vec<Syntax>),
    Optional(Box<Syntax>),
    Repeated(Box<Syntax>),
}

fn field<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
    map.elements().chunks_exact(2).find(|pair| pair[0].is_text(name)).map(|pair| &pair[1])
}

fn list<'a>(map: &'a Value, name: &str) -> &'a [Value] {
    field(map, name).map_or(&[], Value::elements)
}

impl Syntax {
    fn of_command(docs: &Value) -> Self {
        Self::Sequence(list(docs, "arguments").iter().map(Self::of_argument).collect())
    }

    fn of_argument(docs: &Value) -> Self {
        let has = |flag| list(docs, "flags").iter().any(|it| it.is(flag));
        let body = match field(docs, "type").unwrap().text().as_str() {
            "oneof" => {
                Self::Choice(list(docs, "arguments").iter().map(Self::of_argument).collect())
            }
            "block" | "pure-token" => Self::of_command(docs),
            "key" => Self::Word(KEY.into()),
            _ => Self::Word(VALUE.into()),
        };
        let token = field(docs, "token").map(|token| Self::Word(token.text().to_uppercase()));
        let with_token = |body| Self::Sequence(token.into_iter().chain([body]).collect());
        let whole = match (has("multiple"), has("multiple_token")) {
            (false, _) => with_token(body),
            (true, false) => with_token(Self::Repeated(body.into())),
            (true, true) => Self::Repeated(with_token(body).into()),
        };
        if has("optional") { Self::Optional(whole.into()) } else { whole }
    }

    /// The first form has no optional arguments, and the last has all of them. The others vary one
    /// argument at a time.
    fn forms(&self) -> Vec<Form> {
        match self {
            Self::Word(word) => vec![vec![word.clone()]],
            Self::Choice(choices) => choices.iter().flat_map(Self::forms).collect(),
            Self::Optional(inner) => [vec![Form::new()], inner.forms()].concat(),
            Self::Repeated(inner) => {
                let once = inner.forms();
                let twice = [&once[0][..], &once[once.len() - 1]].concat();
                [once, vec![twice]].concat()
            }
            Self::Sequence(parts) => {
                let parts: Vec<Vec<Form>> = parts.iter().map(Self::forms).collect();
                let least: Vec<Form> = parts.iter().map(|forms| forms[0].clone()).collect();
                let mut forms = vec![least.concat()];
                for (at, part) in parts.iter().enumerate() {
                    let (before, after) = (least[..at].concat(), least[at + 1..].concat());
                    forms.extend(part[1..].iter().map(|it| [&before[..], it, &after].concat()));
                }
                let most =
                    parts.iter().flat_map(|forms| &forms[forms.len() - 1]).cloned().collect();
                if forms.last() != Some(&most) {
                    forms.push(most);
                }
                forms
            }
        }
    }

    /// The positions in `form` at which a match that begins at one of `starts` can end.
    fn ends(&self, form: &[String], starts: BTreeSet<usize>) -> BTreeSet<usize> {
        match self {
            Self::Word(word) => starts
                .into_iter()
                .filter(|at| form.get(*at) == Some(word))
                .map(|at| at + 1)
                .collect(),
            Self::Sequence(parts) => parts.iter().fold(starts, |at, part| part.ends(form, at)),
            Self::Choice(choices) => {
                choices.iter().flat_map(|choice| choice.ends(form, starts.clone())).collect()
            }
            Self::Optional(inner) => &inner.ends(form, starts.clone()) | &starts,
            Self::Repeated(inner) => {
                let (mut ends, mut new) = (BTreeSet::new(), starts);
                while !new.is_empty() {
                    new = &inner.ends(form, new) - &ends;
                    ends.extend(&new);
                }
                ends
            }
        }
    }

    fn accepts(&self, form: &[String]) -> bool {
        self.ends(form, [0].into()).contains(&form.len())
    }
}

/// The documentation of each command and subcommand, by full name.
fn docs_at(port: u16) -> BTreeMap<String, Value> {
    let reply = Connection::open(port).unwrap().call(&["COMMAND", "DOCS"]).unwrap();
    let commands = reply.elements().chunks_exact(2);
    let subcommands = commands.clone().flat_map(|it| list(&it[1], "subcommands").chunks_exact(2));
    let all = commands.chain(subcommands).map(|it| (it[0].text().to_lowercase(), it[1].clone()));
    let all: BTreeMap<_, _> = all.collect();
    assert!(all.len() > 300, "only {} commands on port {port}", all.len());
    all
}

fn docs_of(reference: Reference) -> BTreeMap<String, Value> {
    let server = support::servers::start(&reference.program(), free_ports(1), "");
    docs_at(server.port)
}

fn docs_of_mayfly() -> BTreeMap<String, Value> {
    let cluster = Cluster::start_many(1, Layout::Folded, "");
    docs_at(cluster.nodes[0].port)
}

fn is_refused(docs: &Value) -> bool {
    field(docs, "summary").unwrap().text().starts_with(missing::REFUSED)
}

#[test]
fn a_supported_command_has_every_argument_of_both_references() {
    let (ours, mut problems) = (docs_of_mayfly(), Vec::new());
    let mut unused: BTreeSet<_> = missing::options().map(|it| (it.command, it.token)).collect();
    for reference in BOTH {
        for (name, theirs) in docs_of(*reference) {
            let Some(docs) = ours.get(&name).filter(|docs| !is_refused(docs)) else { continue };
            let syntax = Syntax::of_command(docs);
            for form in Syntax::of_command(&theirs).forms().iter().filter(|it| !syntax.accepts(it))
            {
                let listed = missing::options()
                    .find(|it| it.command == name && form.iter().any(|word| word == it.token));
                match listed {
                    Some(listed) => _ = unused.remove(&(listed.command, listed.token)),
                    None => problems.push(format!("{reference:?}: {name} {}", form.join(" "))),
                }
            }
        }
    }
    assert!(
        problems.is_empty(),
        "implement these forms and add them to `takes` in the command table, or list them in \
         missing_options.txt:\n{}",
        problems.join("\n")
    );
    assert!(unused.is_empty(), "remove from missing_options.txt: {unused:?}");
}

/// A description alone does not show that an option works; the random commands do.
#[test]
fn the_grammar_has_every_option_of_the_commands_with_keys() {
    let rules = grammar::TEXT.lines().filter(|line| !line.starts_with('#'));
    let rules: Vec<Vec<&str>> =
        rules.map(|line| line.split(' ').map(|word| word.trim_matches('\'')).collect()).collect();
    let mut absent = BTreeSet::new();
    for (name, docs) in docs_of_mayfly() {
        let name = name.to_uppercase();
        let is_of_command = |rule: &&Vec<&str>| name.split('|').all(|part| rule.contains(&part));
        let sent: BTreeSet<&str> = rules.iter().filter(is_of_command).flatten().copied().collect();
        let words: BTreeSet<String> =
            Syntax::of_command(&docs).forms().into_iter().flatten().collect();
        // The coverage test demands a reason for a command that has no rule at all.
        if words.contains(KEY) && !sent.is_empty() {
            let tokens = words.iter().filter(|word| !FROM_POOLS.contains(&word.as_str()));
            let tokens = tokens.filter(|token| !TOO_NEW.contains(&token.as_str()));
            let tokens = tokens.filter(|token| !sent.contains(token.as_str()));
            absent.extend(tokens.map(|token| format!("{name} {token}")));
        }
    }
    assert!(absent.is_empty(), "add to grammar.txt: {absent:#?}");
}

#[test]
fn the_command_reference_lists_every_command_of_both_references() {
    let ours = docs_of_mayfly();
    let theirs = BOTH.iter().flat_map(|reference| docs_of(*reference)).map(|(name, _)| name);
    let lacking: BTreeSet<String> = theirs.filter(|name| !ours.contains_key(name)).collect();
    // The references have SENTINEL only in Sentinel mode.
    let listed = missing::commands().filter(|it| it.group != "sentinel");
    let listed: BTreeSet<String> = listed.map(|it| it.name.to_owned()).collect();
    let (unlisted, stale) = (&lacking - &listed, &listed - &lacking);
    assert!(unlisted.is_empty(), "add to missing_commands.tsv: {unlisted:?}");
    assert!(stale.is_empty(), "remove from missing_commands.tsv: {stale:?}");
}

#[test]
fn a_form_is_refused_if_a_choice_an_omission_or_a_repetition_is_missing() {
    let word = |word: &str| Syntax::Word(word.into());
    let optional = |inner: Syntax| Syntax::Optional(inner.into());
    let (either, keys) =
        (Syntax::Choice(vec![word("NX"), word("XX")]), Syntax::Repeated(word(KEY).into()));
    let theirs = Syntax::Sequence(vec![keys.clone(), optional(either.clone())]);
    for (ours, expected) in [
        ([keys.clone(), optional(either.clone())], ""),
        ([keys.clone(), optional(word("NX"))], "<key> XX; <key> <key> XX"),
        ([keys, either.clone()], "<key>; <key> <key>"),
        ([word(KEY), optional(either)], "<key> <key>; <key> <key> XX"),
    ] {
        let ours = Syntax::Sequence(ours.into());
        let refused = theirs.forms().into_iter().filter(|form| !ours.accepts(form));
        assert_eq!(refused.map(|form| form.join(" ")).collect::<Vec<_>>().join("; "), expected);
    }
}
