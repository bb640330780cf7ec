use super::*;
use crate::base::random::Random;
use crate::engine::Engine;
use crate::engine::keyspace::{Deadline, Victims};
use crate::engine::testing::{check, check_all, engine};

const CAPACITY: usize = 1000;
const REQUESTS: usize = 45 * CAPACITY;
const VICTIMS_PER_ENTRY: usize = 20;
const VALUE: &[u8] = &[b'v'; 200];

/// A look-aside cache of [`CAPACITY`] keys. The first node chooses victims and the last one reads.
struct Cache {
    nodes: Vec<Engine>,
    victims: Victims,
    random: Random,
}

fn name(key: usize) -> [u8; 8] {
    (key as u64).to_le_bytes()
}

impl Cache {
    fn new(policy: &str, nodes: usize) -> Self {
        let nodes = (0..nodes).map(|_| engine()).collect();
        let mut cache = Self { nodes, victims: Victims::default(), random: Random::new(1) };
        cache.set_policy(policy);
        cache
    }

    fn set_policy(&mut self, policy: &str) {
        let mut sample = engine();
        sample.keyspace.store_string(0, &name(0), VALUE, Deadline::Clear);
        let bytes = CAPACITY * sample.keyspace.memory();
        let line = format!("RAFT.SETTING SET maxmemory {bytes} maxmemory-policy {policy}");
        self.nodes.iter_mut().for_each(|node| check(node, &line, "+OK\r\n"));
    }

    fn next_entry(&mut self, elapsed_ms: u64) {
        for node in &mut self.nodes {
            node.begin_entry(
                node.keyspace.entry_index() + 1,
                node.keyspace.clock_ms() + elapsed_ms,
            );
        }
    }

    /// Reads a key and stores it on a miss. Returns whether it was a hit.
    fn request(&mut self, key: usize) -> bool {
        let (reader, others) = self.nodes.split_last_mut().unwrap();
        reader.keyspace.set_local_reads(true);
        let is_hit = reader.keyspace.entry(0, &name(key)).is_some();
        reader.keyspace.set_local_reads(false);
        others.iter().for_each(|node| node.keyspace.merge_usage(reader.keyspace.usage_reports()));
        reader.keyspace.clear_usage_reports();
        if !is_hit {
            self.next_entry(5);
            for node in &mut self.nodes {
                node.keyspace.store_string(0, &name(key), VALUE, Deadline::Clear);
            }
            self.evict_if_full();
        }
        is_hit
    }

    fn evict_if_full(&mut self) {
        let leader = &self.nodes[0].keyspace;
        if leader.len(0) > CAPACITY {
            let goal = (usize::MAX, VICTIMS_PER_ENTRY);
            for victim in self.victims.choose(leader, 5, goal, &mut self.random) {
                for node in &mut self.nodes {
                    let before = node.keyspace.memory();
                    assert!(node.keyspace.remove(0, &victim.key));
                    let bytes = before - node.keyspace.memory();
                    node.keyspace.count_eviction(0, bytes);
                }
            }
        }
    }

    fn hits(&mut self, keys: impl IntoIterator<Item = usize>) -> usize {
        keys.into_iter().filter(|key| self.request(*key)).count()
    }

    /// The hit ratio in percent, after the first third of the trace has warmed the cache up.
    fn hit_ratio(&mut self, trace: &[usize]) -> f64 {
        let (warm_up, measured) = trace.split_at(trace.len() / 3);
        self.hits(warm_up.iter().copied());
        100.0 * self.hits(measured.iter().copied()) as f64 / measured.len() as f64
    }
}

/// Requests for ten times as many keys as fit. Key 0 is the most popular.
fn zipf(exponent: f64) -> Vec<usize> {
    let weights = (1..=10 * CAPACITY).map(|rank| (rank as f64).powf(-exponent));
    let mut total = 0.0;
    let sums: Vec<f64> = weights
        .map(|weight| {
            total += weight;
            total
        })
        .collect();
    let mut random = Random::new(2);
    let mut draw = || random.next() as f64 / u64::MAX as f64 * total;
    (0..REQUESTS).map(|_| draw()).map(|point| sums.partition_point(|sum| *sum < point)).collect()
}

/// Asserts lower bounds on the hit ratios of the adaptive, LRU and LFU policies, and that the
/// adaptive policy is at most `tolerance` points behind the better of the others.
#[track_caller]
fn check_hit_ratios(trace: &[usize], bounds: [f64; 3], tolerance: f64) {
    let policies = ["allkeys-adaptive", "allkeys-lru", "allkeys-lfu"];
    let ratios = policies.map(|policy| Cache::new(policy, 1).hit_ratio(trace));
    assert!(ratios.iter().zip(bounds).all(|(ratio, bound)| *ratio >= bound), "{ratios:?}");
    assert!(ratios[0] + tolerance >= ratios[1].max(ratios[2]), "{ratios:?}");
}

