//! Tests the checker itself, on written examples and against a search of all orders.

use std::collections::HashMap;

use super::check::{Anomaly, check};
use super::{Status, Step, Transaction};
use crate::random::Random;

/// Parses transactions like `a 0-5 x+1 y=2,3`, separated by `;`. This one was sent on connection
/// `a` at time 0 and answered at 5. It appended 1 to `x`, and read `[2, 3]` from `y`. After the
/// times, `?` marks an unknown outcome and `!` a refusal.
fn parse(history: &str) -> Vec<Transaction> {
    let step = |text: &str| match text.split_once('+') {
        Some((key, value)) => Step::Append { key: key.to_owned(), value: value.parse().unwrap() },
        None => {
            let (key, values) = text.split_once('=').unwrap();
            let values = values.split_terminator(',').map(|value| value.parse().unwrap());
            Step::Read { key: key.to_owned(), values: values.collect() }
        }
    };
    let transaction = |text: &str| {
        let fields: Vec<&str> = text.split_whitespace().collect();
        let (invoked, returned) = fields[1].trim_end_matches(['?', '!']).split_once('-').unwrap();
        Transaction {
            connection: fields[0].as_bytes()[0].into(),
            node: 0,
            invoked_ns: invoked.parse().unwrap(),
            returned_ns: returned.parse().unwrap(),
            steps: fields[2..].iter().copied().map(step).collect(),
            status: match fields[1].chars().last() {
                Some('?') => Status::Unknown,
                Some('!') => Status::Refused,
                _ => Status::Answered,
            },
        }
    };
    history.split(';').map(transaction).collect()
}

#[test]
fn valid_histories_are_accepted() {
    let cases = [
        ("one after the other", "a 0-1 x+1 y+2; b 2-3 x=1 y=2 z="),
        ("reads on either side of a write", "a 0-9 x+1 y+2; b 1-2 x= y=; c 3-4 x=1 y=2"),
        ("a later request that runs first", "a 0-9 x+1; b 1-8 x+2; c 10-11 x=2,1"),
        ("equal times are concurrent", "a 0-1 x+1; b 1-2 x="),
        ("a transaction sees itself", "a 0-1 x= x+1 x=1 x+2 x=1,2"),
        ("appends that nobody read", "a 0-1 x=; b 2-3 x+2; c 4-5 x+1"),
        ("an unknown write that never ran", "a 0-1? x+1 y+2; b 2-3 x= y="),
        ("an unknown write that ran late", "a 0-1? x+1 y+2; b 2-3 x=; b 4-5 x=1 y=2"),
        ("reads without a reply", "a 0-1 x+1; b 2-3? x= y+2; c 2-3! x=; d 4-5 y=2"),
        ("a pipeline in order", "a 0-1 x=; a 0-2 x+1; a 0-3 y+2; a 0-4 x=1 y=2"),
        ("a pipeline is not atomic", "a 0-8 x+1; a 0-9 y+2; b 1-2 x=1 y="),
        ("a refusal within a pipeline", "a 0-1! x+1; a 0-2 y+2; a 0-3 x= y=2"),
        ("a read overtakes a write that timed out", "a 0-1? x+1; a 0-2 x=; b 3-4 x=1"),
    ];
    for (name, history) in cases {
        assert_eq!(check(&parse(history)), Ok(()), "{name}");
    }
}

#[test]
fn impossible_values_are_rejected() {
    let cases = [
        ("a 0-9 x+1; b 0-9 x+2; c 1-2 x=1; d 1-2 x=2", "x was [1] and [2]"),
        ("a 0-1! x+1; b 2-3 x=1", "x has 1, whose append was refused or never sent"),
        ("a 0-1 y+1; b 2-3 x=1", "x has 1, whose append was refused or never sent"),
        ("a 0-1? x+1; b 2-3 x=1,1", "x has 1 twice"),
        ("a 0-1 x+1 x=", "steps ran out of order"),
        ("a 0-1 x=1 x+1", "steps ran out of order"),
        ("a 0-1 x+1 x+2; b 2-3 x=2,1", "steps ran out of order"),
    ];
    for (history, expected) in cases {
        let verdict = check(&parse(history));
        let is_expected = matches!(&verdict, Err(Anomaly::Value(text)) if text.contains(expected));
        assert!(is_expected, "{history}: {verdict:?}");
    }
}

#[test]
fn histories_without_an_order_across_keys_are_rejected() {
    let cases = [
        ("a stale read", "a 0-1 x+1; b 2-3 x="),
        ("a stale read after unrelated requests", "a 0-1 x+1; b 2-3 y=; c 4-5 z+2; d 6-7 x="),
        ("a lost write", "a 0-1 x+1; a 2-3 x+2; b 4-5 x=2"),
        ("a read from the future", "a 0-1 x=1; b 2-3 x+1"),
        ("half of a write", "a 0-9 x+1 y+2; b 1-8 x=1 y="),
        ("half of a write, by two reads", "a 0-9 x+1 y+2; b 1-2 x=1; c 3-4 y="),
        ("half of an unknown write", "a 0-1? x+1 y+2; b 2-3 x=1; c 4-5 y="),
        ("an intermediate state", "a 0-9 x+1 x+2; b 1-8 x=1"),
        ("interleaved writes", "a 0-9 x+1 y+2; b 0-9 x+3 y+4; c 10-11 x=1,3 y=4,2"),
        ("a lost update", "a 0-9 x= x+1; b 0-9 x= x+2"),
        ("write skew", "a 0-9 x= y+1; b 0-9 y= x+2"),
        ("each sees the other", "a 0-9 x+1 y=2; b 0-9 y+2 x=1"),
        ("a long fork", "a 0-9 x+1; b 0-9 y+2; c 0-9 x=1 y=; d 0-9 x= y=2"),
        ("a later write without an earlier one", "a 1-2 x+1; b 3-4 y+2; c 0-9 x= y=2"),
    ];
    for (name, history) in cases {
        let verdict = check(&parse(history));
        assert!(matches!(verdict, Err(Anomaly::AcrossKeys(_))), "{name}: {verdict:?}");
    }
}

