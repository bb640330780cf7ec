//! `mayfly-loadgen` without a subcommand: runs one test after another and reports each at its end.

mod files;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mayfly::tls::TlsError;

pub(crate) use self::files::write_file;
pub use self::files::{Log, check_files, write_files};
use crate::base::parse::OptionError;
use crate::base::terminal::print;
use crate::base::terminal::tell;
use crate::driver::environment::Environment;
use crate::driver::run::{self, Event, Marks, Measured, RunError};
use crate::driver::subscribers::{SubscribeError, Subscribers};
use crate::measure::history;
use crate::measure::outage::MarkKind;
use crate::measure::sweep::{Objective, Rates, Search, Searched, Trial};
use crate::measure::verify;
use crate::program::options::{BenchOptions, ShellEvent};
use crate::protocol::routing::{RoutingError, Topology};
use crate::protocol::server::{self, Login, Server, ServerError};
use crate::protocol::tls::Transport;
use crate::report::html::Head;
use crate::report::{Outcome, Run, csv, json, replay, text};
use crate::workload::cache::trace::TraceError;
use crate::workload::cache::{self, Cache};
use crate::workload::content::Content;
use crate::workload::keys::Distribution;
use crate::workload::load::{Connections, Greeting, Keys, Load, Pace, Redirects, Work, Workload};
use crate::workload::mix::{self, KeyOptions, MixError, Share, WorkloadFile};
use crate::workload::replay::Replay;
use crate::workload::suite::{self, Test, UnknownTest};
use crate::workload::template::Placeholders;

