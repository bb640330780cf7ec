//! Every limit of the node, its reason, and the relations between them.

use std::time::Duration;

/// Members of a configuration. The limit makes every configuration fit into any message.
pub const MEMBERS_MAX: usize = 64;

/// Net roles of a node. Each has a stream in the log, and mailboxes to all others.
pub const NET_CORES_MAX: usize = 64;

/// Payload bytes of one peer frame: one batch with a single value of 512 MiB, and room to spare.
pub const FRAME_BYTES_MAX: usize = 640 << 20;

/// Bytes of a frame's header. A receiver closes a link that exceeds them.
pub const FRAME_HEADER_BYTES_MAX: usize = 16 << 20;

/// Entries of one append request. More would gain nothing: long before, the cost of a frame is that
/// of its entries.
pub const APPEND_ENTRIES_MAX: usize = 4096;

/// Counted bytes of an append request's entries in its header. They are half of what a receiver
/// accepts, because the count is an estimate. This limit matters for configurations only.
pub const APPEND_HEADER_BYTES_MAX: usize = FRAME_HEADER_BYTES_MAX / 2;

/// Bytes counted for each entry besides its payload: its header in memory and in a frame.
pub const ENTRY_HEADER_BYTES: usize = 96;

const _: () = assert!(APPEND_ENTRIES_MAX * ENTRY_HEADER_BYTES <= APPEND_HEADER_BYTES_MAX);

/// Bytes of the entries in one append request, whatever the settings say: what fits into a frame.
pub const APPEND_BYTES_MAX: usize = FRAME_BYTES_MAX;

/// Bytes of a batch at which a net role closes it and begins the next.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

/// A net role also closes a batch at this many bytes of writes. They then stay in the cache of the
/// core while it archives them and takes their checksum.
pub const BATCH_WRITTEN_BYTES_MAX: usize = 64 << 10;

/// Queued output bytes above which a client's requests are not parsed until it has read. So a
/// client that does not read cannot make the node work for it.
pub const CLIENT_OUTPUT_SOFT_BYTES: usize = 1 << 20;

/// The least that `maxmemory-clients` leaves all clients together, so that an administrator can
/// still say another value.
pub const CLIENTS_MEMORY_MIN: u64 = 128 << 10;

/// The share of a node's memory, as a divisor, that the buffers of clients may take when memory is
/// short, if `maxmemory-clients` is not set.
pub const CLIENTS_MEMORY_SHARE: u64 = 8;

/// Commands of a client that may be unanswered, whatever their replies. So a long pipeline takes
/// its turns with other clients: Redis reads 16 KiB of one at a time.
pub const COMMANDS_UNANSWERED_MAX: u64 = 512;

/// Commands of a client that may be unanswered while their replies can be of any size, if the last
/// replies were small.
pub const COMMANDS_AHEAD_MAX: u32 = 256;

/// MIGRATE commands under way at once for the clients of one net role. Each has a thread, and holds
/// all values that it sends. One more is an error.
pub const MIGRATIONS_MAX: usize = 16;

/// Bytes of script commands that one pass keeps for clients that use MONITOR: as many as may be on
/// their way to them. Above that these clients are closed, since they would miss some.
pub const SCRIPT_LINES_BYTES_MAX: usize = PUBLISHED_BYTES_MAX;

/// Different denials that one pass records for scripts: several times as many as ACL LOG keeps by
/// default.
pub const SCRIPT_DENIALS_MAX: usize = 1024;

/// Bytes and commands of an import that are proposed and not applied yet. Above that, nothing more
/// is read from the source. All of it may be applied in one pass, while heartbeats wait; and it
/// suffices for some 50,000 commands per second with a round trip of 20 ms.
pub const IMPORT_WINDOW_BYTES: usize = 1 << 20;
pub const IMPORT_WINDOW_COMMANDS: usize = 1024;