#[test]
fn reordered_pipelines_are_rejected() {
    let cases = [
        ("a read misses an earlier write", "a 0-1 x+1; a 0-2 x="),
        ("a read sees a later write", "a 0-1 x=1; a 0-2 x+1"),
        ("a read sees a later unknown write", "a 0-1 x=1; a 0-2? x+1"),
        ("writes to one key swap", "a 0-1 x+1; a 0-2 x+2; b 3-4 x=2,1"),
        ("unknown writes swap", "a 0-1? x+1; a 0-2? x+2; b 3-4 x=2,1"),
        ("writes to two keys swap", "a 0-8 x+1; a 0-9 y+2; b 1-2 x= y=2"),
        ("reads of two keys swap", "a 0-8 x=1; a 0-9 y=; b 0-9 x+1 y+2"),
        ("reads overtake writes to other keys", "a 0-8 x+1; a 0-9 y=; b 0-8 y+2; b 0-9 x="),
        ("a swap around a refusal", "a 0-1 x+1; a 0-2! y+2; a 0-3 x="),
    ];
    for (name, history) in cases {
        let verdict = check(&parse(history));
        assert!(matches!(verdict, Err(Anomaly::PipelineOrder(_))), "{name}: {verdict:?}");
    }
}

#[test]
fn a_cycle_is_reported_with_its_reasons() {
    let anomaly = check(&parse("a 0-1 x+1; b 0-9 z+2; c 2-3 x=")).unwrap_err();
    let expected = "no order across keys:
node 0, connection 97, 0..1 ns, Answered: x+1
    was answered before sending
node 0, connection 99, 2..3 ns, Answered: x=[]
    did not see
the first";
    assert_eq!(anomaly.to_string(), expected);
}

type State = HashMap<String, Vec<i64>>;

/// Runs `steps`, and returns them with the values that they read.
fn execute(state: &mut State, steps: &[Step]) -> Vec<Step> {
    let mut steps = steps.to_vec();
    for step in &mut steps {
        match step {
            Step::Append { key, value } => state.entry(key.clone()).or_default().push(*value),
            Step::Read { key, values } => *values = state.get(key).cloned().unwrap_or_default(),
        }
    }
    steps
}

/// Whether the transactions in `rest` can follow `state` in some order, by trying all of them.
fn has_order(rest: &[&Transaction], state: &State) -> bool {
    let is_answered = |one: &Transaction| one.status == Status::Answered;
    let writes = |one: &Transaction| !one.steps.iter().all(Step::is_read);
    let can_be_next = |(position, next): (usize, &&Transaction)| {
        let mut remaining = Vec::new();
        for (other_position, other) in rest.iter().enumerate().filter(|(at, _)| *at != position) {
            let is_sent_before = other_position < position && other.connection == next.connection;
            if is_answered(other) && (is_sent_before || other.returned_ns < next.invoked_ns) {
                return false;
            }
            // An unknown write that a later write has overtaken can no longer run.
            if !(is_sent_before && writes(next)) {
                remaining.push(*other);
            }
        }
        let mut state = state.clone();
        let steps = execute(&mut state, &next.steps);
        next.status != Status::Refused
            && (!is_answered(next) || steps == next.steps)
            && has_order(&remaining, &state)
    };
    !rest.iter().any(|one| is_answered(one)) || rest.iter().enumerate().any(can_be_next)
}

/// A short history that ran in a random order, with some reads served from an earlier state.
fn random_history(random: &mut Random) -> Vec<Transaction> {
    let mut states = vec![State::new()];
    let mut history = Vec::new();
    for number in 0..5 {
        let steps = (0..=random.below(2) as i64).map(|step| {
            let key = random.pick(&["x", "y"]).to_owned();
            match random.below(2) {
                0 => Step::Append { key, value: 2 * number + step },
                _ => Step::Read { key, values: Vec::new() },
            }
        });
        let steps: Vec<Step> = steps.collect();
        let mut state = states.last().unwrap().clone();
        let age = random.pick(&[0, 0, 0, 1, 2]).min(states.len() - 1);
        let seen = execute(&mut states[states.len() - 1 - age].clone(), &steps);
        execute(&mut state, &steps);
        states.push(state);
        let invoked_ns = (number as usize + random.below(4)) as u64;
        history.push(Transaction {
            connection: random.below(4) as u32,
            node: 0,
            invoked_ns,
            returned_ns: invoked_ns + random.below(5) as u64,
            steps: seen,
            status: match random.below(16) {
                0 => Status::Refused,
                1..4 => Status::Unknown,
                _ => Status::Answered,
            },
        });
    }
    history.sort_by_key(|transaction| transaction.invoked_ns);
    history
}

#[test]
fn the_checker_agrees_with_a_search_of_all_orders() {
    const HISTORIES: usize = 5000;
    let mut random = Random::new(1);
    let mut valid = 0;
    for _ in 0..HISTORIES {
        let history = random_history(&mut random);
        let expected = has_order(&history.iter().collect::<Vec<_>>(), &State::new());
        assert_eq!(check(&history).is_ok(), expected, "{history:#?}");
        valid += usize::from(expected);
    }
    assert!((HISTORIES / 5..HISTORIES * 4 / 5).contains(&valid), "{valid} histories are valid");
}
