//! Shared and released limits, with their reasons. A new one with one user belongs beside its code.

use std::time::Duration;

/// Maximum members in a configuration, chosen so that any configuration fits in any message.
pub const MEMBERS_MAX: usize = 64;

/// Maximum net roles per node. Each has its own proposal queue and mailboxes to all other roles.
pub(crate) const NET_CORES_MAX: usize = 64;

/// Maximum payload bytes per peer frame: one batch with a single 512 MiB value, plus headroom.
pub(crate) const FRAME_BYTES_MAX: usize = 640 << 20;

/// Maximum size of a frame header. A receiver closes a link that exceeds it.
pub(crate) const FRAME_HEADER_BYTES_MAX: usize = 16 << 20;

/// Maximum entries per append request. More would gain nothing, because the per-frame overhead is
/// negligible well below this.
pub(crate) const APPEND_ENTRIES_MAX: usize = 4096;

/// Maximum estimated header bytes for the entries of one append request. It is half of what a
/// receiver accepts, to allow for estimation error. Only configuration entries can reach it.
pub(crate) const APPEND_HEADER_BYTES_MAX: usize = FRAME_HEADER_BYTES_MAX / 2;

/// The per-entry overhead added to the payload size, for the entry's header in memory and in a
/// frame.
pub const ENTRY_HEADER_BYTES: usize = 96;

const _: () = assert!(APPEND_ENTRIES_MAX * ENTRY_HEADER_BYTES <= APPEND_HEADER_BYTES_MAX);

/// Hard limit on the size of the entries in one append request, regardless of the settings: what
/// fits in a frame.
pub(crate) const APPEND_BYTES_MAX: usize = FRAME_BYTES_MAX;

/// A net role closes a batch and starts the next one at this size.
pub(crate) const BATCH_BYTES_MAX: usize = 1 << 20;

/// A net role also closes a batch at this many bytes of writes, so that they stay in the CPU cache
/// while it serializes and checksums them.
pub(crate) const BATCH_WRITTEN_BYTES_MAX: usize = 64 << 10;

/// Output backpressure: a client's requests are not parsed while it has more than this many bytes
/// of unsent output. So a client that does not read cannot keep the node working for it.
pub(crate) const CLIENT_OUTPUT_SOFT_BYTES: usize = 1 << 20;

/// The effective minimum of `maxmemory-clients`, so that an administrator can still connect and
/// change the setting.
pub(crate) const CLIENTS_MEMORY_MIN: u64 = 128 << 10;

/// Maximum unanswered commands per client, regardless of reply size. This makes a long pipeline
/// take turns with other clients, as in Redis, which reads 16 KiB at a time.
pub(crate) const COMMANDS_UNANSWERED_MAX: u64 = 512;

/// The engine time after which a client's pipeline lets other clients run.
pub(crate) const CLIENT_SLICE_NANOS: u64 = 20_000_000;

/// Maximum unanswered commands per client whose replies could be of any size. Applies when the
/// client's recent replies were small.
pub(crate) const COMMANDS_AHEAD_MAX: u32 = 256;

/// Maximum concurrent MIGRATE commands per net role; further ones get an error. Each has its own
/// thread and holds all the values it sends.
pub(crate) const MIGRATIONS_MAX: usize = 16;

/// Maximum bytes of script commands buffered per pass for MONITOR clients, equal to the limit on
/// data in flight to them. Above this limit those clients are disconnected, since they would miss
/// commands.
pub(crate) const SCRIPT_LINES_BYTES_MAX: usize = PUBLISHED_BYTES_MAX;

/// Maximum distinct ACL denials recorded for scripts per pass: several times the default length of
/// ACL LOG.
pub(crate) const SCRIPT_DENIALS_MAX: usize = 1024;

/// The window of imported bytes and commands that are proposed but not yet applied. Reading from
/// the source pauses when it is full. The whole window may be applied in one pass, which delays
/// heartbeats, yet it sustains about 50,000 commands per second at a 20 ms round trip.
pub(crate) const IMPORT_WINDOW_BYTES: usize = 1 << 20;
pub(crate) const IMPORT_WINDOW_COMMANDS: usize = 1024;

/// An import unit, which is applied atomically, is closed at this many bytes or commands.
pub(crate) const IMPORT_UNIT_BYTES: usize = 64 << 10;
pub(crate) const IMPORT_UNIT_COMMANDS: u32 = 128;

/// Maximum bytes of Pub/Sub messages and invalidations in flight to one net role. Above this limit,
/// messages are dropped and that role's subscribers are disconnected, so that they do not silently
/// miss any. Clients that track keys are told to flush their whole cache.
pub(crate) const PUBLISHED_BYTES_MAX: usize = 64 << 20;

/// The apply role flushes such messages mid-run at this many bytes, so that the net role can write
/// them in parallel.
pub(crate) const PUBLISHED_SEND_BYTES: usize = 1 << 20;

