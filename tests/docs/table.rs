//! Reads the description tables in this folder, and formats Markdown tables.
//!
//! A `[Title]` line starts a section. An entry is one or more lines of keys, followed by an
//! indented description in Markdown. Lines that start with `#` are comments.

/// The description of entries that are checked, but left off the page.
const AS_IN_REDIS: &str = "As in Redis.";

pub struct Entry {
    pub section: &'static str,
    pub keys: Vec<&'static str>,
    pub description: String,
}

pub fn parse(text: &'static str) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut section = "";
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(title) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            section = title;
            continue;
        }
        match entries.last_mut() {
            Some(entry) if line.starts_with(' ') => {
                entry.description = format!("{} {}", entry.description, line.trim()).trim().into();
            }
            Some(entry) if entry.description.is_empty() => entry.keys.push(line),
            _ => entries.push(Entry { section, keys: vec![line], description: String::new() }),
        }
    }
    for Entry { keys, description, .. } in &entries {
        assert!(!description.is_empty(), "{} has no description", keys[0]);
    }
    entries
}

/// One table per section. `shown` returns the items of an entry's first cell.
pub fn sections(
    entries: &[Entry],
    headings: [&str; 2],
    shown: impl Fn(&Entry) -> Vec<String>,
) -> String {
    let section = |entries: &[&Entry]| {
        let row = |entry: &&Entry| {
            let keys: Vec<String> = shown(entry).iter().map(|key| code(key)).collect();
            [keys.join(", "), entry.description.clone()]
        };
        format!("\n### {}\n\n{}", entries[0].section, markdown(headings, entries.iter().map(row)))
    };
    let entries: Vec<_> = entries.iter().filter(|it| it.description != AS_IN_REDIS).collect();
    entries.chunk_by(|a, b| a.section == b.section).map(section).collect()
}

pub fn markdown<const N: usize>(
    headings: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let line = |cells: [String; N]| {
        format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
    };
    let rule = format!("|{}\n", "---|".repeat(N));
    line(headings.map(str::to_owned)) + &rule + &rows.map(line).collect::<String>()
}

pub fn code(text: &str) -> String {
    format!("`{text}`")
}

/// Escapes the characters of plain text that Markdown or rustdoc would interpret.
pub fn escaped(text: &str) -> String {
    let escape = |text: String, c: char| text.replace(c, &format!("\\{c}"));
    let word = |word: &str| match word.trim_end_matches([',', '.', ';', ')', '\'']) {
        // Outside of code, rustdoc would turn the two hyphens into a dash.
        option if option.starts_with("--") => code(option) + &word[option.len()..],
        _ => "*<>[]".chars().fold(word.to_owned(), escape),
    };
    text.split(' ').map(word).collect::<Vec<_>>().join(" ")
}
