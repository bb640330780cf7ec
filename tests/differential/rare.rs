//! Excuses what only fresh seeds reach, and no rule for a single reply can describe. The default
//! seed is exempt, so that it still notices a missing addition of Valkey.

use super::generate::Step;
use super::pair::{Difference, Ports};
use super::reference::Reference;
use super::{Sides, avoided, free_ports};

/// A double has at least 15 significant digits, and a distance at most 8 before the point.
const DIGITS_COMPARED: usize = 7;

/// The manual's explanation for a difference that these steps show, if it has one.
pub fn excuse(sides: &Sides, steps: &[Step], difference: &Difference) -> Option<&'static str> {
    let mut words = steps.iter().flat_map(|step| &step.words);
    if words.any(|word| word.eq_ignore_ascii_case(b"STOREDIST"))
        && without_last_digits(&difference.redis) == without_last_digits(&difference.mayfly)
    {
        return Some("Last digits of a stored distance");
    }
    (sides.ports.reference == Reference::Valkey && redis_agrees(sides, steps))
        .then_some("Valkey differs from Redis")
}

/// Whether Redis gives exactly the cluster's replies, and ends with the same data.
fn redis_agrees(sides: &Sides, steps: &[Step]) -> bool {
    let (reference, redis) = (Reference::Redis, free_ports(1));
    let _server = support::servers::start(&reference.program(), redis, &reference.module_options());
    let ports = Ports { reference, redis, ..sides.ports.clone() };
    !steps.iter().any(|step| avoided::is_avoided(reference, step))
        && matches!(sides.run_against(&ports, steps), Ok((0, _)))
}

fn without_last_digits(text: &str) -> String {
    let cut = |part: &str| {
        let digits = part.bytes().take_while(u8::is_ascii_digit).count();
        format!("{}{}", &part[..digits.min(DIGITS_COMPARED)], &part[digits..])
    };
    let (start, rest) = text.split_once('.').unwrap_or((text, ""));
    format!("{start}.{}", Vec::from_iter(rest.split('.').map(cut)).join("."))
}

#[test]
fn only_the_last_digits_of_a_fraction_are_ignored() {
    let same = |left, right| without_last_digits(left) == without_last_digits(right);
    assert!(same("[860.9141536595465, a]", "[860.9141536595466, a]"));
    assert!(!same("[860.9141536595465, a]", "[860.9141536595465, b]"));
    assert!(!same("860.9141", "860.9142") && !same("1234567890123", "1234567890124"));
}