/// The subscriber directory may take this share of the memory ceiling, as a divisor, up to a
/// maximum, because a snapshot copies it at once. The default applies while there is no ceiling.
/// Further subscriptions work, but only their own node counts them.
pub(crate) const DIRECTORY_SHARE: u64 = 32;
pub(crate) const DIRECTORY_BYTES_MAX: usize = 256 << 20;
pub(crate) const DIRECTORY_BYTES_DEFAULT: usize = 32 << 20;

/// Likewise, only their own node counts the subscribers of longer channels and patterns.
pub(crate) const DIRECTORY_NAME_BYTES_MAX: usize = 64 << 10;

/// The largest message between the net roles of two nodes. A larger invalidation becomes a flush of
/// the whole cache, and a larger filter reaches no other node.
pub(crate) const NODE_MESSAGE_BYTES_MAX: usize = 4 << 20;

/// Maximum bytes of CLIENT LIST that a net role sends to another node: about 100,000 clients. Above
/// this limit, the command fails.
pub(crate) const SURVEY_LINES_BYTES_MAX: usize = 32 << 20;

/// How long a command waits for the other nodes to examine their clients. It covers an election.
pub(crate) const SURVEY_TIMEOUT_MS: u64 = 2000;

/// How long a node sends its commands to another node's MONITOR, unless it is asked again.
pub(crate) const MONITOR_LEASE_MS: u64 = 5000;

/// The minimum time between two reports of all subscriptions of a net role.
pub(crate) const RESEND_INTERVAL_MS: u64 = 1000;

/// Maximum bytes of keys in unsent invalidations. Above this limit, all clients that track keys are
/// told to flush their whole cache instead.
pub(crate) const INVALIDATED_BYTES_MAX: usize = 8 << 20;

/// The default maximum number of tracked keys, the same as in Redis. Each takes about 100 bytes,
/// plus 16 for each additional client.
pub(crate) const TRACKED_KEYS_DEFAULT: usize = 1_000_000;

/// Messages to a peer are dropped while more than this many bytes are queued; Raft retransmits
/// them. It is twice the frame limit, so that the largest frame always fits.
pub(crate) const PEER_QUEUE_BYTES_MAX: usize = 2 * FRAME_BYTES_MAX;

/// The queue limit for a snapshot link: the sender's window, plus as much again for the headers of
/// small chunks. A sender that respects the window never finds the queue full.
pub(crate) const SNAPSHOT_QUEUE_BYTES_MAX: usize = 2 * SNAPSHOT_WINDOW_BYTES;

/// A snapshot link that has been idle for this long is closed.
pub(crate) const SNAPSHOT_LINK_IDLE_MS: u64 = 30_000;

// A link with a transfer in progress must never count as idle.
const _: () = assert!(2 * SNAPSHOT_STALL_MS < SNAPSHOT_LINK_IDLE_MS);

/// The timeout from dialing or accepting a peer connection to receiving its hello. One lost packet
/// during connection setup costs a second, and two cost three.
pub(crate) const HANDSHAKE_MS_MAX: u64 = 4000;

/// The timeout for connecting to an address that was learned from the cluster. DNS is used next, so
/// this is all that a wrong address costs.
pub(crate) const LEARNED_CONNECT_MS: u64 = 300;

/// The maximum backoff before redialing after a refusal. Each refusal doubles the delay. At this
/// rate, a permanent refusal costs next to nothing.
pub(crate) const REFUSED_DIAL_MS_MAX: u64 = 5000;

/// How long a link must be down before the older member dials too, instead of waiting for the newer
/// one. Long enough not to interfere with a restart.
pub(crate) const OLDER_DIALS_MS: u64 = 500;

/// The members of a running cluster dial a lost member's address within this time, unless they were
/// refused there. Older members dial after [`OLDER_DIALS_MS`], and newer ones sooner.
pub(crate) const REDIAL_MS_USUAL: u64 = 2 * OLDER_DIALS_MS;

/// Like [`REDIAL_MS_USUAL`], but also covers members that were refused, and older members that run
/// the first release, which dial after 3 seconds.
pub(crate) const REDIAL_MS_MAX: u64 = REFUSED_DIAL_MS_MAX + OLDER_DIALS_MS;

/// Maximum inbound peers that a node remembers while it is not in a cluster.
pub(crate) const INBOUND_PEERS_MAX: usize = 16;

/// The maximum interval between pings on a link. A few can be late before the link times out.
pub(crate) const PING_INTERVAL_MS: u64 = 200;

/// The timeout for a silent link that supports pings, unless two election timeouts are longer.
pub(crate) const LINK_SILENCE_MS: u64 = 1000;

const _: () = assert!(4 * PING_INTERVAL_MS < LINK_SILENCE_MS);

/// How long a member may send nothing but keepalives. This exceeds the time of any command on data
/// that fits in one machine. A core that is stuck in an infinite loop is replaced after this time.
pub(crate) const BUSY_MS_MAX: u64 = 60_000;

/// A frame of this size may block its link for longer than an election timeout. Only a single
/// request with many arguments or commands makes one.
pub(crate) const LONG_FRAME_BYTES_MIN: usize = 4 << 20;

