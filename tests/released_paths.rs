//! Public items that have moved can still be found at their released paths.

#[test]
fn released_paths_lead_to_the_same_items() {
    use std::any::TypeId;

    use mayfly::{config, engine, node, numbers, raft};
    let same = [
        (
            TypeId::of::<engine::ahead::Ahead<'static>>(),
            TypeId::of::<engine::prefetch::Prefetched<'static>>(),
        ),
        (TypeId::of::<engine::witness::Witness>(), TypeId::of::<engine::script_log::ScriptLog>()),
        (
            TypeId::of::<node::incoming::Incoming>(),
            TypeId::of::<node::snapshots::incoming::IncomingSnapshot>(),
        ),
        (
            TypeId::of::<node::outgoing::Outgoing>(),
            TypeId::of::<node::snapshots::outgoing::OutgoingSnapshots>(),
        ),
        (TypeId::of::<node::peers::Search>(), TypeId::of::<node::discovery::Search>()),
        (TypeId::of::<node::users::FileError>(), TypeId::of::<config::acl_file::FileError>()),
        (TypeId::of::<raft::types::MemberId>(), TypeId::of::<numbers::MemberId>()),
    ];
    for (released, now) in same {
        assert_eq!(released, now);
    }
    assert_eq!(node::placement::NET_CORES_MAX, mayfly::limits::NET_CORES_MAX);
    assert_eq!(engine::keyspace::DATABASE_COUNT, 16);
    assert_eq!(raft::MEMBERS_MAX, mayfly::limits::MEMBERS_MAX);
    assert_eq!(raft::types::ENTRY_HEADER_BYTES, mayfly::limits::ENTRY_HEADER_BYTES);
}