#[test]
fn the_hit_ratio_on_a_skewed_workload_beats_lru_and_lfu() {
    check_hit_ratios(&zipf(0.8), [51.0, 42.5, 49.0], 0.0);
}

#[test]
fn scans_do_not_displace_a_skewed_workload() {
    let mut trace = zipf(1.0);
    for (time, key) in trace.iter_mut().enumerate() {
        if time % (8 * CAPACITY) < 2 * CAPACITY {
            *key = REQUESTS + time;
        }
    }
    check_hit_ratios(&trace, [52.0, 45.5, 49.5], 0.0);
}

/// Serves requests for keys of the given sizes from a cache of 1 MiB. Returns whether each hit.
fn replay(settings: &str, requests: impl Iterator<Item = (usize, usize)>) -> Vec<bool> {
    let mut cache = Cache::new("allkeys-adaptive", 1);
    check(&mut cache.nodes[0], &format!("RAFT.SETTING SET maxmemory 1mb {settings}"), "+OK\r\n");
    let request = |(key, bytes)| {
        if cache.nodes[0].keyspace.entry(0, &name(key)).is_some() {
            return true;
        }
        cache.next_entry(5);
        let keyspace = &mut cache.nodes[0].keyspace;
        keyspace.store_string(0, &name(key), &[b'v'; 100_000][..bytes], Deadline::Clear);
        while let excess @ 1.. = keyspace.memory().saturating_sub(1 << 20) {
            let goal = (excess + 4096, usize::MAX);
            for victim in cache.victims.choose(keyspace, 5, goal, &mut cache.random) {
                keyspace.evict(0, &victim.key, u64::MAX);
            }
        }
        false
    };
    requests.map(request).collect()
}

/// The share of hits in percent, among those requests of the second half that `counts` selects.
fn percent(hits: &[bool], counts: impl Fn(usize) -> bool) -> usize {
    let counted = Vec::from_iter((hits.len() / 2..hits.len()).filter(|time| counts(*time)));
    100 * counted.iter().filter(|time| hits[**time]).count() / counted.len()
}

#[test]
fn large_keys_that_nobody_reads_displace_neither_small_ones_nor_a_large_one_that_is_read_often() {
    let mut random = Random::new(4);
    let requests = (0..30_000).map(|time| match time % 50 {
        0 => (usize::MAX - time, 20_000),
        25 => (1 << 20, 100_000),
        _ => (random.below(1500), 300),
    });
    let hits = replay("", requests);
    let (of_small, of_large) =
        (percent(&hits, |time| time % 25 != 0), percent(&hits, |time| time % 50 == 25));
    assert!(of_small >= 96 && of_large == 100, "{of_small} and {of_large} %");
}

#[test]
fn of_keys_that_are_read_equally_often_the_small_ones_stay_unless_that_is_turned_off() {
    let ratios = ["yes", "no"].map(|by_size| {
        let mut random = Random::new(5);
        let keys = (0..20_000).map(|time| 2 * random.below(1000) + time % 2);
        let requests = keys.map(|key| (key, [200, 4000][key % 2]));
        let hits = replay(&format!("evict-by-size {by_size}"), requests);
        [0, 1].map(|kind| percent(&hits, |time| time % 2 == kind))
    });
    let [[small, _], [small_when_off, large_when_off]] = ratios;
    assert!(small >= 85 && small_when_off.abs_diff(large_when_off) <= 5, "{ratios:?}");
}

/// Every tenth miss of a skewed workload also stores a session. Returns how many of those are
/// present and absent after this many further keys, and some milliseconds for each.
fn sessions_after(delay: usize, elapsed_ms: u64) -> (usize, usize) {
    let mut cache = Cache::new("allkeys-adaptive", 1);
    let (mut stored, mut waiting, mut found) = (0, VecDeque::new(), Vec::new());
    for key in zipf(0.8).into_iter().take(12 * CAPACITY) {
        if cache.request(key) {
            continue;
        }
        cache.next_entry(elapsed_ms);
        stored += 1;
        if stored % 10 == 0 && stored > 2 * CAPACITY {
            stored += 1;
            cache.request(REQUESTS + stored);
            waiting.push_back(stored);
        }
        while let Some(session) = waiting.pop_front_if(|it| stored - *it >= delay) {
            found.push(cache.nodes[0].keyspace.entry(0, &name(REQUESTS + session)).is_some());
        }
    }
    let present = found.iter().filter(|it| **it).count();
    (present, found.len() - present)
}

