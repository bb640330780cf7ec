//! A bulk load as one transaction, which is what redis-py makes of a pipeline, or as one value.
//! A full cache makes room for it.

use super::{Clients, Surge, value};
use crate::scenarios::verdict::{Outcome, promise};

pub fn run(clients: &mut Clients, surge: &Surge<'_>) -> Outcome {
    let is_one_value = clients.endpoints.is_cache && surge.number % 4 == 1;
    let (count, bytes) = if is_one_value { (1, 20_000_000) } else { (10_000, 1000) };
    let keys: Vec<_> = (0..count).map(|key| format!("bulk:{key}")).collect();
    let content = value(surge.number, bytes);
    let commands: Vec<_> = keys.iter().map(|key| format!("SET {key} {content} EX 3600")).collect();
    let delete = format!("DEL {}", keys.join(" "));
    // An interrupted load may have left its keys behind.
    clients.home()?.call(&delete)?;
    let endpoints = clients.endpoints.clone();
    let mark = endpoints.overflow.mark();
    (surge.begin)();
    let replies = match count {
        1 => clients.home()?.pipeline(&commands)?,
        // A store that a runaway client has filled has no room for this load.
        _ => (clients.home()?.transaction(&commands))
            .map_err(|it| it.displaced_if(endpoints.overflow.was_active_since(mark)))?,
    };
    promise!(replies.iter().all(|it| it.is("OK")), "the load replies {replies:?}");
    for key in keys.iter().step_by(1999) {
        let end = clients.any()?.call(&format!("GETRANGE {key} {} -1", bytes - 1000))?;
        promise!(end.is_text("") || end.is_text(&content[..1000]), "{key} ends with {end:?}");
    }
    clients.any()?.call(&delete).map(drop)
}