/// Bytes and commands after which a unit of an import ends. Each unit runs as a whole.
pub const IMPORT_UNIT_BYTES: usize = 64 << 10;
pub const IMPORT_UNIT_COMMANDS: u32 = 128;

/// Bytes of messages for subscribers, and of invalidations, on their way to one net role. Above
/// that, messages are dropped and the subscribers of that role are closed, since they would miss
/// some unnoticed. Clients that track keys are told to drop their whole cache.
pub const PUBLISHED_BYTES_MAX: usize = 64 << 20;

/// Bytes of such messages that are sent before the end of a run, so that the net role writes them
/// while apply goes on.
pub const PUBLISHED_SEND_BYTES: usize = 1 << 20;

/// Bytes of keys in invalidations that are not sent yet. Above that, all clients that track keys
/// are told to drop their whole cache instead.
pub const INVALIDATED_BYTES_MAX: usize = 8 << 20;

/// Tracked keys for which clients are remembered, unless the settings have another limit. The same
/// as in Redis. Each takes some 100 bytes, and 16 more for each further client.
pub const TRACKED_KEYS_DEFAULT: usize = 1_000_000;

/// Queued bytes above which further messages to a peer are dropped. Consensus repeats lost
/// messages. Twice the limit of a frame, so that the largest frame fits.
pub const PEER_QUEUE_BYTES_MAX: usize = 2 * FRAME_BYTES_MAX;

/// The same for a peer's snapshot link: the sender's window, and as much again for the headers of
/// small chunks. A sender that keeps to the window never finds the queue full.
pub const SNAPSHOT_QUEUE_BYTES_MAX: usize = 2 * SNAPSHOT_WINDOW_BYTES;

/// A snapshot link that has carried nothing for this long is closed.
pub const SNAPSHOT_LINK_IDLE_MS: u64 = 30_000;

// A link with a transfer under way must never count as idle.
const _: () = assert!(2 * SNAPSHOT_STALL_MS < SNAPSHOT_LINK_IDLE_MS);

/// The longest time from dialling or accepting a connection between nodes to the hello of the other
/// side. One lost packet at the start costs a second, and two cost three.
pub const HANDSHAKE_MS_MAX: u64 = 4000;

/// The longest pause before a node dials again after a refusal. Refusals double the pause. At this
/// rate, a permanent refusal costs next to nothing.
pub const REFUSED_DIAL_MS_MAX: u64 = 5000;

/// How long a link may be down before the older member dials too, which otherwise waits for a call.
/// It is long enough not to interfere with a restart.
pub const OLDER_DIALS_MS: u64 = 500;

/// Within this time, the members of a living cluster dial the address of a lost member, unless they
/// were refused there. The older ones dial after [`OLDER_DIALS_MS`], the newer ones sooner.
pub const CALL_MS_USUAL: u64 = 2 * OLDER_DIALS_MS;

/// The same for members that were refused there, and for older members of the first release, which
/// dial after 3 seconds.
pub const CALL_MS_MAX: u64 = REFUSED_DIAL_MS_MAX + OLDER_DIALS_MS;

/// Callers that a node without a cluster remembers.
pub const CALLERS_MAX: usize = 16;

/// The longest time between two pulses over a link. A few may be late before the link is given up.
pub const PULSE_MS: u64 = 200;

/// How long a link with pulses may be silent, unless two elections take longer.
pub const LINK_SILENCE_MS: u64 = 1000;

const _: () = assert!(4 * PULSE_MS < LINK_SILENCE_MS);

/// How long a member that says nothing else may say that it is busy. Longer than any command takes
/// on what a machine holds; a core that turns in a circle by a fault is replaced after that.
pub const BUSY_MS_MAX: u64 = 60_000;

/// Bytes of one piece of an attachment on its way between nodes: other frames wait for as long as a
/// link takes for the queued pieces.
pub const ATTACHMENT_PIECE_BYTES: usize = 256 << 10;

