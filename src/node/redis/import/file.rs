//! `--load`: the node that bootstraps a cluster fills it from an RDB file, or from the newest
//! backups in a folder. A shard takes only the keys of its slots.
//!
//! The file is imported through the log, so later members receive its data in the usual way. Until
//! all of it is applied, the node serves no client and admits no member, and if the file cannot be
//! read completely or does not fit into memory, the process exits. A partial load is therefore
//! never visible.
//!
//! The node and its files are chosen by [`cold_start::plan()`].

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

use super::POLL_INTERVAL;
use super::load::{Loader, Scope};
use super::placement::{Authority, Placement};
use super::propose::{Idle, Periodic, Proposer, tell};
use super::session::SessionError;
use super::state::Restorer;
use crate::backup::cold_start::{self, Choice, Obstacle, Source};
use crate::backup::folder::{self, omissions, path_of, scan, verified};
use crate::engine::base::pools::Pools;
use crate::engine::base::settings::DatabaseSetting;
use crate::engine::base::slot::{Layout, key_slot};
use crate::engine::export::rdb::backup::MANIFEST;
use crate::engine::export::rdb::file::{Feed, Item, PART_BYTES};
use crate::engine::export::stored::Carrier;
use crate::engine::keyspace::{ADOPTED_MAX, digest_of};
use crate::engine::state::history::Lineage;
use crate::engine::state::import::{Import, Reached};
use crate::level::{Feature, Level};
use crate::node::sharding::Local;
use crate::node::sharding::restore::{Contents, Share};
use crate::node::shared::Shared;
use crate::node::shared::lifecycle::Ending;
use crate::node::shared::mail::Proposal;
use crate::node::shared::status::importing::{Importing, Loading};
use crate::node::shared::status::state::NodeState;
use crate::numbers::ClusterId;
use crate::shard::SlotSet;
use crate::snapshot::SnapshotError;
use crate::sys;

/// Like [`begin_loading`], but also restores users and settings. In a shard, it fails unless the
/// file fits the shard's slots.
pub(crate) fn begin_restore(local: &Local, cluster: ClusterId, path: &str) {
    begin(&local.shared, path, Some((local.clone(), cluster)));
}

fn begin(shared: &Arc<Shared>, path: &str, local: Option<(Local, ClusterId)>) {
    shared.jobs.importing.lock().loading = Loading::InProgress;
    let (own, own_path) = (Arc::clone(shared), path.to_owned());
    let work = move || match run(&own, own_path.as_ref(), local.as_ref()) {
        Ok(()) => {}
        Err(why) => own.lifecycle.end(Ending::NotLoaded(format!("{own_path}: {why}"))),
    };
    if let Err(error) = sys::spawn("load", work) {
        shared.lifecycle.end(Ending::NotLoaded(format!("{path}: {error}")));
    }
}

/// What is to be loaded.
#[derive(Default)]
struct Plan {
    /// Each with the slots to take from it.
    files: Vec<(PathBuf, SlotSet)>,
    /// The number of keys in each slot, as far as the folder's other files have them.
    other_keys: Vec<(u16, u64)>,
    source: Source,
    lineage: Lineage,
    /// Nothing but their slots shows that the files belong together.
    must_be_disjoint: bool,
    /// `None` unless the cluster is to be a shard.
    share: Option<Share>,
}

