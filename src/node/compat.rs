//! The paths at which earlier releases had the public items of `node`. New code does not use them.
//!
//! `node` re-exports these modules. Where it has a folder of the same name, that folder re-exports
//! the module's content instead.

pub mod admin {
    pub use crate::node::raft_role::membership::{Refusal, Started, start};
    pub use crate::node::runtime::admin::{Admin, Answers, Awaited};
    pub use crate::node::runtime::refusal::{ADDED_BY_JOIN_TEXT, SLOT_ALIVE};
}

pub mod apply {
    pub use crate::node::apply_role::ApplyRole;
}

pub mod clock {
    pub use crate::node::host::clock::{Clock, Machine, nanoseconds, unix_seconds};
}

pub mod contact {
    pub use crate::node::runtime::contact::{Credentials, Unreachable, ask, connect, contact};
}

pub mod core {
    pub use crate::node::cores::event_loop::Core;
}

pub mod discovery {
    pub use crate::node::bootstrap::discovery::{Identity, identity, understand, write_state};
    pub use crate::node::bootstrap::search::Search;
}

pub mod driver {
    use crate::node::bootstrap::Startup;
    use crate::node::bootstrap::join::JoinPlan;
    use crate::node::bootstrap::search::Goal;
    pub use crate::node::raft_role::RaftRole;
    use crate::node::runtime::mailbox::LoadFile;
    use crate::numbers::ClusterId;
    use crate::raft::OnTotalLoss;

    /// Shorthands for [`RaftRole::start`].
    impl RaftRole {
        pub fn bootstrap(&mut self, cluster: ClusterId) {
            self.start(Startup::Create(cluster));
        }

        pub fn join(&mut self, addresses: Vec<String>, plan: JoinPlan) {
            self.start(Startup::Join(addresses, plan));
        }

        pub fn find_listed(&mut self, others: Vec<String>, policy: OnTotalLoss) {
            self.look_for_cluster(Goal::Listed { others, policy, file: LoadFile::NotConfigured });
        }

        pub fn look_for_cluster(&mut self, goal: Goal) {
            self.start(Startup::Search(goal));
        }
    }
}

pub mod export {
    pub use crate::node::runtime::payloads::transfer::{FromReplica, Request, ToReplica};
}

pub mod front {
    pub use crate::node::net_role::{Mailboxes, NetRole};
}

pub mod import {
    pub use crate::node::runtime::importing::{Importing, Transfer};
    pub use crate::node::runtime::payloads::transfer::Units;
}

pub mod incoming {
    pub use crate::node::snapshots::incoming::{
        Arrived, IncomingSnapshot as Incoming, IncomingSnapshot,
    };
}

pub mod join {
    pub use crate::node::bootstrap::join::{JoinPlan, JoinRequest, ask_once, start};
    pub use crate::node::runtime::contact::{Credentials, try_contact as connect};
}

pub mod mailbox {
    pub use crate::node::runtime::mailbox::{
        AdminCommand, Admission, ClientHandle, Ended, FailoverTarget, HeldLocks, Invalidations,
        JoinError, Listed, Mailbox, MakingNews, MakingOrder, Pending, Queued, Replies,
        ReportRequest, Run, Segment, SnapshotProgress, Source, Step, ToApply, ToNet, ToRaft,
        Undelivered, Undone, Wants,
    };
    pub use crate::node::runtime::survey::{
        ClientClass, ClientFilter as KillFilter, KillReply, Survey,
    };
}

pub mod member {
    pub use crate::node::raft_role::member::{LogBudget, MemberState};
}

pub mod migrate {
    pub use crate::node::export::migrate::{Dumped, Migration, Stage, Target, dumped, start};
    pub use crate::node::runtime::payloads::transfer::{SendError, Sent};
}

