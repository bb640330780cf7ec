//! Formats samples as Markdown and as CSV.

use crate::machine;
use crate::stats::Summary;
use crate::table::{Table, csv_line};

use super::measure::{CpuTime, Sample};

/// A line with the machine and the date, and one with the versions and the cluster's layout.
pub fn head(versions: &[String], layout: Option<&str>) -> String {
    let (machine, date, versions) = (machine::describe(), machine::date(), versions.join(", "));
    let layout = layout.map(|line| format!(", with `{line}`")).unwrap_or_default();
    format!("{machine}, {date}\nServers: {versions}{layout}.\n")
}

/// The samples of one target under one workload.
struct Cell<'a> {
    work: &'a str,
    target: &'a str,
    samples: Vec<&'a Sample>,
    /// The median rate relative to the fastest lone server, or else to the first target.
    ratio: f64,
}

impl Cell<'_> {
    fn summary(&self, of: fn(&Sample) -> f64) -> Summary {
        Summary::of(self.samples.iter().copied().map(of)).expect("invariant: a cell has samples")
    }

    /// In thousands of requests per second.
    fn rate(&self) -> Summary {
        self.summary(|sample| sample.row.requests_per_second / 1e3)
    }

    fn cpu(&self, of: fn(CpuTime) -> f64) -> String {
        let summary = Summary::of(self.samples.iter().filter_map(|sample| sample.cpu.map(of)));
        summary.map_or("-".into(), |it| format!("{:.2}", it.median))
    }
}

/// Grouped by workload, in order of first appearance.
fn cells(samples: &[Sample]) -> Vec<Cell<'_>> {
    let mut cells = Vec::new();
    for work in distinct(samples.iter().map(|sample| &sample.work[..])) {
        let of_work = || samples.iter().filter(|sample| sample.work == work);
        let cell = |target| {
            let samples = of_work().filter(|sample| sample.target == target).collect();
            Cell { work, target, samples, ratio: 1.0 }
        };
        let targets = distinct(of_work().map(|sample| &sample.target[..]));
        let row: Vec<Cell> = targets.into_iter().map(cell).collect();
        let lone = row.iter().filter(|cell| cell.samples[0].is_lone);
        let fastest = lone.map(|cell| cell.rate().median).max_by(f64::total_cmp);
        let base = fastest.unwrap_or(row[0].rate().median);
        cells.extend(row.into_iter().map(|cell| Cell { ratio: cell.rate().median / base, ..cell }));
    }
    cells
}

fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut distinct = Vec::new();
    for name in names {
        if !distinct.contains(&name) {
            distinct.push(name);
        }
    }
    distinct
}

/// The details of each measurement, then the rates and the CPU times with one column per target.
pub fn tables(samples: &[Sample]) -> String {
    let cells = cells(samples);
    let base = match samples.iter().any(|sample| sample.is_lone) {
        true => "the fastest lone server",
        false => "the first column",
    };
    let rates = overview(&cells, |cell| format!("{:.1} ({:.2})", cell.rate().median, cell.ratio));
    let mut text = format!(
        "```text\n{}```\n\nThousands of requests per second (ratio to {base}):\n\n{rates}",
        details(&cells).to_text()
    );
    if samples.iter().any(|sample| sample.cpu.is_some()) {
        text += "\nCPU time per request in µs, of all server processes (of the busiest one):\n\n";
        text += &overview(&cells, |cell| match cell.samples[0].is_lone {
            true => cell.cpu(|cpu| cpu.all_us),
            false => format!("{} ({})", cell.cpu(|cpu| cpu.all_us), cell.cpu(|cpu| cpu.busiest_us)),
        });
    }
    text
}

/// A table of the median latencies, with one column per target.
pub fn latencies(samples: &[Sample]) -> String {
    let table = overview(&cells(samples), |cell| {
        let (p50, p99) = (cell.summary(|it| it.row.p50_ms), cell.summary(|it| it.row.p99_ms));
        format!("{:.2} ({:.2})", p50.median, p99.median)
    });
    format!("Latency in ms, p50 (p99):\n\n{table}")
}

fn details(cells: &[Cell]) -> Table {
    let mut table = Table::new(&[
        "work",
        "target",
        "k req/s",
        "min-max",
        "ratio",
        "p50 ms",
        "p99 ms",
        "node µs/req",
        "all µs/req",
    ]);
    for cell in cells {
        let rate = cell.rate();
        table.push(vec![
            cell.work.to_owned(),
            cell.target.to_owned(),
            format!("{:.1}", rate.median),
            format!("{:.0}-{:.0}", rate.min, rate.max),
            format!("{:.2}", cell.ratio),
            format!("{:.3}", cell.summary(|sample| sample.row.p50_ms).median),
            format!("{:.3}", cell.summary(|sample| sample.row.p99_ms).median),
            cell.cpu(|cpu| cpu.node_us),
            cell.cpu(|cpu| cpu.all_us),
        ]);
    }
    table
}