/// Bytes of a command's attachments from which on they are handed out before it is proposed. Fewer
/// go with its entry, which saves a round trip and keeps others waiting for a millisecond.
pub const HANDED_OUT_BYTES_MIN: usize = 2 << 20;

/// Queued bytes of a link above which no further piece is added.
pub const ATTACHMENT_QUEUE_BYTES: usize = 1 << 20;

/// Bytes of attachments that a node keeps although no entry has named them yet. Above that it drops
/// the oldest, and gets it anew when an entry names it.
pub const ATTACHMENTS_KEPT_BYTES: usize = 2 * FRAME_BYTES_MAX;

/// How long a node keeps them after the last piece of their sender.
pub const ATTACHMENT_KEPT_MS: u64 = 5000;

/// Bytes of the frame that tests whether a path carries large packets: more than any packet has.
pub const TRIAL_BYTES: usize = 16 << 10;

/// Queued bytes above which messages to be relayed by a peer are dropped. An empty queue takes a
/// message of any size.
pub const DETOUR_QUEUE_BYTES_MAX: usize = INFLIGHT_BYTES_MAX;

/// How long the links of a removed member stay open. Within this time it must receive the entry
/// that removes it, and the news that this is committed. A quorum that takes longer is none.
pub const LEAVING_MS: u64 = 3000;

/// Former members whose processes have ended and whose addresses are still dialled. A new one
/// replaces the oldest.
pub const MISSED_PEERS_MAX: usize = 16;

/// The shortest time between two log lines with the same complaint about a peer.
pub const COMPLAINT_MS: u64 = 60_000;

/// Complaints that are remembered for that. A new one replaces the oldest.
pub const COMPLAINTS_MAX: usize = 32;

/// Accepted peer connections that wait for their hello. A new one replaces the oldest.
pub const GREETINGS_MAX: usize = 64;

/// Bytes that a connection may send before its hello is complete.
pub const HELLO_BYTES_MAX: usize = 4096;

/// Expired keys that one entry removes. The next entry removes the rest.
pub const EXPIRE_PER_ENTRY_MAX: usize = 1000;

/// Milliseconds between two ticks of the raft role: a fifth of the default heartbeat interval, so
/// that heartbeats are late by a fifth at most.
pub const TICK_MS: u64 = 10;

/// Turns that the roles of a core take within one pass. A request may need several turns to pass
/// from role to role and become a reply, without a second entry into the kernel; yet the sockets
/// must be served soon.
pub const TURNS_PER_PASS: usize = 8;

/// Committed entries by which apply may lag before the raft role accepts no more from the clients
/// of this node.
pub const APPLY_LAG_MAX: u64 = 4096;

/// Bytes of a snapshot that are made but not yet read by its slowest receiver: some ten
/// milliseconds of a 10 Gbit/s link. That keeps the link busy, and is little to hold.
pub const SNAPSHOT_WINDOW_BYTES: usize = 4 << 20;

/// Bytes of a snapshot that apply writes at once. That delays all else on its core by half a
/// millisecond to one.
pub const SNAPSHOT_PIECE_BYTES: usize = 256 << 10;

const _: () = assert!(2 * SNAPSHOT_PIECE_BYTES <= SNAPSHOT_WINDOW_BYTES);

/// The share of its time, as a divisor, for which apply writes a snapshot while its core is always
/// busy. While the core has idle time, it may be twice that share. A lower share would cost clients
/// less, but for longer, and more former values would have to be kept meanwhile.
pub const SNAPSHOT_TIME_SHARE: u32 = 4;

/// Bytes of former values that may be held for a snapshot that has yet to write them, in addition
/// to [`SNAPSHOT_DISPLACED_SHARE`] and to the largest of these values. Above that, the snapshot is
/// given up and begun anew later, and may then hold twice as much. Together with the window and
/// chunks in transfer, the node that makes the first snapshot needs at most 15 % of its data set
/// and 64 MiB in addition, and its largest value once more.
pub const SNAPSHOT_DISPLACED_BYTES: usize = 32 << 20;

