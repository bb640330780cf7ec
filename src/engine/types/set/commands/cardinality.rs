//! SINTERCARD, SDIFFCARD and SUNIONCARD, which count the result of a set operation.

use super::{Result, difference, intersection, is_in_others, read_sets, smallest_first, union};
use crate::engine::base::bytes::is_word;
use crate::engine::base::error::CommandError;
use crate::engine::base::number::integer;
use crate::engine::base::work::{Work, steps_of_bytes};
use crate::engine::handlers::Context;
use crate::engine::handlers::context::budget::Room;
use crate::engine::types::hyperloglog::Union;
use crate::engine::types::set::{Member, Set, View};

/// The work of computing an estimate from the registers of a HyperLogLog.
const ESTIMATE_STEPS: u64 = 400;

struct Request<'a, 'b> {
    keys: &'a [&'b [u8]],
    /// Counting stops here.
    limit: usize,
    is_approximate: bool,
}

impl<'a, 'b> Request<'a, 'b> {
    fn parse(arguments: &'a [&'b [u8]], may_approximate: bool) -> Result<Self> {
        let key_count = match integer(arguments[0]) {
            Ok(count @ 1..) => count as usize,
            _ => return Err(CommandError::text("ERR numkeys should be greater than 0")),
        };
        let (keys, mut options) = arguments[1..]
            .split_at_checked(key_count)
            .ok_or(CommandError::text("ERR Number of keys can't be greater than number of args"))?;
        let mut request = Self { keys, limit: usize::MAX, is_approximate: false };
        while let Some(option) = options.split_off_first() {
            if may_approximate && is_word(option, "APPROX") {
                request.is_approximate = true;
                continue;
            }
            let limit = options.split_off_first().filter(|_| is_word(option, "LIMIT"));
            request.limit = match integer(limit.ok_or(CommandError::Syntax)?) {
                Ok(0) => usize::MAX,
                Ok(limit @ 1..) => limit as usize,
                _ => return Err(CommandError::text("ERR LIMIT can't be negative")),
            };
        }
        Ok(request)
    }
}

pub(super) fn sintercard(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Request { keys, limit, .. } = Request::parse(arguments, false)?;
    let sets = read_sets(context.keyspace, context.database, keys)?;
    context.reply.count(count_common(&sets, limit, &context.request.work));
    Ok(())
}

/// Counts the [`intersection`], without formatting the members of an intset.
fn count_common(sets: &[Option<View<'_>>], limit: usize, work: &Work) -> usize {
    let sorted = smallest_first(sets);
    let Some(integers) = sorted.first().and_then(|it| it.stored().integers()) else {
        return intersection(sets, work).take(limit).count();
    };
    let common = integers.filter(|integer| {
        let (is_common, visited) = is_in_others(&sorted, |set| set.contains_integer(*integer));
        work.add(visited);
        is_common
    });
    common.take(limit).count()
}

pub(super) fn sdiffcard(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Request { keys, limit, .. } = Request::parse(arguments, false)?;
    let sets = read_sets(context.keyspace, context.database, keys)?;
    let count = difference(&sets, context.room())?.take(limit).count();
    context.reply.count(count);
    Ok(())
}

pub(super) fn sunioncard(context: &mut Context<'_>, arguments: &[&[u8]]) -> Result {
    let Request { keys, limit, is_approximate } = Request::parse(arguments, true)?;
    let (sets, work) =
        (read_sets(context.keyspace, context.database, keys)?, &context.request.work);
    for set in sets.iter().flatten().filter(|set| set.hides_some()) {
        work.add(2 * set.stored().len() as u64);
    }
    let members = union(&sets).inspect(|member| work.add(1 + steps_of_bytes(member.len())));
    let count = match is_approximate {
        true => estimate_distinct(members, limit, work),
        false => count_distinct(members, limit, context.room())?,
    };
    context.reply.count(count);
    Ok(())
}

fn count_distinct<'a>(
    mut members: impl Iterator<Item = Member<'a>>,
    limit: usize,
    room: Room,
) -> Result<usize> {
    let mut seen = Set::default();
    // A compact set would be searched in full for each member.
    seen.make_table();
    while seen.len() < limit
        && let Some(member) = members.next()
    {
        room.check_members(seen.len(), seen.bytes() + member.len())?;
        seen.add(&member);
    }
    Ok(seen.len())
}

/// Gives the same number as PFCOUNT, in constant memory.
fn estimate_distinct<'a>(
    mut members: impl Iterator<Item = Member<'a>>,
    limit: usize,
    work: &Work,
) -> usize {
    // The batches double, so that the estimates between them take little of the time.
    let (mut sketch, mut batch) = (Union::default(), limit.max(ESTIMATE_STEPS as usize));
    loop {
        let added = members.by_ref().take(batch).inspect(|it| sketch.add_element(it)).count();
        work.add(ESTIMATE_STEPS);
        let estimate = sketch.estimate() as usize;
        if added < batch || estimate >= limit {
            return estimate.min(limit);
        }
        batch *= 2;
    }
}

#[test]
fn integers_are_counted_and_charged_like_strings() {
    let mut sets = <[Set; 4]>::default();
    for (set, (step, len)) in sets.iter_mut().zip([(2, 30), (3, 300), (5, 60), (1, 600)]) {
        (-9..len).for_each(|at: i32| _ = set.add((at * step).to_string().as_bytes()));
    }
    assert!(sets[2].add(b"text") && sets[3].set_deadline(b"6", 1));
    for (case, limit) in (0..125).flat_map(|case| [(case, 3), (case, usize::MAX)]) {
        let views = [case % 5, case / 5 % 5, case / 25].map(|at| Some(sets.get(at)?.at_time(2)));
        let [work, expected_work] = <[Work; 2]>::default();
        let expected = intersection(&views, &expected_work).take(limit).count();
        assert_eq!(count_common(&views, limit, &work), expected);
        assert_eq!(work.spent(), expected_work.spent());
    }
}