#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error(transparent)]
    Test(#[from] UnknownTest),
    #[error(transparent)]
    Mix(#[from] MixError),
    #[error(transparent)]
    Trace(#[from] TraceError),
    #[error("the trace ended during the warm-up; lower --warmup-requests or --warmup")]
    ShortTrace,
    #[error("--fill requires a fill command in the workload file; add fill = \"COMMAND\"")]
    NoFill,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error(transparent)]
    Routing(#[from] RoutingError),
    #[error(transparent)]
    Subscribe(#[from] SubscribeError),
    #[error(transparent)]
    Run(#[from] RunError),
    #[error("cannot read standard input: {0}")]
    Stdin(#[source] io::Error),
    #[error("cannot write {path}: {source}")]
    Write { path: String, source: io::Error },
    #[error("verification failed: the server lost or duplicated writes, or returned stale reads")]
    Faults,
    #[error("no request succeeded")]
    NoSuccess,
}

/// How much is printed during and after a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Full,
    Quiet,
    Csv,
}

pub(crate) fn run(options: &BenchOptions, replay: Option<&Arc<Replay>>) -> Result<(), BenchError> {
    if let Some(preset) = options.preset.filter(|_| options.print_workload) {
        print(preset.text.trim_end());
        return Ok(());
    }
    let addresses = options.addresses()?;
    let (options, file) = &completed(options, &addresses)?;
    check_files(options.files.paths().chain(&options.history))?;
    let keys = match options.random.is_some() || file.is_some() {
        true => Placeholders::Patched,
        false => Placeholders::Literal,
    };
    let content = options.data.or(file.as_ref().and_then(|file| file.data)).unwrap_or_default();
    let cache = open_cache(options, content)?;
    let mut tests = match (&cache, replay) {
        (_, Some(it)) => vec![(it.title.clone(), Work::Mix(Workload::of_replay(Arc::clone(it))))],
        (Some(cache), _) => vec![(cache.title.clone(), Work::Cache(Arc::clone(cache)))],
        _ => tests(options, file.as_ref(), keys, content)?,
    };
    let key_names = confine_to_slots(options, &mut tests)?;
    for (_, work) in &mut tests {
        if let Work::Mix(workload) = work {
            vary(workload, content);
        }
    }
    let servers = servers(options, &addresses)?;
    run::listen_for_interrupts()?;
    let environment = Environment::look(servers, options.io);
    let form = match (options.csv, options.quiet) {
        (true, _) => Form::Csv,
        (false, true) => Form::Quiet,
        (false, false) => Form::Full,
    };
    let log = Log::open(options.files.hlog.as_deref(), &environment)?;
    if form == Form::Csv {
        print(csv::HEADER);
    }
    for names in key_names.into_iter().filter(|_| options.fill) {
        if !fill(options, file.as_ref(), &addresses, names, content)? {
            return Ok(());
        }
    }
    if let Some(cache) = &cache
        && !warm_up(options, cache, &addresses)?
    {
        return Ok(());
    }
    let mut session =
        Session { options, addresses: &addresses, environment: &environment, form, log };
    let mut outcomes = session.measure_rounds(tests, options.loops)?;
    let log = session.log;
    if form == Form::Full {
        print(&text::environment(&environment));
    }
    log.finish()?;
    let lead = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let head = Head { title: "Load report", lead: &lead };
    if let Some(path) = &options.history {
        let finishes =
            outcomes.iter_mut().flat_map(|outcome| &mut outcome.measured.totals.finishes);
        let entries = finishes.flat_map(|finish| std::mem::take(&mut finish.history)).collect();
        write_file(path, |out| history::write(out, entries))?;
    }
    write_files(&options.files, &Run { environment: &environment, outcomes: &outcomes }, &head)?;
    verdict(&outcomes, cache.as_deref())
}

impl Cache {
    /// The workload that the options select, if any. Reads the first lines of a trace.
    pub fn open(options: &BenchOptions) -> Result<Option<Arc<Self>>, TraceError> {
        open_cache(options, Content::Same)
    }
}

fn open_cache(options: &BenchOptions, content: Content) -> Result<Option<Arc<Cache>>, TraceError> {
    Cache::open_with(&options.cache, options.random, options.data_bytes(), content, options.seed)
}

fn vary(workload: &mut Workload, content: Content) {
    for name in workload.vary(content) {
        tell(&format!(
            "WARNING: unknown placeholder {name} is sent literally; use __rand_int__, \
             __int_MIN_MAX__ with MIN at most MAX, or __data__ as a whole argument"
        ));
    }
}

/// How the keys of a test are named.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyNames {
    Plain,
    /// See [`crate::workload::template::Template::group_keys`].
    Grouped,
}

/// Prepares the tests for `--cluster`, if that is given. Returns the key names that they use.
fn confine_to_slots(
    options: &BenchOptions,
    tests: &mut [(String, Work)],
) -> Result<BTreeSet<KeyNames>, RoutingError> {
    let names = |(_, work): &mut (String, Work)| {
        let is_grouped = match work {
            Work::Mix(workload) if options.cluster => workload.confine_to_slots()?,
            _ => false,
        };
        Ok(if is_grouped { KeyNames::Grouped } else { KeyNames::Plain })
    };
    tests.iter_mut().map(names).collect()
}

/// The servers of `-h`, and with `--cluster` all other nodes that answer.
fn servers(options: &BenchOptions, addresses: &[SocketAddr]) -> Result<Vec<Server>, ServerError> {
    let named = addresses.iter().map(|address| server::ask(*address, &options.login()));
    let mut servers = named.collect::<Result<Vec<_>, _>>()?;
    if let Some(topology) = &options.topology {
        for node in topology.map().nodes().filter(|node| !addresses.contains(node)) {
            let Ok(server) = server::ask(node, &topology.login_at(node)) else { continue };
            // The map may name a server of `-h` by another address.
            if server.pid.is_none() || servers.iter().all(|known| known.pid != server.pid) {
                servers.push(server);
            }
        }
    }
    Ok(servers)
}

/// Decides the exit status.
fn verdict(outcomes: &[Outcome], cache: Option<&Cache>) -> Result<(), BenchError> {
    if let Some(cache) = cache {
        cache.check()?;
        let answered = |it: &Outcome| it.measured.totals.ok + it.measured.totals.errors.total();
        if cache.has_ended() && outcomes.iter().all(|outcome| answered(outcome) == 0) {
            return Err(BenchError::ShortTrace);
        }
    }
    if outcomes.iter().any(|outcome| outcome.verified.is_some_and(|found| found.has_faults())) {
        return Err(BenchError::Faults);
    }
    if outcomes.iter().all(|outcome| outcome.measured.totals.ok == 0) {
        return Err(BenchError::NoSuccess);
    }
    Ok(())
}

/// Validates the options, merges in the files that they name, and returns them with their workload.
fn completed(
    options: &BenchOptions,
    addresses: &[SocketAddr],
) -> Result<(BenchOptions, Option<WorkloadFile>), BenchError> {
    let mut options = options.clone();
    options.transport = Transport::load(&options.tls, &options.hosts, addresses)?;
    let file = workload_file(&options)?;
    if let Some(file) = &file {
        options.adopt(file);
    }
    options.check()?;
    if options.cluster {
        options.topology = Some(Topology::discover(addresses, &options.login())?);
    }
    Ok((options, file))
}

/// State that all tests of a command line share.
struct Session<'a> {
    options: &'a BenchOptions,
    addresses: &'a [SocketAddr],
    environment: &'a Environment,
    form: Form,
    log: Log,
}

impl Session<'_> {
    /// Measures all tests once, or until interrupted. Returns the last complete round, if any.
    fn measure_rounds(
        &mut self,
        mut tests: Vec<(String, Work)>,
        loops: bool,
    ) -> Result<Vec<Outcome>, BenchError> {
        let (mut seed, mut complete) = (self.options.seed, None);
        let interrupts = run::interrupts();
        loop {
            let mut outcomes = Vec::new();
            // Templates can be large, so a single round does not copy them.
            let round = if loops { tests.clone() } else { std::mem::take(&mut tests) };
            for (title, work) in round {
                let load = Load { seed, ..load(self.options, self.addresses, work) };
                self.measure_test(&title, load, &mut outcomes)?;
                if run::interrupts() > interrupts {
                    return Ok(complete.unwrap_or(outcomes));
                }
            }
            if !loops || outcomes.iter().all(|outcome| outcome.measured.totals.ok == 0) {
                return Ok(outcomes);
            }
            (seed, complete) = (fastrand::Rng::with_seed(seed).u64(..), Some(outcomes));
        }
    }

    /// Measures a test once, or at each of several rates.
    fn measure_test(
        &mut self,
        title: &str,
        load: Load,
        outcomes: &mut Vec<Outcome>,
    ) -> Result<(), BenchError> {
        if let Some(Rates(rates)) = &self.options.sweep {
            let from = outcomes.len();
            for rate in rates {
                outcomes.push(self.measure_rate(title, &load, *rate)?);
                if outcomes.last().is_some_and(|outcome| outcome.measured.was_interrupted) {
                    break;
                }
            }
            self.report_rates(&outcomes[from..]);
        } else if let Some(objective) = &self.options.slo {
            self.search(title, &load, objective, outcomes)?;
        } else {
            outcomes.push(self.measure(title, load)?);
        }
        Ok(())
    }

    /// Searches for the highest rate that meets the objective.
    fn search(
        &mut self,
        title: &str,
        load: &Load,
        objective: &Objective,
        outcomes: &mut Vec<Outcome>,
    ) -> Result<(), BenchError> {
        if self.form != Form::Csv {
            print(&text::rates_head());
        }
        let mut capacity = self.measure(title, load.clone())?;
        self.report_trial(&capacity);
        let mut is_complete = !capacity.measured.was_interrupted;
        let mut search = Search::new(capacity.measured.rate());
        let mut trials = Vec::new();
        while let Some(rate) = search.next().filter(|_| is_complete) {
            let mut outcome = self.measure_rate(title, load, rate)?;
            is_complete = !outcome.measured.was_interrupted;
            if is_complete {
                let is_kept = objective.is_kept(trial(&outcome));
                search.record(is_kept);
                outcome.searched = Some(Searched::Trial { is_kept });
            }
            self.report_trial(&outcome);
            trials.push(outcome);
        }
        let max_rate = search.best();
        let has_faults = |it: &&Outcome| it.verified.is_some_and(|found| found.has_faults());
        let faulty = trials.iter().chain([&capacity]).find(has_faults);
        let best = trials.iter().rfind(|trial| trial.measured.asked_rate == max_rate);
        report_doubts(faulty.or(best).or(trials.last()).unwrap_or(&capacity));
        let rate = max_rate.map_or("at no rate".into(), |it| format!("up to {it:.0} requests/s"));
        let doubt = if is_complete { "" } else { " so far: the search was interrupted" };
        let say = if self.form == Form::Csv { tell } else { print };
        say(&format!("{title}: {objective} is kept {rate}{doubt}"));
        let objective = objective.clone();
        capacity.searched = Some(Searched::Capacity { objective, max_rate, is_complete });
        outcomes.push(capacity);
        outcomes.extend(trials);
        Ok(())
    }

    fn report_trial(&self, outcome: &Outcome) {
        print(&if self.form == Form::Csv { csv::row(outcome) } else { text::rate(outcome) });
    }

    fn measure_rate(
        &mut self,
        title: &str,
        load: &Load,
        per_second: f64,
    ) -> Result<Outcome, BenchError> {
        let pace = Pace::Rate { per_second, arrival: self.options.arrival };
        self.measure(&format!("{title} at {per_second:.0}/s"), Load { pace, ..load.clone() })
    }

    /// Measures one load and prints the result, unless a search prints its own line for it.
    fn measure(&mut self, title: &str, load: Load) -> Result<Outcome, BenchError> {
        let load = Arc::new(load);
        let events = self.options.events.iter().cloned().map(shell_event).collect();
        let is_search = self.options.find_max_rate;
        let telling =
            if self.form == Form::Full && !is_search { Telling::Live } else { Telling::Silent };
        let login = self.options.login();
        let log = &mut self.log;
        let outcome = measure(title, load, events, self.environment, log, telling, &login)?;
        if is_search {
            return Ok(outcome);
        }
        match self.form {
            Form::Full => print(&text::Full(&outcome).to_string()),
            Form::Quiet => print(&text::quiet(&outcome)),
            Form::Csv => print(&csv::row(&outcome)),
        }
        // The CSV has only redis-benchmark's columns.
        if self.form == Form::Csv && outcome.load.cache().is_some() {
            tell(&text::quiet(&outcome));
        }
        if self.form != Form::Full {
            report_doubts(&outcome);
        }
        Ok(outcome)
    }

    fn report_rates(&self, outcomes: &[Outcome]) {
        if self.form != Form::Csv {
            print(&text::rates(outcomes));
        }
    }
}

/// Uses the number of requests actually scheduled as the target, since Poisson arrivals often fall
/// 1 % short of the nominal rate.
fn trial(outcome: &Outcome) -> Trial<'_> {
    let (measured, totals) = (&outcome.measured, &outcome.measured.totals);
    let left: u64 = totals.finishes.iter().map(|finish| finish.unsent + finish.unanswered).sum();
    let errors = totals.errors.total() + left;
    let seconds = outcome.load.duration.map_or(measured.seconds(), |time| time.as_secs_f64());
    let asked = (totals.ok + errors) as f64 / seconds;
    Trial { asked, achieved: measured.rate(), errors, response: &totals.latencies.response }
}

