//! Generates the manual's configuration and command references, and checks that they are complete
//! and current. No redis-server is needed. To update the pages:
//!
//! ```sh
//! REWRITE=1 cargo test --test coverage
//! ```
//!
//! | To change | Edit |
//! |---|---|
//! | a setting | its help text in `src/config` or `src/engine/settings` |
//! | an own command, an error, an INFO field | `commands.txt`, `errors.txt`, `info.txt` |
//! | a difference from Redis | `tests/support/differential/differences.rs` |
//! | a command or option that is not implemented | `tests/support/differential/missing_*` |
//! | the text around the tables | `configuration.in`, `commands.in` |
//!
//! A new command also needs a rule in `tests/support/differential/grammar.txt`, or a reason in
//! `tests/differential/excluded.txt`.

#![allow(clippy::unwrap_used, reason = "a failed call is a failed test here")]

mod commands;
mod configuration;
mod differential;
mod errors;
mod info;
mod source;
mod status;
mod table;

const REWRITE: &str = "REWRITE=1 cargo test --test coverage";

fn check_or_rewrite(name: &str, page: &str) {
    let wanted = format!("{}\n\n<!-- Generated. Update with: {REWRITE} -->\n", page.trim_end());
    support::generated::check(&format!("src/manual/{name}"), &wanted);
}

#[test]
fn the_configuration_reference_is_current() {
    check_or_rewrite("configuration.md", &configuration::page());
}

#[test]
fn the_command_reference_is_current() {
    check_or_rewrite("commands.md", &commands::page());
}