/// The size of the pieces in which attachments are sent. Other frames have to wait for the pieces
/// already queued on the link.
pub(crate) const ATTACHMENT_PIECE_BYTES: usize = 256 << 10;

/// A command's attachments are pre-replicated if they total at least this many bytes. Smaller ones
/// are sent with the entry, which saves a round trip and delays other commands by only a
/// millisecond.
pub(crate) const PRE_REPLICATION_BYTES_MIN: usize = 2 << 20;

/// No further attachment piece is queued on a link that has more than this many bytes queued.
pub(crate) const ATTACHMENT_QUEUE_BYTES: usize = 1 << 20;

/// Maximum bytes of attachments retained before any entry references them. Above this limit the
/// oldest is dropped, and is sent again when an entry references it.
pub(crate) const ATTACHMENTS_KEPT_BYTES: usize = 2 * FRAME_BYTES_MAX;

/// How long unreferenced attachments are retained after their sender's last piece.
pub(crate) const ATTACHMENT_KEPT_MS: u64 = 5000;

/// How long after its last forwarded batch a node still expects the leader to refer to them.
pub(crate) const FORWARDED_KEPT_MS: u64 = 5000;

/// The size of the MTU check frame, which is larger than any packet.
pub(crate) const MTU_CHECK_BYTES: usize = 16 << 10;

/// Messages for a peer to relay are dropped while more than this many bytes are queued to it. An
/// empty queue accepts a message of any size.
pub(crate) const RELAY_QUEUE_BYTES_MAX: usize = INFLIGHT_BYTES_MAX;

/// Usage reports are dropped while this many bytes are queued to their peer, or while this many
/// bytes of them wait for another role. They only guide eviction, and later ones replace them.
pub(crate) const USAGE_QUEUE_BYTES_MAX: usize = 1 << 20;

/// How long a removed member's links stay open, so that it can receive its removal entry and learn
/// that it is committed. Any working quorum commits well within this time.
pub(crate) const LEAVING_MS: u64 = 3000;

/// Maximum exited former members whose addresses are still dialed. A new one evicts the oldest.
pub(crate) const MISSED_PEERS_MAX: usize = 16;

/// Maximum bytes of log lines that wait to be written, about 10,000 lines. Further lines are
/// dropped and counted.
pub(crate) const LOG_QUEUE_BYTES_MAX: usize = 1 << 20;

/// How long an exiting process waits for its last log lines to be written.
pub(crate) const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum interval between two identical warnings about a peer.
pub(crate) const WARNING_INTERVAL_MS: u64 = 60_000;

/// How many recent warnings are remembered for rate limiting. A new one evicts the oldest.
pub(crate) const RECENT_WARNINGS_MAX: usize = 32;

/// Maximum accepted peer connections that have not sent a hello. A new one evicts the oldest.
pub(crate) const PENDING_HELLOS_MAX: usize = 64;

/// Maximum bytes that a connection may send before its hello is complete.
pub(crate) const HELLO_BYTES_MAX: usize = 4096;

/// Maximum expired keys removed per entry. Later entries remove the rest.
pub(crate) const EXPIRE_PER_ENTRY_MAX: usize = 1000;

/// The raft role's tick interval. It is a fifth of the default heartbeat interval, so heartbeats
/// are at most 20% late.
pub(crate) const TICK_MS: u64 = 10;

/// The longest sleep of an idle core, which is the resolution of Redis's timers. Heartbeats,
/// elections, expiry and blocking timeouts end the sleep on time.
pub(crate) const IDLE_SLEEP_MS: u64 = 100;

/// Maximum turns that a core's roles take in one pass. Several turns let a request move from role
/// to role and become a reply without another system call, while the limit ensures that sockets are
/// still served promptly.
pub(crate) const TURNS_PER_PASS: usize = 8;

/// If the apply role lags by more than this many committed entries, a leader stops appending
/// batches.
pub(crate) const APPLY_LAG_MAX: u64 = 4096;

/// The most bytes of uncommitted entries that a read under a lease is checked against. With a
/// larger backlog, it gets a read index instead.
pub(crate) const LEASE_PENDING_BYTES_MAX: usize = 4 << 20;

/// Maximum snapshot bytes produced but not yet read by the slowest receiver. That is on the order
/// of ten milliseconds on a 10 Gbit/s link: enough to keep it busy, but little memory.
pub(crate) const SNAPSHOT_WINDOW_BYTES: usize = 4 << 20;

/// How many snapshot bytes the apply role writes at a time. This delays other work on its core by
/// 0.5 to 1 ms.
pub(crate) const SNAPSHOT_PIECE_BYTES: usize = 256 << 10;

const _: () = assert!(2 * SNAPSHOT_PIECE_BYTES <= SNAPSHOT_WINDOW_BYTES);

/// On a saturated core, the apply role spends `1 / SNAPSHOT_TIME_SHARE` of its time writing a
/// snapshot, and up to twice that if the core has idle time. A smaller share would slow clients
/// less but for longer, and would accumulate more copy-on-write data.
pub(crate) const SNAPSHOT_TIME_SHARE: u32 = 4;

