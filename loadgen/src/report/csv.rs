//! CSV output with the same columns as redis-benchmark.

use super::{Outcome, ms};

pub const HEADER: &str = "\"test\",\"rps\",\"avg_latency_ms\",\"min_latency_ms\",\
    \"p50_latency_ms\",\"p95_latency_ms\",\"p99_latency_ms\",\"max_latency_ms\"";

pub fn row(outcome: &Outcome) -> String {
    let histogram = &outcome.measured.totals.latencies.response;
    let quantile = |quantile| ms(histogram.value_at_quantile(quantile));
    let numbers = [
        histogram.mean() / 1e3,
        ms(histogram.min()),
        quantile(0.5),
        quantile(0.95),
        quantile(0.99),
        ms(histogram.max()),
    ];
    let title = cell(&outcome.title);
    let numbers = numbers.map(|number| format!("\"{number:.3}\"")).join(",");
    format!("\"{title}\",\"{:.2}\",{numbers}", outcome.measured.rate())
}

/// The content of a quoted cell that a spreadsheet shows as text, on one line.
fn cell(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@']);
    let mut cell = String::from(if is_formula { "'" } else { "" });
    for character in text.chars() {
        match character {
            '"' => cell.push_str("\"\""),
            _ if character.is_control() => cell.extend(character.escape_default()),
            _ => cell.push(character),
        }
    }
    cell
}

#[test]
fn a_title_stays_text() {
    for (title, expected) in [
        ("SET a=1 é", "SET a=1 é"),
        ("=1+\"2\"", "'=1+\"\"2\"\""),
        (" @a", "' @a"),
        ("\t-1\r\n\x1b", r"'\t-1\r\n\u{1b}"),
    ] {
        assert_eq!(cell(title), expected);
    }
}
