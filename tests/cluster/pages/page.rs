//! Extracts the commands from a documentation page, and tracks which of them a test has run.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;

use mayfly::engine::command::table;

/// The programs that a page may run.
const PROGRAMS: [&str; 5] = ["mayfly ", "cargo ", "docker ", "redis-cli ", "tests/run"];

pub struct Page {
    name: &'static str,
    text: String,
    commands: BTreeSet<String>,
    run: RefCell<BTreeSet<String>>,
}

/// The text from one second-level heading up to another. An empty one is the start or the end.
fn read(name: &str, headings: Range<&str>) -> String {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap();
    let find = |heading: &str, default| match heading {
        "" => default,
        _ => text.find(&format!("\n## {heading}\n")).unwrap_or_else(|| panic!("no '{heading}'")),
    };
    text[find(headings.start, 0)..find(headings.end, text.len())].to_owned()
}

/// Whether quoted text starts with a server command, which the pages write in upper case.
fn is_command(text: &str, names: &BTreeSet<String>) -> bool {
    let first = text.split(' ').next().unwrap_or_default();
    let is_name = first.starts_with("RAFT.") || names.contains(&first.to_lowercase());
    is_name && first.chars().all(|c| c.is_ascii_uppercase() || "._".contains(c))
}

/// Splits a page into the commands in its `sh` and `redis` blocks, and the text outside all blocks.
fn split(text: &str) -> (BTreeSet<String>, String) {
    let (mut commands, mut prose) = (BTreeSet::new(), String::new());
    for (number, part) in text.split("```").enumerate() {
        if number % 2 == 0 {
            prose.push_str(part);
        } else if let Some(("sh" | "redis", block)) = part.split_once('\n') {
            let joined = block.replace("\\\n", "");
            let lines = joined.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            commands.extend(lines.filter(|parts| !parts.is_empty()).map(|parts| parts.join(" ")));
        }
    }
    (commands, prose)
}

impl Page {
    /// Reads a page of procedures, where commands quoted in the text are steps too.
    pub fn read(name: &'static str) -> Self {
        Self::read_part(name, "".."")
    }

    /// Like [`Self::read`], between two headings. The parts that tests read must cover the page.
    pub fn read_part(name: &'static str, headings: Range<&str>) -> Self {
        let names: BTreeSet<String> = table::all().map(|spec| spec.name.to_lowercase()).collect();
        let text = read(name, headings);
        let (mut commands, prose) = split(&text);
        // A quoted command may continue on the next line.
        let flat = prose.replace('\n', " ");
        let quoted = flat.split('`').skip(1).step_by(2).filter(|quoted| {
            PROGRAMS.iter().any(|program| quoted.starts_with(program)) || is_command(quoted, &names)
        });
        commands.extend(quoted.map(str::to_owned));
        Self { name, text, commands, run: RefCell::default() }
    }

    /// Reads only the code blocks of a page.
    pub fn read_blocks(name: &'static str) -> Self {
        Self::read_blocks_of_part(name, "".."")
    }

    pub fn read_blocks_of_part(name: &'static str, headings: Range<&str>) -> Self {
        let text = read(name, headings);
        Self { name, commands: split(&text).0, text, run: RefCell::default() }
    }

    /// Returns the `text` block that begins with `start`.
    pub fn file(&self, start: &str) -> &str {
        let mut blocks = self.text.split("```").filter_map(|part| part.strip_prefix("text\n"));
        blocks.find(|it| it.starts_with(start)).unwrap_or_else(|| panic!("no file '{start}'"))
    }

    /// Returns the command that begins with `start`, and marks it as run.
    pub fn command(&self, start: &str) -> &str {
        let mut found = self.commands.iter().filter(|command| command.starts_with(start));
        let exact = self.commands.get(start);
        let command = exact.or_else(|| found.next());
        let command = command.unwrap_or_else(|| panic!("{}: no command '{start}'", self.name));
        assert!(exact.is_some() || found.next().is_none(), "{}: several '{start}'", self.name);
        self.run.borrow_mut().insert(command.clone());
        command
    }

    /// Like [`Self::command`], among commands that differ only at their ends.
    pub fn command_with(&self, start: &str, end: &str) -> &str {
        let found = self.commands.iter().find(|it| it.starts_with(start) && it.ends_with(end));
        self.command(found.unwrap_or_else(|| panic!("{}: no '{start} ... {end}'", self.name)))
    }

    /// Fails unless every command was run or is in `left_out`, which pairs the start of a command
    /// with the reason for not running it.
    pub fn check_complete(&self, left_out: &[(&str, &str)]) {
        let mut known = self.run.borrow().clone();
        for (start, reason) in left_out {
            let found: Vec<_> = self.commands.iter().filter(|it| it.starts_with(start)).collect();
            assert!(!found.is_empty(), "{}: no '{start}' to leave out ({reason})", self.name);
            for command in found {
                assert!(known.insert(command.clone()), "'{command}' is both run and left out");
            }
        }
        let forgotten: Vec<_> = self.commands.difference(&known).collect();
        assert!(forgotten.is_empty(), "{}: no test runs {forgotten:#?}", self.name);
    }
}
