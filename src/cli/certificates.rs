//! The command line of `mayfly certificates`.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, value_parser};

use crate::tls::authority::{Order, Request};

pub(crate) fn command() -> clap::Command {
    let option =
        |name, value_name, help| Arg::new(name).long(name).value_name(value_name).help(help);
    clap::Command::new("certificates")
        .about("Generate a CA, a certificate for the nodes and a certificate for clients")
        .after_help(
            "If the directory already has a CA, --host reissues node.crt with more names, --user \
             issues client-NAME.crt, and --renew reissues every certificate. The CA and existing \
             keys are never overwritten.",
        )
        .arg(
            option("out", "DIR", "Write the ca, node and client .crt and .key files here")
                .default_value("tls")
                .value_parser(value_parser!(PathBuf)),
        )
        .arg(
            option(
                "host",
                "NAME",
                "Add this host name or IP address to the node certificate, besides localhost",
            )
            .action(ArgAction::Append)
            .value_delimiter(','),
        )
        .arg(
            option(
                "user",
                "NAME",
                "Set the client certificate's common name, for --tls-auth-clients-user CN",
            )
            .default_value("client"),
        )
        .arg(
            option("days", "number", "Make the certificates valid for this many days")
                .default_value("825")
                .value_parser(value_parser!(u16).range(1..)),
        )
        .arg(
            Arg::new("renew")
                .long("renew")
                .action(ArgAction::SetTrue)
                .help("Reissue the directory's certificates with its CA, keeping names and keys"),
        )
}

pub(crate) fn request(matches: &ArgMatches) -> Request {
    const GIVEN: &str = "invariant: the option has a default";
    let order = Order {
        folder: matches.get_one("out").cloned().expect(GIVEN),
        hosts: matches.get_many("host").unwrap_or_default().cloned().collect(),
        user: matches.get_one("user").cloned().expect(GIVEN),
        days: *matches.get_one("days").expect(GIVEN),
    };
    let names_user = matches.value_source("user") == Some(ValueSource::CommandLine);
    Request { order, names_user, renews: matches.get_flag("renew") }
}
