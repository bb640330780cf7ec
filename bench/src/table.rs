//! Formats tables as aligned text, Markdown and CSV.

use std::slice;

/// A header and rows of equal width. The first column is text, and the others are numbers.
pub struct Table {
    head: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new(head: &[&str]) -> Self {
        Self { head: head.iter().map(|name| (*name).to_owned()).collect(), rows: Vec::new() }
    }

    pub fn push(&mut self, row: Vec<String>) {
        assert_eq!(row.len(), self.head.len());
        self.rows.push(row);
    }

    pub fn to_text(&self) -> String {
        let rows = padded(&[slice::from_ref(&self.head), &self.rows].concat());
        rows.iter().map(|cells| cells.join("  ").trim_end().to_owned() + "\n").collect()
    }

    /// The columns are aligned, so that it is readable in a terminal too.
    pub fn to_markdown(&self) -> String {
        let mut rows =
            [&[self.head.clone(), vec!["---".into(); self.head.len()]], &self.rows[..]].concat();
        rows.iter_mut().flatten().for_each(|cell| *cell = cell.replace('|', "\\|"));
        padded(&rows).iter().map(|cells| markdown_line(cells) + "\n").collect()
    }
}

fn padded(rows: &[Vec<String>]) -> Vec<Vec<String>> {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths = Vec::from_iter((0..rows[0].len()).filter_map(width));
    let pad = |(column, cell): (usize, &String)| match column {
        0 => format!("{cell:<0$}", widths[0]),
        _ => format!("{cell:>0$}", widths[column]),
    };
    rows.iter().map(|row| row.iter().enumerate().map(pad).collect()).collect()
}

/// The cells of a row of [`Table::to_markdown`], without their padding.
pub fn markdown_cells(line: &str) -> Vec<String> {
    let inner = line.strip_prefix("| ").and_then(|it| it.strip_suffix(" |")).unwrap_or(line);
    inner.split(" | ").map(|cell| cell.trim().to_owned()).collect()
}

/// One row of a Markdown table.
pub fn markdown_line(cells: &[String]) -> String {
    format!("| {} |", cells.join(" | "))
}

/// The text for a goal in a table.
pub fn verdict(is_met: bool) -> &'static str {
    if is_met { "met" } else { "missed" }
}

/// One line of CSV; cells with a comma or a quote are quoted (RFC 4180).
pub fn csv_line(cells: &[String]) -> String {
    let quoted: Vec<String> = cells
        .iter()
        .map(|cell| match cell.contains([',', '"', '\n']) {
            true => format!("\"{}\"", cell.replace('"', "\"\"")),
            false => cell.clone(),
        })
        .collect();
    quoted.join(",") + "\n"
}

/// The cells of one line of CSV.
pub fn csv_cells(line: &str) -> Vec<String> {
    let mut cells = vec![String::new()];
    let mut quoted = false;
    let mut characters = line.chars().peekable();
    while let Some(c) = characters.next() {
        let cell = cells.last_mut().expect("invariant: never empty");
        match c {
            '"' if quoted && characters.peek() == Some(&'"') => {
                characters.next();
                cell.push('"');
            }
            '"' => quoted = !quoted,
            ',' if !quoted => cells.push(String::new()),
            _ => cell.push(c),
        }
    }
    cells
}

#[test]
fn csv_survives_a_round_trip() {
    let cells = ["plain", "a, b", "say \"no\"", ""].map(str::to_owned);
    let line = csv_line(&cells);
    assert_eq!(line, "plain,\"a, b\",\"say \"\"no\"\"\",\n");
    assert_eq!(csv_cells(line.trim_end()), cells);
}

#[test]
fn columns_are_as_wide_as_their_widest_cell() {
    let mut table = Table::new(&["work", "µs"]);
    table.push(vec!["a".into(), "12345".into()]);
    assert_eq!(table.to_text(), "work     µs\na     12345\n");
    assert_eq!(table.to_markdown(), "| work |    µs |\n| ---  |   --- |\n| a    | 12345 |\n");
}