#[test]
fn a_new_key_stays_until_a_quarter_of_the_cache_is_replaced_however_slowly() {
    for elapsed_ms in [0, 120_000] {
        let (present, absent) = sessions_after(CAPACITY / 4 - 10, elapsed_ms);
        assert!(present > 300 && absent == 0, "{present} and {absent} at {elapsed_ms} ms");
    }
    let (present, absent) = sessions_after(CAPACITY / 2, 0);
    assert!(absent > present, "{present} and {absent}");
}

#[test]
fn if_all_keys_are_protected_the_oldest_go_first() {
    let mut cache = Cache::new("allkeys-adaptive", 1);
    cache.hits(0..CAPACITY);
    cache.hits((0..20).flat_map(|_| 0..CAPACITY / 2));
    cache.next_entry(600_000);
    cache.hits(CAPACITY / 2..CAPACITY);
    cache.hits(CAPACITY..CAPACITY + 100);
    assert_eq!(cache.hits(CAPACITY / 2..CAPACITY + 100), CAPACITY / 2 + 100);
}

#[test]
fn a_large_collection_that_is_read_regularly_stays_unlike_a_string_of_its_size() {
    let mut cache = Cache::new("allkeys-adaptive", 1);
    let members = String::from_iter((0..2000).map(|it| format!(" {it} member:{it}")));
    check(&mut cache.nodes[0], &format!("ZADD set{members}"), ":2000\r\n");
    let bytes = cache.nodes[0].keyspace.memory();
    cache.nodes[0].keyspace.store_string(0, b"string", &vec![0; bytes], Deadline::Clear);
    let read = |cache: &mut Cache| {
        [&b"set"[..], b"string"].map(|key| cache.nodes[0].keyspace.entry(0, key).is_some())
    };
    for requests in zipf(0.8).chunks(CAPACITY).take(20) {
        read(&mut cache);
        cache.hits(requests.iter().copied());
    }
    assert_eq!(read(&mut cache), [true, false]);
}

#[test]
fn a_sliding_hot_set_is_followed_as_by_lru() {
    let mut random = Random::new(3);
    let trace: Vec<_> = (0..REQUESTS).map(|time| time / 10 + random.below(700)).collect();
    check_hit_ratios(&trace, [89.0, 88.5, 0.0], 0.2);
}

#[test]
fn a_hot_set_that_is_replaced_at_once_is_followed_as_by_lru() {
    let mut trace = zipf(1.0);
    for (time, key) in trace.iter_mut().enumerate() {
        *key += time / (10 * CAPACITY) * REQUESTS;
    }
    check_hit_ratios(&trace, [65.0, 64.0, 0.0], 0.2);
}

#[test]
fn a_loop_that_does_not_fit_still_hits() {
    let trace: Vec<_> = (0..REQUESTS).map(|time| time % (3 * CAPACITY / 2)).collect();
    let ratio = Cache::new("allkeys-adaptive", 1).hit_ratio(&trace);
    // A quarter of the cache holds new keys, so at most half of the loop can stay.
    assert!(ratio > 45.0, "{ratio}");
}

#[test]
fn reads_at_a_follower_count_like_reads_at_the_leader() {
    let trace = zipf(0.8);
    let mut caches = [1, 2].map(|nodes| Cache::new("allkeys-adaptive", nodes));
    let [at_leader, at_follower] = caches.each_mut().map(|cache| cache.hit_ratio(&trace));
    assert!((at_leader - at_follower).abs() < 0.5, "{at_leader} and {at_follower}");
    let [leader, follower] = [0, 1].map(|node| caches[1].nodes[node].keyspace.adaptive_clock());
    assert_eq!(leader.unwrap(), follower.unwrap());
}

#[test]
fn idle_hot_keys_survive_a_scan_of_several_times_the_cache() {
    let mut cache = Cache::new("allkeys-adaptive", 1);
    cache.hits((0..20).flat_map(|_| 0..300));
    cache.hits(1000..1000 + 8 * CAPACITY);
    assert_eq!(cache.hits(0..300), 300);
}

#[test]
fn after_a_change_of_policy_the_keys_in_use_stay() {
    for policies in [
        ["allkeys-lru", "allkeys-adaptive"],
        ["allkeys-lfu", "allkeys-adaptive"],
        ["allkeys-adaptive", "allkeys-lru"],
        ["allkeys-adaptive", "allkeys-lfu"],
    ] {
        let mut cache = Cache::new(policies[0], 1);
        cache.hits(0..CAPACITY);
        cache.set_policy(policies[1]);
        cache.next_entry(1000);
        cache.hits((0..10).flat_map(|_| 0..100));
        cache.hits(CAPACITY..CAPACITY + 400);
        assert_eq!(cache.hits(0..100), 100, "{policies:?}");
    }
}

