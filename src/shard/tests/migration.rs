//! The stages of a migration, and its refusals.

use super::*;
use crate::base::limits::SHARD_QUEUE_MAX;

const NO_SUCH: Result<(), Refusal> = Err(Refusal::NoSuchMigration);

#[test]
fn a_slot_is_served_by_neither_side_between_freeze_and_handover() {
    let [mut a, mut b, _] = three();
    a.copy_to(&mut b);
    assert_eq!([a.served(), b.served()], ["1-9", "10-19"].map(set));
    assert_eq!([a.held(), b.held(), b.hidden()], ["0"; 3].map(set));
    assert!(a.needs_view_of("b"));
    a.hear(&b);
    assert_eq!((a.hidden(), a.garbage()), (set("0"), &set("")));
    b.hear(&a);
    assert_eq!((b.served(), b.hidden()), (set("0,10-19"), set("")));
    a.hear(&b);
    assert_eq!((a.garbage(), a.outgoing()), (&set("0"), &[][..]));
    assert!([a, b].iter().all(|shard| shard.history()[0].outcome == Outcome::Succeeded));
}

#[test]
fn only_the_seal_of_the_same_job_hands_over() {
    let [mut a, mut b, _] = three();
    a.copy_to(&mut b);
    a.try_to(Request::Cancel).unwrap();
    a.offer(JOB + 1, "b", "0");
    a.try_to(Request::Freeze { id: JOB + 1 }).unwrap();
    a.hear(&b);
    assert_eq!(a.sending().map(|job| job.stage), Some(Stage::Frozen));
}

#[test]
fn an_abort_makes_the_target_delete_its_sealed_copy() {
    let [mut a, mut b, _] = three();
    a.copy_to(&mut b);
    a.try_to(Request::Abort { id: JOB, reason: "é".repeat(1000) }).unwrap();
    assert_eq!(a.history()[0].outcome, Outcome::Failed("é".repeat(150)));
    gossip(&mut [&mut a, &mut b]);
    assert_eq!((a.served(), b.incoming(), b.garbage()), (set("0-9"), None, &set("0")));
}

#[test]
fn neither_side_can_undo_its_commitment() {
    let [mut a, mut b, _] = three();
    a.hand_over_to(&mut b);
    assert_eq!(a.try_to(Request::Cancel), NO_SUCH);
    assert_eq!(b.try_to(Request::Discard { id: JOB, reason: String::new() }), NO_SUCH);
    assert_eq!(b.admit_unit(JOB, 0), NO_SUCH);
}

#[test]
fn units_are_admitted_once_and_in_order() {
    let [mut a, mut b, _] = three();
    let accept = a.offer(JOB, "b", "0");
    b.try_to(accept.clone()).unwrap();
    let results = [1, 0, 0, 1].map(|number| b.admit_unit(JOB, number).is_ok());
    assert_eq!(results, [false, true, false, true]);
    b.try_to(accept).unwrap();
    let results = [3, 1, 2, 2].map(|units| b.try_to(Request::Seal { id: JOB, units }).is_ok());
    assert_eq!(results, [false, false, true, true]);
}

#[test]
fn a_late_accept_is_refused() {
    let [mut a, mut b, _] = three();
    let accept = a.offer(JOB, "b", "0");
    a.try_to(Request::Cancel).unwrap();
    b.hear(&a);
    assert_eq!(b.try_to(accept), NO_SUCH);
}

#[test]
fn a_target_first_deletes_older_keys_of_the_slots() {
    let [mut a, mut b, _] = three();
    a.copy_to(&mut b);
    a.try_to(Request::Cancel).unwrap();
    let accept = a.offer(JOB + 1, "b", "0");
    assert_eq!(b.try_to(accept.clone()), Err(Refusal::Busy));
    b.note_deleted(&set("0"));
    b.try_to(accept).unwrap();
}

