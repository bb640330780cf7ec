//! How a node without a cluster bootstraps or joins one.
//!
//! [`Bootstrap`] is a state machine without I/O. The raft role feeds it [`Event`]s and carries out
//! the [`Decision`]s that it returns.
//!
//! ```text
//!                      Starting
//!         Search /        | Join           \ Create
//!               v         v                 |
//!        Searching <--> Joining             |     --> on RAFT.CLUSTER JOIN
//!            |            |                 |     <-- when that fails
//!            | agreed,    | admitted        |
//!            | admitted,  v                 |
//!            +-INIT NOW-> Member <----------+
//!                         ^
//!                         | admitted late
//!   any but Member --> Stopped
//! ```
//!
//! `Member` is final: a process enters at most one cluster in its life, so no two sets of initial
//! members can both have a majority.
//!
//! Work that blocks runs on threads, whose results come back as events:
//!
//! - [`search`] polls the listed nodes and the peers that connect, in the state `Searching`.
//! - [`join`] asks given addresses for admission, in the state `Joining`.
//!
//! Both first ask where the members are, in case DNS is stale (`locate`), and look for
//! [`conflicts`] before they ask for admission.
//!
//! [`inbound_peers`] reads the handshakes on the cluster port until the node is a member, and
//! [`discovery`] has the format of RAFT.CLUSTER STATE.

pub(crate) mod conflicts;
pub(crate) mod denial;
pub(crate) mod discovery;
mod first_time;
pub(crate) mod inbound_peers;
pub(crate) mod join;
mod locate;
mod machine;
mod restore;
pub(crate) mod search;

pub(crate) use self::machine::{Bootstrap, Decision, Event, Startup};