/// The workload selected by `--workload`, `--hit-rate` or `--preset`, if any.
fn workload_file(options: &BenchOptions) -> Result<Option<WorkloadFile>, BenchError> {
    if let Some(path) = &options.workload_file {
        return Ok(Some(WorkloadFile::read(path)?));
    }
    if let Some(share) = options.hit_rate {
        return Ok(Some(WorkloadFile::cache(share)?));
    }
    let Some(mut preset) = options.preset else { return Ok(None) };
    if let Some((command, without)) = preset.substitute() {
        let address = options.addresses()?[0];
        if !server::has_command(address, &options.login(), command)? {
            tell(&format!(
                "the server does not support {command}; using preset {} instead of {}",
                without.name, preset.name
            ));
            preset = without;
        }
    }
    Ok(Some(preset.file()?))
}

/// The title and the requests of each test.
fn tests(
    options: &BenchOptions,
    file: Option<&WorkloadFile>,
    keys: Placeholders,
    content: Content,
) -> Result<Vec<(String, Work)>, BenchError> {
    if options.verify {
        let title = match options.cluster {
            true => "INCR and GET of counters on all shards",
            false => "INCR and GET of a counter per connection",
        };
        return Ok(vec![(title.to_owned(), counters())]);
    }
    if options.history.is_some() {
        let work = Work::Registers { prefix: prefix() };
        return Ok(vec![("reads and writes of registers, for a history".to_owned(), work)]);
    }
    let values = values(options, content);
    if let Some(file) = file {
        return Ok(vec![(file.name.clone(), Work::Mix(file.workload(&values, keys)))]);
    }
    let mix = options.ratio.as_ref().map_or(&options.mix, |ratio| &ratio.0);
    if !mix.is_empty() {
        let key_options = key_options(options);
        let part = |share: &Share| format!("{}:{}", share.weight, key_options.name(share));
        let title = mix.iter().map(part).collect::<Vec<_>>().join(" ");
        return Ok(vec![(title, Work::Mix(key_options.workload(mix, &values, keys)))]);
    }
    let mut last = None;
    if options.stdin {
        let mut bytes = Vec::new();
        io::stdin().read_to_end(&mut bytes).map_err(BenchError::Stdin)?;
        last = Some(bytes);
    }
    // Build one variant of each test per value size.
    let variants = values
        .iter()
        .map(|value| match options.command.is_empty() {
            true => suite::select(options.tests.as_deref(), value, keys),
            false => Ok(vec![suite::custom(&options.command, value, last.clone(), keys)]),
        })
        .collect::<Result<Vec<Vec<Test>>, _>>()?;
    let work = |number: usize| {
        let templates = variants.iter().map(|tests| tests[number].template(keys));
        Work::Mix(mix::of_variants(templates, options.pipeline()).waiting_for(options.wait))
    };
    Ok(variants[0].iter().enumerate().map(|(n, test)| (test.title.clone(), work(n))).collect())
}

