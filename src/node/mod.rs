//! A node: one thread per core, the roles placed on those cores, and the mailboxes between them.
//!
//! The folders form layers, which the [architecture](crate::manual::architecture) lists and
//! `tests/tidy` enforces.

pub(crate) mod cluster;
pub(crate) mod commands;
pub(crate) mod host;
pub mod memory;
pub mod overview;
pub(crate) mod redis;
pub(crate) mod report;
pub mod roles;
pub(crate) mod sharding;
pub(crate) mod shared;

pub(crate) use self::cluster::lifecycle::error::NodeError;
pub(crate) use self::host::panics::abort_on_panic;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::cluster::lifecycle::final_backup::Stop;
use self::cluster::lifecycle::peer_list::PeerListWatch;
use self::cluster::lifecycle::preflight::{Prepared, through_epoll};
use self::cluster::lifecycle::restart::{restart, restart_and_join};
use self::cluster::lifecycle::{load_watch, shutdown, systemd, tls_reload};
use self::host::placement::Layout;
use self::roles::cores::{Cores, Plan};
use self::roles::net::Mailboxes;
use self::shared::clients::sentinels;
use self::shared::contact::keepalive;
use self::shared::lifecycle::Ending;
use self::shared::settings::Live;
use crate::config::NodeConfig;
use crate::engine::base::pools::Pool;
use crate::net::ring::{Interface, Io};
use crate::node::host::signals::Signals;
use crate::sys::allocator::live_bytes;

/// Like [`run`], but also says how the node has stopped.
pub(crate) fn serve(prepared: Prepared, signals: &Signals) -> Result<Stop, NodeError> {
    let Prepared { config, layout, listeners, http, interface, findings, may_succeed } = prepared;
    log_startup(&config, &layout);
    let mut plan = Plan::new(&config, layout.clone(), interface, findings.clone(), may_succeed);
    let cores = match Cores::start(&plan) {
        // Preflight tries only one small ring, so the rings of all cores may still not fit.
        Err(NodeError::Ring(error)) if interface == Interface::Uring && config.io == Io::Auto => {
            log::info!("{}", through_epoll(&error));
            plan = Plan::new(&config, layout, Interface::Epoll, findings, may_succeed);
            Cores::start(&plan)?
        }
        cores => cores?,
    };
    let Plan { shared, settings, clock, .. } = plan;
    if shared.shards.bus.options.is_some() {
        host::tasks::use_task_queues(shared.identity.interface);
    }
    memory::limit_watch::begin(Arc::clone(&shared.ledger)).map_err(NodeError::Thread)?;
    let mut reserve = shared.ledger.charge(Pool::Reserve);
    reserve.set(live_bytes() as usize);
    memory::gauge::measure();
    let peer_list = PeerListWatch::new(&config, Arc::clone(&shared));
    tls_reload::begin(Arc::clone(&settings), peer_list).map_err(NodeError::Signals)?;
    load_watch::begin(&config, &shared).map_err(NodeError::Thread)?;
    let channels = cores.run(listeners)?;
    if let Err(error) = keepalive::begin(&shared, clock) {
        log::warn!(
            "cannot start the keepalive thread; long commands may trigger elections: {error}"
        );
    }
    sentinels::begin(&shared, &settings).map_err(NodeError::Thread)?;
    systemd::begin(&shared, &settings).map_err(NodeError::Thread)?;
    shared
        .observed
        .sampling
        .keys
        .attach(channels.reporting_doorbells(), Arc::clone(&shared.ledger));
    let source = report::http::Source {
        shared: Arc::clone(&shared),
        settings: Arc::clone(&settings),
        clock,
        doorbells: channels.reporting_doorbells(),
    };
    report::http::begin(http, &config.http, source).map_err(NodeError::Thread)?;

    signals.wait_for_stop().map_err(NodeError::Signals)?;
    signals.rearm();
    let Mailboxes { raft, nets, .. } = channels.mailboxes(None);
    let stop = shutdown::stop(&shared, Live::new(settings), raft, &nets, signals);
    // A stop request after the first one came from outside, and cancels a restart.
    match shared.lifecycle.take_ending(signals.stop_requested()) {
        None if shared.lifecycle.exit.left_behind.load(Ordering::Relaxed) => {
            Err(NodeError::LeftBehind)
        }
        None => Ok(stop),
        Some(Ending::NotAdmitted(reason)) => Err(NodeError::NotAdmitted(reason)),
        Some(Ending::NotLoaded(reason)) => Err(NodeError::NotLoaded(reason)),
        Some(Ending::Restart) => Err(NodeError::Restart(
            shared.lifecycle.rejoins_through.get().map_or_else(restart, |it| restart_and_join(it)),
        )),
    }
}

fn log_startup(config: &NodeConfig, layout: &Layout) {
    let NodeConfig { slot_name, client_address, peer_address, .. } = config;
    log::info!(
        "mayfly {} as {slot_name}, clients at {client_address}, peers at {peer_address}",
        crate::VERSION
    );
    log::info!("layout: {layout}");
    if let Some(reason) = layout.fold_reason(&host::cpu::topology(), &config.placement) {
        log::info!("all roles share one thread: {reason}");
    }
    for (level, remark) in config.settings.remarks() {
        log::log!(level, "{remark}");
    }
    for warning in [config.empty_acl_file(), config.exposure()].into_iter().flatten() {
        log::warn!("{warning}");
    }
}
