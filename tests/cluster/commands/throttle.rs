//! CL.THROTTLE across failovers.

use std::sync::Mutex;
use std::thread;

use crate::client::{Client, Value};
use crate::cluster::{Cluster, Layout, check_same_digests};
use crate::wait::{self, LONG};

const LIMIT: i64 = 1500;

/// Takes tokens until none is left, and records how many remained after each. One comes back only
/// after a day.
fn drain(mut client: Client, remaining: &Mutex<Vec<i64>>) {
    loop {
        match client.call(&format!("CL.THROTTLE limit {} 1 86400", LIMIT - 1)).elements() {
            [Value::Integer(0), _, Value::Integer(left), ..] => {
                remaining.lock().unwrap().push(*left)
            }
            [Value::Integer(1), ..] => return,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn each_token_is_granted_once_although_the_leader_changes_and_dies() {
    let mut cluster = Cluster::start(Layout::Folded);
    cluster.nodes.iter().for_each(|node| node.wait_for_level());
    cluster.make_leader(1);
    let remaining = Mutex::new(Vec::new());
    let await_grants = |count: usize| {
        wait::until_true("more grants", LONG, || remaining.lock().unwrap().len() >= count);
    };
    thread::scope(|scope| {
        for position in [1, 2] {
            let (client, remaining) = (cluster.client(position), &remaining);
            scope.spawn(move || drain(client, remaining));
        }
        await_grants(50);
        cluster.make_leader(0);
        await_grants(100);
        cluster.nodes[0].kill();
    });
    let mut remaining = remaining.into_inner().unwrap();
    remaining.sort_unstable();
    assert_eq!(remaining, Vec::from_iter(0..LIMIT));
    check_same_digests(&cluster, &[1, 2]);
}
