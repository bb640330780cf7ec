use proptest::prelude::*;

use super::*;
use crate::engine::handlers::shard::sizes::{Eviction, Sizes, SlotSize};
use crate::shard::{Enrollment, Incarnation, Request, Shard, apply};

fn layout(shards: &[&str]) -> Layout {
    (1..).zip(shards).map(|(name, slots)| (format!("{name}"), slots.parse().unwrap())).collect()
}

fn after(layout: &Layout, moves: &[Move]) -> Layout {
    let mut layout = layout.clone();
    for Move { source, target, slots } in moves {
        assert!(!slots.is_empty() && slots.without(&layout[source]).is_empty());
        layout.insert(source.clone(), layout[source].without(slots));
        layout.insert(target.clone(), layout[target].union(slots));
    }
    layout
}

fn moved(moves: &[Move]) -> usize {
    moves.iter().map(|it| it.slots.len()).sum()
}

#[test]
fn ranges_stay_contiguous_where_they_can() {
    let quarters = ["0-4095", "4096-8191", "8192-12287", "12288-16383"];
    let cases: [(&[&str], &[&str], &[&str]); 4] = [
        (&["0-16383", "", "", ""], &[], &quarters),
        (&quarters, &["2", "3"], &["0-8191", "", "", "8192-16383"]),
        (&["0-99", "100-16383"], &[], &["0-8191", "8192-16383"]),
        (
            &["0-5460", "5461-10922", "10923-16383", ""],
            &[],
            &["0-4095", "6827-10922", "10923-15018", "4096-6826,15019-16383"],
        ),
    ];
    for (before, leaving, expected) in cases {
        let leaving: Vec<String> = leaving.iter().map(|name| (*name).to_owned()).collect();
        let before = layout(before);
        assert_eq!(after(&before, &plan(&before, &leaving)), layout(expected));
    }
}

