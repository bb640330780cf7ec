//! How a node without a cluster bootstraps or joins one.
//!
//! A starting node cannot tell a first start from the loss of all data, so what it may do on its
//! own depends on whom it can ask:
//!
//! - `--init` and RAFT.CLUSTER INIT leave the decision to the operator, but must not create a
//!   second cluster at the address of a running cluster's member. Members redial a lost peer within
//!   a second, or within 5.5 s if they were refused, so the node listens first, and for longer if
//!   the kernel shows traces of a predecessor. If a member connects, the node joins that cluster,
//!   or waits if it cannot. `--init-now` and RAFT.CLUSTER INIT NOW skip this.
//! - With a peer list, the node asks every peer, and joins if any is in a cluster. If all are fresh
//!   and have seen the same processes, they bootstrap together ([`crate::raft::Raft::found`]). An
//!   unreachable peer blocks this, because it may have the data.
//! - A member may be admitted and then lose its leader for good before it has received the data. No
//!   majority ever depended on it, so it restarts as a fresh process
//!   ([`crate::raft::Raft::is_stranded`]), and the others do not wait for it.
//! - A learner or observer that outlives all voters tells fresh nodes so, and they wait until it is
//!   restarted or force-recovered.

pub mod discovery;
pub mod inbound_peers;
pub mod join;
pub mod search;
