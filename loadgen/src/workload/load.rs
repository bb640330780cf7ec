//! Describes a run: its servers, workload, request count and rate.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mayfly::net::ring::Io;

use crate::protocol::routing::{RoutingError, Topology};
use crate::protocol::tls::Transport;
use crate::workload::cache::Cache;
use crate::workload::content::Content;
use crate::workload::keys::{Distribution, Picker};
use crate::workload::model::Model;
use crate::workload::replay::Replay;
use crate::workload::schedule::Arrival;
use crate::workload::subscription::Subscription;
use crate::workload::suite;
use crate::workload::template::{Numbers, Template};

/// Upper bound for a run's first unique number, leaving room to count up within twelve digits.
const UNIQUE_BASE_MAX: u64 = 500_000_000_000;

/// Maximum operations reported separately, since each needs a 140 KB histogram per thread. The rest
/// share one.
const NAMES_MAX: usize = 64;

/// WAIT timeout, so that a run with too few replicas reports errors instead of hanging.
const WAIT_MS: &str = "5000";

/// Everything that the worker threads need to know.
#[derive(Clone, Debug)]
pub struct Load {
    /// Connections are assigned to these round-robin; a lost connection moves to the next server.
    pub servers: Vec<SocketAddr>,
    /// Total connections across all threads.
    pub clients: usize,
    pub threads: usize,
    /// The socket I/O backend.
    pub io: Io,
    /// Requests in flight per connection.
    pub pipeline: usize,
    pub connections: Connections,
    /// The requests that each connection sends first.
    pub greeting: Greeting,
    pub work: Work,
    pub keys: Keys,
    pub pace: Pace,
    /// Total requests across all threads; `None` if the run has only a time limit.
    pub requests: Option<u64>,
    /// Measurement time after the warm-up; `None` if the run has only a request limit.
    pub duration: Option<Duration>,
    /// How long the load runs before measurement starts.
    pub warmup: Duration,
    pub redirects: Redirects,
    /// With `--cluster`, requests are routed by this instead of `servers`. It requires kept
    /// connections, followed redirects and no WAIT.
    pub topology: Option<Arc<Topology>>,
    /// Length of the written values, as the report shows it.
    pub payload: String,
    /// The resolution of the timeline.
    pub bucket: Duration,
    pub seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connections {
    Kept,
    /// Closed after each batch of replies.
    Renewed,
}

/// How a `MOVED` reply is handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Redirects {
    /// As an error.
    #[default]
    Counted,
    /// The client reconnects to the named server and resends its requests.
    Followed,
}

#[derive(Clone, Debug, Default)]
pub struct Greeting {
    pub bytes: Vec<u8>,
    pub replies: u32,
    /// Any TLS handshake happens before `bytes` are sent.
    pub transport: Transport,
}

impl Greeting {
    pub fn of(commands: &[Vec<String>]) -> Self {
        let bytes = commands.iter().flat_map(|words| suite::encode(words)).collect();
        Self { bytes, replies: commands.len() as u32, transport: Transport::default() }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Keys {
    pub distribution: Distribution,
    pub count: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// Closed loop: each connection waits for replies before it sends more.
    AnswerDriven,
    /// Open loop: requests are scheduled at this rate, even if the server stalls.
    Rate { per_second: f64, arrival: Arrival },
}

#[derive(Clone, Debug)]
pub enum Work {
    Mix(Workload),
    /// GET, then SET on a miss ([`crate::workload::cache`]).
    Cache(Arc<Cache>),
    /// Each connection increments and reads a counter of its own, and checks the replies
    /// ([`crate::measure::verify`]).
    Counters {
        /// Key prefix.
        prefix: String,
        /// Share of reads in percent.
        reads: u8,
    },
    /// Connections read and write registers, and record what they do ([`crate::measure::history`]).
    Registers {
        /// Key prefix.
        prefix: String,
    },
}

/// The operations of a run, each with its weight.
#[derive(Clone, Debug)]
pub struct Workload {
    operations: Vec<Operation>,
    /// Cumulative weights of the operations.
    sums: Vec<u64>,
    /// Number of keys that all threads have inserted.
    inserted: Arc<AtomicU64>,
    /// The first unique number, derived from the clock so that runs do not overlap.
    unique_base: u64,
    subscription: Option<Subscription>,
    /// Empty unless results are reported for each operation.
    names: Vec<String>,
    wait: Option<Wait>,
    /// Takes the place of the operations. [`Work`] is released, and cannot have a variant for it.
    replay: Option<Arc<Replay>>,
}

/// The WAIT that ends each pipeline.
#[derive(Clone, Debug)]
pub(crate) struct Wait {
    pub replicas: u32,
    pub request: Vec<u8>,
}

/// One logical request: a command, or a sequence in which each command waits for the previous
/// reply.
#[derive(Clone, Debug)]
pub struct Operation {
    /// Share among all operations, relative to the sum of the weights.
    pub weight: u64,
    /// Alternative command lists, chosen equally often.
    pub variants: Vec<Vec<Template>>,
    pub next: Next,
}

/// When an operation continues with its next command. An error always ends it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Next {
    #[default]
    Always,
    /// Unless the reply was nil.
    Hit,
    /// If the reply was nil.
    Miss,
}

/// The commands of an operation that are still to come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rest {
    operation: usize,
    variant: usize,
    step: usize,
    numbers: Numbers,
}

