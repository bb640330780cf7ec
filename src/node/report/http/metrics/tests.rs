//! Checks the metrics against the INFO fields that they are built from.

use std::sync::Arc;

use super::fields::FIELDS;
use super::*;
use crate::config::{DIRECTIVES, Settings};
use crate::node::host::clock::Clock;
use crate::node::report::http::Source;
use crate::node::shared::Shared;
use crate::node::shared::identity::Identity;
use crate::node::shared::settings::SharedSettings;
use crate::node::shared::stats::report::RaftReport;
use crate::numbers::{Index, MemberId, Term};
use crate::raft::types::{Configuration, Member};
use crate::raft::{RoleKind, Status};

/// A node that presents itself as a replica while it is a follower.
fn source() -> Source {
    let (client, peer) = ("127.0.0.1:5002".to_owned(), "127.0.0.1:15002".to_owned());
    let shared = Shared::new(Identity {
        slot: "two".to_owned(),
        boot: 2,
        client_address: client,
        peer_address: peer,
        port: 5002,
        layout: "one core".to_owned(),
        ..Identity::for_test()
    });
    let mut settings = Settings::default();
    let follower_role = DIRECTIVES.iter().position(|it| it.name == "follower-role").unwrap();
    settings.preset(follower_role, "replica").unwrap();
    Source {
        shared: Arc::new(shared),
        settings: Arc::new(SharedSettings::new(settings, None)),
        clock: Clock::start(),
        doorbells: Vec::new(),
    }
}

fn reports(source: &Source, status: Option<Status>) -> Reports<'_> {
    let raft = RaftReport { status, ..RaftReport::default() };
    Reports { source, raft, engine: Default::default(), users: Arc::default(), is_fresh: true }
}

fn follower() -> Status {
    let member = |id| Member {
        id: MemberId(id),
        slot: format!("node{id}"),
        boot: id.into(),
        client_address: format!("127.0.0.1:500{id}"),
        peer_address: format!("127.0.0.1:1500{id}"),
        observer: false,
    };
    let (voters, members) = (vec![MemberId(1), MemberId(2)], vec![member(1), member(2)]);
    Status {
        id: MemberId(2),
        role: RoleKind::Follower,
        term: Term(1),
        leader_id: Some(MemberId(1)),
        voted_for: None,
        commit_index: Index(2),
        handed_out_index: Index(2),
        first_index: Index(1),
        last_index: Index(2),
        log_bytes: 100,
        configuration: Arc::new(Configuration { voters, members, ..Configuration::default() }),
        configuration_index: Index(2),
        peers: Vec::new(),
        transfer_target: None,
        pending_reads: 0,
        unconfirmed_requests: 0,
        outstanding_batches: 0,
    }
}

#[test]
fn every_field_that_a_metric_names_exists_and_is_numeric() {
    let source = source();
    let unusable = |status| {
        let info = reports(&source, status).info(&["default"]);
        let fields = FIELDS.iter().map(|(field, ..)| *field);
        fields.filter(|field| info.get(field).and_then(Value::as_number).is_none()).collect()
    };
    let [of_follower, without_cluster]: [Vec<&str>; 2] = [Some(follower()), None].map(unusable);
    assert_eq!(of_follower, [""; 0]);
    assert_eq!(without_cluster, ["master_link_status"]);
}

/// This also covers the fields that are looked up outside [`FIELDS`].
#[test]
fn every_sample_is_a_number_with_or_without_a_cluster() {
    let source = source();
    for status in [Some(follower()), None] {
        let text = text(&reports(&source, status));
        let ratio = text.lines().find_map(|it| it.strip_prefix("redis_mem_fragmentation_ratio "));
        assert!(ratio.unwrap().parse::<f64>().unwrap() > 1.0, "{text}");
        for sample in text.lines().filter(|line| !line.starts_with('#')) {
            assert!(sample.rsplit_once(' ').unwrap().1.parse::<f64>().is_ok(), "{sample}");
        }
    }
}
