//! Generates the configuration reference from the directive table and the command line.

use mayfly::config::{Change, DIRECTIVES, Directive, Effect, Kind, Section, cli};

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

/// Node settings that CONFIG SET stores in the replicated ACL.
const IN_ACL: [&str; 2] = ["requirepass", "acl-pubsub-default"];

pub fn page() -> String {
    include_str!("configuration.in")
        .replace("{settings}", &SECTIONS.map(section).concat())
        .replace("{subcommands}", &["local", "status", "certificates"].map(subcommand).concat())
        .replace("{fixed}", &fixed())
        .replace("{ignored}", &ignored())
}

fn of(section: Section) -> impl Iterator<Item = &'static Directive> {
    DIRECTIVES.iter().filter(move |directive| directive.section == section)
}

fn section(section: Section) -> String {
    let row = |directive: &Directive| {
        let is_shared = matches!(directive.kind, Kind::OfCluster(_));
        let scope = if is_shared || IN_ACL.contains(&directive.name) { "cluster" } else { "node" };
        let live = if directive.change == Change::AtStart { "no" } else { "yes" };
        let description = escaped(directive.doc) + ".";
        [
            names(directive),
            value(directive),
            default(directive),
            scope.into(),
            live.into(),
            description,
        ]
    };
    let headings = ["Setting", "Value", "Default", "Scope", "Live", "Description"];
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
fn subcommand(name: &str) -> String {
    let root = cli::command();
    let command = root.find_subcommand(name).unwrap();
    let is_own = |arg: &&clap::Arg| name != "local" || arg.get_help_heading().is_none();
    let row = |arg: &clap::Arg| {
        let long = arg.get_long().map(|long| format!("--{long}"));
        let value = arg.get_value_names().map(|names| format!("<{}>", names[0]));
        let syntax: Vec<String> = long.into_iter().chain(value).collect();
        let default = arg.get_default_values().first().map(|it| code(&it.to_string_lossy()));
        let help = arg.get_help().unwrap_or_else(|| panic!("{} has no help", arg.get_id()));
        [code(&syntax.join(" ")), default.unwrap_or_default(), escaped(&help.to_string()) + "."]
    };
    let rows = command.get_arguments().filter(is_own).map(row);
    let table = markdown(["Option", "Default", "Description"], rows);
    let after = command.get_after_help().map(|text| format!("\n{text}\n")).unwrap_or_default();
    format!("\n## `mayfly {name}`\n\n{}.\n\n{table}{after}", command.get_about().unwrap())
}

fn is_merely_ignored(directive: &Directive) -> bool {
    directive.effect == Effect::None && !matches!(directive.kind, Kind::Constant(_))
}

fn fixed() -> String {
    let row = |directive: &Directive| {
        let other = match directive.effect {
            Effect::Full => "An error.".to_owned(),
            Effect::None => "Ignored.".to_owned(),
            Effect::Promise(instead) => format!("Ignored with a warning: {}.", escaped(instead)),
        };
        let doc =
            (directive.kind == Kind::Module).then(|| escaped(directive.doc) + ". Other modules: ");
        [names(directive), default(directive), doc.unwrap_or_default() + &other]
    };
    let rows = of(Section::Fixed).filter(|it| !is_merely_ignored(it)).map(row);
    markdown(["Setting", "Value", "Any other value at startup"], rows)
}

fn ignored() -> String {
    let mut ignored: Vec<_> = of(Section::Fixed).filter(|it| is_merely_ignored(it)).collect();
    ignored.sort_by_key(|directive| directive.name);
    markdown(["Setting", "Default"], ignored.into_iter().map(|it| [names(it), default(it)]))
}

#[test]
fn every_setting_is_listed_and_described() {
    let page = page();
    for directive in DIRECTIVES.iter() {
        let Directive { name, doc, .. } = directive;
        assert!(page.contains(&format!("\n| `{name}` ")), "{name} is not on the page");
        let is_sentence = doc.starts_with(char::is_uppercase) && doc.split(' ').count() >= 4;
        assert!(is_sentence && !doc.ends_with('.'), "{name}: '{doc}' must say what it does");
    }
}
