//! Mayfly: an in-memory, strongly consistent cluster that speaks the Redis protocol.
//!
//! There is no disk: a node that stops is gone, a node that starts is new, and the data lives as
//! long as a majority of the voters does. Every node serves every command. Every acknowledged write
//! survives as long as that majority, and every read sees every write acknowledged before it began.
//!
//! # Bird's eye view
//!
//! ```text
//! client --RESP--> net: parse the input; one pass: an rkyv archive of writes, reads beside it
//!                   |
//!                   v
//!                 raft: leader: one entry per pass of a net role, one append request per peer
//!                       follower: forwards the same bytes to the leader, as (origin, stream, seq)
//!                   |  commit (quorum)              |  read index (one round for all reads)
//!                   v                               v
//!                 apply: runs entries in log order on every node; the origin makes the replies
//!                   |
//!                   v
//!                 net: each client its replies, one send per client and pass
//! ```
//!
//! # Life of a SET
//!
//! 1. The ring of a net role delivers the bytes. [`net::resp`] finds the words in place, and the
//!    table of [`engine::command`] says that SET is a write. Its arguments are appended to the
//!    [`engine::batch::Batch`] of the pass (`node::net_role`).
//! 2. At the end of the pass the batch is archived, once. The net role tells apply which replies it
//!    needs ([`node::runtime::mailbox::Pending`]), and gives the archive to the raft role.
//! 3. [`raft`] gives the archive the next sequence number of its stream. The leader appends it; a
//!    follower forwards it. [`net::frame`] sends it from the buffer in which it was made. A
//!    receiver checks it once, and keeps it in the buffer of the frame.
//! 4. When a quorum has it, the apply role of each node runs its commands in place against
//!    [`engine`], the leader's first. The origin, whose clients wait, writes the replies.
//! 5. The net role copies the replies into the output of each client; a long value is sent from
//!    where it lies. The ring sends all output with its next entry into the kernel.
//!
//! # Life of a long argument
//!
//! 1. An argument of 256 KiB or more is received into a buffer of its own, and becomes an
//!    [`attachment`]: its batch names it in place of holding it.
//! 2. If a command has megabytes of them, the links first hand them to the other members, in pieces
//!    between which other frames go (`net::peer`). Only its client waits for that. So neither a
//!    link nor the log is held up by them, and entries behind it are committed at once.
//! 3. Entries that name attachments are as small as others. A member that lacks one gets it ahead
//!    of the entry.
//! 4. SET keeps the buffer as the value. So the log, the value, and replies on their way share one
//!    copy ([`shared_bytes`]).
//!
//! # Life of a transaction
//!
//! 1. After MULTI, the net role checks each command as far as that is possible without running it,
//!    and appends it to the batch of the transaction (`node::session`). If a command is refused,
//!    EXEC refuses the whole transaction.
//! 2. WATCH goes through the log: all nodes note which session, of which member, watches which keys
//!    ([`engine::keyspace`]). Every change of such a key, by a client of any node, marks the
//!    sessions that watch it. While no key is watched, this costs one branch per change.
//! 3. EXEC puts the queue into the pass as one unit: no other command can run between its commands,
//!    and all of them have the time of their entry. If the session has watched keys, the unit says
//!    so, and apply runs it only if no key has changed, with the same result on every node. A
//!    transaction that only reads, and has no WATCH, is a read: it runs at one moment, at a read
//!    index.
//! 4. Commands that the node answers itself (PING, SELECT, CLIENT) are not in the unit. They run
//!    when the reply to the unit has come, and their replies are put in their places.
//! 5. The watches of a session end with EXEC, DISCARD, UNWATCH, RESET and the connection (the net
//!    role tells all nodes, through the log), and with the member that has the connection.
//!
//! An EXEC that is given up gets the errors of any other write: it ran as a whole or not at all,
//! and if that is unknown, the error says so.
//!
//! # Life of a waiting client
//!
//! 1. A command that may have to wait (BLPOP, XREAD with BLOCK) is a write that names the session
//!    of its client. The net role parses no later command until this one is answered. It goes on
//!    receiving, to notice when the client leaves.
//! 2. If the command finds nothing to reply with, all nodes note the client, the command, the keys
//!    and the deadline ([`engine::waiting`]). The client's node also remembers its connection.
//! 3. After each command or transaction that changes such a key, the commands of the clients that
//!    wait for it are run again, in the order of the log, on all nodes. Elements that one of them
//!    takes are taken. So clients are served first come, first served, on whatever node they are,
//!    and a change of the leader makes no difference.
//! 4. Time-outs follow the clock of the log: the leader adds the entry that moves the clock past
//!    one.
//! 5. A wait ends with its client: the net role tells all nodes, through the log. If the leader
//!    does not hear from a member, or their connection breaks, that member's clients are skipped;
//!    should the member live after all, it lets them wait anew. A removed member takes its waits
//!    along.
//! 6. An element that was taken for a client returns to its place if the client certainly did not
//!    get it ([`engine::handover`]). If the client has left, its node says so, through the log. If
//!    the node is silent, the leader does, and means only entries that the node cannot have learned
//!    of ([`raft`]). A node that comes back applies that too, before it answers its clients. So no
//!    element goes to two clients.
//! 7. If a snapshot leaves the outcome for a client open, the client is told that it is unknown.
//!
//! # Life of a message
//!
//! 1. SUBSCRIBE concerns only its own node. The net role tells apply ([`engine::pubsub`]) before it
//!    sends the client its confirmation, so the client misses no message that is published after
//!    that.
//! 2. PUBLISH goes through the log like a write, also in a transaction, and changes no key. Each
//!    node that applies it hands the message to its net roles, once a run, for the clients that
//!    subscribe there. So all subscribers of all nodes see all messages in one order. While a node
//!    has no subscriber, this costs one branch per message.
//! 3. The reply to PUBLISH, PUBSUB and the counts of INFO cover the subscribers of this node, as on
//!    a node of Redis's cluster: a node does not know those of other nodes without asking them.
//! 4. A subscriber that stays connected misses nothing. So a subscriber is closed if it does not
//!    keep up (the output limit of its class), if its net role does not
//!    ([`limits::PUBLISHED_BYTES_MAX`]), if its node goes on from a snapshot, in place of entries
//!    that may have had messages, and if its node is no longer a member.
//!
//! A subscriber of a node that lags behind may get a message although its PUBLISH was answered
//! before SUBSCRIBE. In a transaction, messages for its own client come before or after the reply
//! to EXEC, not within it, and SUBSCRIBE takes effect after the commands of the engine.
//!
//! # What a node reports of its work
//!
//! SLOWLOG, COMMANDLOG, LATENCY, MONITOR and the counts of INFO belong to each node, and CLIENT
//! PAUSE holds back only the commands of its own clients (`node::stats`). None of it is
//! replicated.
//!
//! - The time of a command is that of its execution when it is applied, on the node whose client
//!   has sent it. INFO commandstats counts what the node applies for clients of all nodes.
//! - Brief commands are timed in runs of up to 32, and each gets an equal share
//!   ([`engine::timing`]). Sums are exact; the percentiles of brief commands are those of shares. A
//!   single slow command among them is found if its run was slow as a whole. With a threshold below
//!   a millisecond, each command is timed alone.
//! - Of a command's name, the engine knows only whether it was sent in capitals. So where it
//!   reports commands (SLOWLOG, the transactions of MONITOR), a name in mixed case is shown all in
//!   capitals or all in small letters, depending on the first letter.
//! - For SLOWLOG, commands that a script calls are part of the script. MONITOR shows them on the
//!   node of the client, once the script has run ([`engine::script_log`]): after their script, but
//!   not before the next commands of the same transaction or pipeline, as in Redis.
//! - Commands that only a net role runs are timed there, up to the moment when they wait for
//!   another role.
//!
//! # Life of a script
//!
//! 1. EVAL, EVALSHA, FCALL, and commands that change scripts and libraries, are entries of the log
//!    like any write. The forms that only read run on one node. Scripts that are known by their
//!    SHA1, and libraries of functions, are replicated state ([`engine::script::Scripts`]): part of
//!    the digest and of a snapshot.
//! 2. Every node runs the script when it applies the entry, in a Lua state of its own
//!    ([`engine::script::Runtime`]). Time and randomness come with the entry, and the script sees
//!    no address, order or clock of the node, so all nodes reach the same result. Each command that
//!    it calls must pass [`engine::script`]'s own checks.
//! 3. The limits of a script count instructions and bytes, not time
//!    (`script-max-instructions`, [`limits::SCRIPT_MEMORY_MAX`]). So all nodes end it at the same
//!    place, with the same error. Each of them then takes its changes back. A command counts by its
//!    work, which follows from its arguments and the sizes of its keys (`engine::work`).
//! 4. While a script runs for long, clients get `BUSY` (`node::runtime::long_script`).
//! 5. A library is run anew for each FCALL, since a node that joins has no Lua states of others. In
//!    Redis a library's local variables outlive a call; here they do not. Compiled code is kept.
//!
//! # Life of an event, and of a tracked key
//!
//! 1. A command that changes a key reports that by Redis's name of the event
//!    ([`engine::notifications`]). While `notify-keyspace-events`, which is the same on all nodes,
//!    names the class of the event, each node makes messages of it when it applies the command. So
//!    subscribers of all nodes see all events, in one order with published messages. A read that
//!    does not find its key (class `m`) is reported by the node that reads, or by all nodes in a
//!    transaction that writes.
//! 2. CLIENT TRACKING concerns only its own node, like SUBSCRIBE ([`engine::tracking`]). Apply
//!    remembers which client has read which key, and checks each key that it changes, for clients
//!    of any node. An invalidation goes to the net role of the client after the replies that were
//!    made before the change, and before those that are made after it. So a client that reads
//!    anything, at a read index, has already been told of every change acknowledged before. While
//!    no client tracks or is notified, all this costs one branch per command.
//! 3. A client may always be told to drop its whole cache: when databases are emptied or swapped,
//!    when its node goes on from a snapshot, and when there would be too many invalidations
//!    ([`limits::INVALIDATED_BYTES_MAX`], [`limits::CLIENT_OUTPUT_SOFT_BYTES`]). With NOLOOP it is
//!    not told of its own change, but still of the next one, which Redis forgets.
//!
//! # Life of a permission
//!
//! 1. Users are replicated state ([`engine::acl`]). ACL SETUSER goes through the log, and so does
//!    CONFIG SET of `requirepass`. Apply hands the changed table to the net roles before the reply.
//! 2. If a client's user may not do everything, its net role checks each command, by the table that
//!    its node has applied. It checks again at EXEC if the table has changed since. For all other
//!    clients this costs one branch per command.
//! 3. If a user is removed, its clients are closed on every node. So are subscribers whose user may
//!    no longer receive their channels. The node that has denied something reports it (ACL LOG). A
//!    denial to a script, which all nodes make alike, is reported by the node of its client.
//! 4. A node brings the users of its configuration to a cluster that has none yet. Until it knows
//!    the users of its cluster, it uses its own.
//!
//! # Life of an import
//!
//! 1. REPLICAOF names a running Redis or Valkey, and the whole cluster follows it as a replica
//!    would. The leader reads its snapshot and then its writes, on a thread of its own
//!    (`node::import`), and proposes them as batches of this cluster. The former data of the
//!    cluster is deleted when the first keys arrive.
//! 2. The position reached is replicated state ([`engine::import`]), and changes in the entry that
//!    has the data: units of commands name their position, and run once or not at all. The next
//!    leader asks the source to go on from there. So the source's INCR and LPUSH are applied
//!    exactly once. Everything is read anew only if the source cannot go on.
//! 3. Meanwhile clients can read the data that has arrived. They cannot write, unless
//!    `replica-read-only` permits it. The source decides when keys expire: here, an expired key is
//!    hidden but kept, since it may have been given more time. `maxmemory` and the limits of
//!    deadlines do not apply to imported data, and no key is evicted.
//! 4. A command that is unknown or fails here, or a value of a module, would be lost. So it ends
//!    the import, with an error that INFO shows. REPLICAOF NO ONE makes the cluster independent.
//! 5. `--load` imports a file in the same way, before the founder serves or admits anybody.
//!
//! # Life of a replica of Redis's kind
//!
//! 1. SYNC and PSYNC concern only their own node ([`node::export`]). It writes a snapshot in
//!    Redis's format by the same walk as one for a member.
//! 2. From then on the keyspace notes each key that changes, and the engine writes the results as
//!    commands ([`engine::effects`]). Without a replica this costs one branch per change.
//! 3. The stream comes from applied entries, so it has only committed changes, whoever leads.
//!
//! # Time
//!
//! 1. Everything that ends by itself (keys, fields, locks, waits) goes by the clock of the log: the
//!    time that the leader has given to the last entry ([`raft::LogClock`]). This clock runs at the
//!    real rate. If a wall clock jumps, or a new leader has another one, the clock of the log
//!    approaches it by a tenth of the time that passes.
//! 2. A deadline that a client gives as an absolute time (EXPIREAT, PXAT) is compared with that
//!    clock. INFO raft shows how far it is ahead of the machine's clock, and how often that has
//!    jumped.
//!
//! # Memory
//!
//! 1. The limit of a node is the lowest one of its control groups, or the memory of the machine
//!    ([`node::memory`]). By default, everything that it holds besides the data (log, writes under
//!    way, buffers of clients) is limited to a part of that, and at its start it reports settings
//!    that do not fit.
//! 2. Near the limit a node refuses commands of its clients that may need more memory, and keeps
//!    less of the log. Each node does that for itself. Eviction follows `maxmemory`, which is the
//!    same on all nodes.
//! 3. Voters report their limits through the log ([`engine::ceiling`]). The smallest one gives each
//!    request a budget (`engine::budget`), which commands check before they allocate. A script or
//!    transaction over its budget is rolled back on all nodes (`engine::rollback`).
//! 4. Only the client's node builds a reply, as far as its free memory allows.
//! 5. The log of an idle node is no larger than the data, and freed memory returns to the system.
//!
//! # Code map
//!
//! - [`raft`]: consensus. PURE. It knows nothing of commands: a batch is bytes.
//! - [`engine`]: the state machine: keyspace, types, commands, replies. PURE. It knows nothing of
//!   consensus: time and randomness come with the entry.
//! - [`net`]: sockets through an io_uring of ours or through epoll ([`net::ring`]), requests
//!   ([`net::resp`]), peer frames ([`net::frame`]), links between nodes ([`net::peer`]).
//! - [`tls`]: certificates, sessions, and the proof by which nodes know each other.
//! - [`level`]: which features each version of the program has, so that different versions can work
//!   in one cluster. PURE.
//! - [`numbers`]: ids, positions and times, which all of these modules use. PURE.
//! - [`random`]: the generator of random numbers. PURE.
//! - [`attachment`]: long arguments of commands, which travel beside their batch. PURE.
//! - [`shared_bytes`]: long byte strings that the log, values and replies share. PURE.
//! - `hashing`: the hasher of collections, with secret keys for each process.
//! - `wire`: the archived form of data that both frames and snapshots have. PURE.
//! - [`node`]: assembly: roles, placement, mailboxes, sessions, administration. The HTTP port
//!   (`node::http`) has a thread beside the cores.
//! - `src/build`: compiles Lua 5.1.5 with our edits: bounds, a work meter, ids for addresses.
//! - [`status`]: the command that prints a [`node::overview`] of all members.
//! - [`config`], [`local`], [`logging`], [`signals`], [`client`], [`limits`]: around a node.
//!
//! PURE means: no I/O, no clock, no ambient randomness, no unsafe code. `tests/tidy` checks it.
//!
//! # What other programs can build on
//!
//! [`client`], [`raft`] and [`numbers`] are meant for others, too. What they offer stays in every
//! later release. The other modules are public only for the programs of this repository. They can
//! be reached, but are hidden from this documentation, and what they offer can change.
//!
//! # Birth and loss of a cluster
//!
//! Nothing outlives the processes, so a node that starts cannot tell a first start from the loss of
//! everything. What it may do by itself depends on the nodes that it can ask:
//!
//! - `--init`, `--join` and RAFT.CLUSTER INIT leave the decision to the operator, but no node
//!   founds a cluster in the place of a member of a living one. Members dial the address of a lost
//!   member, within a second, or within 5.5 s if they were refused there. So a node without a
//!   cluster listens first (`node::bootstrap::inbound_peers`), for a time that depends on traces of a predecessor in
//!   the kernel (`node::host::predecessor`). If it is called, it asks the caller's cluster for admission, and
//!   waits if it cannot ask. RAFT.CLUSTER INIT NOW and `--init-now` do not listen.
//! - With `--peers` or `cluster-config-file`, a node knows the others, and asks all of them
//!   (`node::bootstrap::discovery`). If one is in a cluster, it asks for admission there, and waits if no
//!   member can admit it. If all are fresh and have seen the same processes, the node with the
//!   first slot name in sort order draws a cluster id. All of them found that cluster as voters,
//!   each with the same first entries ([`raft::Raft::found`]). While one is silent, nothing
//!   happens, since it may have the data. The log and INFO name it, and RAFT.CLUSTER INIT on one
//!   node overrides it.
//! - So if all nodes are started anew at once, they found a new, empty cluster. Its id, which INFO
//!   shows as `raft_dbid` and `master_replid`, differs from that of the former one. `on-total-loss
//!   manual` leaves this step to RAFT.CLUSTER INIT.
//! - A member may have been admitted without having received the earlier data yet. If its leader is
//!   then gone for good, it has nothing to lose, and no majority ever depended on it. So it begins
//!   anew, as a fresh process ([`raft::Raft::is_stranded`]), and the others do not wait for it.
//! - A learner or observer that outlives all voters belongs to a cluster in which nobody can vote
//!   any more. It says so to the fresh nodes, which wait for it. Restart it too, or go on with its
//!   data by RAFT.CLUSTER FORCE-RECOVER.
//!
//! A node that is told to stop asks the leader first (`node::lifecycle::shutdown`). While too few of the
//! others have the data, it serves on, for `shutdown-timeout` at most. After that it leaves the
//! cluster, if the cluster can go on without it. All members are told that it ends, and give its
//! place at once to its successor, or to a new node with another name. With `leave-on-terminate`,
//! or SHUTDOWN LEAVE, it is removed. A voter that is silent for `silent-voter-timeout` counts as
//! dead, too. A leader removes dead voters if the cluster can lose more nodes without them.
//!
//! A member reports `quorum_lost` when it has had no leader and has heard from no majority for
//! `no-leader-timeout`, and for at least four election time-outs. Then it halts, since it cannot
//! know what the others have committed without it. INFO raft shows the end of its log, the
//! processes that it knew, and those that ask for their places. On the survivor with the largest
//! last log id, an operator can run `RAFT.CLUSTER FORCE-RECOVER <cluster> <last log id>
//! ACCEPT-DATA-LOSS`. The survivor then goes on as the only voter of a cluster with a new id. It
//! keeps its whole log and its member id, and admits the fresh nodes. Links are bound to a cluster
//! id, so if the former cluster is alive after all, the two never hear each other. Any other
//! survivor of the former cluster must be started anew to join: a process never exchanges its state
//! for that of another cluster.
//!
//! With `on-majority-loss recover` the survivor does this by itself, once processes without a
//! cluster answer at the addresses of all lost voters (`node::recovery::liveness_probe`). INFO counts it.
//!
//! # Life of a request that crashes nodes
//!
//! 1. Followers apply an entry only after the leader has survived it (the rear guard of [`raft`]).
//!    A fatal entry takes one leader after the other until the quorum is lost. The remaining voters
//!    have every acknowledged write. This needs no extra message and no designated voter.
//! 2. Before a survivor recovers, a forked copy of it applies the rest of the log
//!    (`node::apply_role::dry_run`). If the copy crashes, recovery drops the writes from that entry on,
//!    none of which was acknowledged.
//! 3. The request in which the copy crashed is refused from then on ([`engine::quarantine`]), and
//!    all writes are refused until a second voter has joined.
//!
//! # Life of a broken path
//!
//! 1. A few times a second, nodes tell each other over each link which members they hear. If a link
//!    brings nothing from a member that others hear, it is closed after about a second, even if the
//!    kernel has not given it up, and dialled again until it opens ([`net::peer`]).
//! 2. Until then, messages for that member go through one that reaches it, and are relayed only
//!    once. So a follower that is cut off only from its leader serves its clients again after a
//!    pause. INFO names the member in between.
//! 3. A path that loses large packets passes small tests. So a link counts as open only after a
//!    frame larger than any packet has crossed it in both directions. If that fails, the next
//!    connection uses small packets.
//! 4. A request that cannot be served in any of these ways is given up within the promised time,
//!    with or without a leader ([`raft`]). Nodes of the first release know no detours, so between
//!    them and others only this rule holds.
//!
//! # Life of an upgrade
//!
//! 1. Nodes of several releases can form one cluster. The level of a link decides what may be sent
//!    over it, and the level of the cluster decides what entries do to the state ([`level`]).
//! 2. If all members support a higher level, the leader raises the level of the cluster by an entry
//!    of the log. From then on, new commands and formats may be used, and older nodes are refused.
//! 3. While there are writes, all members digest the same part of the state at the same entry and
//!    compare the results. A member that differs from the majority starts again as a fresh process.
//!
//! # Life of a node that is busy
//!
//! 1. On small machines one core does everything, so a command that takes long keeps its node from
//!    saying anything. A thread beside that core (`node::raft_role::keepalive`) looks how long ago the core
//!    began a pass, and tells the other members that the node is busy, over links of its own
//!    ([`net::peer`]). While the core comes around it says nothing.
//! 2. They take the node for alive, and for nothing more ([`raft`]): a leader stays, a voter counts
//!    as there, no read rests on it. They run a long entry after the leader has finished it, and
//!    requests wait for both runs without timing out.
//! 3. The thread vouches for a core that uses its CPU, for [`limits::BUSY_MS_MAX`] at most. A core
//!    that sleeps (DEBUG SLEEP) or hangs is replaced like a dead one, as is a stopped process.
//!
//! # Invariants
//!
//! - Each sequence number of a stream is in the log at most once. So a command runs exactly once
//!   across changes of the leader, without a cache of replies.
//! - The answers of a node are a function of the log up to some index. The replies to a client come
//!   in the order of its commands.
//! - Work is done per pass of the event loop, never per command: one archive, one entry, one frame
//!   per peer, one run of apply, one send per client.
//! - Every queue has a limit, in [`limits`] or in the settings, and a defined behaviour at the
//!   limit.
//!
//! # Where the design was changed by a measurement or a proof
//!
//! **glommio.** It makes the executors of cores with an io_uring. With epoll, and where it cannot
//! start, a core is a plain thread that runs the same loop. A core's task never awaits: it sleeps
//! in its own ring, until the next tick at most. Parking in glommio costs about a dozen system
//! calls instead of one, and glommio 0.9 can park for ever: `LocalExecutor::run_task_queues`
//! answers "nothing ran" when a preempt timer fires between arming it and looking for work, and
//! `run` then parks although a task is runnable. Without another timer, nothing wakes it. On a
//! machine under load a node hung that way within minutes. Work that must await (a join) runs on a
//! thread of its own.
//!
//! **Sockets.** Roles see one interface ([`net::ring::Ring`]) over two drivers. Epoll takes a
//! system call for each receive and send, the io_uring one for each pass. Peer links receive into
//! the ring's shared buffers, and the bytes are copied once into the aligned buffer of their frame,
//! which then lives as long as its entries. To copy 16 KiB at a time costs less than a receive for
//! each frame.
//!
//! **TLS.** Records are made in the process, by a layer of the ring. TLS in the kernel needs a
//! module that many kernels and sandboxes lack, so it could only be a second way beside this one.
//! A shared secret has no handshake of its own: it becomes a key for that of TLS, which also keeps
//! a third party from taking over a link once it is proven.
//!
//! **Batch archive.** The shape of a batch is not one column per field, but one column of 32-bit
//! words: command and database, count, lengths. It is read once, front to back, and a batch of
//! single commands touches one cache line per few commands.
//!
//! **Snapshots.** A change during a snapshot displaces the former entry of one key, not a segment
//! of the table. Writes to random keys touch every segment within a second or so, which would write
//! out the whole data at once, and keep it. A walk in hash order can tell whether an entry is
//! unchanged by its version, the index of its last change (`engine::keyspace::walk`).
//!
//! **Slow followers.** A quorum could run so far ahead of a voter that it would need a snapshot.
//! The outcome of its own clients' batches, if the snapshot covers them, would then be unknown
//! although no node had failed. So a leader holds batches back while a voter that answers lacks an
//! eighth of the log's budget (`raft::flow`).
//!
//! **Fewer messages.** Under many small writes, a voter that no quorum waits for gets its entries
//! once a millisecond (`node::raft_role::coalescing`). A net role does not hold a pass back while an
//! earlier one is under way: that saves no wake-ups, and makes reads slower.
//!
//! **A short log.** A log that grows to its budget under load costs a tenth of the CPU time, for
//! pages that the kernel clears. So members drop what all of them have
//! (`node::raft_role::compaction`), and the budget is used only for a member that is away.
//!
//! **WATCH.** If only the session's node remembered versions, it would miss a key that was deleted
//! and created again, and a second change within one entry. So watches are replicated state, and a
//! change marks the sessions. Without any watch that is one branch per change.
//!
//! **Elections after a broken connection.** The survivors notice it at the same moment and split
//! the vote. Waiting for another election time-out after that was the longest pause that clients
//! saw (4 of 20 kills took 500 to 700 ms). So a campaign that began that way is repeated soon.

/// The version of this program, and the commit that it was built from where that is known.
pub const VERSION: &str = env!("MAYFLY_VERSION");

#[doc(hidden)]
pub mod attachment;
pub mod client;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod engine;
#[doc(hidden)]
pub mod glob;
mod hashing;
#[doc(hidden)]
pub mod level;
#[doc(hidden)]
pub mod limits;
#[doc(hidden)]
pub mod local;
#[doc(hidden)]
pub mod logging;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod node;
pub mod numbers;
pub mod raft;
#[doc(hidden)]
pub mod random;
#[doc(hidden)]
pub mod shared_bytes;
#[doc(hidden)]
pub mod signals;
#[doc(hidden)]
pub mod snapshot;
#[doc(hidden)]
pub mod status;
mod sys;
#[doc(hidden)]
pub mod tls;
mod wire;
