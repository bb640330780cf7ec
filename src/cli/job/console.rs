//! The operator's side: output, confirmation, progress, and waiting that a signal can interrupt.

use std::cell::{Cell, RefCell};
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::{Error, Job, Result};
use crate::node::host::signals::Signals;
use crate::sys;

/// The pause between two looks at the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A reason for waiting is not reported unless it lasts this long.
const QUIET_WAIT: Duration = Duration::from_secs(1);

/// How often progress is printed without a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

const BAR_TEMPLATE: &str = "[{bar:20}] {percent:>3}% {elapsed:>3}  {wide_msg}";

pub(crate) struct Console<'a> {
    job: &'a Job,
    signals: Signals,
    last_line: Cell<Instant>,
    /// It is hidden without a terminal.
    bar: RefCell<Option<ProgressBar>>,
}

/// Tracks how long something has been failing.
#[derive(Default)]
pub(crate) struct Wait {
    since: Option<Instant>,
    /// The latest reason, and since when it has applied unless it has been reported.
    reason: (String, Option<Instant>),
}

impl<'a> Console<'a> {
    pub(crate) fn new(job: &'a Job) -> Result<Self> {
        let signals = Signals::of_stop_and_hangup().map_err(system_error)?;
        Ok(Self { job, signals, last_line: Cell::new(Instant::now()), bar: RefCell::default() })
    }

    /// Prints a line. The work goes on even if nobody reads the output.
    pub(crate) fn say(&self, text: impl AsRef<str>) {
        let print = || drop(writeln!(io::stdout(), "{}", text.as_ref()));
        self.bar.borrow().as_ref().map_or_else(print, |bar| bar.suspend(print));
        self.last_line.set(Instant::now());
    }

    /// Prints aligned columns. Those from `first_number` on, except the last, are aligned right.
    pub(crate) fn table<const N: usize>(&self, rows: &[[String; N]], first_number: usize) {
        let widths: [usize; N] =
            std::array::from_fn(|at| rows.iter().map(|row| row[at].len()).max().unwrap_or(0));
        for row in rows {
            let cells =
                row.iter().zip(widths).enumerate().map(
                    |(column, (text, width))| match (first_number..N - 1).contains(&column) {
                        true => format!("  {text:>width$}"),
                        false => format!("  {text:width$}"),
                    },
                );
            self.say(cells.collect::<String>().trim_end());
        }
    }

    pub(crate) fn signals(&self) -> &Signals {
        &self.signals
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.job.is_dry_run
    }

    /// Returns false in a dry run, and an error unless the operator agrees.
    pub(crate) fn confirm(&self, question: &str) -> Result<bool> {
        if self.job.is_dry_run {
            self.say("Dry run: nothing was changed.");
            return Ok(false);
        }
        if self.job.is_confirmed {
            return self.check_signals().map(|()| true);
        }
        if !io::stdin().is_terminal() {
            return Err(Error::Failed("nothing was changed; add --yes to confirm".to_owned()));
        }
        let _ = write!(io::stderr(), "{question} [y/N] ");
        // A signal does not interrupt a read, so another thread does it.
        let read = || io::stdin().lines().next().and_then(io::Result::ok).unwrap_or_default();
        let reader = sys::spawn("prompt", read).map_err(system_error)?;
        while !reader.is_finished() {
            self.pause()?;
        }
        match reader.join().unwrap_or_default().trim().to_lowercase().as_str() {
            "y" | "yes" => Ok(true),
            _ => Err(Error::Failed("not confirmed; nothing was changed".to_owned())),
        }
    }

    pub(crate) fn show_progress(&self, done: u64, total: u64, text: &str) {
        let bar = self.bar.borrow_mut().get_or_insert_with(|| new_bar(total)).clone();
        bar.set_position(done);
        bar.set_message(text.to_owned());
        if bar.is_hidden() && self.last_line.get().elapsed() >= PROGRESS_INTERVAL {
            self.say(format!("{}%: {text}", done * 100 / total));
        }
    }

    pub(crate) fn end_progress(&self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }

    pub(crate) fn pause(&self) -> Result {
        self.pause_for(POLL_INTERVAL)
    }

    pub(crate) fn pause_for(&self, time: Duration) -> Result {
        self.signals.wait(time).map_err(system_error)?;
        self.check_signals()
    }

    pub(crate) fn check_signals(&self) -> Result {
        if !self.signals.stop_requested() {
            return Ok(());
        }
        if io::stdout().is_terminal() {
            // Ends the line on which the terminal has echoed ^C.
            self.end_progress();
            self.say("");
        }
        Err(Error::Interrupted)
    }

    /// Repeats `attempt` while it returns [`Error::Pending`], for at most `--wait`.
    pub(crate) fn persist<T>(&self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let mut wait = Wait::default();
        loop {
            if let Some(value) = self.tolerate(&mut wait, attempt())? {
                return Ok(value);
            }
            self.pause()?;
        }
    }

    /// Turns [`Error::Pending`] into `None`, until there has been no success for `--wait`.
    pub(crate) fn tolerate<T>(&self, wait: &mut Wait, outcome: Result<T>) -> Result<Option<T>> {
        let Err(Error::Pending(why)) = outcome else {
            *wait = Wait::default();
            return outcome.map(Some);
        };
        let waited = wait.since.get_or_insert_with(Instant::now).elapsed();
        if waited >= self.job.wait {
            return Err(Error::Failed(format!("gave up after {:?}: {why}", self.job.wait)));
        }
        if wait.reason.0 != why {
            wait.reason = (why, Some(Instant::now()));
        } else if wait.reason.1.take_if(|since| since.elapsed() >= QUIET_WAIT).is_some() {
            self.say(format!("Waiting: {why}"));
        }
        Ok(None)
    }
}

fn new_bar(total: u64) -> ProgressBar {
    let style = ProgressStyle::with_template(BAR_TEMPLATE).expect("invariant: it is valid");
    ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::stdout())
        .with_style(style.progress_chars("=> "))
}

fn system_error(error: io::Error) -> Error {
    Error::Failed(error.to_string())
}