/// The same as a share, as a divisor, of the estimated size of the snapshot.
pub const SNAPSHOT_DISPLACED_SHARE: usize = 8;

/// Replicas of Redis's kind that a node feeds, each from a backlog of its own. More are refused.
pub const REPLICAS_MAX: usize = 16;

/// Bytes for such a replica between apply and the kernel. Above that its snapshot pauses, and its
/// stream waits in the backlog, which `client-output-buffer-limit` bounds.
pub const REPLICA_WINDOW_BYTES: usize = 4 << 20;

/// Bytes of its stream that are kept between sending and acknowledgement: more than the window and
/// the buffers of two kernels. A replica that has lost more gets a new snapshot.
pub const REPLICA_KEPT_BYTES: u64 = 16 << 20;

/// A replica is given up if it does not read a window, or stays away, for this long.
pub const REPLICA_PATIENCE_MS: u64 = 60_000;

/// A replica hears from its node this often, well within its own `repl-timeout`.
pub const REPLICA_PING_MS: u64 = 5_000;

/// The pause after a snapshot that was given up because too much changed. It doubles with each one
/// in a row.
pub const SNAPSHOT_PAUSE_MS: u64 = 100;

/// The longest such pause.
pub const SNAPSHOT_PAUSE_MS_MAX: u64 = 5_000;

/// How long a member may read nothing of the snapshot that it is being sent, in milliseconds.
pub const SNAPSHOT_STALL_MS: u64 = 10_000;

/// Shares of a node's memory, as divisors, that limit its buffers, where that is below the default
/// and no value was set. In all they are a quarter of the memory, with one client at its limits.
pub const LOG_MEMORY_SHARE: u64 = 16;
pub const UNCOMMITTED_MEMORY_SHARE: u64 = 64;
pub const QUERY_MEMORY_SHARE: u64 = 8;
pub const OUTPUT_MEMORY_SHARE: u64 = 16;

/// The share of its memory, as a divisor, that a node keeps free by refusing commands that need
/// more, and the upper limit of that. It is for writes that are already accepted, and for those of
/// other nodes.
pub const MEMORY_RESERVE_SHARE: u64 = 8;
pub const MEMORY_RESERVE_BYTES_MAX: u64 = 1 << 30;

/// Bytes that a command may allocate however full the cluster is, so that it can still be read and
/// cleaned up.
pub const HEADROOM_BYTES_MIN: usize = 4 << 20;

/// The share of the headroom, as a divisor, for the changes of one script or transaction. The rest
/// is for tables that double, for the Lua state, and for the replies that a script gets.
pub const REQUEST_HEADROOM_SHARE: usize = 3;

/// How far one script or transaction may take the data beyond `maxmemory`: a share of it, as a
/// divisor, and at least this many bytes. A full cache must still accept ordinary ones.
pub const REQUEST_OVERSHOOT_SHARE: usize = 4;
pub const REQUEST_OVERSHOOT_BYTES_MIN: usize = 16 << 20;

/// Bytes that a command may add regardless of its arguments without checking its budget: enough for
/// a dense HyperLogLog, or for a full compact encoding that is converted to a table.
pub const COMMAND_GROWTH_BYTES: usize = 32 << 10;

/// Bytes by which the replies of a pass may grow between two measurements of free memory.
pub const REPLY_UNCHECKED_BYTES: usize = 4 << 20;

/// The same for the reply to one blocked reader of a stream, of which there may be thousands.
pub const BLOCKED_REPLY_UNCHECKED_BYTES: usize = 4 << 10;

/// A reply of up to this size is sent even if memory has run out.
pub const SHORT_REPLY_BYTES: usize = 256;

/// The share of its memory, as a divisor, that a node keeps free of replies.
pub const REPLY_RESERVE_SHARE: u64 = 16;