/// They apply only to `--ratio`, since the other mixes name their own keys.
fn key_options(options: &BenchOptions) -> KeyOptions<'_> {
    let given = KeyOptions { prefix: options.cache.key_prefix.as_deref(), ttl: options.cache.ttl };
    options.ratio.as_ref().map_or_else(KeyOptions::default, |_| given)
}

/// One value of each size.
fn values(options: &BenchOptions, content: Content) -> Vec<Vec<u8>> {
    options.data_bytes().all().into_iter().map(|len| content.prototype(len)).collect()
}

/// Writes every key once. False if the user interrupted it.
fn fill(
    options: &BenchOptions,
    file: Option<&WorkloadFile>,
    addresses: &[SocketAddr],
    names: KeyNames,
    content: Content,
) -> Result<bool, BenchError> {
    let values = values(options, content);
    let mut workload = match file {
        Some(file) => file.fill(&values).ok_or(BenchError::NoFill)?,
        None => key_options(options).fill(&values),
    };
    let is_grouped = options.cluster && workload.confine_to_slots()?;
    if names == KeyNames::Grouped && !is_grouped {
        workload.group_keys();
    }
    vary(&mut workload, content);
    let mut load = load(options, addresses, Work::Mix(workload));
    load.keys.distribution = Distribution::Sequential;
    load.requests = Some(load.keys.count);
    (load.duration, load.warmup, load.pace) = (None, Duration::ZERO, Pace::AnswerDriven);
    let filled = run::run(&Arc::new(load), Vec::new(), |_| ())?;
    let (ok, errors) = (filled.totals.ok, filled.totals.errors.total());
    tell(&format!("filled: {ok} keys in {:.2} s, {errors} errors", filled.seconds()));
    Ok(!filled.was_interrupted)
}

