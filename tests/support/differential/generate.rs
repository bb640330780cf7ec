//! Random sequences of commands, drawn from a seed.

use super::grammar::{Family, Rule};
use super::words::Words;
use crate::rng::Rng;

/// Number of connections to each side. The last ones only subscribe.
pub const CONNECTIONS: usize = 8;
pub const SUBSCRIBERS: std::ops::Range<usize> = 6..CONNECTIONS;

/// The family that only subscribers use.
const SUBSCRIPTIONS: &str = "subscriptions";

/// Whether a connection starts with RESP3.
pub fn is_resp3(connection: usize) -> bool {
    connection % 2 == 1
}

/// One command on one connection.
#[derive(Clone, Debug)]
pub struct Step {
    pub connection: usize,
    pub words: Vec<Vec<u8>>,
    /// The key or field that the command sets expires within milliseconds.
    pub rests: bool,
    /// The command may block until another connection unblocks it or its own connection is needed.
    pub blocks: bool,
}

impl Step {
    /// The command name in upper case.
    pub fn name(&self) -> String {
        let name = self.words.first().map_or(&[][..], Vec::as_slice);
        String::from_utf8_lossy(name).to_ascii_uppercase()
    }
}

/// Counts that make some commands use a proportional amount of memory or time.
const COSTLY: std::ops::Range<u128> = 5_000..1 << 40;

/// Commands whose numbers are times, not counts. A missing or extra argument must not produce a
/// short time, since the two servers do not read the clock at the same moment.
#[rustfmt::skip]
const TIMED: [&str; 21] = [
    "HEXPIRE", "HPEXPIRE", "HEXPIREAT", "HPEXPIREAT", "HGETEX", "HSETEX",
    "SET", "SETEX", "PSETEX", "GETEX", "EXPIRE", "EXPIREAT", "PEXPIRE", "PEXPIREAT", "RESTORE",
    "XCLAIM", "XAUTOCLAIM", "XPENDING", "XCFGSET", "MSETEX", "INCREX",
];

/// Commands that return as many elements as a negative count says, however large it is.
const PICKS: [&str; 3] = ["SRANDMEMBER", "HRANDFIELD", "ZRANDMEMBER"];

/// Whether the reply would take too long.
fn is_costly(step: &Step) -> bool {
    let name = step.name();
    step.words.iter().skip(1).any(|word| {
        let digits = word.strip_prefix(b"#").unwrap_or(word);
        let number = std::str::from_utf8(digits).ok().and_then(|text| text.parse::<i128>().ok());
        number.is_some_and(|number| {
            let picks = PICKS.contains(&name.as_str()) && number < -5_000;
            let many = COSTLY.contains(&number.unsigned_abs()) && name != "GEOADD";
            (many && !TIMED.contains(&name.as_str())) || picks
        })
    })
}

pub struct Generator<'a> {
    pub families: &'a [Family],
    pub payloads: &'a [Vec<u8>],
    pub libraries: &'a [Vec<u8>],
}

