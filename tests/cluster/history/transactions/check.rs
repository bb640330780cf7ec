//! Decides whether transactions are strictly serializable, and whether pipelines kept their order.
//!
//! The method is that of Elle (Kingsbury and Alvaro, VLDB 2020). The longest read of a key gives
//! the order of its appends. That order, the reads and the clock say which transactions must
//! precede which, and a valid total order exists exactly if this graph has no cycle.
//!
//! A transaction of unknown outcome counts as executed if a read has seen one of its appends, at
//! any time after it was sent. Otherwise it is left out, which can only remove constraints.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::fmt;

use super::{Status, Step, Transaction};

/// Why a correct cluster cannot have produced a history.
#[derive(Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// The reads of one key contradict each other or the appends.
    Value(String),
    /// No total order of the transactions respects real time.
    AcrossKeys(String),
    /// There are such orders, but each reorders a pipeline.
    PipelineOrder(String),
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Anomaly::Value(text) => write!(f, "an impossible value: {text}"),
            Anomaly::AcrossKeys(cycle) => write!(f, "no order across keys:\n{cycle}"),
            Anomaly::PipelineOrder(cycle) => write!(f, "a pipeline was reordered:\n{cycle}"),
        }
    }
}

pub fn check(history: &[Transaction]) -> Result<(), Anomaly> {
    let keys = index_keys(history).map_err(Anomaly::Value)?;
    let mut graph = Graph::new(history, &keys);
    for key in keys.values() {
        graph.add_dependencies(key).map_err(Anomaly::Value)?;
    }
    graph.add_real_time();
    graph.check_acyclic().map_err(Anomaly::AcrossKeys)?;
    graph.add_pipeline_order();
    graph.check_acyclic().map_err(Anomaly::PipelineOrder)
}

/// The position of a step in the history.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Place {
    transaction: usize,
    step: usize,
}

/// What happened to one key.
#[derive(Default)]
struct Key<'a> {
    /// The appends that were not refused, by value.
    appends: BTreeMap<i64, Place>,
    /// The answered reads, with the number of values that each saw.
    reads: Vec<(Place, usize)>,
    /// The longest read. All others are prefixes of it.
    order: &'a [i64],
}

fn index_keys(history: &[Transaction]) -> Result<BTreeMap<&str, Key<'_>>, String> {
    let mut keys: BTreeMap<&str, Key<'_>> = BTreeMap::new();
    for (transaction, Transaction { steps, status, .. }) in history.iter().enumerate() {
        for (step, action) in steps.iter().enumerate() {
            let place = Place { transaction, step };
            let key = keys.entry(action.key()).or_default();
            match (action, status) {
                (Step::Append { value, .. }, Status::Answered | Status::Unknown) => {
                    assert!(key.appends.insert(*value, place).is_none(), "{value} is not unique");
                }
                (Step::Read { key: name, values }, Status::Answered) => {
                    if values.iter().zip(key.order).any(|(one, other)| one != other) {
                        return Err(format!("{name} was {:?} and {values:?}", key.order));
                    }
                    if values.len() > key.order.len() {
                        key.order = values;
                    }
                    key.reads.push((place, values.len()));
                }
                _ => {}
            }
        }
    }
    for (name, key) in &keys {
        let mut seen = HashSet::new();
        for value in key.order {
            if !key.appends.contains_key(value) {
                return Err(format!("{name} has {value}, whose append was refused or never sent"));
            }
            if !seen.insert(value) {
                return Err(format!("{name} has {value} twice"));
            }
        }
    }
    Ok(keys)
}

/// The constraints on the order of the executed transactions.
struct Graph<'a> {
    history: &'a [Transaction],
    is_executed: Vec<bool>,
    /// For each transaction, those that must precede it, with the reason.
    predecessors: Vec<Vec<(usize, &'static str)>>,
}

impl<'a> Graph<'a> {
    fn new(history: &'a [Transaction], keys: &BTreeMap<&str, Key<'_>>) -> Self {
        let mut is_executed: Vec<bool> =
            history.iter().map(|one| one.status == Status::Answered).collect();
        for key in keys.values() {
            key.order.iter().for_each(|value| is_executed[key.appends[value].transaction] = true);
        }
        Self { history, is_executed, predecessors: vec![Vec::new(); history.len()] }
    }

    fn executed(&self) -> Vec<usize> {
        (0..self.history.len()).filter(|number| self.is_executed[*number]).collect()
    }