impl Plan {
    fn make(
        shared: &Shared,
        path: &Path,
        local: Option<&(Local, ClusterId)>,
    ) -> Result<Self, String> {
        let choice = shared.jobs.backups.lock().choice.clone();
        if choice == Choice::Empty {
            return Ok(Self::default());
        }
        // Only the files are worth waiting for the other shards.
        let has_files = match path.is_dir() {
            true => folder::has_rdb_files(path),
            false => File::open(path).map(|_| true),
        };
        let share = match (has_files.map_err(|error| error.to_string())?, local) {
            (true, Some((local, cluster))) => Share::predict(local, *cluster)?,
            _ => None,
        };
        let slots = share.as_ref().map_or(SlotSet::all(), |it| it.slots.clone());
        let inventory = verified(scan(path, slots.clone()), |it| it.decisive_files(&choice));
        let (source, load) = match inventory.plan(&choice) {
            cold_start::Plan::Load(load) => (inventory.source, load),
            cold_start::Plan::Empty => {
                log::warn!("{} has no backup to restore", path.display());
                return Ok(Self::default());
            }
            cold_start::Plan::Wait(Obstacle::Nothing(_)) if inventory.files.is_empty() => {
                return Err(inventory.error.clone());
            }
            cold_start::Plan::Wait(why) => {
                return Err(format!("{why}. {}, or name a file with --load", why.remedy()));
            }
        };
        load.warnings().into_iter().for_each(|it| shared.jobs.backups.lock().warn(it));
        let lineage = load.lineage(shared.shards.bus.options.as_ref().map_or("", |it| &it.name));
        let files = load.files.into_iter().map(|(file, slots)| (path_of(&inventory, file), slots));
        Ok(Self {
            files: files.collect(),
            other_keys: folder::keys_by_slot(path, slots.complement()),
            source,
            lineage,
            must_be_disjoint: source == Source::Export && !folder::lists_its_files(path),
            share,
        })
    }
}

fn run(
    shared: &Arc<Shared>,
    path: &Path,
    local: Option<&(Local, ClusterId)>,
) -> Result<(), String> {
    let plan = Plan::make(shared, path, local)?;
    while shared.lifecycle.state() == NodeState::Joining {
        match attempt(shared, &plan, local.map(|(local, _)| local)) {
            Ok(()) => {
                log::info!("{} is loaded", path.display());
                shared.jobs.importing.needs_compression.store(false, Ordering::Relaxed);
                shared.jobs.importing.lock().loading = Loading::Done;
                break;
            }
            // The roles are not running yet, or a proposal was aborted.
            Err(SessionError::Over) => thread::sleep(POLL_INTERVAL),
            Err(SessionError::Lost(why) | SessionError::Failed(why)) => return Err(why),
        }
    }
    Ok(())
}

fn attempt(shared: &Arc<Shared>, plan: &Plan, local: Option<&Local>) -> Result<(), SessionError> {
    if !shared.apply.has_cluster_settings.load(Ordering::Acquire) {
        return Err(SessionError::Over);
    }
    // The number of databases is set by a second settings proposal, which must precede the keys.
    shared.jobs.importing.net.get().ok_or(SessionError::Over)?.send(Proposal::OfferSettings);
    if plan.files.is_empty() {
        return Ok(());
    }
    // The only member raises the level at once, and the file may need what that adds.
    let is_held = local.is_none_or(|it| it.settings.get("raft.upgrade") == "hold");
    if shared.level() < Level::HIGHEST && !is_held {
        return Err(SessionError::Over);
    }
    change(&shared.jobs.importing, &[b"FOLLOW", b"file", b"0", b"", b""], Import::is_active)?;
    let (mut proposer, _) = Proposer::begin(shared, None)?;
    let mut contents = read_files(&mut proposer, plan, local)?;
    proposer.settle(&mut Idle)?;
    // Eviction begins when the load ends, and would otherwise make room for the last plain values.
    proposer.wait_for_compression(&mut Idle)?;
    if let (Some(local), Some(share)) = (local, &plan.share) {
        contents.note_others(&plan.other_keys);
        contents.check(local, share, plan.source != Source::File).map_err(SessionError::Failed)?;
    } else if plan.source != Source::Folder
        && let Some(slots) = contents.partial_slots()
    {
        shared.jobs.backups.lock().warn(format!("--load has only {slots} of a sharded cluster"));
    }
    change(&shared.jobs.importing, &[b"STOP"], |import| !import.is_active())
}