/// Sends the requests of `--warmup-requests` in a closed loop. False if the user interrupted it.
fn warm_up(
    options: &BenchOptions,
    cache: &Arc<Cache>,
    addresses: &[SocketAddr],
) -> Result<bool, BenchError> {
    if let Some(layout) = &cache.layout {
        tell(&format!("{}: {layout}", cache.title));
    }
    let Some(requests) = options.cache.warmup_requests.filter(|count| *count > 0) else {
        return Ok(true);
    };
    let mut load = load(options, addresses, Work::Cache(Arc::clone(cache)));
    load.requests = Some(requests);
    (load.duration, load.warmup, load.pace) = (None, Duration::ZERO, Pace::AnswerDriven);
    let warmed = run::run(&Arc::new(load), Vec::new(), |_| ())?;
    cache.check()?;
    if cache.has_ended() {
        return Err(BenchError::ShortTrace);
    }
    let (ok, errors) = (warmed.totals.ok, warmed.totals.errors.total());
    tell(&format!("warmed up: {ok} requests in {:.2} s, {errors} errors", warmed.seconds()));
    Ok(!warmed.was_interrupted)
}

/// The `--verify` workload, with counter keys unique to this run.
pub fn counters() -> Work {
    Work::Counters { prefix: prefix(), reads: 50 }
}

