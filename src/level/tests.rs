use super::*;
use crate::numbers::MemberId;

const LOWEST: Level = Level::LOWEST;
const HIGHEST: Level = Level::HIGHEST;

#[test]
fn a_hello_without_a_level_is_of_the_first_release() {
    assert_eq!(Level::from_hello(0), Level(1));
    assert_eq!(Level::from_hello(HIGHEST.to_hello()), HIGHEST);
    assert!(HIGHEST.has(Feature::ClusterKey) && !LOWEST.has(Feature::ClusterKey));
    // A later release has all features that are known here.
    assert!(Level::from_hello(77).has(Feature::ClusterKey));
}

#[test]
fn a_log_has_the_level_of_its_last_announcement() {
    assert!(Level::announced(Seq(0)) < LOWEST);
    assert_eq!(Level::announced(HIGHEST.to_announce()), HIGHEST);
}

#[test]
fn the_release_of_the_lowest_level_is_named_with_its_commit() {
    let released = include_str!("../../tests/upgrade/released.txt");
    let line = released.lines().find(|it| it.contains(&format!(" level {LOWEST},"))).unwrap();
    assert_eq!(Level::LOWEST_RELEASE, format!("Mayfly 0.{LOWEST} (commit {})", &line[..8]));
}

#[test]
fn the_level_rises_once_all_members_support_it() {
    let member = |id, level| Party::Member(MemberId(id), level);
    assert_eq!(next(LOWEST, &[], false), Ok(Some(HIGHEST)));
    assert_eq!(next(HIGHEST, &[member(2, None)], true), Ok(None));
    let (old, new) = (member(2, Some(LOWEST)), member(3, Some(HIGHEST)));
    assert_eq!(next(LOWEST, std::slice::from_ref(&new), true), Err(Obstacle::Setting));
    assert_eq!(next(LOWEST, &[new.clone(), new.clone()], false), Ok(Some(HIGHEST)));
    assert_eq!(next(LOWEST, &[new.clone(), old], false), Err(Obstacle::Older(MemberId(2), LOWEST)));
    let silent = Obstacle::Silent(MemberId(4));
    assert_eq!(next(LOWEST, &[new.clone(), member(4, None)], false), Err(silent));
    let (slot, level) = ("a".to_owned(), LOWEST);
    let former = Party::Former { slot: slot.clone(), level };
    assert_eq!(next(LOWEST, &[new, former], false), Err(Obstacle::Former { slot, level }));
}

#[test]
fn an_incompatible_version_is_rejected_with_advice() {
    assert_eq!(LOWEST.refuse_member(LOWEST), None);
    let refusal = HIGHEST.refuse_member(LOWEST).unwrap();
    assert!(refusal.ends_with("start it with a newer release"), "{refusal}");
    assert_eq!(HIGHEST.refuse(HIGHEST, "'x'"), None);
    let refusal = LOWEST.refuse(HIGHEST, "'x'").unwrap();
    assert!(refusal.starts_with("ERR 'x' works once all nodes"), "{refusal}");
}
