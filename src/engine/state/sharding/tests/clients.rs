//! What a change of owner does to blocked, watching and tracking clients.

use super::*;
use crate::engine::state::handover::{Elements, Taken};
use crate::engine::state::pubsub::Subscriber;
use crate::engine::state::tracking::{Change, Terms};
use crate::shard::Outcome;

fn block(engine: &mut Engine, session: u64, line: &str) {
    assert_eq!(say_in(engine, (session, 0), line), "blocked");
}

#[test]
fn blocked_clients_are_redirected_at_the_handover() {
    let mut shards = Shards::new();
    block(&mut shards.a, 1, "BLPOP b {b}2 0");
    block(&mut shards.a, 2, "XREAD BLOCK 0 STREAMS {b}s $");
    block(&mut shards.a, 3, "BLPOP c 0");
    shards.start(SLOT_OF_B);
    shards.freeze();
    expect(&mut shards.a, &[("RPUSH b x", B_HAS_MOVED)]);
    assert!(served(&mut shards.a).is_empty());
    shards.hand_over();
    assert_eq!(served(&mut shards.a), [1, 2].map(|it| format!("{it}={B_HAS_MOVED}")));
    assert_eq!(shards.a.waiting().waiters().len(), 1);
}

#[test]
fn no_lock_is_granted_in_a_frozen_slot() {
    let mut shards = Shards::new();
    expect(&mut shards.a, &[("LOCK b first 10", ":")]);
    block(&mut shards.a, 1, "LOCK b second 10 WAIT 0");
    shards.start(SLOT_OF_B);
    shards.freeze();
    tick(&mut shards.a, 10);
    assert!(served(&mut shards.a).is_empty());
    shards.hand_over();
    tick(&mut shards.a, 0);
    assert_eq!(served(&mut shards.a), [format!("1={B_HAS_MOVED}")]);
    assert!(shards.a.locks().grants().is_empty() && shards.a.keyspace.is_empty(0));
}

#[test]
fn enrollment_unblocks_the_clients_that_a_shard_cannot_serve() {
    let mut engine = engine();
    block(&mut engine, 1, "BLPOP a b 0");
    block(&mut engine, 2, "BLMOVE a b LEFT LEFT 0");
    block(&mut engine, 3, "BLPOP a 0");
    say_in(&mut engine, (4, 1), "BLPOP a 0");
    apply(&mut engine, &enrollment("a", "0-16383", false));
    let other = "4=-ERR DB index is out of range|".to_owned();
    assert_eq!(served(&mut engine), [format!("1={CROSS_SLOT}"), format!("2={CROSS_SLOT}"), other]);
}

/// Pops `x` from `b` for session 1, and freezes the slot. Returns the command that puts it back.
fn pop_and_freeze(shards: &mut Shards) -> String {
    block(&mut shards.a, 1, "BLPOP b 0");
    say(&mut shards.a, "RPUSH b x");
    assert_eq!(served(&mut shards.a), ["1=*2|$1|b|$1|x|"]);
    let command = format!("RAFT.RETURN CLIENTS 1 {}", shards.a.keyspace.entry_index());
    shards.start(SLOT_OF_B);
    shards.freeze();
    command
}

#[test]
fn an_element_that_returns_to_a_frozen_slot_aborts_the_migration() {
    let mut shards = Shards::new();
    let put_back = pop_and_freeze(&mut shards);
    expect(&mut shards.a, &[(&put_back, ":1|")]);
    shards.hand_over();
    expect(&mut shards.a, &[("LPOP b", "$1|x|")]);
    assert!(matches!(state(&shards.a).history()[0].outcome, Outcome::Failed(_)));
}

#[test]
fn an_element_that_returns_after_the_handover_is_left_for_the_new_owner() {
    let mut shards = Shards::new();
    let put_back = pop_and_freeze(&mut shards);
    shards.hand_over();
    expect(&mut shards.a, &[(&put_back, ":1|")]);
    let stray =
        Taken { place: (0, b"b"[..].into()), elements: Elements::First(vec![b"x"[..].into()]) };
    assert_eq!(shards.a.sharding.take_news().strays, [stray]);
    assert!(shards.a.keyspace.is_empty(0));
}

#[test]
fn watches_fail_and_caches_are_flushed_at_the_handover() {
    let mut shards = Shards::new();
    say_in(&mut shards.a, (1, 0), "WATCH b");
    say_in(&mut shards.a, (2, 0), "WATCH c");
    let terms =
        Terms { session: 1, is_noloop: false, prefixes: None, adds_prefixes: false, target: None };
    shards.a.track(Change { client: Subscriber { stream: 0, connection: 1 }, terms: Some(terms) });
    let dirty =
        |it: &Engine| it.keyspace.watching().values().map(|it| it.dirty).collect::<Vec<_>>();
    shards.start(SLOT_OF_B);
    shards.freeze();
    assert_eq!(dirty(&shards.a), [false, false]);
    assert!(!shards.a.tracking.has_invalidations());
    shards.hand_over();
    assert_eq!(dirty(&shards.a), [true, false]);
    assert!(shards.a.tracking.take_invalidations()[0].1.drops_all);
}

#[test]
fn delmatch_fails_rather_than_miss_keys_that_move() {
    let mut shards = Shards::new();
    shards.start(SLOT_OF_B);
    let next_step = format!("RAFT.DELMATCH * {} 0", shards.a.keyspace.entry_index());
    expect(&mut shards.a, &[(&next_step, "*3|")]);
    shards.freeze();
    expect(&mut shards.a, &[("RAFT.DELMATCH * 0 0", "-TRYAGAIN slots are moving")]);
    shards.hand_over();
    tick(&mut shards.a, 249);
    expect(&mut shards.a, &[("RAFT.DELMATCH * 0 0", "-TRYAGAIN")]);
    tick(&mut shards.a, 1);
    expect(&mut shards.a, &[(&next_step, "-TRYAGAIN"), ("RAFT.DELMATCH * 0 0", "*3|")]);
}

#[test]
fn delmatch_fails_if_a_copy_is_sealed_behind_its_cursor() {
    let mut shards = Shards::new();
    shards.start(SLOT_OF_B);
    let next_step = format!("RAFT.DELMATCH * {} 0", shards.b.keyspace.entry_index());
    expect(&mut shards.b, &[(&next_step, "*3|")]);
    shards.freeze();
    shards.seal();
    expect(&mut shards.b, &[(&next_step, "-TRYAGAIN")]);
}