    /// Adds the write-write, write-read and read-write edges of one key.
    fn add_dependencies(&mut self, key: &Key<'_>) -> Result<(), String> {
        let seen: Vec<Place> = key.order.iter().map(|value| key.appends[value]).collect();
        // Appends that no read has seen follow all the others, in an unknown order.
        let is_unseen = |at: &Place| self.is_executed[at.transaction] && !seen.contains(at);
        let unseen: Vec<Place> = key.appends.values().copied().filter(is_unseen).collect();
        let next_after = |count: usize| seen.get(count..=count).unwrap_or(&unseen);
        for (position, append) in seen.iter().enumerate() {
            for next in next_after(position + 1) {
                self.order_steps(*append, *next, "appended before")?;
            }
        }
        for &(read, count) in &key.reads {
            if let Some(last) = seen[..count].last() {
                self.order_steps(*last, read, "was seen by")?;
            }
            for next in next_after(count) {
                self.order_steps(read, *next, "did not see")?;
            }
        }
        Ok(())
    }

    fn order_steps(&mut self, first: Place, then: Place, why: &'static str) -> Result<(), String> {
        if first.transaction != then.transaction {
            self.predecessors[then.transaction].push((first.transaction, why));
        } else if first.step > then.step {
            return Err(format!("steps ran out of order in {}", self.history[first.transaction]));
        }
        Ok(())
    }

    /// Orders each transaction after those that were answered before it was sent. Edges that follow
    /// from others are left out, so their number per transaction is bounded by the concurrency.
    fn add_real_time(&mut self) {
        let history = self.history;
        let mut events = Vec::new();
        for number in self.executed() {
            // On a tie the invocation sorts first, so the two count as concurrent.
            events.push((history[number].invoked_ns, false, number));
            if history[number].status == Status::Answered {
                events.push((history[number].returned_ns, true, number));
            }
        }
        events.sort_unstable();
        let mut latest: Vec<usize> = Vec::new();
        for (_, is_return, number) in events {
            if is_return {
                latest.retain(|other| history[*other].returned_ns >= history[number].invoked_ns);
                latest.push(number);
            } else {
                let edges = latest.iter().map(|other| (*other, "was answered before sending"));
                self.predecessors[number].extend(edges);
            }
        }
    }

    /// Orders the transactions of each connection as they were sent. The exception is a write of
    /// unknown outcome, which may take effect after later reads, but not after later writes.
    fn add_pipeline_order(&mut self) {
        let mut last_answered: HashMap<u32, usize> = HashMap::new();
        let mut last_write: HashMap<u32, usize> = HashMap::new();
        for number in self.executed() {
            let Transaction { connection, steps, status, .. } = &self.history[number];
            let mut earlier = vec![last_answered.get(connection).copied()];
            if !steps.iter().all(Step::is_read) {
                earlier.push(last_write.insert(*connection, number));
            }
            if *status == Status::Answered {
                last_answered.insert(*connection, number);
            }
            let edges = earlier.into_iter().flatten().map(|other| (other, "was sent before"));
            self.predecessors[number].extend(edges);
        }
    }

    /// Fails with the description of a cycle.
    fn check_acyclic(&self) -> Result<(), String> {
        let Some(start) = self.find_on_cycle() else { return Ok(()) };
        // A breadth-first search finds a cycle that is short enough to read.
        let mut successors: HashMap<usize, (usize, &str)> = HashMap::new();
        let mut queue = VecDeque::from([start]);
        while !successors.contains_key(&start) {
            let number = queue.pop_front().expect("the search returns to its start");
            for &(earlier, why) in &self.predecessors[number] {
                successors.entry(earlier).or_insert_with(|| {
                    queue.push_back(earlier);
                    (number, why)
                });
            }
        }
        let mut text = String::new();
        let mut number = start;
        loop {
            let (next, why) = successors[&number];
            text += &format!("{}\n    {why}\n", self.history[number]);
            number = next;
            if number == start {
                return Err(text + "the first");
            }
        }
    }

    /// A transaction that must precede itself, found by depth-first search.
    fn find_on_cycle(&self) -> Option<usize> {
        let mut is_on_path = vec![false; self.history.len()];
        let mut unexplored: Vec<_> = self.predecessors.iter().map(|edges| edges.iter()).collect();
        for root in 0..self.history.len() {
            let mut path = vec![root];
            while let Some(&number) = path.last() {
                is_on_path[number] = true;
                match unexplored[number].next() {
                    Some(&(earlier, _)) if is_on_path[earlier] => return Some(earlier),
                    Some(&(earlier, _)) => path.push(earlier),
                    None => {
                        is_on_path[number] = false;
                        path.pop();
                    }
                }
            }
        }
        None
    }
}
