//! Counts a hardware event for processes with `perf stat`, if the machine supports it.

use crate::process::run_tool_with_errors;
use crate::server::words;

pub struct Counter {
    pub event: String,
}

impl Counter {
    /// `None` without perf, without the permission, and on most virtual machines.
    pub fn find(event: &str) -> Option<Self> {
        let arguments = words(&format!("stat -x ; -e {event} -- true"));
        let (_, report) = run_tool_with_errors("perf", &arguments).ok()?;
        let counter = Self { event: event.to_owned() };
        counter.read(&report).map(|_| counter)
    }

    /// A command prefix that counts events for `pids` while the rest of the command runs.
    pub fn command(&self, pids: &[u32]) -> Vec<String> {
        let pids = pids.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
        words(&format!("perf stat -x ; -e {} -p {pids} -- setpriv --pdeathsig KILL", self.event))
    }

    /// The count in perf's report. A CPU with two kinds of cores has a line for each kind.
    pub fn read(&self, report: &str) -> Option<f64> {
        let name = self.event.split(':').next()?;
        let counts = report.lines().filter_map(|line| {
            let mut fields = line.split(';');
            let count = fields.next()?.replace(',', ".").parse::<f64>().ok()?;
            fields.nth(1)?.contains(name).then_some(count)
        });
        counts.reduce(|sum, count| sum + count)
    }
}

#[test]
fn counts_are_summed_and_a_missing_counter_has_none() {
    let counter = Counter { event: "instructions".to_owned() };
    assert_eq!(counter.read("WARNING: busy\n120;;instructions:u;9;100.00;;\n"), Some(120.0));
    let hybrid = "5;;cpu_core/instructions/;9;100.00;;\n7;;cpu_atom/instructions/;9;100.00;;\n";
    assert_eq!(counter.read(hybrid), Some(12.0));
    assert_eq!(counter.read("<not supported>;;instructions;0;100.00;;\n"), None);
}