#[test]
fn a_target_receives_one_copy_at_a_time() {
    let [mut a, mut b, mut c] = three();
    a.copy_to(&mut c);
    assert_eq!(c.try_to(b.offer(JOB + 1, "c", "10")), Err(Refusal::Busy));
}

#[test]
fn only_another_member_can_offer_its_own_slots() {
    let [mut a, mut b, _] = three();
    let Request::Accept { id, epoch, view, to, .. } = a.offer(JOB, "b", "0") else { panic!() };
    let joining = View { has_joined: false, ..view.clone() };
    let cases = [
        (b.view.clone(), "10", epoch, Refusal::Malformed),
        (joining, "0", epoch, Refusal::Malformed),
        (view.clone(), "0", epoch + 1, Refusal::Malformed),
        (view.clone(), "", epoch, Refusal::Malformed),
        (view, "0,10", epoch, Refusal::NotOwner),
    ];
    for (view, slots, epoch, refusal) in cases {
        let accept = Request::Accept { id, slots: set(slots), epoch, view, to };
        assert_eq!((b.try_to(accept), b.served()), (Err(refusal), set("10-19")));
    }
}

#[test]
fn the_loss_of_the_target_aborts_the_job() {
    let [mut a, mut b, _] = three();
    a.copy_to(&mut b);
    a.hear(&fresh("b", 400));
    a.hear(&b);
    assert_eq!((a.served(), a.outgoing()), (set("0-9"), &[][..]));
}

#[test]
fn the_successor_of_a_source_releases_a_sealed_copy() {
    let [mut a, mut b, mut c] = three();
    a.hand_over_to(&mut b);
    let mut a = fresh("a", 400);
    gossip(&mut [&mut a, &mut b, &mut c]);
    assert_eq!((a.served(), b.incoming(), b.garbage()), (set("0-9"), None, &set("0")));
}

#[test]
fn a_recovered_target_keeps_only_a_sealed_copy() {
    let [mut a, mut b, c] = three();
    b.try_to(a.offer(JOB, "b", "0")).unwrap();
    let unsealed = b.clone();
    a.try_to(Request::Freeze { id: JOB }).unwrap();
    b.try_to(Request::Seal { id: JOB, units: 0 }).unwrap();
    a.hear(&b);
    for (mut b, is_kept) in [(b, true), (unsealed, false)] {
        b.recover().unwrap();
        gossip(&mut [&mut a.clone(), &mut b, &mut c.clone()]);
        assert_eq!((b.owner_of(0), b.garbage().contains(0)), (Some("b"), !is_kept));
    }
}

#[test]
fn a_source_refuses_jobs_that_cannot_run() {
    let [mut a, ..] = three();
    a.offer(JOB, "b", "0");
    let cases = [
        (JOB, "b", "1", Refusal::Malformed),
        (1, "b", "", Refusal::Malformed),
        (1, "a", "1", Refusal::UnknownShard("a".to_owned())),
        (1, "b", "0-1", Refusal::AlreadyMigrating),
        (1, "b", "9-10", Refusal::NotOwner),
    ];
    for (id, target, slots, refusal) in cases {
        assert_eq!(a.try_to_queue(id, target, slots), Err(refusal));
    }
    a.try_to_queue(1, "c", "1").unwrap();
    assert_eq!(a.try_to(Request::Start { id: 1 }), Err(Refusal::Busy));
    assert_eq!(a.try_to(Request::Freeze { id: 1 }), NO_SUCH);
    assert_eq!(fresh("d", 400).try_to_queue(1, "a", "0"), Err(Refusal::NotMember));
}

#[test]
fn the_queue_is_bounded() {
    let mut a = alone("a", 100, "0-999");
    a.hear(&fresh("b", 200));
    for slot in 0..SHARD_QUEUE_MAX {
        a.try_to_queue(slot as JobId, "b", &slot.to_string()).unwrap();
    }
    assert_eq!(a.try_to_queue(999, "b", "999"), Err(Refusal::TooManyMigrations));
}
