//! Every public path of every release still resolves, also in modules that the documentation hides.
//! The test is that this file compiles. Add the paths of each new release.

#![allow(unused_imports)]

macro_rules! released {
    ($($($module:ident)::+ { $($item:ident)+ })+) => {
        $(released!(@ [$($module)::+] $($item)+);)+
    };
    (@ $module:tt $($item:ident)+) => { $(released!(# $module $item);)+ };
    (# [$($module:tt)+] $item:ident) => { const _: () = { use $($module)+::$item; }; };
}

released! {
    mayfly { VERSION }
    mayfly::attachment { ATTACHED_LEN_MIN Attachment AttachmentId }
    mayfly::client { Client ClientError Reply encode }
    mayfly::config { BindAddress CLUSTER_PORT_OFFSET Change ConfigError Conflict DIRECTIVES
        Directive Effect FileError HostPort HttpConfig HttpPort Kind LayoutStyle ListError
        NodeConfig OutputLimit OutputLimits PeersError PlacementRequest Presence RenameError Renames
        RewriteError SLOT_NAME_BYTES_MAX Section SettingError Settings Start StatusConfig
        SystemCheck Tunables ValueError command_line is_of_cluster is_secret module_parameters
        percentiles rewrite }
    mayfly::config::acl_file { FileError UserLines read_file }
    mayfly::config::cli { CliError Command LocalConfig Respawn command parse }
    mayfly::config::raw { bytes text }
    mayfly::engine { CommandStats Engine EngineStats Ran WARM_RUN count_error }
    mayfly::engine::acl { Acl AclError CATEGORIES DEFAULT_USER Denial Denied RuleError Seed Selector
        User UserLine category command_rules full_name is_name names_of_category parse_line }
    mayfly::engine::ahead { Ahead Prefetched }
    mayfly::engine::batch { ArchivedBatch Arguments Batch BatchError BatchResolver Called Caller
        Command Commands Sender }
    mayfly::engine::bytes { INLINE_MAX SmallBytes are_same }
    mayfly::engine::command { Argument Begin Categories CommandId CommandSpec Context Docs
        EngineHandler Find Flags Handler KeyAccess KeySpec Keys NodeCommand SessionCommand
        Superseded arguments_of brief categories command_count fingerprint help is_of_system
        key_accesses key_specs keys_of lookup resolve spec stat_count stat_name stat_slot superseded
        unknown_options }
    mayfly::engine::command::describe { Found all answer find named }
    mayfly::engine::command::migrate { DUMPED_WORDS }
    mayfly::engine::command::table { all brief command_count fingerprint lookup named resolve spec
        stat_count stat_name stat_slot }
    mayfly::engine::effects { Effects EffectsMark Recorded }
    mayfly::engine::error { CommandError }
    mayfly::engine::handover { Elements Handover Handovers Taken }
    mayfly::engine::histogram { Histogram }
    mayfly::engine::import { Import Phase Progress Reached Source UNIT Unit }
    mayfly::engine::keyspace { Changed DATABASES_DEFAULT DATABASES_MAX DATABASE_COUNT Deadline Entry
        Keyspace KeyspaceStats Part Place SessionId Victim Victims WARM_RUN WalkProgress WatchError
        Watching database_among }
    mayfly::engine::locks { Grant Holder Locks TooManyLocks is_owned }
    mayfly::engine::notifications { Event EventClasses UnknownClass publish_events tells_misses }
    mayfly::engine::number { float format_double integer parse_float parse_integer }
    mayfly::engine::prefetch { Ahead Prefetched }
    mayfly::engine::pubsub { Change Message Published PublishedMark Question Subscriber Subscribers
        Topic }
    mayfly::engine::random { Random }
    mayfly::engine::rdb { FOOTER_BYTES FieldDeadlines FileWriter Loaded RdbError around_string
        at_level dump dump_libraries for_valkey load load_in_place load_libraries }
    mayfly::engine::rdb::file { Feed FileError FileReader Item PART_BYTES Part WHOLE_BYTES_MAX }
    mayfly::engine::reply { Deferred Lent Protocol Reply first_reply_len }
    mayfly::engine::script { FLAG_NAMES Libraries Library LibraryError LibraryFunction Look
        RestorePolicy Running Runtime Script ScriptFlags ScriptOrigin Scripts Sha eval evalsha fcall
        flags_of load load_library payload_of restore says_it_only_reads }
    mayfly::engine::script_log { ScriptCall ScriptCalls ScriptDenial ScriptLog Witness }
    mayfly::engine::settings { Kind Policy Setting SettingError SettingId SettingValue Settings
        ValueError parse_bytes }
    mayfly::engine::slot { SLOT_COUNT key_slot }
    mayfly::engine::timing { ALONE_NANOS_MIN Histograms Notable RUN_MAX Thresholds Timing excerpt }
    mayfly::engine::tracking { Change Invalidation Outer Terms Tracking }
    mayfly::engine::types { COMPACT_LEN_MAX COMPACT_STRING_BYTES_MAX FixedState }
    mayfly::engine::types::bitmap { Field Operation Overflow count find get set }
    mayfly::engine::types::geo { Area Point ScoreRange Shape }
    mayfly::engine::types::hash { FIELD_DEADLINE_MAX_MS Hash HashEncoding Iter View }
    mayfly::engine::types::hyperloglog { Corrupted Union add empty estimate invalidate is_one }
    mayfly::engine::types::list { End List Range }
    mayfly::engine::types::packed { End Iter Packed entry_size }
    mayfly::engine::types::set { Iter Member Set SetEncoding }
    mayfly::engine::types::sorted_set { MemberBound Members SortedSet SortedSetEncoding }
    mayfly::engine::types::stream { Consumer Counts DELIVERIES_MAX Delivery ENTRY_BYTES_MAX Entry
        Group Limits Name Producers Sent Stream StreamId StreamLog }
    mayfly::engine::types::string { Digits StringValue }
    mayfly::engine::types::trail { Trail }
    mayfly::engine::value { Kind Value }
    mayfly::engine::waiting { Due Served TooManyWait UNBLOCKED UNTIL Unserved WaitEnd Waiter Waiting
        end_of_wait }
    mayfly::engine::witness { ScriptCall ScriptCalls ScriptDenial ScriptLog Witness }
    mayfly::glob { glob_match glob_match_nocase is_glob }
    mayfly::level { CHECKS Feature LEVELS Level Obstacle Party RECEIVED RETURNS next }
    mayfly::limits { ACL_FILE_BYTES_MAX APPEND_BYTES_MAX APPEND_ENTRIES_MAX APPEND_HEADER_BYTES_MAX
        APPLY_LAG_MAX ASKING_NODES_MAX ATTACHMENTS_KEPT_BYTES ATTACHMENT_KEPT_MS
        ATTACHMENT_PIECE_BYTES ATTACHMENT_QUEUE_BYTES BATCH_BYTES_MAX BATCH_WRITTEN_BYTES_MAX
        BUSY_MS_MAX CALLERS_MAX CALL_MS_MAX CALL_MS_USUAL CHECKS_KEPT CHECK_PAUSE_MS
        CLIENTS_MEMORY_MIN CLIENTS_MEMORY_SHARE CLIENT_INPUT_KEPT_BYTES CLIENT_OUTPUT_SOFT_BYTES
        COMMANDS_AHEAD_MAX COMMANDS_UNANSWERED_MAX COMPLAINTS_MAX COMPLAINT_MS CORE_STACK_BYTES
        DETOUR_QUEUE_BYTES_MAX ENTRY_HEADER_BYTES EVICTION_SLACK_BYTES EVICTION_SLACK_SHARE
        EVICT_AHEAD_BYTES EVICT_PER_ENTRY_MAX EXECUTOR_RING_DEPTH EXPIRE_PER_ENTRY_MAX
        FAREWELL_TIMEOUT FRAME_BYTES_MAX FRAME_HEADER_BYTES_MAX GREETINGS_MAX HANDED_OUT_BYTES_MIN
        HANDED_OVER_BYTES_MAX HANDED_OVER_MS HANDOVER_TIMEOUT HANDSHAKE_MS_MAX HELLO_BYTES_MAX
        IMPORT_UNIT_BYTES IMPORT_UNIT_COMMANDS IMPORT_WINDOW_BYTES IMPORT_WINDOW_COMMANDS
        INFLIGHT_BYTES_MAX INQUIRY_PAUSE_MS INVALIDATED_BYTES_MAX LEAVE_TIMEOUT LEAVING_MS
        LEVEL_TOLD_MS LEVEL_WAIT_MS LIBRARIES_MAX LIBRARY_BYTES_MAX LIBRARY_INSTRUCTIONS_MAX
        LIBRARY_MEMORY_ALLOTTED LINK_SILENCE_MS LOCKS_BYTES_MAX LOG_DROP_ENTRIES LOG_MEMORY_SHARE
        LOG_SHORT_BYTES LOG_TAIL_SHARE LOOK_AROUND_MICROS MEMBERS_MAX MEMORY_LOOK_MS
        MEMORY_RESERVE_BYTES_MAX MEMORY_RESERVE_SHARE MIGRATIONS_MAX MISSED_PEERS_MAX NET_CORES_MAX
        NODE_BYTES OLDER_DIALS_MS OUTPUT_MEMORY_SHARE PART_BYTES PART_ITEMS_MAX PART_VALUE_BYTES_MAX
        PASSED_ON_MAX PEER_QUEUE_BYTES_MAX POPULATE_BYTES_MAX POPULATE_KEYS_MAX PUBLISHED_BYTES_MAX
        PUBLISHED_SEND_BYTES PULSE_MS QUERY_MEMORY_SHARE READY_WAITERS_MAX REFUSED_DIAL_MS_MAX
        REPLICAS_MAX REPLICA_KEPT_BYTES REPLICA_PATIENCE_MS REPLICA_PING_MS REPLICA_WAITERS_MAX
        REPLICA_WINDOW_BYTES REPLIES_KEPT_BYTES REST_LOG_BYTES RING_BYTES RING_DEPTH
        SCRIPTS_COMPILED_MAX SCRIPTS_OF_EVAL_MAX SCRIPT_CACHE_BYTES_MAX SCRIPT_DENIALS_MAX
        SCRIPT_INSTRUCTIONS_ALLOTTED SCRIPT_INSTRUCTIONS_MAX SCRIPT_INSTRUCTIONS_MAX_AT_FIRST
        SCRIPT_INSTRUCTIONS_PER_STEP SCRIPT_LINES_BYTES_MAX SCRIPT_MEMORY_ALLOTTED SCRIPT_MEMORY_MAX
        SCRIPT_NESTING_MAX SCRIPT_TEXT_BYTES_MAX SEED_USERS_MS SHORTCUT_ALLOTMENT_MIN
        SHORTCUT_INSTRUCTIONS_MAX SHORTCUT_SOURCE_BYTES_MAX SHORTCUT_TEXT_BYTES_MAX
        SHORTCUT_VALUES_MAX SILENCE_LOOK_MS SILENT_TIMEOUTS SNAPSHOT_DISPLACED_BYTES
        SNAPSHOT_DISPLACED_SHARE SNAPSHOT_LINK_IDLE_MS SNAPSHOT_PAUSE_MS SNAPSHOT_PAUSE_MS_MAX
        SNAPSHOT_PIECE_BYTES SNAPSHOT_QUEUE_BYTES_MAX SNAPSHOT_STALL_MS SNAPSHOT_TIME_SHARE
        SNAPSHOT_WINDOW_BYTES SPARE_PASSES_MAX STOPPING_NO_LEADER_TIMEOUT SWEEP_MS TICK_MS
        TOTAL_STOP_GRACE_MS TRACKED_KEYS_DEFAULT TRANSACTION_BYTES_MAX TRIAL_BYTES TURNS_PER_PASS
        UNCOMMITTED_MEMORY_SHARE UNNAMED_PEERS_MAX WAITING_BYTES_MAX WATCHED_BYTES_MAX
        WATCHED_KEYS_MAX WISH_MS }
    mayfly::local { LocalError run }
    mayfly::logging { Level Role civil set_level set_role start }
    mayfly::net::frame { ArchivedFinding ArchivedHello ArchivedPulse ArchivedPurpose ArchivedRefusal
        ArchivedRefusalKind AttachmentMessage Encoded Finding FindingResolver Frame FrameError
        FrameReader Hello HelloResolver PREFIX_BYTES PROTOCOL_VERSION Pulse PulseResolver Purpose
        PurposeResolver Refusal RefusalKind RefusalKindResolver RefusalResolver SnapshotBody
        SnapshotMessage decode decode_with encode_attachment encode_finding encode_hello
        encode_message encode_pulse encode_refused encode_snapshot frame_bytes }
    mayfly::net::peer { Identity Lines LinkCounters LinkEvent Links PeerReport }
    mayfly::net::resolve { look_up resolve }
    mayfly::net::resp { Authentication Limits ParseState Parsed ProtocolError Words parse }
    mayfly::net::ring { BufferShape CloseReason Connection Doorbell Event Failure Interface Io
        Listener NoUring OwnedRing Ring RingError Shakers SharedSession probe }
    mayfly::net::socket { PEER_USER_TIMEOUT UNIX_ADDRESS address_of bear_with_peer listen_socket
        peer_socket peer_socket_of_small_packets send_at_once set_keepalive set_peer_options }
    mayfly::net::unix { listen }
    mayfly::node { NodeError run }
    mayfly::node::admin { ADDED_BY_JOIN_TEXT Admin Answers Awaited Refusal SLOT_ALIVE Started start
        }
    mayfly::node::apply { ApplyRole }
    mayfly::node::clock { Clock Machine nanoseconds unix_seconds }
    mayfly::node::contact { Credentials Unreachable ask connect contact }
    mayfly::node::core { Core }
    mayfly::node::discovery { Identity Search identity understand write_state }
    mayfly::node::driver { RaftRole }
    mayfly::node::export { Feeds FromReplica Request ToReplica refusal }
    mayfly::node::front { Mailboxes NetRole }
    mayfly::node::import { Importing Transfer Units adopt begin_loading note_read_only }
    mayfly::node::incoming { Arrived Incoming IncomingSnapshot }
    mayfly::node::join { Credentials JoinPlan JoinRequest ask_once connect start }
    mayfly::node::mailbox { AdminCommand Admission ClientClass ClientHandle Ended FailoverTarget
        HeldLocks Invalidations JoinError KillFilter KillReply Listed Mailbox MakingNews MakingOrder
        Pending Queued Replies ReportRequest Run Segment SnapshotProgress Source Step Survey ToApply
        ToNet ToRaft Undelivered Undone Wants }
    mayfly::node::member { LogBudget MemberState }
    mayfly::node::memory { Memory MemoryError MemoryLimit Pressure Reach Source }
    mayfly::node::migrate { Dumped Migration SendError Sent Stage Target dumped start }
    mayfly::node::observe { Observed }
    mayfly::node::observe::commandlog { CommandLog LogEntry LogKind }
    mayfly::node::observe::counts { BufferSizes Counted NetCounts add_histograms }
    mayfly::node::observe::durations { BOUNDS Distribution Durations }
    mayfly::node::observe::latency { COMMAND EVICTION_CYCLE EXPIRE_CYCLE Event FAST_COMMAND Latency
        RAFT_COMMIT SNAPSHOT_INSTALL Sample }
    mayfly::node::observe::monitor { Lines Monitoring SCRIPT write_line }
    mayfly::node::observe::pause { Pause Paused }
    mayfly::node::observe::rates { PerSecond Rates SAMPLE_MS Sums }
    mayfly::node::observe::sampling { EngineSample Sampling Slot }
    mayfly::node::observe::words { quote shown }
    mayfly::node::outgoing { Newest Outgoing OutgoingSnapshots Pin }
    mayfly::node::overview { Answer COLUMNS Dial Health Info Json Member Overview Role SECTIONS
        Survey Warning part }
    mayfly::node::peers { Identity Search identity understand write_state }
    mayfly::node::placement { CorePlan Layout NET_CORES_MAX PlacementError Roles plan }
    mayfly::node::preflight { Listeners PortRole PreflightError Prepared allow_clients epoll_instead
        prepare through_epoll }
    mayfly::node::ready { Obstacle READY_STREAM Readiness Ready disconnected_voter obstacle
        obstacle_of_node }
    mayfly::node::refusals { Refusals }
    mayfly::node::report { DatabaseReport EngineReport LostQuorum LostSlot RaftReport ScriptReport
        SnapshotReport }
    mayfly::node::search { Goal News Search }
    mayfly::node::session { Aside AsideWork Buffers Face Lookup NodeView Outcome REDIS_VERSION
        Redirecting ReplyMode ReportUse SWITCH_CHANNEL Served Session Subscriptions Tracking
        Transaction Wait check check_again class_of counted deny_login deny_script describe
        end_monitor finish_redirect finish_report finish_survey host_and_port info_text
        is_never_queued is_sentinel is_subscription may_write needs_order note_config
        refusal_of_cluster refusal_of_debug refusal_of_listener reset run run_id run_sentinel
        sentinel_users switch_message unknown_command }
    mayfly::node::session::proc { CpuSeconds Memory cpu_seconds cpu_seconds_at memory
        operating_system thread_cpu_seconds thread_stat }
    mayfly::node::settings { Live SharedSettings }
    mayfly::node::shared { ClientCounters Ending NodeState REMOVED Shared fill_randomly random_id }
    mayfly::node::snapshots::incoming { Arrived Incoming IncomingSnapshot }
    mayfly::node::snapshots::outgoing { Newest Outgoing OutgoingSnapshots Pin }
    mayfly::node::stopping { Permission Standing }
    mayfly::node::system_check { Finding findings }
    mayfly::node::users { AclLog DenialCounters FileError OwnUsers UserLines read_file }
    mayfly::numbers { Boot ClusterId Index MemberId Millis Round Seq Stream Term Ticket }
    mayfly::raft { Alone Answer CampaignError Committed Config Decision Doubt FreshNode GiveUpReason
        GivenUp Listened LogClock LogId MEMBERS_MAX MembershipError Now Objection OnTotalLoss Output
        PeerStatus ProgressState Raft ReadReady RecoverError RoleKind SnapshotState Status
        TransferError Watermark Witness decide decide_alone seen }
    mayfly::raft::message { Body Message }
    mayfly::raft::types { Applicant Boot ClusterId Configuration ENTRY_HEADER_BYTES Entry EntryBody
        Index Member MemberId Millis PAYLOAD_ALIGNMENT Payload Round Seq Stream Term Ticket }
    mayfly::random { Random }
    mayfly::shared_bytes { SHARED_LEN_MIN SharedBytes }
    mayfly::signals { Signals request_stop }
    mayfly::snapshot { CHUNK_BYTES Loaded ReadProgress Reader SnapshotError WriteProgress Writer
        read_consensus write write_consensus }
    mayfly::status { run }
    mayfly::tls { ClientAuth ClientOptions Dialler Gate Identity Keys Locks Options Port Refusal
        Session Stream TlsError UserField is_hello names }
    mayfly::tls::authority { Order write }
}