/// A prefix for keys that no other run uses.
fn prefix() -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("loadgen:{}:{}", std::process::id(), since.as_micros())
}

fn load(options: &BenchOptions, addresses: &[SocketAddr], work: Work) -> Load {
    let mut commands = options.login().commands();
    if options.resp3 {
        // Some servers require AUTH before HELLO. The order relative to SELECT does not matter.
        commands.push(vec!["HELLO".to_owned(), "3".to_owned()]);
    }
    let keeps_tls = options.transport.is_tls() && options.keep_alive == 1;
    if commands.is_empty() && (options.is_open_loop() || keeps_tls) {
        // Only a reply shows that the server has accepted the connection and its handshake.
        commands.push(vec!["PING".to_owned()]);
    }
    let greeting = Greeting { transport: options.transport.clone(), ..Greeting::of(&commands) };
    let pace = match options.rate {
        Some(per_second) => Pace::Rate { per_second, arrival: options.arrival },
        None => Pace::AnswerDriven,
    };
    let load = Load {
        servers: addresses.to_vec(),
        clients: options.clients(),
        threads: options.threads,
        io: options.io,
        pipeline: options.pipeline(),
        connections: match options.keep_alive {
            0 => Connections::Renewed,
            _ => Connections::Kept,
        },
        greeting,
        work,
        keys: Keys {
            distribution: options.key_distribution.unwrap_or(Distribution::Uniform),
            count: options.random.unwrap_or(match options.history {
                Some(_) => history::KEYS_DEFAULT,
                None if options.cache.pattern.is_some() => cache::KEYS_DEFAULT,
                None => 1,
            }),
        },
        pace,
        requests: options.requests(),
        duration: options.duration(),
        warmup: options.warmup,
        redirects: match options.follow || options.cluster {
            true => Redirects::Followed,
            false => Redirects::Counted,
        },
        topology: options.topology.clone(),
        payload: options.data_bytes().to_string(),
        bucket: options.bucket,
        seed: options.seed,
    };
    match load.replay().map(|replay| (replay.connections, replay.pipeline)) {
        Some((clients, pipeline)) => Load { clients, pipeline, requests: options.requests, ..load },
        None => load,
    }
}

