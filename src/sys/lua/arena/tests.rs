use std::slice;

use mlua::Error;

use super::bitmap::Bitmap;
use super::*;
use crate::base::random::Random;

#[test]
fn a_bitmap_finds_the_first_hole_that_is_large_enough() {
    let (mut bitmap, mut model, random) = (Bitmap::new(512), [false; 512], &mut Random::new(1));
    for _ in 0..3000 {
        let start = random.below(512);
        let alike = model[start..].iter().take_while(|it| **it == model[start]).count();
        let flipped = start..start + alike.min(random.below(300));
        bitmap.flip(flipped.clone());
        model[flipped].iter_mut().for_each(|it| *it = !*it);
        let (from, count) = (random.below(513), 1 + (random.below(200) >> random.below(6)));
        let hole = (from..=512 - count).find(|at| !model[*at..*at + count].contains(&true));
        assert_eq!(bitmap.find(from, count), hole);
        let free = model[from..].iter().take(count).take_while(|it| !**it).count();
        assert_eq!(bitmap.end_of_hole(from..from + count), from + free);
    }
}

/// Allocates blocks and frees most of them, in an order that the seed decides. Returns their
/// positions, and the unused bytes after each round.
fn history(order_seed: u64) -> (Vec<segments::Position>, Vec<usize>) {
    let (sizes, order) = (&mut Random::new(1), &mut Random::new(order_seed));
    let (mut segments, mut live) = (Segments::new(), Vec::new());
    let (mut positions, mut unused) = (Vec::new(), Vec::new());
    for _ in 0..8 {
        for tag in (0..=u8::MAX).cycle().take(400) {
            let bytes = 1 + (sizes.below(BLOCK_BYTES_MAX) >> sizes.below(16));
            let block = segments.allocate(bytes, usize::MAX, drop).unwrap();
            // SAFETY: the block has this size.
            unsafe { block.write_bytes(tag, bytes) };
            positions.push(segments.position_of(block.addr().get(), bytes).unwrap());
            live.push((block, bytes, tag));
        }
        let mut garbage = Vec::from_iter(live.extract_if(.., |_| sizes.below(20) > 0));
        garbage.sort_by_cached_key(|_| order.next());
        for (block, bytes, tag) in garbage {
            // SAFETY: the block is live and initialised.
            let content = unsafe { slice::from_raw_parts(block.as_ptr(), bytes) };
            assert!(content == vec![tag; bytes], "blocks overlap");
            let position = segments.position_of(block.addr().get(), bytes).unwrap();
            segments.shrink(position, bytes, 0);
        }
        segments.tidy();
        unused.push(segments.holes());
    }
    (positions, unused)
}

/// Lua frees strings in the order of a hash that differs between nodes.
#[test]
fn the_order_of_frees_changes_no_position() {
    assert!(history(2) == history(3));
}

const LIMIT: usize = 16 << 20;

fn plain_state() -> Lua {
    let lua = Lua::new();
    lua.gc_stop();
    lua.set_memory_limit(LIMIT).unwrap();
    lua
}

fn state(available: usize) -> (Lua, Arc<Footprint>) {
    let (lua, footprint) = (plain_state(), Arc::new(Footprint::new(LIMIT / 4 * 5)));
    footprint.set_available(available);
    install(&lua, Arc::clone(&footprint));
    (lua, footprint)
}

#[test]
fn without_holes_a_script_gets_as_far_as_without_an_arena() {
    let values = ["{}", "{i, i, i}", "'key:' .. i", "function() return i end"];
    let strings = [100, 3000, 70_000, 420_000, 600_000].map(|it| format!("i .. ('x'):rep({it})"));
    for value in values.into_iter().chain(strings.iter().map(String::as_str)) {
        let [plain, with_arena] = [plain_state(), state(0).0].map(|lua| {
            let source = format!("t = {{}} for i = 1, 1e9 do t[i] = {value} end");
            assert!(matches!(lua.load(source).exec(), Err(Error::MemoryError(_))));
            lua.used_memory()
        });
        assert_eq!(plain, with_arena, "{value}");
    }
}

/// Fills three quarters of the limit, keeps one value in `every`, and fills half of it again with
/// values of `then` bytes.
fn refill(lua: &Lua, every: usize, then: usize) -> mlua::Result<()> {
    let source = "local every, size = ...
        local function fill(t, total, size)
            local text = ('x'):rep(size)
            for i = 1, total / size do t[i] = i .. text end
            return t
        end
        local all = fill({}, 12e6, 1000)
        kept = {}
        for i = 1, #all, every do kept[#kept + 1] = all[i] end
        all = nil
        collectgarbage()
        collectgarbage('stop')
        fill({}, 11e6, size)";
    lua.load(source).call((every, then))
}

#[test]
fn holes_count_only_if_they_cannot_be_reused() {
    for then in [50_000, 600_000] {
        assert!(matches!(refill(&state(0).0, 20, then), Err(Error::MemoryError(_))), "{then}");
        refill(&state(2 * LIMIT).0, 20, then).unwrap();
        refill(&state(0).0, 1_000_000, then).unwrap();
    }
    refill(&state(0).0, 20, 3000).unwrap();
}

#[test]
fn a_state_borrows_only_for_its_holes_and_until_they_are_gone() {
    let (dense, sparse) = (state(2 * LIMIT), state(2 * LIMIT));
    refill(&dense.0, 1_000_000, 50_000).unwrap();
    refill(&sparse.0, 20, 50_000).unwrap();
    assert_eq!(dense.1.left(), None);
    assert!(sparse.1.left().is_some_and(|it| it < 2 * LIMIT - 23_000_000));
    sparse.0.load("kept = nil collectgarbage()").exec().unwrap();
    tidy(&sparse.0);
    assert_eq!(sparse.1.left(), None);
}

#[test]
fn survivors_of_another_size_leave_the_holes_usable() {
    for (kept, dropped, then) in [(0, 2000, 20_000), (3000, 40_000, 200_000), (100, 400, 20_000)] {
        let source = "local kept, dropped, larger = ...
            local ids, all = {}, {}
            for i = 1, 12e6 / (kept + dropped + 120) do
                all[i], ids[i] = i .. ('x'):rep(dropped), i .. ('y'):rep(kept)
            end
            all = {}
            collectgarbage()
            collectgarbage('stop')
            for i = 1, 11e6 / larger do all[i] = i .. ('x'):rep(larger) end";
        let result = state(0).0.load(source).call::<()>((kept, dropped, then));
        assert!(result.is_ok(), "{kept}, {dropped}, {then}");
    }
}
