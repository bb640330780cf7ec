//! What a node reports about itself: INFO, metrics, probes and the live page.

pub(crate) mod http;
pub(crate) mod info;
