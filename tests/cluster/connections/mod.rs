//! Client connections and peer links: the protocol, limits and backpressure.

mod call;
mod fairness;
mod interfaces;
mod limits;
mod links;
mod payloads;
mod pipelines;
mod protected_mode;
mod protocol;
mod replies;
mod reserve;