/// One row per workload. A target that does not run a workload has an empty cell.
fn overview(cells: &[Cell], show: fn(&Cell) -> String) -> String {
    let targets = distinct(cells.iter().map(|cell| cell.target));
    let mut table = Table::new(&[&["workload"], &targets[..]].concat());
    for row in cells.chunk_by(|one, next| one.work == next.work) {
        let of = |target: &&str| row.iter().find(|cell| cell.target == *target).map(show);
        let shown = targets.iter().map(of).map(Option::unwrap_or_default);
        table.push([row[0].work.to_owned()].into_iter().chain(shown).collect());
    }
    table.to_markdown()
}

/// A header, then one line per sample.
pub fn csv(samples: &[Sample]) -> String {
    let head = [
        "work",
        "target",
        "round",
        "requests",
        "requests_per_second",
        "p50_ms",
        "p99_ms",
        "node_cpu_us_per_request",
        "all_cpu_us_per_request",
        "busiest_cpu_us_per_request",
    ];
    let mut text = csv_line(&head.map(str::to_owned));
    for sample in samples {
        let cpu = |value: Option<f64>| value.map(|us| format!("{us:.3}")).unwrap_or_default();
        text.push_str(&csv_line(&[
            sample.work.clone(),
            sample.target.clone(),
            sample.round.to_string(),
            sample.requests.to_string(),
            format!("{:.0}", sample.row.requests_per_second),
            format!("{:.3}", sample.row.p50_ms),
            format!("{:.3}", sample.row.p99_ms),
            cpu(sample.cpu.map(|cpu| cpu.node_us)),
            cpu(sample.cpu.map(|cpu| cpu.all_us)),
            cpu(sample.cpu.map(|cpu| cpu.busiest_us)),
        ]));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis_benchmark::Row;
    use crate::table::markdown_cells;

    fn sample(target: &str, round: u32, requests_per_second: f64) -> Sample {
        let row = Row { test: "SET".into(), requests_per_second, p50_ms: 0.5, p99_ms: 1.0 };
        let (work, target) = ("SET P=1".into(), target.into());
        Sample { work, target, is_lone: false, round, requests: 10, row, cpu: None }
    }

    #[test]
    fn the_ratio_is_that_of_the_medians() {
        let samples = [
            sample("a", 1, 100e3),
            sample("b", 1, 20e3),
            sample("a", 2, 90e3),
            sample("b", 2, 25e3),
            sample("a", 3, 500e3),
            sample("b", 3, 30e3),
        ];
        let text = details(&cells(&samples)).to_text();
        let rows: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(
            rows[1],
            ["SET", "P=1", "a", "100.0", "90-500", "1.00", "0.500", "1.000", "-", "-"]
        );
        assert_eq!(
            rows[2],
            ["SET", "P=1", "b", "25.0", "20-30", "0.25", "0.500", "1.000", "-", "-"]
        );
        assert!(tables(&samples).ends_with("| SET P=1  | 100.0 (1.00) | 25.0 (0.25) |\n"));
        assert!(latencies(&samples).ends_with("| SET P=1  | 0.50 (1.00) | 0.50 (1.00) |\n"));
        assert_eq!(csv(&samples).lines().count(), 7);
    }

    #[test]
    fn each_row_compares_with_its_fastest_lone_server_and_may_lack_a_target() {
        let cpu = Some(CpuTime { node_us: 1.0, busiest_us: 2.0, all_us: 4.0 });
        let samples = [
            ("SET", "a", 50e3),
            ("SET", "b", 100e3),
            ("SET", "floor", 200e3),
            ("GET", "a", 80e3),
            ("GET", "b", 40e3),
            ("GET", "leases", 20e3),
        ]
        .map(|(work, target, rate)| {
            let is_lone = ["a", "b"].contains(&target);
            Sample { work: work.into(), is_lone, cpu, ..sample(target, 1, rate) }
        });
        let text = tables(&samples);
        for line in [
            "| workload | a | b | floor | leases |",
            "| SET | 50.0 (0.50) | 100.0 (1.00) | 200.0 (2.00) |  |",
            "| GET | 80.0 (1.00) | 40.0 (0.50) |  | 20.0 (0.25) |",
            "| GET | 4.00 | 4.00 |  | 4.00 (2.00) |",
        ] {
            let is_line = |it| markdown_cells(it) == markdown_cells(line);
            assert!(text.lines().any(is_line), "{line} is missing from {text}");
        }
    }
}