/// Up to nine shards, of which the first stays and some may be empty.
fn clusters() -> impl Strategy<Value = (Layout, Vec<String>)> {
    let starts = prop::collection::btree_map(0..SLOT_COUNT, 0..9_usize, 0..12);
    (starts, prop::collection::vec(any::<bool>(), 0..9)).prop_map(|(starts, leaves)| {
        let count = leaves.len() + 1;
        let mut slots = vec![SlotSet::default(); count];
        let mut rest = SlotSet::all();
        for (start, owner) in starts.into_iter().rev().chain([(0, 0)]) {
            let range = rest.intersection(&SlotSet::of(start..=SLOT_COUNT));
            rest = rest.without(&range);
            slots[owner % count] = slots[owner % count].union(&range);
        }
        let leaving = (1..).zip(leaves).filter(|it| it.1).map(|it| format!("{}", it.0));
        ((0..).map(|name| format!("{name}")).zip(slots).collect(), leaving.collect())
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_plan_evens_out_with_the_fewest_moves((before, leaving) in clusters()) {
        let moves = plan(&before, &leaving);
        let result = after(&before, &moves);
        let staying: Vec<_> = before.keys().filter(|name| !leaving.contains(name)).collect();
        let (share, remainder) = (16384 / staying.len(), 16384 % staying.len());
        prop_assert!(leaving.iter().all(|name| result[name].is_empty()));
        prop_assert!(staying.iter().all(|name| (share..=share + 1).contains(&result[*name].len())));

        let kept: usize = staying.iter().map(|name| before[*name].len().min(share)).sum();
        let larger = staying.iter().filter(|name| before[**name].len() > share).count();
        prop_assert_eq!(moved(&moves), 16384 - kept - larger.min(remainder));

        let ranges = |it: &Layout| it.values().flat_map(SlotSet::ranges).count();
        prop_assert!(ranges(&result) < ranges(&before) + before.len());
        prop_assert!(moves.iter().all(|a| moves.iter().all(|b| a.source != b.target)));
        prop_assert_eq!(plan(&result, &leaving), []);
    }

    #[test]
    fn an_interruption_adds_no_moves((before, leaving) in clusters(), part in 1..4000_usize) {
        let moves = plan(&before, &leaving);
        let piece = |it: &Move| Move { slots: it.slots.iter().take(part).collect(), ..it.clone() };
        let done: Vec<_> = moves.iter().step_by(2).map(piece).collect();
        let rest = plan(&after(&before, &done), &leaving);
        prop_assert_eq!(moved(&done) + moved(&rest), moved(&moves));
    }
}

fn enrolled(name: &str, slots: &str, has_seeds: bool) -> Shard {
    let incarnation = Incarnation { number: 1, cluster: name.parse().unwrap() };
    let (name, initial_slots) = (name.to_owned(), slots.parse().unwrap());
    let enrollment = Enrollment { name, incarnation, initial_slots, expected: vec![], has_seeds };
    let mut state = None;
    apply(&mut state, &Request::Enroll(enrollment)).unwrap();
    state.unwrap()
}

fn with(shard: &Shard, request: &Request) -> Shard {
    let mut state = Some(shard.clone());
    apply(&mut state, request).unwrap();
    state.unwrap()
}

fn learn(shard: &Shard, from: &Shard) -> Shard {
    with(shard, &Request::Learn { view: from.view().clone(), to: None })
}

/// The shards 1 and 2, which know each other.
fn pair(first: &str, second: &str) -> (Shard, Shard) {
    let (first, second) = (enrolled("1", first, false), enrolled("2", second, false));
    (learn(&first, &second), learn(&second, &first))
}

fn judge(first: &Shard, second: Option<&Shard>, leaving: &[String]) -> Result<Layout, Obstacle> {
    let mut picture = Picture::default();
    picture.insert("1", Ok(first.clone()));
    picture.insert("2", second.cloned().ok_or("down".to_owned()));
    picture.layout(leaving)
}

#[test]
fn no_plan_is_made_from_an_incomplete_or_inconsistent_picture() {
    let (one, two) = pair("0-99", "100-16383");
    assert_eq!(judge(&one, Some(&two), &[]), Ok(layout(&["0-99", "100-16383"])));
    let refusal = |one, two| judge(one, two, &[]).unwrap_err().to_string();
    assert_eq!(refusal(&one, None), "down");
    let alone = enrolled("2", "100-16383", false);
    assert!(refusal(&one, Some(&alone)).starts_with("shard '2' has outdated information"));
    let joining = enrolled("2", "", true);
    assert!(refusal(&one, Some(&joining)).starts_with("shard '2' is still joining"));
    let cut_off = with(&one, &Request::Reach { name: "2".into(), is_reachable: false });
    assert_eq!(refusal(&cut_off, Some(&two)), "shard '1' cannot reach shard '2'");
    let busy =
        with(&one, &Request::Migrate { id: 1, target: "2".into(), slots: SlotSet::of(1..=2) });
    assert!(refusal(&busy, Some(&two)).starts_with("slots 1-2 are being moved from shard '1'"));
    let (_, greedy) = pair("", "90-16383");
    assert!(refusal(&one, Some(&greedy)).ends_with("both claim slots 90-99"));
    let (one, two) = pair("0-99", "200-16383");
    assert!(refusal(&one, Some(&two)).starts_with("no shard owns slots 100-199"));
}

#[test]
fn a_shard_that_is_down_can_leave_only_if_it_owns_nothing() {
    let leaving = ["2".to_owned()];
    let (one, _) = pair("0-16383", "");
    assert_eq!(judge(&one, None, &leaving), Ok(layout(&["0-16383", ""])));
    let (one, _) = pair("0-16382", "16383");
    assert_eq!(judge(&one, None, &leaving), Err(Obstacle::Down("down".to_owned())));
}

#[test]
fn a_removal_is_complete_once_the_members_know_of_it() {
    let (one, two) = pair("0-16383", "");
    let two = with(&two, &Request::Remove { name: "2".into() });
    let mut picture = Picture::default();
    picture.insert("1", Ok(one.clone()));
    picture.insert("2", Ok(two.clone()));
    assert!(picture.check_known_empty("1").is_err() && picture.check_known_empty("2").is_ok());
    assert_eq!(picture.check_removals_known(&[]), Err(Obstacle::Outdated("1".into(), "2".into())));
    picture.insert("1", Ok(learn(&one, &two)));
    assert_eq!(picture.check_removals_known(&["2".to_owned()]), Ok(()));
}

const THIRDS: [&str; 3] = ["0-5460", "5461-10922", "10923-16383"];

/// Three shards. Each of `slots` holds `bytes`, half of them in keys without a TTL.
fn usage(capacities: [u64; 3], eviction: Eviction, slots: &str, bytes: u64) -> Usage {
    let (mut usage, size) = (Usage::default(), SlotSize { bytes, persistent: bytes / 2, locks: 0 });
    for ((name, own), capacity) in layout(&THIRDS).iter().zip(capacities) {
        let slots = own.intersection(&slots.parse().unwrap()).iter().map(|it| (it, size)).collect();
        usage.add(name, &Sizes { cursor: 0, capacity, eviction, slots });
    }
    usage
}

#[test]
fn a_plan_by_memory_fills_the_shards_equally_and_is_stable() {
    for (capacities, slots, leaving, expected) in [
        ([9, 9, 9], "1,20,300,4000-4002", None, [2, 2, 2]),
        ([9, 9, 9], "7", None, [1, 0, 0]),
        ([9, 9, 18], "0-3999", None, [1000, 1000, 2000]),
        ([9, 9, 9], "0-999,15000-16199", Some("3"), [1100, 1100, 0]),
    ] {
        let (usage, before) = (usage(capacities, Eviction::All, slots, 1 << 20), layout(&THIRDS));
        let leaving = Vec::from_iter(leaving.map(str::to_owned));
        let result = after(&before, &usage.plan(&before, &leaving));
        for (own, expected) in result.values().zip(expected) {
            let filled = own.intersection(&slots.parse().unwrap()).len();
            assert!(filled.abs_diff(expected) <= expected / 100, "{slots}: {result:?}");
            assert!(own.ranges().count() <= 6, "{own}");
        }
        assert!(leaving.iter().all(|name| result[name].is_empty()));
        assert_eq!(usage.plan(&result, &leaving), [], "{slots}");
    }
}

#[test]
fn a_target_needs_room_for_what_it_cannot_evict_and_for_one_slot() {
    let slots: SlotSet = "0-9".parse().unwrap();
    let moves = [Move { source: "1".into(), target: "2".into(), slots: slots.clone() }];
    for (eviction, needed, piece) in
        [(Eviction::None, 2000, 10), (Eviction::Volatile, 1050, 1), (Eviction::All, 100, 3)]
    {
        let usage = usage([1200; 3], eviction, "0-9,6000-6009", 100);
        let all = usage.forecasts(&layout(&THIRDS), &moves);
        assert_eq!((all.len(), all["2"].data, all["2"].needed), (1, 2000, needed));
        assert_eq!(usage.slots_within(&slots, all["2"].piece), piece);
    }
}
