//! Parses `grammar.txt` and generates commands from it.

use super::reference::{BOTH, REDIS, Reference, VALKEY};
use super::wire::Connection;
use super::words::{POOLS, Words};

/// The text of the grammar.
pub const TEXT: &str = include_str!("grammar.txt");

/// Limit on the repetitions of an option in one command.
const REPEATS: u64 = 4;

#[derive(Debug)]
pub struct Family {
    pub name: String,
    /// The module that a reference needs for these commands, as MODULE LIST names it.
    pub module: Option<String>,
    pub rules: Vec<Rule>,
}

#[derive(Debug)]
pub struct Rule {
    pub weight: u64,
    sequence: Vec<Part>,
    /// The key or field that the command sets expires within milliseconds.
    pub rests: bool,
    /// The command may block without a timeout.
    pub blocks: bool,
    /// The servers that have the command.
    pub only: &'static [Reference],
}

#[derive(Debug)]
enum Part {
    Literal(String),
    Pool(String),
    Perhaps(Vec<Part>),
    OneOf(Vec<Vec<Part>>),
    SomeOf(Vec<Vec<Part>>),
    Repeated(Vec<Part>),
    Counted(Vec<Part>),
    Again(Vec<Part>),
}

impl Family {
    /// Whether the server on this port has the family's module, if it needs one.
    pub fn runs_on(&self, port: u16) -> bool {
        self.module.as_ref().is_none_or(|module| {
            let list = Connection::open(port).unwrap().call(&["MODULE", "LIST"]).unwrap();
            list.scalars().contains(&module.as_bytes())
        })
    }
}

/// Returns the families in file order, or a syntax error.
pub fn read(text: &str) -> Result<Vec<Family>, String> {
    let mut families: Vec<Family> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(head) = line.strip_prefix("== ") {
            let (name, module) = match head.split_once(" needs ") {
                Some((name, module)) => (name, Some(module.to_owned())),
                None => (head, None),
            };
            families.push(Family { name: name.to_owned(), module, rules: Vec::new() });
            continue;
        }
        let family = families.last_mut().ok_or("a rule before the first family")?;
        family.rules.push(rule(line).map_err(|error| format!("'{line}': {error}"))?);
    }
    Ok(families)
}

fn rule(line: &str) -> Result<Rule, String> {
    let (line, rests) = match line.strip_suffix(" !") {
        Some(line) => (line, true),
        None => (line, false),
    };
    let (line, blocks) = match line.strip_suffix(" ?") {
        Some(line) => (line, true),
        None => (line, false),
    };
    let first = line.split(' ').next().unwrap_or_default();
    let weight = first.strip_prefix('x').and_then(|number| number.parse().ok());
    let behind = if weight.is_some() { line.split_once(' ').map_or("", |it| it.1) } else { line };
    let (only, behind) = known_by(behind)?;
    let mut tokens = behind.split(' ').peekable();
    let mut alternatives = parse(&mut tokens, None)?;
    match alternatives.len() {
        1 => {
            let sequence = alternatives.remove(0);
            Ok(Rule { weight: weight.unwrap_or(10), sequence, rests, blocks, only })
        }
        _ => Err("a '|' outside of brackets".into()),
    }
}

/// Parses the `@` and the server at the start of a rule. The default is both servers.
fn known_by(line: &str) -> Result<(&'static [Reference], &str), String> {
    match line.strip_prefix('@').map(|named| named.split_once(' ')) {
        None => Ok((BOTH, line)),
        Some(Some(("redis", rest))) => Ok((REDIS, rest)),
        Some(Some(("valkey", rest))) => Ok((VALKEY, rest)),
        Some(_) => Err("expected '@redis' or '@valkey' and a command".into()),
    }
}

type Tokens<'a> = std::iter::Peekable<std::str::Split<'a, char>>;

