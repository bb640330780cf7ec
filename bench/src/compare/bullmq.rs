//! Adds and processes jobs with the BullMQ that the tests install. A job counts as one request.

use std::path::Path;

use super::{Against, Options};
use crate::error::Result;
use crate::redis_benchmark::{self, Row};
use crate::server::words;
use crate::work::Work;

pub const TEST: &str = "bullmq";

const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/node/node_modules/bullmq");

/// Why `work` cannot run, if it is this test.
pub fn obstacle(work: &Work, options: &Options) -> Option<&'static str> {
    if work.test() != TEST {
        None
    } else if work.is_tls || options.half_load || options.against().contains(&Against::Wait) {
        Some("as it supports neither TLS, --half-load nor --against wait")
    } else if options.secure {
        Some("as it does not support --secure")
    } else {
        (!Path::new(PACKAGE).exists()).then_some("as BullMQ is missing; run `tests/run install`")
    }
}

/// The clients of `work` become the concurrency of the worker.
pub fn run(work: &Work, port: u16, jobs: u64) -> Result<Vec<Row>> {
    let mut arguments = ["-e", include_str!("bullmq.js"), PACKAGE].map(str::to_owned).to_vec();
    arguments.extend(words(&format!("{port} {jobs} {} {}", work.load.clients, work.value_bytes)));
    redis_benchmark::run("node", &arguments)
}