/// Milliseconds after which a voter repeats a memory report that was not applied.
pub const MEMORY_REPORT_MS: u64 = 500;

/// How long a new member delays RAFT.WAIT_READY for its memory report to be applied. The level of
/// the cluster may be held back for any time.
pub const MEMORY_REPORT_WAIT_MS: u64 = 1000;

/// Milliseconds between two measurements of the process's memory. Clients write some ten megabytes
/// in that time.
pub const MEMORY_LOOK_MS: u64 = 20;

/// Approximate memory of a node without data, and of each of its rings.
pub const NODE_BYTES: u64 = 16 << 20;
pub const RING_BYTES: u64 = 17 << 20;

/// The share of the log's budget, as a divisor, that compaction leaves.
pub const LOG_TAIL_SHARE: usize = 4;

/// Bytes of log above which the entries that all members have are dropped.
pub const LOG_SHORT_BYTES: usize = 2 << 20;

/// How long a core with a CPU of its own looks for more work before it sleeps: about the time that
/// it would take to wake it.
pub const LOOK_AROUND_MICROS: u64 = 50;

/// Bytes that the log of an idle node may have, even if there is less data.
pub const REST_LOG_BYTES: usize = 1 << 20;

/// Entries of the log that compaction drops in one pass. That takes half a millisecond if each has
/// an allocation of its own.
pub const LOG_DROP_ENTRIES: u64 = 8192;

/// Empty input buffers above this size are freed.
pub const CLIENT_INPUT_KEPT_BYTES: usize = 64 << 10;

/// Answered passes that a net role keeps to reuse their buffers.
pub const SPARE_PASSES_MAX: usize = 16;

/// Capacity for replies that an answered pass keeps: enough for a pass of small ones.
pub const REPLIES_KEPT_BYTES: usize = 256 << 10;

/// Submissions that the ring of a core takes before it must enter the kernel.
pub const RING_DEPTH: u32 = 4096;

/// The same for the rings of the executor, which only has timers and parking.
pub const EXECUTOR_RING_DEPTH: usize = 128;

/// Bytes sent to a peer ahead of its acknowledgement: enough for the bandwidth-delay product of a
/// fast link.
pub const INFLIGHT_BYTES_MAX: usize = 64 << 20;

/// How long a stopping node tries to hand leadership over. With the default election time-out, that
/// is enough for several attempts of one time-out each.
pub const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stopping node may then take to answer the commands that it has accepted, and to
/// commit the end of its sessions.
pub const FAREWELL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stopping node tries to be removed from the cluster, if it is to leave it.
pub const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long all living members must have wanted to end before a leader takes that for the end of
/// the cluster and lets them go. A process that replaces an ended one needs less time to ask for
/// admission.
pub const TOTAL_STOP_GRACE_MS: u64 = 2000;

/// How long a member's wish to end counts. The member repeats it ten times a second.
pub const WISH_MS: u64 = 1000;

/// Approximate size of the parts of the state that nodes compare: some hundred keys, or 0.1 ms.
pub const PART_BYTES: usize = 64 << 10;

/// Nodes do not compare the items of a value that has more, only their number and its last change.
pub const PART_ITEMS_MAX: usize = 4096;

/// Bytes of a key and its value that nodes compare.
pub const PART_VALUE_BYTES_MAX: usize = 64 << 10;

/// Pause between two comparisons while there are writes.
pub const CHECK_PAUSE_MS: u64 = 100;

/// Comparisons that a node remembers, for members that lag behind.
pub const CHECKS_KEPT: usize = 64;

/// How long the level of a cluster waits for a node that has left with an older program. A machine
/// may take as long to restart.
pub const LEVEL_WAIT_MS: u64 = 60_000;

/// How long an obstacle must hold the level of a cluster back before it is logged.
pub const LEVEL_TOLD_MS: u64 = 3000;