fn read_files(
    proposer: &mut Proposer,
    Plan { files, source, must_be_disjoint, share, lineage, .. }: &Plan,
    local: Option<&Local>,
) -> Result<Contents, SessionError> {
    let shared = &Arc::clone(&proposer.shared);
    let has_schedule = *source == Source::Folder && files.iter().any(|it| !it.1.is_empty());
    let mut restorer =
        local.map(|local| Restorer::new(&shared.clients.users, &local.settings, has_schedule));
    let mut loader = Loader::replacing(proposer, &Scope::EVERYTHING);
    let adopts = shared.level().has(Feature::StoredPayloads);
    loader.carrier = Some(Carrier::new(if adopts { ADOPTED_MAX } else { 0 }));
    let (mut contents, mut libraries) = (Contents::default(), BTreeSet::new());
    let size = files.iter().map(|(path, _)| path.metadata().map_or(0, |it| it.len())).sum();
    let are_listed = *source == Source::Export && !must_be_disjoint;
    let mut placement = Placement::new(authority(share.as_ref().zip(local)), are_listed);
    let mut read_bytes = 0;
    for (position, (path, slots)) in files.iter().enumerate() {
        log::info!("loading {}", path.display());
        let slots = Some(slots.clone()).filter(|it| *it != SlotSet::all());
        let (is_first, name) = (position == 0, path.file_name().unwrap_or_default().display());
        let reader = BufReader::new(File::open(path).map_err(unreadable)?);
        let mut file = OpenFile { reader, read_bytes: &mut read_bytes, size, shared };
        let taken = if *must_be_disjoint { contents.used_slots() } else { SlotSet::default() };
        let scope = Scope { slots, has_functions: is_first, ..Scope::EVERYTHING };
        let mut origin = Origin::default();
        let read = loader.read(&mut file, &scope, |item, it| {
            origin.note(item);
            placement.note(item).map_err(SessionError::Failed)?;
            it.layout = placement.layout();
            check_item(item, it.layout, &taken)?;
            contents.note(item, it.layout);
            if matches!(item, Item::Library(code) if libraries.insert(digest_of(code)) && !is_first)
            {
                log::warn!("not restoring a function library of {name} that the first file lacks");
            }
            restorer.as_mut().map_or(Ok(()), |restorer| restorer.take(item, it))
        });
        read.and_then(|()| file.check_end()).map_err(|error| match error {
            SessionError::Lost(why) | SessionError::Failed(why) if *source != Source::File => {
                SessionError::Failed(format!("{name}: {why}"))
            }
            error => error,
        })?;
        origin.omission(path).into_iter().for_each(|why| shared.jobs.backups.lock().warn(why));
    }
    if !lineage.is_empty() {
        loader
            .proposer
            .change_setting(&["BACKUP", "LINEAGE", &lineage.encode()].map(str::as_bytes));
    }
    if let Some(spread) = placement.spread_databases() {
        log::info!("the keys were loaded with spread-databases '{spread}'");
        let arguments = ["SET", "plain-clients", "yes", "spread-databases", &spread];
        loader.proposer.change_setting(&arguments.map(str::as_bytes));
    }
    Ok(contents)
}

fn authority(shard: Option<(&Share, &Local)>) -> Authority {
    let Some((share, local)) = shard else { return Authority::FirstFile };
    let option = |it: DatabaseSetting| Some((it, local.settings.configured(it.name())?));
    let options =
        [DatabaseSetting::PlainClients, DatabaseSetting::Spread].into_iter().filter_map(option);
    share.layout.map_or(Authority::Options(options.collect()), Authority::Cluster)
}

/// `taken` are the slots in which the file must have no keys.
fn check_item(item: &Item, layout: Layout, taken: &SlotSet) -> Result<(), SessionError> {
    if let Item::Part(part) = item
        && !taken.is_empty()
        && layout.imported_whole_slot(part.database).is_none()
        && taken.contains(key_slot(&part.key))
    {
        let why = "another file has keys in the same hash slots, so the folder is not one export \
                   of a cluster; name a file, or move the others away";
        return Err(SessionError::Failed(why.to_owned()));
    }
    Ok(())
}

