//! What the replies show.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `batch`, `record`, `finish` | One thread's requests in flight, time buckets and totals |
//! | `collect` | The sums of all threads |
//! | `outage` | Outages, and the events that may have caused them |
//! | `verify`, `history` | Consistency checks |
//! | `sweep` | Series of rates, and the search for the highest one |

pub mod batch;
pub mod collect;
pub mod finish;
pub mod history;
pub mod outage;
pub mod record;
pub mod sweep;
pub mod verify;