/// Pause of a survivor between two rounds of questions whether the others are dead.
pub const INQUIRY_PAUSE_MS: u64 = 500;

/// Requests in quarantine. Each has cost the cluster its majority, so there are few; one more
/// displaces the oldest.
pub const QUARANTINED_MAX: usize = 64;

/// Administrators' commands under way that a node has passed on to the leader.
pub const PASSED_ON_MAX: usize = 16;

/// How long requests wait for a leader once the node stops, unless `no-leader-timeout` is shorter,
/// so that their clients get an error before the connection ends.
pub const STOPPING_NO_LEADER_TIMEOUT: Duration = Duration::from_secs(1);

const _: () = assert!(STOPPING_NO_LEADER_TIMEOUT.as_millis() < FAREWELL_TIMEOUT.as_millis());

/// Clients that may wait at the same time for a node to become ready.
pub const READY_WAITERS_MAX: usize = 1024;

/// Clients that may use WAIT at the same time. One more gets the present count at once.
pub const REPLICA_WAITERS_MAX: usize = 1024;

/// Links to members that this node's log does not name yet. A cluster replaces one member at a
/// time, so even a node that was away for long meets only a few.
pub const UNNAMED_PEERS_MAX: usize = 64;

/// Slots of which requests for admission are remembered while there is no leader: as many as a
/// cluster has members.
pub const ASKING_NODES_MAX: usize = MEMBERS_MAX;

/// Milliseconds between two checks for clients that are idle or do not read.
pub const SWEEP_MS: u64 = 1000;

/// Keys that one session may watch. One more is an error of WATCH.
pub const WATCHED_KEYS_MAX: usize = 4096;

/// Counted bytes of all watched keys of all sessions in the cluster: about 100,000 keys of 30
/// bytes. More is an error of WATCH. They are in the head of a snapshot, which is written at once.
pub const WATCHED_BYTES_MAX: usize = 16 << 20;

/// Counted bytes of the commands of all waiting clients in the cluster: some 100,000 clients. Above
/// that, a command that would have to wait is an error. They too are in the head of a snapshot.
pub const WAITING_BYTES_MAX: usize = 32 << 20;

/// Counted bytes of the elements that were handed to waiting clients and may still have to return.
/// Above that, the oldest count as delivered. They are in the snapshot, behind its head.
pub const HANDED_OVER_BYTES_MAX: usize = 32 << 20;

/// Milliseconds, on the clock of the log, after which such an element counts as delivered. That is
/// much longer than a leader needs to notice that a member is silent.
pub const HANDED_OVER_MS: u64 = 60_000;

/// Counted bytes of the records of all locks: some 250,000 locks. Above that, LOCK is an error.
/// They are written at once when a snapshot begins.
pub const LOCKS_BYTES_MAX: usize = 64 << 20;

/// Counted bytes of the names and rules of all users, with `requirepass`: some 200,000 users. A
/// change that would grow them beyond that is an error.
pub const USERS_BYTES_MAX: usize = 64 << 20;

// The head of a snapshot is one frame. It also has the string of RAFT.WRITE.
const _: () = assert!(
    USERS_BYTES_MAX + WAITING_BYTES_MAX + WATCHED_BYTES_MAX + (512 << 20) < FRAME_BYTES_MAX
);

/// Election time-outs after which a leader counts a member as silent, and skips its waiting clients
/// until it is heard again. A living follower is heard within a shorter time.
pub const SILENT_TIMEOUTS: u64 = 2;

/// Milliseconds between two checks of a leader for silent members.
pub const SILENCE_LOOK_MS: u64 = 500;

/// Bytes of an ACL file, which people write by hand. All of it becomes one log entry.
pub const ACL_FILE_BYTES_MAX: u64 = 4 << 20;

/// Milliseconds between two attempts of a node to bring its users to its cluster.
pub const SEED_USERS_MS: u64 = 500;

