//! A job queue with a blocked worker. Each job is delivered exactly once.

use std::collections::BTreeSet;

use support::resp::Value;

use super::{Application, Clients};
use crate::scenarios::connection::number;
use crate::scenarios::verdict::{Failure, Outcome, POPPED_ELEMENT, promise, worst};

#[derive(Default)]
pub struct Queue {
    last_job: u64,
    pushed: BTreeSet<u64>,
    delivered: BTreeSet<u64>,
    /// The pops whose node failed before it replied.
    interrupted_pops: usize,
}

impl Queue {
    fn push(&mut self, clients: &mut Clients) -> Outcome {
        self.last_job += 1;
        let command = format!("RPUSH {} {}", clients.key("jobs"), self.last_job);
        clients.any()?.call(&command)?;
        self.pushed.insert(self.last_job);
        Ok(())
    }

    fn deliver(&mut self, job: &Value) -> Outcome {
        let job = number(job)?;
        promise!(job <= self.last_job, "job {job} was never pushed");
        promise!(self.delivered.insert(job), "job {job} was delivered twice");
        Ok(())
    }

    fn receive(&mut self, clients: &mut Clients) -> Outcome {
        let reply = clients.home()?.receive().inspect_err(|_| self.interrupted_pops += 1)?;
        reply.elements().get(1).map_or(Ok(()), |job| self.deliver(job))
    }
}

impl Application for Queue {
    fn round(&mut self, clients: &mut Clients) -> Outcome {
        let key = clients.key("jobs");
        let backlog = clients.home()?.number(&format!("LLEN {key}"))?;
        clients.home()?.send(&format!("BLPOP {key} 1"))?;
        // The worker catches up first, so that it blocks again.
        let pushed = if backlog == 0 { self.push(clients) } else { Ok(()) };
        worst([pushed, self.receive(clients)])
    }

    fn audit(&mut self, clients: &mut Clients) -> Outcome {
        let list = format!("LRANGE {} 0 -1", clients.key("jobs"));
        clients.home()?.call(&list)?.elements().iter().try_for_each(|job| self.deliver(job))?;
        let lost: Vec<_> = self.pushed.difference(&self.delivered).collect();
        let text = format!("jobs {lost:?} are lost, with {} pops cut off", self.interrupted_pops);
        promise!(lost.len() <= self.interrupted_pops, "{text}");
        if lost.is_empty() { Ok(()) } else { Err(Failure::Exception(POPPED_ELEMENT, text)) }
    }
}