/// Whether a line is printed for each second of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Telling {
    Live,
    Silent,
}

/// Runs a load and gathers its full result.
pub fn measure(
    title: &str,
    load: Arc<Load>,
    mut events: Vec<Event>,
    environment: &Environment,
    log: &mut Log,
    telling: Telling,
    login: &Login,
) -> Result<Outcome, BenchError> {
    let before = environment.server_time();
    let (sender, warm) = mpsc::channel();
    if !load.warmup.is_zero() {
        // Warm-up requests are not counted, so exclude their CPU time too.
        let cold = before.again();
        let act = Box::new(move |_: &Marks| drop(sender.send(cold.again())));
        events.insert(0, Event { at: Duration::ZERO, act });
    }
    log.begin_test(&load);
    let subscribers = match &load.work {
        Work::Mix(workload) => workload.subscription(),
        Work::Cache(_) | Work::Counters { .. } | Work::Registers { .. } => None,
    };
    let subscribers = subscribers
        .map(|found| Subscribers::start(found, &load.servers, &load.greeting, load.warmup))
        .transpose()?;
    let mut measured = run::run(&load, events, |interval| {
        if telling == Telling::Live {
            tell(&text::live(interval));
        }
        log.write(title, interval);
    })?;
    let cost = environment.cost(&measured, &warm.try_recv().unwrap_or(before));
    let mut warnings = environment.warnings(&load, &measured);
    warnings.extend(padding_advice(&load, &measured));
    let persistence = environment.servers().first().and_then(|server| server.persistence.clone());
    let deliveries = subscribers.map(Subscribers::finish);
    let verified = matches!(load.work, Work::Counters { .. }).then(|| {
        let finishes = &mut measured.totals.finishes;
        let counters = finishes.iter_mut().flat_map(|finish| std::mem::take(&mut finish.counters));
        match &load.topology {
            Some(topology) => verify::settle_routed(topology, counters.collect()),
            None => verify::settle(&load.servers, login, counters.collect()),
        }
    });
    let title = title.to_owned();
    Ok(Outcome {
        title,
        load,
        measured,
        cost,
        warnings,
        persistence,
        verified,
        deliveries,
        searched: None,
    })
}

fn padding_advice(load: &Load, measured: &Measured) -> Option<String> {
    let mut errors = measured.totals.finishes.iter().filter_map(|it| it.first_error.as_ref());
    let applies = errors.any(|text| text.contains("not an integer"))
        && matches!(&load.work, Work::Mix(workload) if workload.has_padded_argument());
    applies.then(|| "__rand_int__ has leading zeros; for a number, use e.g. __int_1_60__".into())
}

fn shell_event(event: ShellEvent) -> Event {
    let act = move |marks: &Marks| {
        marks.add(MarkKind::Fault, event.command.clone());
        match Command::new("sh").args(["-c", &event.command]).status() {
            Ok(status) if status.success() => {}
            Ok(status) => tell(&format!("mayfly-loadgen: event '{}': {status}", event.command)),
            Err(error) => tell(&format!("mayfly-loadgen: event '{}': {error}", event.command)),
        }
    };
    Event { at: event.at, act: Box::new(act) }
}

fn report_doubts(outcome: &Outcome) {
    if outcome.measured.totals.errors.total() > 0 {
        tell(&text::errors(outcome));
    }
    if let Some(error) = json::first_error(outcome) {
        tell(&format!("Error from server: {error}"));
    }
    replay::notes(outcome).iter().for_each(|note| tell(note));
    if let Some(deliveries) = &outcome.deliveries {
        tell(&text::deliveries(deliveries, outcome.measured.totals.ok));
    }
    if let Some(verified) = &outcome.verified {
        tell(&text::verified(verified));
    }
    for warning in &outcome.warnings {
        tell(&format!("WARNING: {warning}"));
    }
}
