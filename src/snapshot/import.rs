//! The snapshot section for an import: the source that the cluster replicates from, and the offset
//! reached.

use rkyv::{Archive, Deserialize, Serialize};

use crate::engine::Engine;
use crate::engine::keyspace::Keyspace;
use crate::engine::state::import::{
    Fence, Import, Origin, Phase, Progress, Reached, Source, Upstream,
};

use super::format::SnapshotError;

#[derive(Archive, Serialize, Deserialize)]
pub(super) struct ImportRecord {
    source: Option<SourceRecord>,
    epoch: u64,
    session: u64,
    phase: String,
    replid: Vec<u8>,
    offset: u64,
    database: u8,
    units: u64,
    commands: u64,
    errors: u64,
    last_error: Vec<u8>,
    failure: Vec<u8>,
    is_linked: bool,
    link_changed_ms: u64,
}

#[derive(Archive, Serialize, Deserialize)]
struct SourceRecord {
    host: Vec<u8>,
    port: u16,
    user: Vec<u8>,
    password: Vec<u8>,
}

#[derive(Archive, Serialize, Deserialize)]
pub(super) struct UpstreamsSection {
    upstreams: Vec<UpstreamRecord>,
    is_complete: bool,
}

#[derive(Archive, Serialize, Deserialize)]
struct UpstreamRecord {
    origin: Origin,
    session: u64,
    units: u64,
    phase: String,
    replid: Vec<u8>,
    offset: u64,
    database: u8,
    is_linked: bool,
}

pub(super) fn upstreams(import: &Import) -> Option<Box<UpstreamsSection>> {
    let record = |Upstream { origin, session, units, reached, is_linked }| {
        let Reached { phase, replid, offset, database } = reached;
        let phase = phase.name().to_owned();
        UpstreamRecord { origin, session, units, phase, replid, offset, database, is_linked }
    };
    let upstreams: Vec<_> = import.upstreams().iter().cloned().map(record).collect();
    let is_complete = import.is_complete();
    (!upstreams.is_empty() || is_complete)
        .then(|| Box::new(UpstreamsSection { upstreams, is_complete }))
}

pub(super) fn restore_upstreams(
    engine: &mut Engine,
    section: &ArchivedUpstreamsSection,
) -> Result<(), SnapshotError> {
    let section = rkyv::deserialize::<UpstreamsSection, rkyv::rancor::Failure>(section)
        .map_err(|_| SnapshotError::Archive)?;
    let upstream = |record| {
        let UpstreamRecord { origin, session, units, phase, replid, offset, database, is_linked } =
            record;
        let reached = Reached { phase: Phase::find(phase.as_bytes())?, replid, offset, database };
        let is_valid = origin.is_valid() && engine.keyspace.has_database(database);
        is_valid.then_some(Upstream { origin, session, units, reached, is_linked })
    };
    let upstreams = section.upstreams.into_iter().map(upstream).collect::<Option<_>>();
    let upstreams = upstreams.ok_or(SnapshotError::Value)?;
    engine.set_import(engine.import().clone().with_upstreams(upstreams, section.is_complete));
    Ok(())
}

pub(super) fn restore_fence(
    engine: &mut Engine,
    section: &rkyv::Archived<Fence>,
) -> Result<(), SnapshotError> {
    let fence = rkyv::deserialize::<Fence, rkyv::rancor::Failure>(section).ok();
    let mut import = engine.import().clone();
    import.fence = fence.filter(Fence::is_valid).ok_or(SnapshotError::Value)?;
    engine.set_import(import);
    Ok(())
}

pub(super) fn write(import: &Import) -> ImportRecord {
    let source = import.source().cloned();
    let (Reached { phase, replid, offset, database }, progress) =
        (import.reached().clone(), import.progress().clone());
    ImportRecord {
        source: source.map(|Source { host, port, user, password }| SourceRecord {
            host,
            port,
            user,
            password,
        }),
        epoch: import.epoch(),
        session: import.session(),
        phase: phase.name().to_owned(),
        replid,
        offset,
        database,
        units: progress.units,
        commands: progress.commands,
        errors: progress.errors,
        last_error: progress.last_error,
        failure: progress.failure,
        is_linked: progress.is_linked,
        link_changed_ms: progress.link_changed_ms,
    }
}

pub(super) fn read(
    record: &ArchivedImportRecord,
    keyspace: &Keyspace,
) -> Result<Import, SnapshotError> {
    let record = rkyv::deserialize::<ImportRecord, rkyv::rancor::Failure>(record)
        .map_err(|_| SnapshotError::Archive)?;
    let phase = Phase::find(record.phase.as_bytes()).ok_or(SnapshotError::Value)?;
    if !keyspace.has_database(record.database) {
        return Err(SnapshotError::Value);
    }
    let source =
        |SourceRecord { host, port, user, password }| Source { host, port, user, password };
    Ok(Import::restore(
        record.source.map(source),
        (record.epoch, record.session),
        Reached { phase, replid: record.replid, offset: record.offset, database: record.database },
        Progress {
            units: record.units,
            commands: record.commands,
            errors: record.errors,
            last_error: record.last_error,
            failure: record.failure,
            is_linked: record.is_linked,
            link_changed_ms: record.link_changed_ms,
        },
    ))
}