/// What a file's fields say about how it was written.
#[derive(Default)]
struct Origin {
    created: Option<u32>,
    is_backup: bool,
    is_aof: bool,
}

impl Origin {
    fn note(&mut self, item: &Item) {
        let Item::Aux { name, value } = item else { return };
        match &name[..] {
            MANIFEST => self.is_backup = true,
            b"ctime" => self.created = String::from_utf8_lossy(value).parse().ok(),
            b"aof-base" => self.is_aof = value == b"1",
            _ => {}
        }
    }

    /// Why the file may lack writes. A node has no `--partial`, so it loads the file and warns.
    fn omission(&self, path: &Path) -> Option<String> {
        if self.is_aof {
            let why = "--load is the base of an append-only file, and lacks the later commands";
            return Some(why.to_owned());
        }
        let modified = omissions::modified(path).filter(|_| !self.is_backup)?;
        omissions::newer_append_only_file(path, omissions::saved_at(self.created, modified))
    }
}

/// Proposes a change of the import state and waits until it is applied.
fn change(
    importing: &Importing,
    arguments: &[&[u8]],
    is_applied: fn(&Import) -> bool,
) -> Result<(), SessionError> {
    let mut known = importing.lock();
    let aborted = known.aborted;
    tell(importing.net.get().ok_or(SessionError::Over)?, arguments);
    while !is_applied(&known.import) {
        if known.aborted != aborted {
            return Err(SessionError::Over);
        }
        known = importing.wait(known, POLL_INTERVAL);
    }
    Ok(())
}

fn unreadable(error: io::Error) -> SessionError {
    SessionError::Failed(match error.kind() {
        ErrorKind::UnexpectedEof => "the file is truncated".to_owned(),
        _ => error.to_string(),
    })
}

struct OpenFile<'a> {
    reader: BufReader<File>,
    /// These two cover all files.
    read_bytes: &'a mut u64,
    size: u64,
    shared: &'a Shared,
}

impl OpenFile<'_> {
    /// Fails if commands follow the snapshot. Like Redis, it ignores padding.
    fn check_end(&mut self) -> Result<(), SessionError> {
        // A pipe has no size, and reading on could block.
        let rest = match self.size {
            0 => self.reader.buffer(),
            _ => self.reader.fill_buf().map_err(unreadable)?,
        };
        if !matches!(rest, [b'*' | b'#', ..]) {
            return Ok(());
        }
        let why = "it is an append-only file, whose commands would be left out; start Redis with \
                   it, and import from there or load the result of SAVE";
        Err(SessionError::Failed(why.to_owned()))
    }
}

impl Feed for OpenFile<'_> {
    type Error = SessionError;

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), SessionError> {
        *self.read_bytes += buffer.len() as u64;
        self.reader.read_exact(buffer).map_err(unreadable)
    }
}

impl Periodic for OpenFile<'_> {
    fn periodic(&mut self, _: &Reached) -> Result<(), SessionError> {
        Ok(())
    }

    /// Extrapolates from the part that has been applied.
    fn out_of_memory(&self, bytes: u64) -> SessionError {
        let applied = *self.read_bytes - (*self.read_bytes / 2).min(PART_BYTES as u64);
        let ratio =
            self.shared.apply.footprint.load(Ordering::Relaxed) as f64 / applied.max(1) as f64;
        let rest = (self.size.saturating_sub(applied) as f64 * ratio.max(1.0)) as u64;
        let (needed, limit) = (Pools::limit_for(bytes + rest), self.shared.ledger.pools().limit());
        SessionError::Failed(SnapshotError::TooLarge { needed, limit }.to_string())
    }
}
