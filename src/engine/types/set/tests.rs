//! Compares a set with the simplest model that keeps the documented order.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Operation {
    Add(Vec<u8>),
    Remove(Vec<u8>),
    RemoveAt(usize),
}

fn member(integers: u32) -> impl Strategy<Value = Vec<u8>> {
    let text = |number: i64| number.to_string().into_bytes();
    prop_oneof![
        integers => (-400i64..400).prop_map(text),
        1 => prop::sample::select(vec![i64::MIN, -70_000, 1 << 40, i64::MAX]).prop_map(text),
        4 => (0u16..300).prop_map(|number| format!("m{number}").into_bytes()),
        1 => prop::sample::select(vec!["", "-0", "007", "+1", "9223372036854775808"])
            .prop_map(|text| text.as_bytes().to_vec()),
        1 => (64usize..67).prop_map(|len| vec![b'x'; len]),
    ]
}

fn operation(integers: u32) -> impl Strategy<Value = Operation> {
    prop_oneof![
        6 => member(integers).prop_map(Operation::Add),
        1 => member(integers).prop_map(Operation::Remove),
        1 => any::<usize>().prop_map(Operation::RemoveAt),
    ]
}

/// The members in order. `is_sorted` holds until there is a non-integer member or too many members.
struct Model {
    members: Vec<Vec<u8>>,
    is_sorted: bool,
}

impl Model {
    fn add(&mut self, member: &[u8]) -> bool {
        if self.members.iter().any(|other| other == member) {
            return false;
        }
        self.is_sorted &= parse_integer(member).is_some();
        self.members.push(member.to_vec());
        if self.is_sorted {
            self.members.sort_by_key(|member| parse_integer(member));
            self.is_sorted = self.members.len() <= Set::INTEGERS_LEN_MAX;
        }
        true
    }

    fn remove(&mut self, member: &[u8]) -> bool {
        let Some(at) = self.members.iter().position(|other| other == member) else { return false };
        if self.is_sorted {
            self.members.remove(at);
        } else {
            self.members.swap_remove(at);
        }
        true
    }
}

fn check(set: &Set, model: &Model) {
    assert_eq!(set.len(), model.members.len());
    assert!(set.iter().map(|member| member.to_vec()).eq(model.members.iter().cloned()));
    for (index, member) in model.members.iter().enumerate() {
        assert_eq!(set.at(index).as_deref(), Some(member.as_slice()));
        assert!(set.contains(member));
    }
    assert!(set.at(model.members.len()).is_none());
    assert!(!set.contains(b"no such member") && !set.contains(b"123456"));
    assert_eq!(model.is_sorted, set.encoding() == SetEncoding::Intset);
    let of_member = |member: &Vec<u8>| match set.encoding() {
        SetEncoding::Intset => 8,
        SetEncoding::Listpack => member.len() + 2,
        SetEncoding::Hashtable => 40 + if member.len() > 22 { member.len() } else { 0 },
    };
    assert_eq!(set.bytes(), model.members.iter().map(of_member).sum::<usize>());
    if set.encoding() == SetEncoding::Listpack {
        assert!(set.len() <= COMPACT_LEN_MAX);
        assert!(set.iter().all(|member| member.len() <= COMPACT_STRING_BYTES_MAX));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(120))]

    #[test]
    fn any_run_of_operations_keeps_content_and_order(
        operations in prop_oneof![
            prop::collection::vec(operation(4), 1..100),
            prop::collection::vec(operation(4), 200..700),
            prop::collection::vec(operation(4000), 300..1400),
        ],
    ) {
        let mut set = Set::default();
        let mut model = Model { members: Vec::new(), is_sorted: true };
        for operation in operations {
            match operation {
                Operation::Add(member) => prop_assert_eq!(set.add(&member), model.add(&member)),
                Operation::Remove(member) => {
                    prop_assert_eq!(set.remove(&member), model.remove(&member));
                }
                Operation::RemoveAt(at) if !set.is_empty() => {
                    let member = model.members[at % model.members.len()].clone();
                    set.remove_at(at % model.members.len());
                    model.remove(&member);
                }
                Operation::RemoveAt(_) => {}
            }
        }
        check(&set, &model);
        let mut copy = Set::with_encoding(set.encoding());
        for member in set.iter() {
            copy.add(&member);
        }
        check(&copy, &model);
        prop_assert_eq!((copy.encoding(), copy.bytes()), (set.encoding(), set.bytes()));
        prop_assert_eq!(copy.footprint(), set.footprint());
    }
}

