//! The MONITOR lines of one client's commands that have been submitted, but have not run yet.

use std::collections::VecDeque;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LineKind {
    /// The net role has already run the command.
    Local,
    Engine,
    /// The lines of its calls follow it.
    Script,
}

struct Line {
    text: Vec<u8>,
    kind: LineKind,
    /// The command is inside a transaction.
    is_queued: bool,
    /// It has run once this many steps are answered. `None` while that depends on an EXEC.
    due: Option<u64>,
}

#[derive(Default)]
pub(super) struct HeldLines {
    lines: VecDeque<Line>,
    /// The client's steps that have been answered since the first line.
    answered: u64,
    /// The scripts before this position have their calls.
    next_script: usize,
}

impl HeldLines {
    /// The memory that a line takes in addition to its text.
    pub(crate) const LINE_BYTES: usize = size_of::<Line>();

    pub(crate) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    pub(crate) fn push(&mut self, text: Vec<u8>, kind: LineKind, is_queued: bool) {
        self.lines.push_back(Line { text, kind, is_queued, due: None });
    }

    /// Makes the latest lines wait for the client's `outstanding` steps.
    pub(crate) fn await_steps(&mut self, outstanding: u32) {
        let due = Some(self.answered + u64::from(outstanding));
        self.lines.iter_mut().rev().take_while(|it| it.due.is_none()).for_each(|it| it.due = due);
    }

    /// Adds all calls of the next script. Returns false if there is none.
    pub(crate) fn add_script(&mut self, calls: &[u8]) -> bool {
        let mut rest = self.lines.range_mut(self.next_script..).enumerate();
        let Some((at, script)) = rest.find(|it| it.1.kind == LineKind::Script) else {
            return false;
        };
        script.text.extend_from_slice(calls);
        self.next_script += at + 1;
        true
    }

    /// Adds calls that may belong to any of the scripts. Returns false if there is none.
    pub(crate) fn add_calls(&mut self, calls: &[u8]) -> bool {
        let last = self.lines.iter_mut().rfind(|it| it.kind == LineKind::Script);
        last.map(|script| script.text.extend_from_slice(calls)).is_some()
    }

    /// Takes the lines of the next `steps`, each with whether its command has run.
    pub(crate) fn take_steps(&mut self, steps: u32, have_run: bool) -> Vec<(Vec<u8>, bool)> {
        self.answered += u64::from(steps);
        let is_due = |it: &&Line| it.due.is_some_and(|due| due <= self.answered);
        let count = self.lines.iter().take_while(is_due).count();
        self.take(count, |it| have_run || it.kind == LineKind::Local && !it.is_queued)
    }

    /// Takes all lines. `is_committed` is false if the client's EXEC has failed.
    pub(crate) fn take_all(&mut self, is_committed: bool) -> Vec<(Vec<u8>, bool)> {
        self.take(self.lines.len(), |it| is_committed || !it.is_queued || it.due.is_some())
    }

    fn take(&mut self, count: usize, has_run: impl Fn(&Line) -> bool) -> Vec<(Vec<u8>, bool)> {
        self.next_script = self.next_script.saturating_sub(count);
        let taken = self.lines.drain(..count).map(|it| (has_run(&it), it.text));
        taken.map(|(has_run, text)| (text, has_run)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::LineKind::{Engine, Local, Script};
    use super::*;

    fn shown(taken: Vec<(Vec<u8>, bool)>) -> String {
        String::from_utf8(taken.into_iter().filter(|it| it.1).flat_map(|it| it.0).collect())
            .unwrap()
    }

    #[test]
    fn lines_wait_for_their_step_and_calls_follow_their_script() {
        let mut held = HeldLines::default();
        for (text, kind, step) in
            [("A", Script, 1), ("B", Script, 1), ("C", Engine, 1), ("D", Script, 2)]
        {
            held.push(text.into(), kind, false);
            held.await_steps(step);
        }
        assert!(held.add_script(b"") && held.add_script(b"b"));
        assert_eq!(shown(held.take_steps(0, true)), "");
        assert_eq!(shown(held.take_steps(1, true)), "ABbC");
        assert!(held.add_script(b"d") && !held.add_script(b"e"));
        assert_eq!(shown(held.take_steps(1, true)), "Dd");
        assert!(held.is_empty());
    }

    #[test]
    fn what_has_not_run_is_left_out() {
        let mut held = HeldLines::default();
        held.push("A".into(), Engine, false);
        held.push("B".into(), Local, false);
        held.await_steps(1);
        held.push("C".into(), Local, true);
        held.push("D".into(), Engine, false);
        assert_eq!(shown(held.take_steps(2, false)), "B");
        assert_eq!(shown(held.take_all(false)), "D");
    }
}
