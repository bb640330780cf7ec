//! The task for one other shard. It keeps both views in step, notes whether the shard is
//! reachable, and exchanges published messages with it.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::content::Repairer;
use super::fetch::Fetcher;
use super::link::{LinkError, ShardLink, Target};
use super::messages::Sender;
use super::{Local, hex, rivals, subscribers, survey};
use crate::client::Reply;
use crate::engine::handlers::shard::view_digest;
use crate::node::host::tasks::{self, Queue};
use crate::node::shared::shards::shard_backlog::Cursor;
use crate::numbers::ClusterId;
use crate::shard::{self, Request, Shard, View};

/// How often the views are compared while neither shard has news.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// How often an unreachable shard is probed. Its successor waits only briefly for a call.
const LOST_PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// The timeout for each request. It leaves time for an election at the other shard.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A shard is unreachable after this many failures in a row, which have lasted this long.
const FAILURES_MAX: u32 = 3;
const FAILURE_TIME_MAX: Duration = Duration::from_secs(2);

/// The coordinator's handle. Dropping it stops the task after its current exchange.
pub(super) struct Peer {
    local: Local,
    control: Rc<Control>,
}

struct Control {
    name: String,
    cluster: ClusterId,
    /// A change of this number asks for an immediate probe.
    news: Cell<u64>,
    is_stopped: Cell<bool>,
}

struct Worker {
    local: Local,
    control: Rc<Control>,
    link: ShardLink,
    messages: Sender,
    fetcher: Fetcher,
    /// The consecutive failures, and the time of the first.
    failures: Option<(u32, Instant)>,
    /// The digests before the last exchange, and its outcome. Views can differ for good, so the
    /// same pair is not exchanged again.
    compared: Option<(Comparison, Result<(), LinkError>)>,
}

/// This shard's digest, whether it has joined, and the other shard's digest.
type Comparison = (i64, bool, i64);

impl Peer {
    pub(crate) fn start(
        local: &Local,
        name: &str,
        cluster: ClusterId,
        cursor: Cursor,
        news: u64,
    ) -> Self {
        local.shared.shards.bus.backlog.note_sent(name, cursor);
        let (name, news, is_stopped) = (name.to_owned(), news.into(), false.into());
        let link = local.link(Target::Shard(name.clone())).with_timeout(TIMEOUT);
        let control = Rc::new(Control { name, cluster, news, is_stopped });
        let peer = Self { local: local.clone(), control: Rc::clone(&control) };
        tasks::spawn(Queue::Control, Rc::clone(&control).count_subscribers(local.clone()));
        tasks::spawn(Queue::Control, Rc::clone(&control).repair(local.clone()));
        let (messages, local) = (Sender::new(local, cluster, cursor), local.clone());
        let fetcher = Fetcher::new(&local, &control.name, cluster);
        let worker =
            Worker { local, control, link, messages, fetcher, failures: None, compared: None };
        tasks::spawn(Queue::Control, worker.run());
        peer
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.control.cluster
    }

    pub(crate) fn notify(&self, news: u64) {
        if self.control.news.replace(news) != news {
            self.local.shared.shards.bus.backlog.wake();
        }
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.control.is_stopped.set(true);
        self.local.shared.shards.bus.backlog.remove_destination(&self.control.name);
        self.local.shared.shards.bus.backlog.wake();
    }
}

impl Control {
    async fn repair(self: Rc<Self>, local: Local) {
        let mut repairer = Repairer::new(local, &self.name, self.cluster);
        while !self.is_stopped.get() {
            // Gossip reports a shard that fails.
            let _ = repairer.step().await;
            tasks::sleep(PROBE_INTERVAL).await;
        }
    }

    async fn count_subscribers(self: Rc<Self>, local: Local) {
        subscribers::follow(&local, &self.name, self.cluster, || self.is_stopped.get()).await;
    }
}