impl Operation {
    pub fn of_one(template: Template, weight: u64) -> Self {
        Self { weight, variants: vec![vec![template]], next: Next::Always }
    }
}

impl Workload {
    /// Precondition: there is an operation, weights are positive, no operation is empty.
    pub fn new(operations: Vec<Operation>) -> Self {
        assert!(!operations.is_empty());
        assert!(operations.iter().all(|operation| {
            let variants = &operation.variants;
            operation.weight > 0 && !variants.is_empty() && variants.iter().all(|v| !v.is_empty())
        }));
        Self::of_any(operations)
    }

    pub(crate) fn of_replay(replay: Arc<Replay>) -> Self {
        Self { replay: Some(replay), ..Self::of_any(Vec::new()) }
    }

    fn of_any(operations: Vec<Operation>) -> Self {
        let mut sum = 0;
        let sums = operations.iter().map(|operation| {
            sum += operation.weight;
            sum
        });
        let sums = sums.collect();
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let unique_base = since.as_micros() as u64 % UNIQUE_BASE_MAX;
        Self {
            operations,
            sums,
            inserted: Arc::default(),
            unique_base,
            subscription: None,
            names: Vec::new(),
            wait: None,
            replay: None,
        }
    }

    pub fn of_one(template: Template) -> Self {
        Self::new(vec![Operation::of_one(template, 1)])
    }

    /// Adds subscribers, which listen during the run.
    pub fn heard_by(mut self, subscription: Option<Subscription>) -> Self {
        self.subscription = subscription;
        self
    }

    /// Names the operations, in order. If there are several, each is reported separately.
    pub fn named(mut self, mut names: Vec<String>) -> Self {
        assert_eq!(names.len(), self.operations.len());
        if names.len() > NAMES_MAX {
            names.truncate(NAMES_MAX);
            names.push("all others".to_owned());
        }
        if names.len() > 1 {
            self.names = names;
        }
        self
    }

    /// Ends each pipeline with WAIT.
    ///
    /// Precondition: there is one operation of one command, and redirections are not followed.
    pub fn waiting_for(mut self, replicas: Option<u32>) -> Self {
        self.wait = replicas.map(|replicas| {
            let words = ["WAIT".to_owned(), replicas.to_string(), WAIT_MS.to_owned()];
            Wait { replicas, request: suite::encode(&words) }
        });
        self
    }

    /// Prepares the workload for a sharded cluster, where the keys of a command must share a slot.
    /// Returns whether that took [`Self::group_keys`].
    pub fn confine_to_slots(&mut self) -> Result<bool, RoutingError> {
        let mut needs_groups = false;
        for template in self.templates() {
            needs_groups |= template.confine_to_slot()?;
        }
        if needs_groups {
            self.group_keys();
        }
        Ok(needs_groups)
    }

    /// Applies [`Template::group_keys`] to all commands, so that they agree on the keys' names.
    pub fn group_keys(&mut self) {
        self.templates().for_each(Template::group_keys);
    }

    /// Applies [`Template::vary`] to all commands. Returns the unknown placeholders.
    pub(crate) fn vary(&mut self, content: Content) -> BTreeSet<String> {
        let mut unknown = BTreeSet::new();
        self.templates().for_each(|template| template.vary(content, &mut unknown));
        unknown
    }

    pub(crate) fn has_padded_argument(&self) -> bool {
        self.operations.iter().flat_map(|it| &it.variants[0]).any(Template::has_padded_argument)
    }

    fn templates(&mut self) -> impl Iterator<Item = &mut Template> {
        self.operations.iter_mut().flat_map(|operation| &mut operation.variants).flatten()
    }

