//! The threads that send a load.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `run` | A run's threads, events and interrupts |
//! | `worker`, `client` | An event loop over `mayfly::net::ring`, and its connections |
//! | `subscribers` | Pub/Sub subscribers that run alongside |
//! | `environment` | The machine and the servers, and warnings about unreliable results |

pub mod client;
pub mod environment;
pub mod run;
pub mod subscribers;
pub mod worker;
