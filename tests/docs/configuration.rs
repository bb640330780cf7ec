//! Generates the configuration reference from the directive table and the command line.

use std::collections::BTreeMap;

use mayfly::config::{Change, DIRECTIVES, Directive, Effect, Kind, Section};

use crate::table::{code, escaped, markdown};

const SECTIONS: [Section; 8] = [
    Section::Cluster,
    Section::Network,
    Section::Tls,
    Section::Limits,
    Section::Dataset,
    Section::Cores,
    Section::Consensus,
    Section::Log,
];

pub fn page() -> String {
    include_str!("configuration.in")
        .replace("{settings}", &SECTIONS.map(section).concat())
        .replace("{subcommands}", &subcommands())
        .replace("{fixed}", &fixed())
        .replace("{ignored}", &ignored())
}

fn of(section: Section) -> impl Iterator<Item = &'static Directive> {
    DIRECTIVES.iter().filter(move |directive| directive.section == section)
}

fn section(section: Section) -> String {
    let row = |directive: &Directive| {
        let is_shared = mayfly::config::is_of_cluster(directive.name.as_bytes());
        assert_eq!(is_shared, section == Section::Dataset, "{}: wrong section", directive.name);
        let mark = if directive.change == Change::AtStart { "†" } else { "" };
        let syntax = format!("{}{mark}: {}", names(directive), value(directive));
        [syntax, default(directive), escaped(directive.doc) + "."]
    };
    let headings = ["Setting and value", "Default", "Description"];
    format!("\n## {}\n\n{}", section.heading(), markdown(headings, of(section).map(row)))
}

fn names(directive: &Directive) -> String {
    let alias = directive.alias.map(|alias| format!(" (or `{alias}`)"));
    code(directive.name) + &alias.unwrap_or_default()
}

fn value(directive: &Directive) -> String {
    match directive.kind.choices() {
        [] if directive.kind == Kind::Flag => "flag".to_owned(),
        [] => code(directive.kind.placeholder()),
        choices => choices.iter().map(|choice| code(choice)).collect::<Vec<_>>().join(", "),
    }
}

fn default(directive: &Directive) -> String {
    match directive.described_default() {
        "" => "empty".to_owned(),
        value if value == directive.default => code(value),
        description => description.to_owned(),
    }
}

/// The options of a subcommand, without the settings that it passes on to nodes.
fn options(command: &clap::Command) -> Vec<[String; 2]> {
    let is_own = |arg: &&clap::Arg| {
        let is_setting = command.get_name() == "local" && arg.get_help_heading().is_some();
        !is_setting && !arg.is_hide_set() && arg.get_long() != Some("help")
    };
    let row = |arg: &clap::Arg| {
        let long = arg.get_long().map(|long| format!("--{long}"));
        let value = arg.get_value_names().map(|names| format!("<{}>", names[0]));
        let syntax: Vec<String> = long.into_iter().chain(value).collect();
        let default = arg.get_default_values().first().map(|it| it.to_string_lossy());
        let default = default.map(|it| format!(" (default `{it}`)")).unwrap_or_default();
        let help = arg.get_help().unwrap_or_else(|| panic!("{} has no help", arg.get_id()));
        [code(&syntax.join(" ")), escaped(&help.to_string()) + &default + "."]
    };
    command.get_arguments().filter(is_own).map(row).collect()
}

/// Every subcommand but `node`, with the options for connecting listed once.
fn subcommands() -> String {
    let root = mayfly::command();
    let [mut shared, backup] =
        ["status", "backup"].map(|it| options(root.find_subcommand(it).unwrap()));
    shared.retain(|row| backup.contains(row));
    let table = |rows: Vec<_>| markdown(["Argument", "Description"], rows.into_iter());
    let about = |it: &clap::Command| escaped(&it.get_about().unwrap().to_string()) + ".";
    let section = |command: &clap::Command| {
        let action = |action: &clap::Command| {
            let values = action.get_positionals().filter_map(clap::Arg::get_value_names);
            let syntax = values.fold(action.get_name().to_owned(), |all, it| all + " " + &it[0]);
            [code(&syntax), about(action)]
        };
        let mut rows: Vec<_> = command.get_subcommands().map(action).collect();
        let is_own = |it: &&clap::Command| root.find_subcommand(it.get_name()).is_none();
        let nested = command.get_subcommands().filter(is_own).flat_map(options);
        for row in options(command).into_iter().chain(nested.filter(|it| it[0].contains("--"))) {
            if !shared.contains(&row) && !rows.contains(&row) {
                rows.push(row);
            }
        }
        format!("\n## `mayfly {}`\n\n{}\n\n{}", command.get_name(), about(command), table(rows))
    };
    let all: String =
        root.get_subcommands().filter(|it| it.get_name() != "node").map(section).collect();
    format!(
        "{all}\n## Connection options\n\nFor the commands that connect to a cluster:\n\n{}\n{}",
        table(shared),
        include_str!("connection.in")
    )
}

fn is_merely_ignored(directive: &Directive) -> bool {
    directive.effect == Effect::None && !matches!(directive.kind, Kind::Constant(_))
}

fn fixed() -> String {
    let mut rows: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for directive in of(Section::Fixed).filter(|it| !is_merely_ignored(it)) {
        let other = match directive.effect {
            Effect::Full => "An error.".to_owned(),
            Effect::None => "Ignored.".to_owned(),
            Effect::Promise(instead) => format!("Ignored with a warning: {}.", escaped(instead)),
        };
        let doc =
            (directive.kind == Kind::Module).then(|| escaped(directive.doc) + ". Other modules: ");
        let setting = format!("{}: {}", names(directive), default(directive));
        rows.entry(doc.unwrap_or_default() + &other).or_default().push(setting);
    }
    let rows = rows.into_iter().map(|(other, settings)| [settings.join("; "), other]);
    markdown(["Settings and values", "Any other value at startup"], rows)
}

fn ignored() -> String {
    let mut ignored: Vec<_> = of(Section::Fixed).filter(|it| is_merely_ignored(it)).collect();
    ignored.sort_by_key(|directive| directive.name);
    let line = |some: &[&Directive]| some.iter().map(|it| names(it)).collect::<Vec<_>>().join(", ");
    ignored.chunks(5).map(line).collect::<Vec<_>>().join(",\n") + "."
}

#[test]
fn every_setting_is_listed_and_described() {
    let page = page();
    for directive in DIRECTIVES.iter() {
        let Directive { name, doc, .. } = directive;
        assert!(page.contains(&names(directive)), "{name} is not on the page");
        let is_sentence = doc.starts_with(char::is_uppercase) && doc.split(' ').count() >= 4;
        assert!(is_sentence && !doc.ends_with('.'), "{name}: '{doc}' must say what it does");
    }
}
