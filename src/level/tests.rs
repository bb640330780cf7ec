use super::*;
use crate::numbers::MemberId;

#[test]
fn a_hello_without_a_level_is_of_the_first_release() {
    assert_eq!(Level::from_hello(0), Level::FIRST);
    assert!(!Level::FIRST.has(Feature::Detours));
    assert_eq!(Level::from_hello(Level::HIGHEST.to_hello()), Level::HIGHEST);
    assert!(Level::HIGHEST.has(Feature::Detours));
    // A later release has all features that are known here.
    assert!(Level::from_hello(77).has(Feature::Detours));
}

#[test]
fn a_log_has_the_level_of_its_last_announcement() {
    assert_eq!(Level::announced(Seq(0)), Level::FIRST);
    assert_eq!(Level::announced(Level::HIGHEST.to_announce()), Level::HIGHEST);
}

#[test]
fn the_level_rises_to_what_all_members_can_do() {
    let member = |id, level: Option<u32>| Party::Member(MemberId(id), level.map(Level));
    let highest = Level::HIGHEST;
    assert_eq!(next(Level::FIRST, &[], false), Ok(Some(highest)));
    assert_eq!(next(highest, &[member(2, None)], true), Ok(None));
    assert_eq!(next(Level::FIRST, &[member(2, Some(9))], true), Err(Obstacle::Setting));
    let (one, nine) = (member(2, Some(1)), member(3, Some(9)));
    assert_eq!(next(Level::FIRST, &[nine.clone(), nine.clone()], false), Ok(Some(highest)));
    let older = Obstacle::Older(MemberId(2), Level(1));
    assert_eq!(next(Level::FIRST, &[nine.clone(), one], false), Err(older));
    let silent = Obstacle::Silent(MemberId(4));
    assert_eq!(next(Level::FIRST, &[nine.clone(), member(4, None)], false), Err(silent));
    let (slot, level) = ("a".to_owned(), Level::FIRST);
    let former = Party::Former { slot: slot.clone(), level };
    let expected = Obstacle::Former { slot, level };
    assert_eq!(next(Level::FIRST, &[nine, former], false), Err(expected));
}

#[test]
fn an_incompatible_version_is_rejected_with_advice() {
    assert_eq!(Level(2).refuse_member(Level(2)), None);
    let refusal = Level(2).refuse_member(Level::FIRST).unwrap();
    assert!(refusal.ends_with("start it with a newer release"), "{refusal}");
    assert_eq!(Level(2).refuse(Level(2), "'x'"), None);
    let refusal = Level::FIRST.refuse(Level(2), "'x'").unwrap();
    assert!(refusal.starts_with("ERR 'x' works once all nodes"), "{refusal}");
}