#[test]
fn recency_counts_in_a_cache_without_insertions() {
    let mut cache = Cache::new("allkeys-adaptive", 1);
    cache.hits((0..5).flat_map(|_| 0..CAPACITY));
    for _ in 0..10 {
        cache.next_entry(3_600_000);
        cache.hits(0..100);
    }
    cache.hits(CAPACITY..CAPACITY + 500);
    assert_eq!(cache.hits(0..100), 100);
}

#[test]
fn object_freq_orders_keys_by_their_accesses() {
    let mut cache = Cache::new("volatile-adaptive", 1);
    let reads = [0, 10, 1000, 100_000];
    let counters = reads.map(|count| {
        cache.hits(std::iter::repeat_n(count, count + 1));
        let keyspace = &cache.nodes[0].keyspace;
        keyspace.use_counter(keyspace.peek(0, &name(count)).unwrap()).unwrap()
    });
    assert!(counters.is_sorted_by(|low, high| low < high) && counters[3] < 70, "{counters:?}");
    check_all(
        &mut cache.nodes[0],
        &[
            ("SET k v", "+OK\r\n"),
            ("OBJECT FREQ k", ":0\r\n"),
            ("GET k", "$1\r\nv\r\n"),
            ("OBJECT FREQ k", ":1\r\n"),
        ],
    );
}

#[test]
fn merging_keeps_the_higher_counter_and_is_idempotent() {
    let adaptive = Adaptive::from_clock(3);
    let bits = |tick, counter| u64::from(Bits::new(tick, counter).0);
    for (own, theirs, counter) in [
        (bits(1, 9), bits(3, 4), 9),
        (bits(1, 4), bits(2, 9), 9),
        (bits(TICK_MASK, 4), bits(20, 9), 9),
        (bits(3, 4), bits(2000, 90), 4),
    ] {
        let merged = adaptive.merged(own, theirs);
        assert_eq!([merged, adaptive.merged(merged, theirs)], [bits(3, counter); 2]);
    }
}

#[test]
fn any_bits_and_clock_are_accepted() {
    let mut random = Random::new(4);
    let mut adaptive = Adaptive::from_clock(u64::MAX);
    let population = Population { keys: 1000, evictable: 1000, bytes: 1 << 20, bytes_max: 1 << 20 };
    for _ in 0..2 * HORIZON_TICKS {
        let _ = adaptive.count_eviction(1, 100);
        adaptive.tick(population, 0);
        let [id, own, theirs] = [(); 3].map(|()| random.next());
        let (own, theirs) = (own >> 44, theirs >> 44);
        adaptive.removed(id, own);
        let results =
            [adaptive.inserted(id, id), adaptive.accessed(own, id), adaptive.merged(own, theirs)];
        assert!(results.iter().all(|bits| Bits(*bits as u32).tick() == adaptive.now));
    }
    assert_eq!(Adaptive::from_clock(adaptive.clock()).clock(), adaptive.clock());
}

#[test]
fn the_ghost_table_is_small_and_exists_only_after_an_eviction() {
    let mut adaptive = Adaptive::from_clock(0);
    let population = |keys, bytes| Population { keys, evictable: keys, bytes, bytes_max: bytes };
    adaptive.tick(population(8000, 8 << 20), 0);
    assert_eq!(adaptive.ghosts.bytes(), 0);
    let _ = adaptive.count_eviction(1, 100);
    for (keys, bytes, expected) in [(8000, 8 << 20, 48_000), (8000, 512_000, 16_000), (0, 0, 0)] {
        adaptive.tick(population(keys, bytes), 0);
        assert_eq!(adaptive.ghosts.bytes(), expected);
    }
}

#[test]
fn keys_become_idle_by_evictions_and_time_but_not_by_ticks() {
    let population = Population { keys: 1000, evictable: 1000, bytes: 1 << 20, bytes_max: 1 << 30 };
    let mut adaptive = Adaptive::from_clock(500);
    let (inherited, early) = (Bits::new(400, 0).0.into(), adaptive.with_counter(0));
    (0..100).for_each(|_| adaptive.tick(population, 60));
    let idle = |it: &Adaptive, seconds| {
        [inherited, early, it.with_counter(0)].map(|bits| it.is_unused_since(bits, seconds, 1000))
    };
    assert_eq!(idle(&adaptive, 59), [None, Some(false), Some(false)]);
    assert_eq!(idle(&adaptive, 60), [Some(true), Some(true), Some(false)]);
    let _ = adaptive.count_eviction(1, 1000);
    assert_eq!(idle(&adaptive, 59), [Some(true), Some(true), Some(false)]);
}