/// Bytes of the commands that a transaction may queue: what fits into a frame with the commands
/// that the pass has gathered before. A command above that is refused, and then EXEC refuses the
/// transaction.
pub const TRANSACTION_BYTES_MAX: usize = FRAME_BYTES_MAX - (32 << 20);

// A batch is closed at its limit, so the commands before a transaction take less than that.
const _: () = assert!(TRANSACTION_BYTES_MAX + 2 * BATCH_BYTES_MAX < FRAME_BYTES_MAX);

/// Keys, and bytes of keys and values, that one DEBUG POPULATE creates. It does so in one log
/// entry, on all nodes, within about a second.
pub const POPULATE_KEYS_MAX: usize = 1_000_000;
pub const POPULATE_BYTES_MAX: usize = 256 << 20;

/// Bytes by which the counted memory may exceed `maxmemory`, in addition to
/// [`EVICTION_SLACK_SHARE`], before writes are refused although keys could be evicted. The leader
/// chooses the keys, and the choice goes through the log. So an eviction comes a round of the log
/// after the write that made it necessary: a few batches of each net role of each node.
pub const EVICTION_SLACK_BYTES: usize = 8 * BATCH_BYTES_MAX;

/// The same as a share of `maxmemory`, as a divisor. More is written to a large cache during a
/// round of the log.
pub const EVICTION_SLACK_SHARE: usize = 16;

/// Keys that one entry may evict. That takes apply a few milliseconds.
pub const EVICT_PER_ENTRY_MAX: usize = 4096;

/// Bytes of keys and values that a choice names in addition to twice the excess over `maxmemory`:
/// some hundred small keys, so that a trickle of writes makes few entries.
pub const EVICT_AHEAD_BYTES: usize = 32 << 10;

/// Counted VM instructions that a script may take in a cluster with nodes of the first release,
/// including the work of its commands and libraries. That is about half a second, in which the node
/// does nothing else, and neither do the others when they apply the entry. Later, a setting of the
/// cluster has the limit.
pub const SCRIPT_INSTRUCTIONS_MAX_AT_FIRST: u64 = 50_000_000;

/// The name of that limit in the first release.
pub use self::SCRIPT_INSTRUCTIONS_MAX_AT_FIRST as SCRIPT_INSTRUCTIONS_MAX;

/// The part of these instructions that a script may take in the kept Lua state. After that, it
/// begins anew in a fresh one.
pub const SCRIPT_INSTRUCTIONS_ALLOTTED: u64 = SCRIPT_INSTRUCTIONS_MAX_AT_FIRST / 4;

/// Instructions of Lua that count as one step of `script-max-instructions`. With it, the default
/// lets a loop run for longer than Redis takes to reply `BUSY`.
pub const SCRIPT_INSTRUCTIONS_PER_STEP: u32 = 10;

/// Units of metered work that count as one step, for a script and for a library while it is loaded.
/// A unit takes about as long as an instruction. A library has far fewer steps.
pub const SCRIPT_WORK_PER_STEP: u64 = 10;
pub const LIBRARY_WORK_PER_STEP: u64 = 100;

/// Units of metered work for compiling a script: a few seconds. This is separate from the steps of
/// the run, since only nodes that do not have the script in their cache compile it.
pub const SCRIPT_COMPILE_WORK_MAX: u64 = 500_000_000;

/// Steps of work that a command or a transaction may take: up to about 20 seconds, well below
/// [`BUSY_MS_MAX`]. A higher `script-max-instructions` raises the limit.
pub const REQUEST_STEPS_MAX: u64 = 200_000_000;

/// Comparisons that a pattern of PSUBSCRIBE or PUBSUB may need for each byte of a channel name
/// ([`crate::glob::passes`]). Subscriptions belong to one node, so no work limit counts them.
pub const CHANNEL_PATTERN_PASSES_MAX: usize = 1024;