impl Worker {
    async fn run(mut self) {
        let (shared, control) = (Arc::clone(&self.local.shared), Rc::clone(&self.control));
        let (mut seen, mut probe_at) = (0, Instant::now());
        let (mut may_forward, mut fetch_at) = (false, Instant::now());
        // Publishers do not wait for a shard that refuses its view or its messages.
        let (mut refuses_view, mut refuses_messages) = (false, false);
        while !control.is_stopped.get() {
            let news = control.news.get();
            if std::mem::replace(&mut seen, news) != news || probe_at <= Instant::now() {
                let outcome = self.gossip().await;
                may_forward = outcome.is_ok();
                if let Some(address) = self.link.take_reused_address().filter(|_| outcome.is_err())
                {
                    // The next probe calls again.
                    let _ = survey::call(&self.local, &address, control.cluster).await;
                }
                if matches!(&outcome, Err(LinkError::Refused(error)) if error.starts_with("ERR"))
                    && let Ok(Some(other)) = self.link.state().await
                {
                    rivals::confront(&self.local, other.view()).await;
                }
                refuses_view = matches!(outcome, Err(LinkError::Refused(_)));
                let pause = self.note(&outcome).await;
                probe_at = Instant::now() + pause;
            }
            if may_forward && fetch_at <= Instant::now() {
                // Gossip reports a shard that fails.
                self.link.count_in(|bus| &bus.gossip);
                let _ = self.fetcher.step(&mut self.link).await;
                let pause = self.fetcher.pause.filter(|it| *it < PROBE_INTERVAL);
                fetch_at = pause.map_or(probe_at, |it| Instant::now() + it);
            }
            self.messages.drop_before(shared.shards.bus.backlog.start());
            if may_forward {
                let outcome = self.messages.send(&mut self.link).await;
                refuses_messages = matches!(outcome, Err(LinkError::Refused(_)));
                if outcome.is_err() {
                    (may_forward, probe_at) = (false, Instant::now() + RETRY_PAUSE);
                }
            }
            if control.is_stopped.get() {
                return;
            }
            shared.shards.bus.backlog.note_sent(&control.name, self.messages.cursor);
            let is_reachable = self.local.shard().is_ok_and(|it| it.is_reachable(&control.name));
            let is_skipped = !is_reachable || refuses_view || refuses_messages;
            shared.shards.bus.backlog.set_skipped(&control.name, is_skipped);
            let has_work = shared.shards.bus.backlog.until(|end| {
                control.is_stopped.get()
                    || control.news.get() != seen
                    || may_forward && end > self.messages.cursor
            });
            tasks::timeout_at(
                if may_forward { probe_at.min(fetch_at) } else { probe_at },
                has_work,
            )
            .await;
        }
    }

    /// Compares digests, which needs no log entry, and exchanges views if that may change one.
    async fn gossip(&mut self) -> Result<(), LinkError> {
        let Control { name, cluster, .. } = &*self.control;
        self.link.count_in(|bus| &bus.gossip);
        let reply = self.link.call(&[b"RAFT.SHARD", b"DIGEST", hex(*cluster).as_bytes()]).await?;
        let Reply::Integer(theirs) = reply else { return Err(self.link.fail_unexpected()) };
        let shard = self.local.shard()?;
        let ours = view_digest(shard.view());
        let pair = (ours, shard.view().has_joined, theirs);
        match &self.compared {
            _ if shard.needs_view_of(name) => {}
            _ if ours == theirs => return Ok(()),
            Some((compared, outcome)) if *compared == pair => return outcome.clone(),
            _ => {}
        }
        let outcome = exchange(&self.local, &mut self.link, shard.view().clone(), *cluster).await;
        let is_final = outcome.as_ref().err().is_none_or(|it| it.to_string().starts_with("ERR"));
        self.compared = is_final.then(|| (pair, outcome.clone()));
        outcome
    }

    /// Records the outcome of a probe. Returns the pause until the next one.
    async fn note(&mut self, outcome: &Result<(), LinkError>) -> Duration {
        let (local, name) = (&self.local, &self.control.name);
        if self.control.is_stopped.get() {
            return Duration::ZERO;
        }
        let (count, since) = self.failures.take().unwrap_or((0, Instant::now()));
        match outcome {
            Ok(()) => drop(local.shared.shards.bus.set_problem(name, None)),
            Err(LinkError::Refused(error)) => {
                let text = format!("cannot exchange the slot map with shard '{name}': {error}");
                local.report(name, log::Level::Warn, &text);
            }
            Err(LinkError::Failed(error)) => {
                local.shared.shards.bus.set_problem(name, Some(error));
                self.failures = Some((count.saturating_add(1), since));
                if count + 1 < FAILURES_MAX || since.elapsed() < FAILURE_TIME_MAX {
                    return RETRY_PAUSE;
                }
            }
        }
        let is_reachable = self.failures.is_none();
        if local.shard().is_ok_and(|shard| shard.is_reachable(name) != is_reachable)
            && local.own().apply(&Request::Reach { name: name.clone(), is_reachable }).await.is_ok()
        {
            match outcome {
                Err(error) if !is_reachable => log::warn!("shard '{name}' is unreachable: {error}"),
                _ => log::info!("shard '{name}' is reachable again"),
            }
        }
        if is_reachable { PROBE_INTERVAL } else { LOST_PROBE_INTERVAL }
    }
}

/// Lets the Raft cluster `to` learn this shard's view, and learns its view in return.
pub(super) async fn exchange(
    local: &Local,
    link: &mut ShardLink,
    view: View,
    to: ClusterId,
) -> Result<(), LinkError> {
    let view = link.apply(&Request::Learn { view, to: Some(to) }).await?;
    let before = local.shard()?;
    apply_if_new(&mut local.own(), &before, &Request::Learn { view, to: None }).await
}

/// Appends a request to the log of the shard at `link`, unless it would not change `state`.
pub(super) async fn apply_if_new(
    link: &mut ShardLink,
    state: &Shard,
    request: &Request,
) -> Result<(), LinkError> {
    let mut after = Some(state.clone());
    let expected = shard::apply(&mut after, request);
    match after.as_ref() == Some(state) {
        true => expected.map_err(|refusal| LinkError::Refused(refusal.to_string())),
        false => link.apply(request).await.map(drop),
    }
}
