//! Starting, configuring, stopping and replacing nodes.

mod addresses;
mod administration;
mod advice;
mod bootstrap;
mod callers;
mod dry_run;
mod idle;
mod large_dataset;
mod leaving;
mod levels;
pub mod local;
mod logging;
mod membership;
mod moving;
mod observer;
pub mod placement;
mod probes;
mod redis_conf;
mod rejoin;
mod replacement;
mod restricted;
mod rolling;
mod start;
mod stop;