/// The copy-on-write data that the startup check allows for. The replication pool sets the limit.
pub(crate) const SNAPSHOT_COW_BYTES: usize = 32 << 20;

/// Maximum Redis replicas per node, each with its own backlog. Further replicas are refused.
pub(crate) const REPLICAS_MAX: usize = 16;

/// Maximum bytes in flight between the apply role and a Redis replica's socket. Above this limit,
/// its snapshot pauses and its replication stream waits in the backlog, which
/// `client-output-buffer-limit` bounds.
pub(crate) const REPLICA_WINDOW_BYTES: usize = 4 << 20;

/// Bytes of a replica's stream that are kept after sending until they are acknowledged. This
/// exceeds the window plus both sides' socket buffers. A replica that has lost more needs a full
/// resync.
pub(crate) const REPLICA_KEPT_BYTES: u64 = 16 << 20;

/// A replica is dropped if it takes this long to read one window, or stays disconnected for this
/// long.
pub(crate) const REPLICA_TIMEOUT_MS: u64 = 60_000;

/// The interval between pings to a replica, well within its `repl-timeout`.
pub(crate) const REPLICA_PING_MS: u64 = 5_000;

/// The delay before retrying a snapshot that exceeded the copy-on-write limit. It doubles with each
/// consecutive failure.
pub(crate) const SNAPSHOT_PAUSE_MS: u64 = 100;

/// The maximum delay before retrying a snapshot.
pub(crate) const SNAPSHOT_PAUSE_MS_MAX: u64 = 5_000;

/// A snapshot transfer times out if the receiver reads nothing for this long.
pub(crate) const SNAPSHOT_STALL_MS: u64 = 10_000;

/// Each of these buffers is limited to the node's memory divided by its constant, if that is below
/// the default and the setting is not given. With one client at its limits, they add up to a
/// quarter of the memory.
pub(crate) const LOG_MEMORY_SHARE: u64 = 16;
pub(crate) const UNCOMMITTED_MEMORY_SHARE: u64 = 64;
pub(crate) const QUERY_MEMORY_SHARE: u64 = 8;
pub(crate) const OUTPUT_MEMORY_SHARE: u64 = 16;

/// The memory reserve: the node's memory divided by the share, up to the maximum. A node keeps it
/// free by shrinking a cache, or else by rejecting commands that may allocate. It is for writes
/// that were already accepted, and for writes from other nodes.
pub(crate) const MEMORY_RESERVE_SHARE: u64 = 8;
pub(crate) const MEMORY_RESERVE_BYTES_MAX: u64 = 1 << 30;

/// Bytes that a command may allocate even when the cluster is full, so that data can still be read
/// and deleted.
pub(crate) const HEADROOM_BYTES_MIN: usize = 4 << 20;

/// One script or transaction may use `1 / REQUEST_HEADROOM_SHARE` of the headroom for its changes.
/// The rest is for table growth, the Lua state, and the replies that a script receives.
pub(crate) const REQUEST_HEADROOM_SHARE: usize = 3;

/// How far one script or transaction may exceed `maxmemory`: `maxmemory` divided by the share, but
/// at least the minimum. In a cache that can evict, it may add as much as the whole bound instead.
pub(crate) const REQUEST_OVERSHOOT_SHARE: usize = 4;
pub(crate) const REQUEST_OVERSHOOT_BYTES_MIN: usize = 16 << 20;

/// Bytes that a command may add regardless of its arguments without checking its budget: enough for
/// a dense HyperLogLog, or for a full compact encoding that is converted to a table.
pub(crate) const COMMAND_GROWTH_BYTES: usize = 32 << 10;

/// How much the replies of a pass may grow between two checks of free memory.
pub(crate) const REPLY_UNCHECKED_BYTES: usize = 4 << 20;

/// Like [`REPLY_UNCHECKED_BYTES`], for the reply to one blocked stream reader, of which there may
/// be thousands.
pub(crate) const BLOCKED_REPLY_UNCHECKED_BYTES: usize = 4 << 10;

/// A reply of up to this size is sent even if memory has run out.
pub(crate) const SHORT_REPLY_BYTES: usize = 256;

/// A voter resends its memory report if it has not been applied within this time.
pub(crate) const MEMORY_REPORT_MS: u64 = 500;

/// How long RAFT.WAIT_READY on a new member waits for its memory report to be applied.
pub(crate) const MEMORY_REPORT_WAIT_MS: u64 = 1000;

/// The interval between measurements of the process's memory. Clients can write on the order of ten
/// megabytes in that time.
pub(crate) const MEMORY_CHECK_MS: u64 = 20;

/// The approximate memory use of an empty node, and of each of its rings.
pub(crate) const NODE_BYTES: u64 = 16 << 20;
pub const RING_BYTES: u64 = 17 << 20;

/// Compaction keeps `1 / LOG_TAIL_SHARE` of the log's size limit.
pub(crate) const LOG_TAIL_SHARE: usize = 4;

