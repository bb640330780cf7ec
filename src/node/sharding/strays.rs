//! Sends elements that blocked clients never received to the shard that now owns their slot.
//!
//! Only the node that appended the entry does so, and it never repeats a push that may have run. So
//! an element is never duplicated, and is lost only if that node or the link fails as well.

use std::time::{Duration, Instant};

use super::Local;
use super::link::{LinkError, ShardLink, Target};
use crate::base::limits::{HANDED_OVER_MS, STRAYS_MAX};
use crate::engine::state::handover::{Elements, Taken};
use crate::node::host::tasks::sleep;

const RETRY: Duration = Duration::from_millis(50);

/// The queue of a task that starts on first use.
#[derive(Default)]
pub(crate) struct Strays(Option<flume::Sender<(Taken, Instant)>>);

impl Strays {
    pub(crate) fn send(&mut self, local: &Local, taken: Taken) {
        let sender = self.0.get_or_insert_with(|| {
            let (sender, receiver) = flume::bounded(STRAYS_MAX);
            if let Err(error) = local.spawn(async move |local| run(&local, &receiver).await) {
                log::error!("cannot start a task to put back elements: {error}");
            }
            sender
        });
        let deadline = Instant::now() + Duration::from_millis(HANDED_OVER_MS);
        if let Err(error) = sender.try_send((taken, deadline)) {
            let reason = error.to_string();
            report_loss(&error.into_inner().0, &reason);
        }
    }
}

async fn run(local: &Local, queue: &flume::Receiver<(Taken, Instant)>) {
    let mut link = None;
    while let Ok((taken, deadline)) = queue.recv_async().await {
        if let Err(error) = deliver(local, &mut link, &taken, deadline).await {
            report_loss(&taken, &error.to_string());
        }
        if queue.is_empty() {
            link = None;
        }
    }
}

async fn deliver(
    local: &Local,
    link: &mut Option<(Target, ShardLink)>,
    taken: &Taken,
    deadline: Instant,
) -> Result<(), LinkError> {
    let (database, key) = (taken.place.0, &*taken.place.1);
    let command = command_for(taken);
    let argv: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    loop {
        let shard = local.shard()?;
        let target = match shard.view().map.claim_on(shard.layout().slot(database, key)) {
            Some(claim) if claim.owner != shard.name() => Target::Shard(claim.owner.clone()),
            _ => Target::Own,
        };
        link.take_if(|(known, _)| *known != target);
        let (_, link) = link.get_or_insert_with(|| (target.clone(), local.link(target)));
        link.select(database);
        // Unlike the push, this read can be repeated until the slot is served.
        let error = match link.call(&[b"EXISTS", key]).await {
            Ok(_) => match link.call(&argv).await {
                Ok(_) => return Ok(()),
                // Overwriting the key would have removed these elements too.
                Err(LinkError::Refused(text)) if text.starts_with("WRONGTYPE") => return Ok(()),
                Err(error @ LinkError::Failed(_)) => return Err(error),
                Err(error) => error,
            },
            Err(error) => error,
        };
        if Instant::now() >= deadline {
            return Err(error);
        }
        sleep(RETRY).await;
    }
}

/// The command that undoes the pop.
fn command_for(Taken { place: (_, key), elements }: &Taken) -> Vec<Vec<u8>> {
    let (name, arguments): (&str, Vec<Vec<u8>>) = match elements {
        Elements::First(all) => ("LPUSH", all.iter().rev().map(|it| it.to_vec()).collect()),
        Elements::Last(all) => ("RPUSH", all.iter().rev().map(|it| it.to_vec()).collect()),
        Elements::Scored(members) => {
            let pairs = members.iter().flat_map(|(member, score)| {
                [format!("{:e}", f64::from_bits(*score)).into_bytes(), member.to_vec()]
            });
            ("ZADD", [b"NX".to_vec()].into_iter().chain(pairs).collect())
        }
        // The engine leaves a lock to its lease.
        Elements::Lock => ("EXISTS", Vec::new()),
    };
    [name.into(), key.to_vec()].into_iter().chain(arguments).collect()
}

fn report_loss(taken: &Taken, reason: &str) {
    log::warn!(
        "elements that a disconnected client never received may be lost: cannot put them back into \
         a key of database {} that has moved to another shard: {reason}",
        taken.place.0
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::base::bytes::SmallBytes;

    #[test]
    fn a_pop_is_undone_in_the_original_order() {
        let popped = || vec![SmallBytes::new(b"x"), SmallBytes::new(b"y")];
        let scores = [0.1, f64::NEG_INFINITY].map(f64::to_bits);
        for (elements, expected) in [
            (Elements::First(popped()), "LPUSH k y x"),
            (Elements::Last(popped()), "RPUSH k y x"),
            (
                Elements::Scored(popped().into_iter().zip(scores).collect()),
                "ZADD k NX 1e-1 x -inf y",
            ),
        ] {
            let command = command_for(&Taken { place: (0, SmallBytes::new(b"k")), elements });
            assert_eq!(command.join(&b' '), expected.as_bytes());
        }
    }
}