pub mod observe {
    pub use crate::node::stats::Observed;
    pub mod commandlog {
        pub use crate::node::stats::commandlog::{CommandLog, LogEntry, LogKind};
    }
    pub mod counts {
        pub use crate::node::stats::counts::{BufferSizes, Counted, NetCounts, add_histograms};
    }
    pub mod durations {
        pub use crate::node::stats::durations::{BOUNDS, Distribution, Durations};
    }
    pub mod latency {
        pub use crate::node::stats::latency::{
            COMMAND, EVICTION_CYCLE, EXPIRE_CYCLE, Event, FAST_COMMAND, Latency, RAFT_COMMIT,
            SNAPSHOT_INSTALL, Sample,
        };
    }
    pub mod monitor {
        pub use crate::node::stats::monitor::{Lines, Monitoring, SCRIPT, write_line};
    }
    pub mod rates {
        pub use crate::node::stats::rates::{PerSecond, Rates, SAMPLE_MS, Sums};
    }
    pub mod sampling {
        pub use crate::node::stats::sampling::{EngineSample, Sampling, Slot};
    }
    pub mod words {
        pub use crate::node::stats::redaction::{quote, shown};
    }
}

pub mod outgoing {
    pub use crate::node::snapshots::outgoing::{
        Newest, OutgoingSnapshots as Outgoing, OutgoingSnapshots, Pin,
    };
    use crate::numbers::MemberId;

    impl Outgoing {
        /// [`Self::give_up`] at time 0, so that the pause before the next snapshot is already over.
        pub fn given_up(&mut self, number: u64) -> Vec<MemberId> {
            self.give_up(number, 0)
        }
    }
}

pub mod placement {
    use crate::config::PlacementRequest;
    pub use crate::limits::NET_CORES_MAX;
    pub use crate::node::host::placement::{CorePlan, Layout, PlacementError, Roles};
    use crate::node::host::{placement::choose, topology::Topology};

    pub fn plan(available: &[usize], request: &PlacementRequest) -> Result<Layout, PlacementError> {
        choose(&Topology::new(&[], available, None), request)
    }
}

pub mod preflight {
    pub use crate::node::lifecycle::preflight::{
        Listeners, PortRole, PreflightError, Prepared, allow_clients, epoll_instead, prepare,
        through_epoll,
    };
}

pub mod ready {
    pub use crate::node::lifecycle::readiness::{
        Obstacle, READY_STREAM, Readiness, disconnected_voter, obstacle, obstacle_of_node,
    };
    pub use crate::node::runtime::payloads::membership::Ready;
}

pub mod refusals {
    pub use crate::node::runtime::rejection_log::Refusals;
}

pub mod report {
    pub use crate::node::stats::report::{
        DatabaseReport, EngineReport, LostQuorum, LostSlot, RaftReport, ScriptReport,
        SnapshotReport,
    };
}

pub mod session {
    pub use crate::node::commands::{
        Buffers, Outcome, PendingRedirect as Redirecting, ReportKind as ReportUse, SWITCH_CHANNEL,
        SentinelOutcome as Served, SentinelQuery as Lookup, Wait, check, check_again, class_of,
        debug_refusal as refusal_of_debug, deny_login, deny_script, describe, end_monitor,
        finish_redirect, finish_report, finish_survey, is_sentinel, is_subscription, needs_order,
        reset, run, run_sentinel, sentinel_users, subscriber_refusal as refusal_of_listener,
        switch_message, unknown_command,
    };
    pub use crate::node::info::{
        NodeView, REDIS_VERSION, counted, host_and_port, run_id, text as info_text,
    };
    pub use crate::node::session::{
        ListenerKind as Face, LocalCommand as Aside, LocalWork as AsideWork,
    };
    pub mod proc {
        pub use crate::node::host::process::{
            CpuSeconds, Memory, cpu_seconds, cpu_seconds_at, memory, operating_system,
            thread_cpu_seconds, thread_stat,
        };
    }
}

pub mod settings {
    pub use crate::node::runtime::settings::{Live, SharedSettings};
}

pub mod shared {
    pub use crate::node::runtime::shared::{Ending, Shared, fill_randomly, random_id};
    pub use crate::node::runtime::state::{NodeState, REMOVED};
    pub use crate::node::runtime::status::ClientCounters;
}

pub mod stopping {
    pub use crate::node::runtime::payloads::membership::{Permission, Standing};
}

pub mod system_check {
    pub use crate::node::host::system_check::{Finding, findings};
}

pub mod users {
    pub use crate::config::acl_file::{FileError, UserLines, read_file};
    pub use crate::node::runtime::users::{AclLog, DenialCounters, OwnUsers};
}

pub use self::discovery as peers;