/// Once the log exceeds this size, entries that all members have are compacted.
pub(crate) const LOG_SHORT_BYTES: usize = 2 << 20;

/// Such entries are looked for whenever the log has grown by this much, as well as on each tick.
pub(crate) const LOG_CHECK_BYTES: usize = 512 << 10;

/// The longest that a core with a dedicated CPU spins before it sleeps.
pub(crate) const SPIN_MICROS: u64 = 50;

/// The log size that an idle node may keep even if its data set is smaller.
pub(crate) const IDLE_LOG_BYTES: usize = 1 << 20;

/// Maximum entries compacted per pass. This takes half a millisecond if each entry has its own
/// allocation.
pub(crate) const LOG_DROP_ENTRIES: u64 = 8192;

/// A net role keeps one empty input buffer of up to this size. Larger arguments get their own.
pub(crate) const CLIENT_INPUT_KEPT_BYTES: usize = 256 << 10;

/// How many completed passes a net role keeps in order to reuse their buffers.
pub(crate) const SPARE_PASSES_MAX: usize = 16;

/// The reply buffer capacity that a completed pass keeps: enough for a pass of small replies.
pub(crate) const REPLIES_KEPT_BYTES: usize = 256 << 10;

/// The submission queue size of a core's ring.
pub(crate) const RING_DEPTH: u32 = 4096;

/// The submission queue size of glommio's rings, which serve the background tasks.
pub(crate) const EXECUTOR_RING_DEPTH: usize = 128;

/// Maximum unacknowledged bytes per peer: enough for the bandwidth-delay product of a fast link.
pub(crate) const INFLIGHT_BYTES_MAX: usize = 64 << 20;

/// How long a node that is shutting down tries to transfer leadership. With the default election
/// timeout, this allows several attempts.
pub(crate) const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// After the transfer, how long the node may take to answer the commands it has accepted and to
/// commit the end of its sessions.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a node that is shutting down tries to get itself removed, if it is leaving the cluster.
pub(crate) const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a member's shutdown request stays valid. The member repeats it ten times a second.
pub(crate) const SHUTDOWN_REQUEST_TTL_MS: u64 = 1000;

/// The approximate size of the state that one consistency check compares: a few hundred keys, or
/// 0.1 ms of work.
pub(crate) const PART_BYTES: usize = 64 << 10;

/// For a value with more items than this, consistency checks compare only the item count and the
/// last change.
pub(crate) const PART_ITEMS_MAX: usize = 4096;

/// Maximum bytes of one key and its value that a consistency check compares.
pub(crate) const PART_VALUE_BYTES_MAX: usize = 64 << 10;

/// The interval between consistency checks while there are writes.
pub(crate) const CHECK_PAUSE_MS: u64 = 100;

/// How many consistency check results a node keeps for lagging members.
pub(crate) const CHECKS_KEPT: usize = 64;

/// How long raising the cluster's level is delayed after a node with an older version has left. A
/// machine may take this long to reboot.
pub(crate) const LEVEL_WAIT_MS: u64 = 60_000;

/// How long something must block raising the cluster's level before it is logged.
pub(crate) const LEVEL_LOG_DELAY_MS: u64 = 3000;

/// The interval between a survivor's rounds of liveness probes.
pub(crate) const PROBE_INTERVAL_MS: u64 = 500;

/// Maximum quarantined requests; a new one evicts the oldest. Each has caused a quorum loss, so
/// there are few.
pub(crate) const QUARANTINED_MAX: usize = 64;

/// Maximum in-flight admin commands that a node has forwarded to the leader.
pub(crate) const FORWARDED_ADMIN_MAX: usize = 16;

/// How long requests wait for a leader during shutdown, unless `no-leader-timeout` is shorter. This
/// lets clients get an error before the connection closes.
pub(crate) const STOPPING_NO_LEADER_TIMEOUT: Duration = Duration::from_secs(1);

const _: () = assert!(STOPPING_NO_LEADER_TIMEOUT.as_millis() < DRAIN_TIMEOUT.as_millis());

/// Maximum clients waiting for a node to become ready.
pub(crate) const READY_WAITERS_MAX: usize = 1024;

/// Maximum clients blocked in WAIT. Further clients get the current count immediately.
pub(crate) const REPLICA_WAITERS_MAX: usize = 1024;

/// Maximum links to members that are not in this node's log yet. A cluster replaces one member at a
/// time, so even a node that was away for a long time sees only a few.
pub(crate) const UNNAMED_PEERS_MAX: usize = 64;

/// Maximum node names whose join requests are remembered while there is no leader: the maximum
/// cluster size.
pub(crate) const JOIN_REQUESTS_MAX: usize = MEMBERS_MAX;

/// Maximum connections beyond `maxclients` that have yet to show that they come from a node or from
/// one of Mayfly's tools. A new one displaces the oldest, which gets the `maxclients` error.
pub(crate) const RESERVE_CANDIDATES_MAX: usize = 64;

