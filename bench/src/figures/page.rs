//! The measured sections of a Markdown page. Each starts with a line `<!-- bench ARGUMENTS -->`,
//! and ends with a line `<!-- end -->`.

use std::ops::Range;

use crate::error::{Error, Result};
use crate::table::{markdown_cells, markdown_line};

const END: &str = "<!-- end -->";

/// The columns that judge a result, instead of stating it.
const VERDICTS: [&str; 2] = ["goal", ""];

/// Each section's arguments, and the bytes between its two lines.
fn sections(page: &str) -> Result<Vec<(&str, Range<usize>)>> {
    let (mut sections, mut open, mut offset) = (Vec::new(), None, 0);
    let unclosed = |(command, _): (&str, usize)| Err(Error::Unclosed(command.to_owned()));
    for line in page.split_inclusive('\n') {
        let command = line.trim().strip_prefix("<!-- bench ").and_then(|it| it.strip_suffix("-->"));
        if let Some(command) = command {
            open.replace((command.trim(), offset + line.len())).map_or(Ok(()), unclosed)?;
        } else if line.trim() == END {
            sections.extend(open.take().map(|(command, start)| (command, start..offset)));
        }
        offset += line.len();
    }
    open.map_or(Ok(()), unclosed).map(|()| sections)
}

pub fn commands(page: &str) -> Result<Vec<String>> {
    Ok(sections(page)?.into_iter().map(|(command, _)| command.to_owned()).collect())
}

/// Returns the page with `text` in each section of `command`.
pub fn replace(page: &str, command: &str, text: &str) -> Result<String> {
    let mut result = page.to_owned();
    for (_, range) in sections(page)?.into_iter().rev().filter(|it| it.0 == command) {
        result.replace_range(range, &format!("{text}\n\n"));
    }
    Ok(result)
}

/// The tables and captions in a benchmark's output, as paragraphs. It leaves out code blocks,
/// goals, and the line that names the `machine`.
pub fn excerpt(printed: &str, machine: &str) -> String {
    let lines = Vec::from_iter(printed.split("```").step_by(2).flat_map(str::lines));
    let is_row = |line: &str| line.starts_with('|');
    let is_caption = |it: &str| !(it.is_empty() || it.contains(machine) || it.starts_with("goal:"));
    let paragraph = |lines: &[&str]| match is_row(lines[0]) {
        true => Some(table(lines)),
        false => is_caption(lines[0]).then(|| lines[0].to_owned()),
    };
    let paragraphs = lines.chunk_by(|one, next| is_row(one) && is_row(next)).filter_map(paragraph);
    Vec::from_iter(paragraphs).join("\n\n")
}

/// Removes the padding and the verdicts.
fn table(lines: &[&str]) -> String {
    let head = markdown_cells(lines[0]);
    let row = |line: &&str| {
        let cells = markdown_cells(line).into_iter().zip(&head);
        let kept = cells.filter(|(_, name)| !VERDICTS.contains(&name.as_str()));
        let short = |cell: String| if cell.starts_with("---") { "---".to_owned() } else { cell };
        markdown_line(&Vec::from_iter(kept.map(|(cell, _)| short(cell))))
    };
    Vec::from_iter(lines.iter().map(row)).join("\n")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::table::Table;

    #[test]
    fn only_the_section_of_the_command_changes() {
        let page = "a\n<!-- bench x -->\nold\n<!-- end -->\nb\n<!-- bench x y -->\r\n<!-- end -->";
        assert_eq!(commands(page).unwrap(), ["x", "x y"]);
        assert_eq!(replace(page, "x", "new").unwrap(), page.replace("old\n", "new\n\n"));
        assert_eq!(replace(page, "x y", "new").unwrap(), page.replace("\r\n", "\r\nnew\n\n"));
    }

    #[test]
    fn a_section_without_an_end_is_an_error() {
        for page in ["<!-- bench x -->\ntext", "<!-- bench x -->\n<!-- bench y -->\n<!-- end -->"] {
            assert!(matches!(replace(page, "x", ""), Err(Error::Unclosed(it)) if it == "x"));
        }
    }

    #[test]
    fn an_excerpt_has_the_figures_without_their_verdicts() {
        let mut table = Table::new(&["event", "pause", "goal", ""]);
        table.push(["a | b", "", "short", "met"].map(str::to_owned).into());
        let table = table.to_markdown();
        let printed = format!("on Xeon\ngoal: 1\n```text\ndetails\n```\nBefore:\n{table}After.\n");
        let expected = "Before:\n\n| event | pause |\n| --- | --- |\n| a \\| b |  |\n\nAfter.";
        assert_eq!(excerpt(&printed, "Xeon"), expected);
    }

    #[test]
    fn every_command_of_the_readme_is_valid() {
        let commands = commands(include_str!("../../README.md")).unwrap();
        assert!(!commands.is_empty());
        for command in commands {
            let line = ["bench"].into_iter().chain(command.split(' '));
            crate::Arguments::try_parse_from(line).unwrap_or_else(|error| panic!("{error}"));
        }
    }
}