impl Generator<'_> {
    /// A sequence of `count` commands.
    pub fn sequence(&self, seed: u64, count: usize) -> Vec<Step> {
        let mut rng = Rng::new(seed);
        let weights = self.weights(&mut rng);
        let mut steps = Vec::with_capacity(count);
        while steps.len() < count {
            let connection = rng.below(CONNECTIONS as u64) as usize;
            let is_subscriber = SUBSCRIBERS.contains(&connection);
            let burst = match rng.below(10) {
                _ if is_subscriber => 1 + rng.below(4),
                0..4 => 1 + rng.below(3),
                _ => 20 + rng.below(180),
            };
            for _ in 0..burst.min((count - steps.len()) as u64) {
                let family = self.family(&mut rng, &weights, is_subscriber);
                // A stream of its own, so that a change to one family leaves the others' commands.
                let mut rng = Rng::new(rng.next());
                let step = loop {
                    let step = self.step(&mut rng, connection, family);
                    if !is_costly(&step) {
                        break step;
                    }
                };
                steps.push(step);
                // Other connections need a chance to unblock it before its own connection
                // continues.
                if steps.last().is_some_and(|step| step.blocks) {
                    break;
                }
            }
        }
        steps
    }

    /// The weight of each family. Most sequences focus on two families.
    fn weights(&self, rng: &mut Rng) -> Vec<u64> {
        let mut weights: Vec<u64> =
            self.families.iter().map(|family| weight(&family.name)).collect();
        if !rng.once_in(4) {
            for _ in 0..2 {
                let at = rng.below(weights.len() as u64) as usize;
                weights[at] *= 12;
            }
        }
        weights
    }

    fn family(&self, rng: &mut Rng, weights: &[u64], is_subscriber: bool) -> &Family {
        let allowed = |at: usize| (self.families[at].name == SUBSCRIPTIONS) == is_subscriber;
        let weights: Vec<u64> =
            weights.iter().enumerate().map(|(at, w)| if allowed(at) { *w } else { 0 }).collect();
        &self.families[pick(rng, &weights)]
    }

    fn step(&self, rng: &mut Rng, connection: usize, family: &Family) -> Step {
        let weights: Vec<u64> = family.rules.iter().map(|rule| rule.weight).collect();
        let rule: &Rule = &family.rules[pick(rng, &weights)];
        let mut words = Words { rng, payloads: self.payloads, libraries: self.libraries };
        let drawn = rule.draw(&mut words);
        let mut step = Step { connection, words: drawn, rests: rule.rests, blocks: rule.blocks };
        if words.rng.once_in(12) {
            spoil(&mut step, &mut words);
        }
        if words.rng.once_in(8) {
            change_case(&mut step.words, words.rng);
        }
        step
    }
}

/// The weight of a family that the sequence does not focus on.
fn weight(family: &str) -> u64 {
    match family {
        "keys" => 3,
        "transactions" | "connections" | "server" | "messages" | "users" => 1,
        _ => 2,
    }
}

fn pick(rng: &mut Rng, weights: &[u64]) -> usize {
    let mut at = rng.below(weights.iter().sum());
    weights
        .iter()
        .position(|weight| {
            let found = at < *weight;
            at = at.saturating_sub(*weight);
            found
        })
        .expect("a weight is not zero")
}

/// Makes a command invalid: an argument is added, missing, misplaced or of the wrong type.
fn spoil(step: &mut Step, words: &mut Words<'_>) {
    let timed = TIMED.contains(&step.name().as_str());
    let blocks = step.name().starts_with('B') || step.name().starts_with("XREAD");
    let len = step.words.len() as u64;
    if len < 2 {
        let junk = words.junk(true);
        step.words.push(junk);
        return;
    }
    let at = 1 + words.rng.below(len - 1) as usize;
    match words.rng.below(6) {
        0 => {
            step.words.remove(at);
        }
        1 => step.words.insert(at, step.words[at].clone()),
        2 if !timed && !blocks => {
            let other = 1 + words.rng.below(len - 1) as usize;
            step.words.swap(at, other);
        }
        3 if blocks => step.words.push(b"abc".to_vec()),
        3 => {
            let junk = words.junk(!timed);
            step.words.push(junk);
        }
        4 => step.words[at] = words.word("k"),
        _ if blocks => step.words[at] = b"abc".to_vec(),
        _ => step.words[at] = words.junk(!timed),
    }
}

/// Changes the case of the command name and of arguments that look like options.
fn change_case(words: &mut [Vec<u8>], rng: &mut Rng) {
    for word in words.iter_mut() {
        let is_option = word.len() > 1 && word.iter().all(u8::is_ascii_uppercase);
        if !is_option {
            continue;
        }
        for byte in word.iter_mut() {
            if rng.once_in(2) {
                *byte = byte.to_ascii_lowercase();
            }
        }
    }
}