/// How long they have for that. It covers a TLS handshake and AUTH between continents.
pub(crate) const RESERVE_CANDIDATE_MS: u64 = 1000;

/// Maximum connections of nodes and tools beyond `maxclients`. A new one displaces the one that has
/// been quiet for longest.
pub(crate) const RESERVED_CLIENTS_MAX: usize = 32;

/// Such a connection is closed after this long without a request.
pub(crate) const RESERVED_IDLE_MS: u64 = 10_000;

/// The interval between checks for clients that are idle or not reading.
pub(crate) const SWEEP_MS: u64 = 1000;

/// Maximum keys that one session may watch. Beyond this, WATCH returns an error.
pub(crate) const WATCHED_KEYS_MAX: usize = 4096;

/// Maximum accounted size of all watched keys in the cluster: about 100,000 keys of 30 bytes.
/// Beyond this, WATCH returns an error. They are stored in the snapshot's head, which is written in
/// one step.
pub(crate) const WATCHED_BYTES_MAX: usize = 16 << 20;

/// Maximum accounted size of all blocked clients' commands in the cluster: about 100,000 clients.
/// Beyond this, a command that would block returns an error. They are also stored in the snapshot's
/// head.
pub(crate) const WAITING_BYTES_MAX: usize = 32 << 20;

/// Maximum accounted size of the elements that were popped for blocked clients and may still have
/// to be put back. Beyond this, the oldest count as delivered. Snapshots store them after the head.
pub(crate) const HANDED_OVER_BYTES_MAX: usize = 32 << 20;

/// The log time after which such an element counts as delivered. This is much longer than a leader
/// takes to notice an unresponsive member.
pub(crate) const HANDED_OVER_MS: u64 = 60_000;

/// Maximum accounted size of all lock records: about 250,000 locks. Beyond this, LOCK returns an
/// error. They are written in one step when a snapshot starts.
pub(crate) const LOCKS_BYTES_MAX: usize = 64 << 20;

/// Maximum accounted size of all users' names and rules, including `requirepass`: about 200,000
/// users. A change that would exceed it returns an error.
pub(crate) const USERS_BYTES_MAX: usize = 64 << 20;

// A snapshot's head must fit in one frame. It also contains the string set by RAFT.WRITE.
const _: () = assert!(
    USERS_BYTES_MAX + WAITING_BYTES_MAX + WATCHED_BYTES_MAX + (512 << 20) < FRAME_BYTES_MAX
);

/// After this many election timeouts without a response, the leader skips a member's blocked
/// clients until it responds again. A live follower responds sooner.
pub(crate) const SILENT_TIMEOUTS: u64 = 2;

/// The interval at which the leader checks for unresponsive members.
pub(crate) const SILENCE_CHECK_MS: u64 = 500;

/// Maximum size of an ACL file. Such files are written by hand, and the whole file becomes one log
/// entry.
pub(crate) const ACL_FILE_BYTES_MAX: u64 = 4 << 20;

/// The interval between a node's attempts to seed the cluster with its configured users.
pub(crate) const SEED_USERS_MS: u64 = 500;

/// Maximum bytes of commands that a transaction may queue: what fits in a frame along with the
/// pass's earlier commands. A command beyond this is rejected, and EXEC then aborts the
/// transaction.
pub(crate) const TRANSACTION_BYTES_MAX: usize = FRAME_BYTES_MAX - (32 << 20);

// A batch is closed at its limit, so the commands before a transaction take less than that.
const _: () = assert!(TRANSACTION_BYTES_MAX + 2 * BATCH_BYTES_MAX < FRAME_BYTES_MAX);

/// Maximum keys, and bytes of keys and values, that one DEBUG POPULATE creates. It runs as one log
/// entry on all nodes and takes up to about a second.
pub(crate) const POPULATE_KEYS_MAX: usize = 1_000_000;
pub(crate) const POPULATE_BYTES_MAX: usize = 256 << 20;

/// How far used memory may exceed `maxmemory`, in addition to [`EVICTION_SLACK_SHARE`], while the
/// leader's eviction catches up. It lags the write that caused it by one commit round trip: a few
/// batches per net role on every node. Beyond the slack, every node evicts arbitrary keys.
pub(crate) const EVICTION_SLACK_BYTES: usize = 8 * BATCH_BYTES_MAX;

/// The proportional part of the eviction slack: `maxmemory` divided by this. A larger cache
/// receives more writes during a commit round trip.
pub(crate) const EVICTION_SLACK_SHARE: usize = 16;

/// Maximum keys evicted per entry. Applying that takes a few milliseconds.
pub(crate) const EVICT_PER_ENTRY_MAX: usize = 4096;

/// Each eviction goes below the bound by this share of it, up to the maximum, so that a trickle of
/// writes produces few eviction entries.
pub(crate) const EVICT_AHEAD_SHARE: usize = 256;
pub(crate) const EVICT_AHEAD_BYTES_MAX: usize = 256 << 10;

