//! Collects deviations from the guarantees. Only those that the manual lists may pass.

use std::sync::Mutex;

const GUARANTEES: &str = include_str!("../../../src/manual/guarantees.md");

/// One cause usually has many effects, so only this many are kept for each event and application.
const REPEATS_MAX: usize = 3;

/// The rows of the manual's table of known exceptions that applications refer to.
pub const POPPED_ELEMENT: &str = "Popped element";
pub const SLOW_CROWD: &str = "Crowd of slow clients";

pub type Outcome<T = ()> = Result<T, Failure>;

#[derive(Debug)]
pub enum Failure {
    /// An event has hit the client's own node. A write may have run, or still may.
    Interrupted,
    /// The client did not get what it was promised.
    Deviation(String),
    /// A deviation that this row of the table describes.
    Exception(&'static str, String),
}

impl Failure {
    /// Excuses a disconnect, or the refusal of an upload, if new data may have needed the client's
    /// memory.
    pub fn displaced_if(self, is_flooded: bool) -> Self {
        const SIGNS: [&str; 2] = ["has dropped the connection", "OOM the request is too large"];
        match self {
            Self::Deviation(text) if is_flooded && SIGNS.iter().any(|it| text.contains(it)) => {
                Self::Exception(SLOW_CROWD, text)
            }
            other => other,
        }
    }
}

/// Returns a deviation unless the condition holds.
macro_rules! promise {
    ($holds:expr, $($message:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err($crate::scenarios::verdict::Failure::Deviation(format!($($message)+)));
        }
    };
}
pub(super) use promise;

/// Combines the outcomes of several clients, so that an interruption hides no deviation.
pub fn worst(outcomes: impl IntoIterator<Item = Outcome>) -> Outcome {
    let failure = outcomes.into_iter().filter_map(Result::err).min_by_key(|it| match it {
        Failure::Deviation(_) => 0,
        Failure::Exception(..) => 1,
        Failure::Interrupted => 2,
    });
    failure.map_or(Ok(()), Err)
}

#[derive(Default)]
pub struct Verdict {
    event: Mutex<Option<&'static str>>,
    deviations: Mutex<Vec<String>>,
    excused: Mutex<Vec<(&'static str, String)>>,
}

impl Verdict {
    pub fn begin(&self, event: &'static str) {
        *self.event.lock().unwrap() = Some(event);
    }

    pub fn record(&self, who: &str, outcome: Outcome) {
        let Err(failure) = outcome else { return };
        let place = format!("{}: {who}: ", self.event.lock().unwrap().unwrap_or("no event"));
        let text = match failure {
            Failure::Interrupted => return,
            Failure::Deviation(text) => text,
            Failure::Exception(row, text) if is_listed(row) => {
                return self.excused.lock().unwrap().push((row, format!("{place}{text:.300}")));
            }
            Failure::Exception(row, text) => format!("the manual does not list '{row}': {text}"),
        };
        let mut deviations = self.deviations.lock().unwrap();
        if deviations.iter().filter(|it| it.starts_with(&place)).count() < REPEATS_MAX {
            println!("scenario: DEVIATION: {place}{text:.300}");
            deviations.push(format!("{place}{text:.300}"));
        }
    }

    /// Lists the deviations that have passed, for the summary of `tests/run`.
    pub fn report_excused(&self) {
        for (row, text) in self.excused.lock().unwrap().drain(..) {
            support::skip::report_excused(row, &text);
        }
    }

    pub fn deviations(&self) -> Vec<String> {
        self.deviations.lock().unwrap().clone()
    }
}

fn is_listed(row: &str) -> bool {
    let section = GUARANTEES.split("\n## ").find(|it| it.starts_with("Known exceptions\n"));
    let lines = section.expect("the manual has a table of known exceptions").lines();
    let mut names = lines.filter_map(|line| line.strip_prefix("| **")?.split_once("**"));
    names.any(|(name, _)| name == row)
}

#[test]
fn a_deviation_passes_only_with_a_row_in_the_manual() {
    for (failure, passes) in [
        (Failure::Exception(POPPED_ELEMENT, String::new()), true),
        (Failure::Exception(SLOW_CROWD, String::new()), true),
        (Failure::Exception("Popped", String::new()), false),
        (Failure::Deviation(POPPED_ELEMENT.to_owned()), false),
    ] {
        let verdict = Verdict::default();
        verdict.record("test", worst([Ok(()), Err(Failure::Interrupted), Err(failure)]));
        assert_eq!(verdict.deviations().is_empty(), passes, "{:?}", verdict.deviations());
        assert_eq!(verdict.excused.lock().unwrap().len(), usize::from(passes));
    }
}