/// Bytes that a script may hold, including its garbage since the last check.
pub const SCRIPT_MEMORY_MAX: usize = 256 << 20;

/// Bytes that a script may allocate in the kept Lua state, garbage included, before it begins anew
/// in a fresh one. Also the bytes of replies to its commands that are kept for that.
pub const SCRIPT_MEMORY_ALLOTTED: usize = 16 << 20;

// A script that fits into the allotment must fit into the limits too, including the price of its
// memory and the memory of a fresh state itself.
const _: () = assert!(SCRIPT_MEMORY_MAX >= 8 * SCRIPT_MEMORY_ALLOTTED);
const _: () = assert!(SCRIPT_MEMORY_ALLOTTED as u64 / 4 < SCRIPT_INSTRUCTIONS_MAX_AT_FIRST / 4);

/// Scripts of EVAL that are kept for EVALSHA. A new one replaces the least recently used.
pub const SCRIPTS_OF_EVAL_MAX: usize = 500;

/// Counted bytes of all cached scripts, which are in the head of a snapshot. Scripts of EVAL make
/// room for others. Above the limit, SCRIPT LOAD is an error, and EVAL does not cache its script.
pub const SCRIPT_CACHE_BYTES_MAX: usize = 32 << 20;

/// Libraries of functions. FUNCTION RESTORE runs each of its libraries once, which takes a few
/// seconds at most.
pub const LIBRARIES_MAX: usize = 256;

/// Counted bytes of all libraries. FUNCTION DUMP returns them in one reply, and a snapshot has them
/// before all keys.
pub const LIBRARY_BYTES_MAX: usize = 32 << 20;

/// Instructions that a library may take when it is loaded, counted like those of scripts. It only
/// registers functions. Redis ends it after half a second.
pub const LIBRARY_INSTRUCTIONS_MAX: u64 = 1_000_000;

/// Bytes that a library may allocate meanwhile in the kept Lua state.
pub const LIBRARY_MEMORY_ALLOTTED: usize = 4 << 20;

// As for scripts: a library that fits into the allotment must fit into the limits.
const _: () = assert!(SCRIPT_MEMORY_MAX >= 8 * LIBRARY_MEMORY_ALLOTTED);
const _: () = assert!(LIBRARY_MEMORY_ALLOTTED as u64 / 16 < LIBRARY_INSTRUCTIONS_MAX / 2);

/// Compiled scripts that a node keeps.
pub const SCRIPTS_COMPILED_MAX: usize = 1024;

/// Bounds of the shortcut for scripts: bytes of the source, instructions of a run, and the texts
/// and the values in lists that a run makes or gets. Beyond one of them Lua runs the script.
pub const SHORTCUT_SOURCE_BYTES_MAX: usize = 4 << 10;
pub const SHORTCUT_INSTRUCTIONS_MAX: usize = 256;
pub const SHORTCUT_TEXT_BYTES_MAX: usize = 8 << 10;
pub const SHORTCUT_VALUES_MAX: usize = 256;

/// Instructions, and bytes, that Lua needs at most for a run within those bounds. With a lower
/// allotment there is no shortcut.
pub const SHORTCUT_ALLOTMENT_MIN: u64 = 200_000;

/// Bytes of a text that a library for scripts makes in one call. A table that shares its parts
/// could otherwise produce an endless one.
pub const SCRIPT_TEXT_BYTES_MAX: usize = 64 << 20;

/// The stack of a core's thread. A script may nest values [`SCRIPT_NESTING_MAX`] deep, and in an
/// unoptimised build each level of a reply or of JSON takes up to several kilobytes. Unused stack
/// takes no memory.
pub const CORE_STACK_BYTES: usize = 32 << 20;

/// Depth to which the libraries for scripts read and write nested values. The VM has room for fewer
/// than 8000 handles, and each level needs two.
pub const SCRIPT_NESTING_MAX: usize = 3000;