/// How much a batch may add to a cache above its hard bound before keys are evicted between its
/// commands. Smaller amounts are evicted at the end of the batch, which is cheaper.
pub(crate) const FORCED_EVICTION_BYTES: usize = 256 << 10;

/// How many steps a script may take in the reused Lua state. Beyond that, it is restarted in a
/// fresh state.
pub(crate) const SCRIPT_INSTRUCTIONS_ALLOTTED: u64 = 12_500_000;

/// How many Lua instructions count as one step of `script-max-instructions`. With this factor, the
/// default lets a loop run for longer than Redis takes to reply `BUSY`.
pub(crate) const SCRIPT_INSTRUCTIONS_PER_STEP: u32 = 10;

/// How many units of metered work count as one step, for a script and for loading a library. A unit
/// takes about as long as one instruction. Libraries have a far lower step limit.
pub(crate) const SCRIPT_WORK_PER_STEP: u64 = 10;
pub(crate) const LIBRARY_WORK_PER_STEP: u64 = 100;

/// The work limit for compiling a script: a few seconds. It is separate from the limit for running
/// the script, because nodes that have the script cached skip compilation.
pub(crate) const SCRIPT_COMPILE_WORK_MAX: u64 = 500_000_000;

/// The work limit of a command or transaction, in steps: up to about 20 seconds, well below
/// [`BUSY_MS_MAX`]. A higher `script-max-instructions` raises it.
pub(crate) const REQUEST_STEPS_MAX: u64 = 200_000_000;

/// Maximum comparisons per byte of a channel name that a PSUBSCRIBE or PUBSUB pattern may need
/// ([`crate::base::glob::passes`]). Subscriptions are node-local, so the replicated work limit does
/// not cover them.
pub(crate) const CHANNEL_PATTERN_PASSES_MAX: usize = 1024;

/// Maximum memory that a script may use, including garbage created since the last check.
pub(crate) const SCRIPT_MEMORY_MAX: usize = 256 << 20;

/// How much a script may allocate in the reused Lua state, including garbage, before it is
/// restarted in a fresh state. Also limits the command replies that are recorded for that restart.
pub(crate) const SCRIPT_MEMORY_ALLOTTED: usize = 16 << 20;

// A script that fits in the allotment must also fit in the limits, including the instruction cost
// of its memory and the size of a fresh state.
const _: () = assert!(SCRIPT_MEMORY_MAX >= 8 * SCRIPT_MEMORY_ALLOTTED);
const _: () = assert!(SCRIPT_MEMORY_ALLOTTED as u64 / 4 < SCRIPT_INSTRUCTIONS_ALLOTTED);

/// Maximum EVAL scripts cached for EVALSHA. A new one evicts the least recently used.
pub(crate) const SCRIPTS_OF_EVAL_MAX: usize = 500;

/// Maximum accounted size of all cached scripts, which are written at the start of a snapshot. EVAL
/// scripts are evicted to make room. Above the limit, SCRIPT LOAD returns an error and EVAL does
/// not cache its script.
pub(crate) const SCRIPT_CACHE_BYTES_MAX: usize = 32 << 20;

/// Maximum function libraries. FUNCTION RESTORE runs each library once, so this bounds its work.
pub(crate) const LIBRARIES_MAX: usize = 1024;

/// Maximum accounted size of all libraries. FUNCTION DUMP returns them in one reply, and a snapshot
/// stores them before any keys.
pub(crate) const LIBRARY_BYTES_MAX: usize = 32 << 20;

/// The instruction limit for loading a library, counted as for scripts. Loading only registers
/// functions; Redis aborts it after half a second.
pub(crate) const LIBRARY_INSTRUCTIONS_MAX: u64 = 1_000_000;

/// How much a library may allocate in the reused Lua state while it loads.
pub(crate) const LIBRARY_MEMORY_ALLOTTED: usize = 4 << 20;

// As for scripts: a library that fits into the allotment must fit into the limits.
const _: () = assert!(SCRIPT_MEMORY_MAX >= 8 * LIBRARY_MEMORY_ALLOTTED);
const _: () = assert!(LIBRARY_MEMORY_ALLOTTED as u64 / 16 < LIBRARY_INSTRUCTIONS_MAX / 2);

/// Maximum compiled scripts that a node caches.
pub(crate) const SCRIPTS_COMPILED_MAX: usize = 1024;

/// Limits of the bytecode evaluator for short scripts: source size, instructions per run, and the
/// string bytes and list elements that a run creates or receives. A script that exceeds any of them
/// runs in Lua.
pub(crate) const SHORTCUT_SOURCE_BYTES_MAX: usize = 4 << 10;
pub(crate) const SHORTCUT_INSTRUCTIONS_MAX: usize = 256;
pub(crate) const SHORTCUT_TEXT_BYTES_MAX: usize = 8 << 10;
pub(crate) const SHORTCUT_VALUES_MAX: usize = 256;

/// The functions of a longer library run in Lua. The evaluator needs a dump of their bytecode,
/// which can be a hundred times the size of the source: nested functions repeat variable names.
pub(crate) const SHORTCUT_LIBRARY_BYTES_MAX: usize = 16 << 10;

