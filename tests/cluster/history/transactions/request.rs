//! Sends transactions as Redis commands, and records the replies.

use std::time::Duration;

use super::{Status, Step, Transaction};
use crate::client::{Client, Value, encode};
use crate::history::record::{Outcome, now_ns, outcome_of_error};
use crate::wait;

/// Runs the steps in ARGV: pairs of a key and a suffix, which is empty for a read.
const SCRIPT: &str = "local replies = {}
for i = 1, #ARGV, 2 do
  if ARGV[i + 1] == '' then replies[#replies + 1] = redis.call('GET', ARGV[i])
  else replies[#replies + 1] = redis.call('APPEND', ARGV[i], ARGV[i + 1]) end
end
return replies";

/// The commands that carry a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// GET or APPEND, for one step.
    Single,
    /// Only reads.
    Mget,
    /// Only appends, each to a key that nothing else writes.
    Mset,
    Multi,
    /// EVAL, or EVAL_RO if all steps are reads.
    Script {
        declares_keys: bool,
    },
}

#[derive(Debug)]
pub struct Request {
    pub form: Form,
    pub steps: Vec<Step>,
}

/// The text that a step appends.
fn suffix(step: &Step) -> String {
    match step {
        Step::Append { value, .. } => format!("{value},"),
        Step::Read { .. } => String::new(),
    }
}

fn command(name: &str, arguments: impl IntoIterator<Item = String>) -> Vec<u8> {
    let arguments: Vec<String> = [name.to_owned()].into_iter().chain(arguments).collect();
    encode(&arguments.iter().map(String::as_bytes).collect::<Vec<_>>())
}

impl Request {
    fn commands(&self) -> Vec<Vec<u8>> {
        let keys = self.steps.iter().map(|step| step.key().to_owned());
        let pairs = self.steps.iter().flat_map(|step| [step.key().to_owned(), suffix(step)]);
        let singles = self.steps.iter().map(|step| match step {
            Step::Append { key, .. } => command("APPEND", [key.clone(), suffix(step)]),
            Step::Read { key, .. } => command("GET", [key.clone()]),
        });
        match self.form {
            Form::Single => singles.collect(),
            Form::Mget => vec![command("MGET", keys)],
            Form::Mset => vec![command("MSET", pairs)],
            Form::Multi => {
                [vec![command("MULTI", [])], singles.collect(), vec![command("EXEC", [])]].concat()
            }
            Form::Script { declares_keys } => {
                let name = if self.steps.iter().all(Step::is_read) { "EVAL_RO" } else { "EVAL" };
                let count = if declares_keys { self.steps.len() } else { 0 };
                let head = [SCRIPT.to_owned(), count.to_string()];
                vec![command(name, head.into_iter().chain(keys.take(count)).chain(pairs))]
            }
        }
    }

    /// The steps with the values that they read, or `None` if `reply` does not fit the request.
    fn understand(&self, reply: &Value) -> Option<Vec<Step>> {
        let replies = match (self.form, reply) {
            (Form::Mset, _) => return (*reply == Value::ok()).then(|| self.steps.clone()),
            (Form::Single, _) => std::slice::from_ref(reply),
            (_, Value::Array(replies)) if replies.len() == self.steps.len() => replies,
            _ => return None,
        };
        let steps = self.steps.iter().zip(replies).map(|(step, reply)| match (step, reply) {
            (Step::Append { .. }, Value::Integer(_)) | (Step::Read { .. }, Value::Null) => {
                Some(step.clone())
            }
            (Step::Read { key, .. }, Value::Bulk(_)) => {
                let text = reply.text();
                let values = text.split_terminator(',').map(|value| value.parse().ok());
                Some(Step::Read { key: key.clone(), values: values.collect::<Option<_>>()? })
            }
            _ => None,
        });
        steps.collect()
    }
}

/// A client's connection to a node.
pub struct Connection {
    pub client: Client,
    /// Unique in a history.
    pub number: u32,
    pub node: usize,
}

/// A pipeline whose replies have not been read.
pub struct InFlight {
    /// Each request with the number of its commands.
    requests: Vec<(Request, usize)>,
    invoked_ns: u64,
    is_broken: bool,
}

impl Connection {
    /// Sends `requests` as one pipeline. With a `gap` between them, the node reads them in
    /// different passes.
    pub fn send(&mut self, requests: Vec<Request>, gap: Option<Duration>) -> InFlight {
        let commands: Vec<_> = requests.iter().map(Request::commands).collect();
        let invoked_ns = now_ns();
        let sent = match gap {
            None => self.client.send(&commands.concat().concat()),
            Some(gap) => commands.iter().try_for_each(|request| {
                wait::rest(gap);
                self.client.send(&request.concat())
            }),
        };
        let requests = requests.into_iter().zip(commands.iter().map(Vec::len)).collect();
        InFlight { requests, invoked_ns, is_broken: sent.is_err() }
    }

    /// Reads the replies. Fails on a reply that no node may give.
    pub fn receive(&mut self, pipeline: InFlight) -> Result<Vec<Transaction>, String> {
        let InFlight { requests, invoked_ns, mut is_broken } = pipeline;
        let mut transactions = Vec::new();
        for (request, commands) in requests {
            let (connection, node) = (self.number, self.node);
            let mut last = None;
            for _ in 0..commands {
                last = if is_broken { None } else { self.client.receive().ok() };
                is_broken = last.is_none();
            }
            // Later requests take another route and may overtake this one, as on a new connection.
            if matches!(&last, Some(Value::Error(text)) if text.starts_with("TIMEOUT lost a")) {
                self.number += 1 << 16;
            }
            let returned_ns = now_ns();
            let complaint = || format!("{request:?} at node {node} answered {last:?}");
            let (status, steps) = match &last {
                None => (Status::Unknown, request.steps),
                Some(Value::Error(text)) => match outcome_of_error(text, &[]) {
                    Ok(Outcome::Fail(_)) => (Status::Refused, request.steps),
                    Ok(_) => (Status::Unknown, request.steps),
                    Err(_) => return Err(complaint()),
                },
                Some(reply) => (Status::Answered, request.understand(reply).ok_or_else(complaint)?),
            };
            transactions.push(Transaction {
                connection,
                node,
                invoked_ns,
                returned_ns,
                steps,
                status,
            });
        }
        Ok(transactions)
    }
}
