//! A request to the sharding state machine, at any point of a cluster's life.
//!
//! The first byte selects a step of a scripted history, and the rest replaces that step's request.
//! The script then goes on, so that whatever was accepted is also used and sent to the other shard.

use std::sync::LazyLock;

use mayfly::base::limits::SHARD_EPOCH_MAX;
use mayfly::shard::{
    Details, Enrollment, Health, Incarnation, Node, Refusal, Request, Shard, SlotSet, View, apply,
    decode, encode,
};

use super::input::Input;

type Shards = [Option<Shard>; 2];

/// The shard that gets a request, and how that is made from the states of both.
type Step = (usize, fn(&Shards) -> Option<Request>);

const SCRIPT: [Step; 24] = [
    (0, |_| enroll(0, 1)),
    (1, |_| enroll(1, 2)),
    (0, |_| describe()),
    (1, |shards| learn(shards, 0)),
    (0, |shards| learn(shards, 1)),
    (1, |shards| learn(shards, 0)),
    (0, |_| migrate(1)),
    (0, |_| Some(Request::Start { id: 1 })),
    (1, accept),
    (0, |_| Some(Request::Freeze { id: 1 })),
    (1, |_| Some(Request::Seal { id: 1, units: 0 })),
    (0, |shards| learn(shards, 1)),
    (1, |shards| learn(shards, 0)),
    (0, |_| migrate(2)),
    (0, |_| Some(Request::Start { id: 2 })),
    (1, accept),
    (1, |_| Some(Request::Discard { id: 2, reason: "silence".to_owned() })),
    (0, |_| Some(Request::Abort { id: 2, reason: "a new leader".to_owned() })),
    (0, |_| Some(Request::Reach { name: NAMES[1].to_owned(), is_reachable: false })),
    (0, |_| Some(Request::Remove { name: NAMES[1].to_owned() })),
    (1, |_| enroll(1, SHARD_EPOCH_MAX)),
    (0, |shards| learn(shards, 1)),
    (1, |shards| learn(shards, 0)),
    (0, |shards| learn(shards, 1)),
];

const NAMES: [&str; 2] = ["a", "a-longer-name"];

/// The states before each step.
static HISTORY: LazyLock<Vec<Shards>> = LazyLock::new(|| {
    let mut shards = Shards::default();
    let before = |step| {
        let before = shards.clone();
        follow(&mut shards, step);
        before
    };
    SCRIPT.iter().map(before).collect()
});

fn enroll(shard: usize, number: u64) -> Option<Request> {
    Some(Request::Enroll(Enrollment {
        name: NAMES[shard].to_owned(),
        incarnation: Incarnation { number, cluster: number.into() },
        initial_slots: (0..10).map(|slot| slot + 16374 * shard as u16).collect(),
        expected: NAMES.map(str::to_owned).into(),
        has_seeds: true,
    }))
}

fn describe() -> Option<Request> {
    let (id, address) = ("0".repeat(40), "127.0.0.1:5001".to_owned());
    let nodes = vec![Node { id, address, peer_port: 15001, health: Health::Online }];
    Some(Request::Describe(Details { nodes, ..Details::default() }))
}

fn view(shards: &Shards, of: usize) -> Option<View> {
    Some(shards[of].as_ref()?.view().clone())
}

fn learn(shards: &Shards, from: usize) -> Option<Request> {
    Some(Request::Learn { view: view(shards, from)?, to: None })
}

fn migrate(id: u16) -> Option<Request> {
    let (target, slots) = (NAMES[1].to_owned(), [id, id + 5].into_iter().collect());
    Some(Request::Migrate { id: id.into(), target, slots })
}

fn accept(shards: &Shards) -> Option<Request> {
    let job = shards[0].as_ref()?.sending()?;
    let (id, slots, epoch, to) = (job.id, job.slots.clone(), job.epoch, job.incarnation.cluster);
    Some(Request::Accept { id, slots, epoch, view: view(shards, 0)?, to })
}

fn follow(shards: &mut Shards, (at, request): &Step) {
    let Some(request) = request(shards) else { return };
    let is_malformed = step(&mut shards[*at], &request) == Err(Refusal::Malformed);
    assert!(!(is_malformed && matches!(request, Request::Learn { .. })), "{request:?}");
}

fn step(state: &mut Option<Shard>, request: &Request) -> Result<(), Refusal> {
    let result = apply(state, request);
    assert!(result.as_ref().err().is_none_or(|it| !it.to_string().contains(['\r', '\n'])));
    if let Some(shard) = state {
        assert!(shard.is_valid(), "{shard:?}");
        assert!(!shard.served().overlaps(&shard.hidden()));
        shard.note_deleted(&SlotSet::all());
    }
    result
}

pub fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let first = input.below(SCRIPT.len());
    let Ok(request) = decode::<Request>(input.rest()) else { return };
    let mut shards = HISTORY[first].clone();
    if step(&mut shards[SCRIPT[first].0], &request) == Err(Refusal::Malformed) {
        return;
    }
    SCRIPT[first + 1..].iter().for_each(|step| follow(&mut shards, step));
    assert!(decode::<Shards>(&encode(&shards)) == Ok(shards));
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |(at, (_, request)): (usize, &Step)| {
        let request = request(&HISTORY[at]).expect("the script can be followed");
        [vec![at as u8], encode(&request)].concat()
    };
    SCRIPT.iter().enumerate().map(seed).collect()
}