#[test]
fn the_encoding_changes_beyond_its_limits() {
    let encoding = |members: &mut dyn Iterator<Item = String>| {
        let mut set = Set::default();
        members.for_each(|member| assert!(set.add(member.as_bytes())));
        set.encoding().name()
    };
    let words = |count| (0..count).map(|number| format!("word{number}"));
    let integers = |count: i32| (0..count).map(|number| number.to_string());
    assert_eq!(encoding(&mut integers(512)), "intset");
    assert_eq!(encoding(&mut integers(513)), "hashtable");
    assert_eq!(encoding(&mut words(128)), "listpack");
    assert_eq!(encoding(&mut words(129)), "hashtable");
    assert_eq!(encoding(&mut integers(127).chain(words(1))), "listpack");
    assert_eq!(encoding(&mut integers(128).chain(words(1))), "hashtable");
    assert_eq!(encoding(&mut ["x".repeat(64)].into_iter()), "listpack");
    assert_eq!(encoding(&mut ["x".repeat(65)].into_iter()), "hashtable");
}

#[test]
fn a_scan_sees_every_member_that_stays() {
    let mut set = Set::default();
    for number in 0..1000 {
        set.add(format!("m{number}").as_bytes());
    }
    let mut seen = BTreeSet::new();
    let (mut cursor, mut round) = (0, 0);
    loop {
        let (next, part) = set.scan(cursor, 10);
        seen.extend(part.map(|member| member.to_vec()));
        if next == 0 {
            break;
        }
        cursor = next;
        // Remove the odd members from the front, so that the last ones move into their positions.
        set.remove(format!("m{}", round * 2 + 1).as_bytes());
        round += 1;
    }
    assert!(round > 40);
    assert!((0..1000).step_by(2).all(|number| seen.contains(format!("m{number}").as_bytes())));
}

#[test]
fn a_small_set_takes_its_members_and_one_byte() {
    let footprint = |members: &mut dyn Iterator<Item = String>| {
        let mut set = Set::default();
        members.for_each(|member| assert!(set.add(member.as_bytes())));
        set.footprint()
    };
    assert_eq!(footprint(&mut (1000..1007).map(|it| it.to_string())), 16);
    assert_eq!(footprint(&mut (0..42).map(|it| (1_000_000 + it).to_string())), 128);
    assert_eq!(footprint(&mut (0..7).map(|it| format!("member:{it}"))), 64);
}

#[test]
fn the_undo_log_restores_the_order_of_a_table() {
    for len in [14, 700] {
        undo_changes_to_a_table(len);
    }
}

fn undo_changes_to_a_table(len: usize) {
    let mut set = Set::with_encoding(SetEncoding::Hashtable);
    (0..len).for_each(|number| assert!(set.add(number.to_string().as_bytes())));
    let before = format!("{set:?}");
    assert!(set.begin_undo_log());
    for round in 0..len - 3 {
        set.remove_at(round * 7 % set.len());
        if round >= len / 2 {
            let member = set.at(round % set.len()).unwrap().to_vec();
            assert!(set.set_deadline(&member, 9));
        }
        if round % 5 == 0 {
            set.add(format!("m{round}").as_bytes());
            set.remove_at(set.len() - 1 - round % 2);
        }
    }
    set.end_undo_log().walk_back(&mut set);
    assert_eq!(format!("{set:?}"), before);
    assert!((0..len).all(|number| set.contains(number.to_string().as_bytes())));
}

#[test]
fn defragmentation_moves_every_block_in_steps() {
    // An indexed set has two boxes, two directories, its blocks, their chunks, and the segments.
    for (len, blocks) in [(3, 1), (200, 3), (640, 4 + 20 + 3 + 2)] {
        let mut set = Set::default();
        (0..len).for_each(|number| assert!(set.add(format!("{number:30}").as_bytes())));
        let (before, mut cursor, mut hits) = (format!("{set:?}"), 0, 0);
        loop {
            let mut defrag = Defrag::moving_all(1);
            let is_done = set.defragment(&mut cursor, &mut defrag);
            hits += defrag.hits;
            if is_done {
                break;
            }
        }
        assert_eq!((hits, format!("{set:?}")), (blocks, before));
    }
}
