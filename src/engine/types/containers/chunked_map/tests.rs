use super::*;
use crate::base::random::Random;
use crate::engine::keyspace::digest_of;
use crate::engine::types::containers::chunk::Retained;

fn assert_same(map: &ChunkedMap<usize, usize>, model: &BTreeMap<usize, usize>, from: usize) {
    assert!(map.iter().eq(model) && map.iter().rev().eq(model.iter().rev()));
    assert!(map.range(from..).eq(model.range(from..)) && map.range(..from).eq(model.range(..from)));
    assert!(map.range(from..=from + 700).eq(model.range(from..=from + 700)));
    assert_eq!(map.first_key_value(), model.first_key_value());
    assert_eq!(map.last_key_value(), model.last_key_value());
    assert_eq!(digest_of(map), digest_of(model));
    assert!((0..map.part_count()).all(|index| map.tree(index).len() <= PART_LEN_MAX));
    assert!(map.part_count() <= 1 + 2 * map.len() / MERGED_LEN_MAX);
}

#[test]
fn it_behaves_like_a_btree_map_and_leaves_a_snapshot_unchanged() {
    const KEYS: usize = 4000;
    let (mut map, mut model, mut random) = (ChunkedMap::default(), BTreeMap::new(), Random::new(1));
    for round in 0..90 {
        let retained = Retained::unlimited();
        let before = (map.share(&mut Sharing::new(&retained), node_bytes), model.clone());
        for step in 0..KEYS / 5 {
            let ascending = round % 5 * KEYS / 5 + step;
            let key = [ascending, KEYS - 1 - ascending, random.below(KEYS)][round / 5 % 3];
            match round / 10 % 2 {
                0 => assert_eq!(map.insert(key, round), model.insert(key, round)),
                _ => assert_eq!(map.remove(&key), model.remove(&key)),
            }
            assert_eq!(map.get(&step), model.get(&step));
        }
        assert_same(&map, &model, random.below(KEYS));
        assert_same(&before.0, &before.1, random.below(KEYS));
        drop(before);
        assert_eq!(retained.bytes(), 0);
    }
}