    /// The first command of each operation. `None` if there are too many to report separately.
    pub(crate) fn first_commands(&self) -> Option<Vec<&Template>> {
        let commands = self.operations.iter().map(|operation| &operation.variants[0][0]);
        (self.operations.len() <= NAMES_MAX).then(|| commands.collect())
    }

    pub fn subscription(&self) -> Option<&Subscription> {
        self.subscription.as_ref()
    }

    /// The picker of thread `part`. It shares the inserted keys with the other threads.
    pub fn picker(&self, keys: Keys, part: usize, parts: usize, seed: u64) -> Picker {
        Picker::new(keys.distribution, keys.count, part, parts, seed)
            .sharing(Arc::clone(&self.inserted), self.unique_base)
    }

    /// Appends `count` requests if the workload has only one kind of request, else returns false.
    #[inline]
    pub fn append_alike(&self, out: &mut Vec<u8>, count: usize, picker: &mut Picker) -> bool {
        if let [only] = &self.operations[..]
            && let [steps] = &only.variants[..]
            && let [template] = &steps[..]
        {
            template.append(out, count, picker);
            return true;
        }
        false
    }

    /// Appends the first command of an operation. Returns the commands that follow it, if any.
    #[inline]
    pub fn begin(&self, out: &mut Vec<u8>, picker: &mut Picker) -> Option<Rest> {
        self.begin_named(out, picker).1
    }

    /// Like [`Self::begin`], but also returns the operation's index in [`Load::operation_names`].
    #[inline]
    pub(crate) fn begin_named(&self, out: &mut Vec<u8>, picker: &mut Picker) -> (u8, Option<Rest>) {
        let operation = match &self.sums[..] {
            [_] => 0,
            sums => {
                let at = picker.below(sums[sums.len() - 1]);
                sums.partition_point(|sum| *sum <= at)
            }
        };
        let name = operation.min(NAMES_MAX) as u8;
        let variants = &self.operations[operation].variants;
        let variant = match variants.len() {
            1 => 0,
            count => picker.below(count as u64) as usize,
        };
        if let [only] = &variants[variant][..] {
            only.append(out, 1, picker);
            return (name, None);
        }
        let mut numbers = Numbers::default();
        variants[variant][0].append_step(out, &mut numbers, picker);
        (name, Some(Rest { operation, variant, step: 1, numbers }))
    }

    /// Whether an operation continues after a reply; `is_nil` says whether that reply was nil.
    pub fn goes_on(&self, rest: &Rest, is_nil: bool) -> bool {
        match self.operations[rest.operation].next {
            Next::Always => true,
            Next::Hit => !is_nil,
            Next::Miss => is_nil,
        }
    }

    /// Appends the next command of an operation. Returns the commands that follow it, if any.
    pub fn go_on(&self, mut rest: Rest, out: &mut Vec<u8>, picker: &mut Picker) -> Option<Rest> {
        let steps = &self.operations[rest.operation].variants[rest.variant];
        steps[rest.step].append_step(out, &mut rest.numbers, picker);
        rest.step += 1;
        (rest.step < steps.len()).then_some(rest)
    }
}

impl Load {
    /// The operations that are reported separately.
    pub fn operation_names(&self) -> &[String] {
        if let Some(summary) = self.replay().and_then(Replay::summary) {
            return &summary.commands;
        }
        match &self.work {
            Work::Mix(workload) => &workload.names,
            Work::Cache(_) | Work::Counters { .. } | Work::Registers { .. } => &[],
        }
    }

    pub(crate) fn wait(&self) -> Option<&Wait> {
        match &self.work {
            Work::Mix(workload) => workload.wait.as_ref(),
            Work::Cache(_) | Work::Counters { .. } | Work::Registers { .. } => None,
        }
    }

    pub(crate) fn cache(&self) -> Option<&Cache> {
        if let Work::Cache(cache) = &self.work { Some(cache) } else { None }
    }

    pub(crate) fn replay(&self) -> Option<&Replay> {
        if let Work::Mix(workload) = &self.work { workload.replay.as_deref() } else { None }
    }

    pub fn model(&self) -> Model {
        match self.pace {
            _ if self.replay().is_some_and(|replay| replay.speed.is_some()) => Model::Open,
            Pace::AnswerDriven => Model::Closed,
            Pace::Rate { .. } => Model::Open,
        }
    }

    /// Thread `part`'s share of `whole`.
    pub fn share(&self, whole: u64, part: usize) -> u64 {
        let (threads, part) = (self.threads as u64, part as u64);
        whole / threads + u64::from(part < whole % threads)
    }
}
