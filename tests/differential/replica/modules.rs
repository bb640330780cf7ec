//! Replicas and the types that Redis keeps in modules.

use super::random::{SEQUENCE, send};
use super::{Kind, Server, contents, run, upgraded_node};
use crate::client::Value;
use crate::generate::Generator;
use crate::process::run_tool;
use crate::wait::{self, LONG};
use crate::{grammar, payloads};

const REASON: &str = "the cluster has Bloom filters, for which a replica needs the module bf";

#[test]
fn a_replica_is_refused_while_a_key_needs_a_module_that_it_may_lack() {
    let (node, replicas) = (upgraded_node(), Kind::ALL.map(Server::start));
    let mut client = node.client();
    node.wait_for_level();
    run(&mut client, &["SET k old"]);
    replicas.iter().for_each(|replica| replica.follow(node.port));
    run(&mut client, &["MULTI", "SET k new", "BF.ADD filter a", "EXEC"]);
    for replica in &replicas {
        wait::until_true("the refusal", LONG, || replica.log().contains(REASON));
        assert_eq!(replica.call("GET k").text(), "old");
    }
    assert!(node.log().contains(REASON));

    // Tools and other clusters get the filter.
    let file = format!("{}/copy.rdb", replicas[0].folder);
    let (success, printed) = run_tool("redis-cli", &format!("-p {} --rdb {file}", node.port));
    assert!(success, "{printed}");
    let loaded = super::lone_node(&format!("--layout folded --load {file}"));
    assert_eq!(contents::read(loaded.port, true), contents::read(node.port, true));
    run(&mut loaded.client(), &["FLUSHALL", &format!("REPLICAOF 127.0.0.1 {}", node.port)]);
    loaded.client().wait_for_reply("BF.CARD filter", &Value::Integer(1));
    run(&mut client, &["BF.MADD filter b c", "BF.ADD other a"]);
    wait::until_true("the same data", LONG, || {
        contents::read(loaded.port, true) == contents::read(node.port, true)
    });

    run(&mut client, &["DEL filter other"]);
    replicas.iter().for_each(|replica| replica.check_same(node.port));
}

/// Without `MAYFLY_DIFF_MODULES`, this sends only generic commands and CL.THROTTLE.
#[test]
fn a_replica_with_the_modules_follows() {
    let (node, replica) = (upgraded_node(), Server::start(Kind::Redis));
    let mut client = node.client();
    node.wait_for_level();
    run(&mut client, &["CONFIG SET replica-modules all"]);
    let mut families = grammar::read(grammar::TEXT).unwrap();
    families.retain(|family| match family.module {
        Some(_) => family.runs_on(replica.port),
        None => ["keys", "subscriptions"].contains(&family.name.as_str()),
    });
    let payloads = payloads(replica.port);
    let generator = Generator { families: &families, payloads: &payloads, libraries: &payloads };
    let has_modules = families.iter().any(|family| family.module.is_some());
    if !has_modules {
        support::skip::report_optional(
            "JSON and Bloom filters are compared with Redis only if MAYFLY_DIFF_MODULES is set",
        );
    }
    for seed in 0..if has_modules { 40 } else { 2 } {
        send(&[node.port], &generator.sequence(seed, SEQUENCE));
        run(&mut client, &["CL.THROTTLE limit 99 1 60"]);
        if seed == 0 {
            replica.follow(node.port);
        }
        replica.check_same(node.port);
    }
    assert_eq!(node.log().matches("a snapshot for replica").count(), 1);
}
