//! The command line of `mayfly certificates`.

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, value_parser};

use crate::tls::authority::Order;

pub(super) fn command() -> clap::Command {
    let option =
        |name, value_name, help| Arg::new(name).long(name).value_name(value_name).help(help);
    clap::Command::new("certificates")
        .about("Generate a CA, a certificate for the nodes and a certificate for clients")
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
}

pub(super) fn order(matches: &ArgMatches) -> Order {
    const GIVEN: &str = "invariant: the option has a default";
    Order {
        folder: matches.get_one("out").cloned().expect(GIVEN),
        hosts: matches.get_many("host").unwrap_or_default().cloned().collect(),
        user: matches.get_one("user").cloned().expect(GIVEN),
        days: *matches.get_one("days").expect(GIVEN),
    }
}
