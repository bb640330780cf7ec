//! Fuzzes operator input: setting values, configuration files, node lists and command lines.

use std::ffi::OsString;
use std::path::PathBuf;

use mayfly::config::{DIRECTIVES, HostPort, NodeConfig, Settings};

use super::input::Input;

/// Runs `use_it` with a file that contains `text`.
fn with_file(text: &[u8], use_it: impl FnOnce(PathBuf)) {
    let thread = std::thread::current().id();
    let name = format!("mayfly-fuzz-{}-{thread:?}", std::process::id());
    let path = std::env::temp_dir().join(name);
    std::fs::write(&path, text).expect("the folder of temporary files takes files");
    use_it(path.clone());
    std::fs::remove_file(path).expect("the file is there");
}

/// Whether the text could make the parser open an arbitrary file, possibly an endless one.
fn names_files(text: &[u8]) -> bool {
    let text = String::from_utf8_lossy(text).to_ascii_lowercase();
    ["/", "\\x2f"].iter().any(|slash| text.contains(slash))
}

fn preset(name: &str, text: String) -> (usize, String) {
    let index = DIRECTIVES.iter().position(|directive| directive.name == name);
    (index.expect("a directive"), text)
}

/// The first byte selects how the rest is interpreted.
pub fn run(data: &[u8]) {
    let mut input = Input::new(data);
    match input.below(4) {
        0 => {
            let directive = &DIRECTIVES[usize::from(input.u16()) % DIRECTIVES.len()];
            let text = String::from_utf8_lossy(input.rest()).into_owned();
            set(directive.name, &text);
        }
        1 => {
            let text = input.rest();
            if !names_files(text) {
                // The file may be refused. Nothing uses the configuration itself.
                with_file(text, |path| drop(NodeConfig::load(Some(&path), &[])));
            }
        }
        2 => nodes_conf(input.rest()),
        _ => command_line(input.rest()),
    }
}

/// Any value that a setting accepts must be accepted again in the form that the setting reports.
fn set(name: &str, text: &str) {
    if let Ok(address) = HostPort::parse(text) {
        assert_eq!(HostPort::parse(&address.to_string()).ok(), Some(address), "{text:?}");
    }
    let mut settings = Settings::default();
    if settings.set(name, text).is_ok() {
        let reported = settings.get(name).expect("a directive has a value");
        settings.set(name, &reported).unwrap_or_else(|error| {
            panic!("{name} took {text:?} and told it as {reported:?}: {error}");
        });
        assert_eq!(settings.get(name), Some(reported));
        if settings.check().is_ok() {
            // Every accepted value must convert to the runtime settings.
            settings.tunables();
        }
    }
}

fn nodes_conf(text: &[u8]) {
    with_file(text, |path| {
        for cluster_port in [0, 9000] {
            let overrides = [
                preset("cluster-config-file", path.to_string_lossy().into_owned()),
                preset("announce-address", "127.0.0.1".to_owned()),
                preset("port", "5001".to_owned()),
                preset("cluster-port", cluster_port.to_string()),
            ];
            drop(NodeConfig::load(None, &overrides));
        }
    });
}

/// Parses NUL-separated arguments.
fn command_line(text: &[u8]) {
    if names_files(text) {
        return;
    }
    let words = text.split(|byte| *byte == 0).take(32);
    let words = words.map(|word| OsString::from(String::from_utf8_lossy(word).into_owned()));
    mayfly::accepts([OsString::from("mayfly")].into_iter().chain(words).collect());
}

/// The input that sets the setting at this position to `value`.
fn setting(position: usize, value: &str) -> Vec<u8> {
    let [low, high] = u16::try_from(position).expect("fewer directives than that").to_le_bytes();
    [&[0, low, high], value.as_bytes()].concat()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for (position, directive) in DIRECTIVES.iter().enumerate() {
        seeds.push(setting(position, directive.default));
    }
    let values: [(&str, &str); 9] = [
        ("client-output-buffer-limit", "normal 1gb 512mb 60"),
        ("bind", "127.0.0.1 -::1 *"),
        ("net-cores", "1,3-5"),
        ("proto-max-bulk-len", "512mb"),
        ("proto-max-bulk-len", "18446744073709551615gb"),
        ("peers", "a:1,b:2,[::1]:3"),
        ("port", "-1"),
        ("loglevel", "notice"),
        ("timeout", "9223372036854775807"),
    ];
    for (name, value) in values {
        if let Some(position) = DIRECTIVES.iter().position(|directive| directive.name == name) {
            seeds.push(setting(position, value));
        }
    }
    let files: [(u8, &[u8]); 7] = [
        (1, b"# a node\nport 5001\nbind \"127.0.0.\\x31\"\nmaxclients 100\n"),
        (1, b"name 'a b'\ninit yes\nquorum-reads no\n"),
        (2, b"node-1 127.0.0.1:15001\nnode-2 127.0.0.1:15002\n# end\nnode-3 [::1]:15003\n"),
        (2, b"a 127.0.0.1:5001\nb 127.0.0.1:5002\n"),
        (3, b"node\0--port\x005001\0--init"),
        (3, b"node\0--port\x005001\0--peers\0h:1,h:2"),
        (3, b"local\0--nodes\x003\0--respawn"),
    ];
    seeds.extend(files.iter().map(|(kind, text)| [&[*kind], *text].concat()));
    seeds
}