/// Reads alternatives up to their closing bracket.
fn parse(tokens: &mut Tokens<'_>, close: Option<&str>) -> Result<Vec<Vec<Part>>, String> {
    let mut alternatives = vec![Vec::new()];
    loop {
        let token = tokens.next();
        if token == close {
            return Ok(alternatives);
        }
        let Some(token) = token else { return Err("a bracket is not closed".into()) };
        let part = match token {
            "|" => {
                alternatives.push(Vec::new());
                continue;
            }
            "[" => Part::Perhaps(only(parse(tokens, Some("]"))?)?),
            "(" => Part::OneOf(parse(tokens, Some(")"))?),
            "<" => Part::SomeOf(parse(tokens, Some(">"))?),
            "{" => Part::Repeated(only(parse(tokens, Some("}"))?)?),
            "#{" => Part::Counted(only(parse(tokens, Some("}"))?)?),
            "={" => Part::Again(only(parse(tokens, Some("}"))?)?),
            _ => word(token)?,
        };
        alternatives.last_mut().ok_or("no alternative")?.push(part);
    }
}

fn only(mut alternatives: Vec<Vec<Part>>) -> Result<Vec<Part>, String> {
    match alternatives.len() {
        1 => Ok(alternatives.remove(0)),
        _ => Err("a '|' where there is no choice".into()),
    }
}

fn word(token: &str) -> Result<Part, String> {
    let quoted = token.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    if let Some(text) = quoted {
        return Ok(Part::Literal(text.to_owned()));
    }
    if token.starts_with(|c: char| c.is_ascii_uppercase()) {
        return Ok(Part::Literal(token.to_owned()));
    }
    match POOLS.contains(&token) {
        true => Ok(Part::Pool(token.to_owned())),
        false => Err(format!("there is no pool '{token}'")),
    }
}

impl Rule {
    /// The fixed arguments at the start of every command of this rule, in lower case.
    pub fn name(&self) -> Vec<String> {
        let literal = |part: &Part| match part {
            Part::Literal(text) => Some(text.to_ascii_lowercase()),
            _ => None,
        };
        self.sequence.iter().map_while(literal).collect()
    }

    pub fn draw(&self, words: &mut Words<'_>) -> Vec<Vec<u8>> {
        let mut drawn = Drawn { words: Vec::new(), counted: 1 };
        drawn.sequence(&self.sequence, words);
        drawn.words
    }
}

struct Drawn {
    words: Vec<Vec<u8>>,
    /// The number of repetitions of the last `#{ … }`.
    counted: u64,
}

impl Drawn {
    fn sequence(&mut self, parts: &[Part], words: &mut Words<'_>) {
        for part in parts {
            self.part(part, words);
        }
    }

    fn part(&mut self, part: &Part, words: &mut Words<'_>) {
        match part {
            Part::Literal(text) => self.words.push(text.as_bytes().to_vec()),
            Part::Pool(name) => {
                let word = words.word(name);
                self.words.push(word);
            }
            Part::Perhaps(parts) => {
                if words.rng.once_in(3) {
                    self.sequence(parts, words);
                }
            }
            Part::OneOf(alternatives) => {
                let at = words.rng.below(alternatives.len() as u64) as usize;
                self.sequence(&alternatives[at], words);
            }
            Part::SomeOf(alternatives) => {
                let mut left: Vec<&Vec<Part>> = alternatives.iter().collect();
                while !left.is_empty() {
                    let at = words.rng.below(left.len() as u64) as usize;
                    let parts = left.swap_remove(at);
                    if words.rng.below(5) < 2 {
                        self.sequence(parts, words);
                    }
                }
            }
            Part::Repeated(parts) => {
                let count = 1 + words.rng.below(REPEATS);
                self.times(count, parts, words);
            }
            Part::Counted(parts) => {
                self.counted = 1 + words.rng.below(3);
                let reported = if words.rng.once_in(20) { 0 } else { self.counted };
                self.words.push(reported.to_string().into_bytes());
                self.times(self.counted, parts, words);
            }
            Part::Again(parts) => self.times(self.counted, parts, words),
        }
    }

    fn times(&mut self, count: u64, parts: &[Part], words: &mut Words<'_>) {
        for _ in 0..count {
            self.sequence(parts, words);
        }
    }
}