/// An upper bound on the instructions and bytes that Lua needs for a run within those limits. With
/// a lower allotment, the evaluator is not used.
pub(crate) const SHORTCUT_ALLOTMENT_MIN: u64 = 200_000;

/// Maximum size of a string that one call to a script library may produce. A table with shared
/// subtables could otherwise expand without bound.
pub(crate) const SCRIPT_TEXT_BYTES_MAX: usize = 64 << 20;

/// The stack size of a core's thread. A script may nest values [`SCRIPT_NESTING_MAX`] deep, and in
/// a debug build each level of a reply or of JSON takes up to several kilobytes. Unused stack uses
/// no memory.
pub(crate) const CORE_STACK_BYTES: usize = 32 << 20;

/// Maximum nesting depth that the script libraries encode and decode. Changing it needs a level.
pub(crate) const SCRIPT_NESTING_MAX: usize = 3000;

/// Maximum number of shards, including removed ones. Further shards cannot join.
pub(crate) const SHARDS_MAX: usize = 256;

/// Maximum length of a shard's name, and of a node's id in its record.
pub(crate) const SHARD_NAME_BYTES_MAX: usize = 64;

/// Maximum number of ranges in a shard's initial slots. A shard with more cannot enroll.
pub(crate) const SHARD_INITIAL_RANGES_MAX: usize = 1024;

/// Maximum number of nodes that a shard reports to the others.
pub(crate) const SHARD_NODES_MAX: usize = 64;

/// Maximum length of a node's address in a shard's record. The reason for a failed migration is
/// truncated to it.
pub(crate) const SHARD_TEXT_BYTES_MAX: usize = 300;

/// The highest epoch, incarnation number or record version. They stop growing there, and a shard
/// that has run out of epochs starts no migration.
pub const SHARD_EPOCH_MAX: u64 = 1 << 62;

/// Maximum number of unfinished migrations at a source. Further ones are refused.
pub(crate) const SHARD_QUEUE_MAX: usize = 64;

/// How many finished migrations a shard remembers. The oldest is dropped.
pub(crate) const SHARD_HISTORY_MAX: usize = 100;

/// How long a net role holds a command whose slot is changing owners, before it lets the engine
/// redirect it. That outlasts an election, and is below the usual timeouts of clients.
pub const SLOT_HOLD_MS_MAX: u64 = 2000;

/// The work of one step in deleting the keys of lost slots: visiting 32,000 keys or deleting 6,000,
/// which takes a few milliseconds. Later steps do the rest.
pub(crate) const SLOT_DELETION_WORK: u64 = 32 << 10;

/// The leader pauses after a step for as long as it took to commit and apply, up to this limit.
pub(crate) const SLOT_DELETION_PAUSE_MS_MAX: u64 = 200;

/// Maximum undelivered pops that wait to be sent to the new owner of their slot. Further ones are
/// dropped and logged. A migration leaves at most [`HANDED_OVER_BYTES_MAX`] of them.
pub(crate) const STRAYS_MAX: usize = 100_000;

/// A unit of a slot migration is closed at this size. Applying it takes about half a millisecond.
pub(crate) const MIGRATION_UNIT_BYTES: usize = 96 << 10;

/// The units that a source has in flight. They may be applied in one pass.
pub(crate) const MIGRATION_WINDOW_BYTES: usize = 2 << 20;

/// The apply role produces no more data for a migration while this much waits to be sent.
pub(crate) const MIGRATION_QUEUE_BYTES: usize = 1 << 20;

/// The changes that a source buffers for a target that lags, if it has the memory. Beyond this, the
/// migration is aborted.
pub(crate) const MIGRATION_BUFFER_BYTES_MAX: usize = 1 << 30;

/// Either side of a migration aborts if it hears nothing from the other for this long.
pub(crate) const MIGRATION_SILENCE_MS: u64 = 5_000;

/// How long a source waits for a target that is busy with other migrations. Then it aborts.
pub(crate) const MIGRATION_BUSY_MS: u64 = 300_000;

/// A migration is aborted if the target has not caught up this long after the last key was sent.
pub(crate) const MIGRATION_CATCH_UP_MS: u64 = 30_000;

/// A migration is aborted if its slots have been frozen for this long.
pub(crate) const MIGRATION_FROZEN_MS: u64 = 1_000;

/// Maximum size of a serialized request, view or shard state. Larger ones are refused. The limits
/// above keep every valid state below it.
pub(crate) const SHARD_MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Maximum size of the published messages that a node keeps for other shards, and of those of one
/// log entry. The oldest are dropped, and so is whatever an entry publishes beyond it.
pub const SHARD_BACKLOG_BYTES_MAX: usize = 32 << 20;

/// How long every node keeps those messages. It covers a failover of the sender.
pub const SHARD_BACKLOG_MS: u64 = 5000;

/// The messages of several entries are forwarded in one request up to this size.
pub(crate) const SHARD_FORWARD_BYTES: usize = 512 << 10;
