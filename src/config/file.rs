//! Parses configuration files in Redis's format: one `name value` directive per line.
//!
//! `#` starts a comment line, and values can be quoted. `include other.conf` reads another file in
//! place, and `include conf.d/*.conf` reads all matching files in name order. Relative paths are
//! resolved from the including file's directory. Later lines override earlier ones, except that
//! lists of nodes add up.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::directives::{DIRECTIVES, find};
use super::raw;
use super::renames::RenameError;
use super::secrets::shown;
use super::settings::Settings;
use super::value::ValueError;
use crate::base::glob::{glob_match, is_glob};
use crate::engine::state::acl::{Acl, AclError};
use crate::sys::text_file;

/// Maximum nesting of `include`. This also stops a file that includes itself.
const INCLUDE_DEPTH_MAX: usize = 16;

/// Directives whose values may contain arbitrary bytes.
const PASSWORDS: [&str; 3] = ["requirepass", "masterauth", "sentinel-requirepass"];

/// Maximum number of errors reported. A file with more is probably not a configuration file.
const ERRORS_MAX: usize = 20;

/// The errors in a configuration file, displayed one per line. Invariant: not empty.
#[derive(Debug, thiserror::Error)]
#[error("*** FATAL CONFIG FILE ERROR *** {}", lines(.0))]
pub struct FileError(Vec<Located>);

#[derive(Debug)]
struct Located {
    path: PathBuf,
    /// The number and text of the offending line, unless the error concerns the whole file.
    line: Option<(usize, String)>,
    problem: Problem,
}

fn lines(errors: &[Located]) -> String {
    let lines = errors.iter().map(|Located { path, line, problem }| match line {
        Some((number, text)) => format!("{}:{number}: '{text}': {problem}", path.display()),
        None => format!("{}: {problem}", path.display()),
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// A line as an error may show it. Errors end up in logs, and a misspelled directive or a `user`
/// line can have a password too.
fn redacted(line: &str) -> String {
    match line.split_once(char::is_whitespace) {
        Some((name, _)) if find(name).is_none() => format!("{name} ***"),
        Some((name, value)) => format!("{name} {}", shown(name, value)),
        None => line.to_owned(),
    }
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    #[error("too large for a configuration file")]
    TooLong,
    #[error("control characters and invalid UTF-8 are allowed only in passwords")]
    NotText,
    #[error("include is nested more than {INCLUDE_DEPTH_MAX} deep")]
    TooDeep,
    #[error("unbalanced quotes")]
    Quotes,
    #[error("unknown directive '{0}'; see 'mayfly node --help' for the supported ones")]
    Unknown(String),
    #[error("an earlier line loads '{0}', and a node loads only one file or folder")]
    SecondLoad(String),
    #[error("wrong number of arguments")]
    Arity,
    #[error("{0}")]
    Value(#[from] ValueError),
    #[error("{0}")]
    User(#[from] AclError),
    #[error("{0}")]
    Rename(#[from] RenameError),
}

/// Applies all directives in the file.
pub(crate) fn read(path: &Path, settings: &mut Settings) -> Result<(), FileError> {
    let mut reader = Reader { settings, errors: Vec::new() };
    reader.read_file(path, 0);
    reader.finish()
}

/// The text of a file, for CONFIG REWRITE to edit.
pub(crate) fn text(path: &Path) -> Result<String, FileError> {
    contents(path)
        .map_err(|problem| FileError(vec![Located { path: path.to_owned(), line: None, problem }]))
}

/// Like [`read`], as if `text` were the content of the file.
pub(crate) fn read_as(path: &Path, text: &str, settings: &mut Settings) -> Result<(), FileError> {
    let mut reader = Reader { settings, errors: Vec::new() };
    reader.read_lines(path, text, 0);
    reader.finish()
}

/// The directive that a line sets: its index in the table, and the name that the line uses.
pub(crate) fn directive_of(line: &str) -> Option<(usize, String)> {
    let line = line.trim();
    if line.is_empty() || line.starts_with('#') {
        return None;
    }
    let name = split_words(line)?.into_iter().next()?;
    Some((find(&name)?, name))
}

/// Whether a line of a file defines a user.
pub(crate) fn defines_user(line: &str) -> bool {
    line.split_whitespace().next().is_some_and(|name| name.eq_ignore_ascii_case("user"))
}

/// Continues after an error, so that all errors are reported together.
struct Reader<'a> {
    settings: &'a mut Settings,
    errors: Vec<Located>,
}

impl Reader<'_> {
    fn finish(self) -> Result<(), FileError> {
        if self.errors.is_empty() { Ok(()) } else { Err(FileError(self.errors)) }
    }

    /// Whether to stop reading: after too many errors, or when a file includes itself.
    fn must_stop(&self) -> bool {
        let is_too_deep = |error: &Located| matches!(error.problem, Problem::TooDeep);
        self.errors.len() >= ERRORS_MAX || self.errors.last().is_some_and(is_too_deep)
    }

    fn read_file(&mut self, path: &Path, depth: usize) {
        let text = match depth > INCLUDE_DEPTH_MAX {
            true => Err(Problem::TooDeep),
            false => contents(path),
        };
        match text {
            Ok(text) => self.read_lines(path, &text, depth),
            Err(problem) => {
                self.errors.push(Located { path: path.to_owned(), line: None, problem });
            }
        }
    }

    fn read_lines(&mut self, path: &Path, text: &str, depth: usize) {
        for (position, line) in text.lines().enumerate() {
            let line = line.trim_ascii();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if self.must_stop() {
                return;
            }
            if let Err(problem) = self.read_line(path, line, depth) {
                let line = Some((position + 1, redacted(line)));
                self.errors.push(Located { path: path.to_owned(), line, problem });
            }
        }
    }

    /// Precondition: the line is not empty.
    fn read_line(&mut self, path: &Path, line: &str, depth: usize) -> Result<(), Problem> {
        let words = split_words(line).ok_or(Problem::Quotes)?;
        let (name, values) = words.split_first().ok_or(Problem::Arity)?;
        if name.eq_ignore_ascii_case("include") {
            let [included] = values else { return Err(Problem::Arity) };
            let folder = path.parent().unwrap_or(Path::new(""));
            for file in matching(&folder.join(included)) {
                if !self.must_stop() {
                    self.read_file(&file, depth + 1);
                }
            }
            return Ok(());
        }
        if name.eq_ignore_ascii_case("rename-command") {
            let [old, new] = values else { return Err(Problem::Arity) };
            return Ok(self.settings.renames.rename(&raw::bytes(old), &raw::bytes(new))?);
        }
        match name.eq_ignore_ascii_case("user") {
            true => user(values, self.settings),
            false => directive(name, values, self.settings),
        }
    }
}

/// The files that an `include` path refers to, sorted by name. The last path component may be a
/// glob, which skips hidden files and may match nothing.
fn matching(path: &Path) -> Vec<PathBuf> {
    let pattern = path.file_name().unwrap_or_default().as_encoded_bytes();
    if !is_glob(pattern) || path.exists() {
        return vec![path.to_owned()];
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let entries = fs::read_dir(folder.unwrap_or(Path::new("."))).into_iter().flatten();
    let names = entries.filter_map(|entry| Some(entry.ok()?.file_name()));
    let fits = |name: &OsString| {
        let name = name.as_encoded_bytes();
        !name.starts_with(b".") && glob_match(pattern, name)
    };
    let mut files: Vec<PathBuf> =
        names.filter(fits).map(|name| path.with_file_name(name)).collect();
    files.sort();
    files
}

/// Parses a line `user name rule ...`.
fn user(values: &[String], settings: &mut Settings) -> Result<(), Problem> {
    let (name, rules) = values.split_first().ok_or(Problem::Arity)?;
    let rules = rules.iter().map(|rule| raw::bytes(rule)).collect();
    settings.users.push((raw::bytes(name), rules));
    if let Err(error) = Acl::default().replace_users(&settings.users) {
        settings.users.pop();
        return Err(error.into());
    }
    Ok(())
}

/// The text of a file, with invalid UTF-8 escaped by [`raw`].
fn contents(path: &Path) -> Result<String, Problem> {
    match text_file::read(path, text_file::BYTES_MAX) {
        Ok(bytes) => Ok(raw::lines(&bytes)),
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => Err(Problem::TooLong),
        Err(error) => Err(error.into()),
    }
}

fn directive(name: &str, values: &[String], settings: &mut Settings) -> Result<(), Problem> {
    let index = find(name).ok_or_else(|| Problem::Unknown(name.to_owned()))?;
    let fits = match values.len() {
        0 => false,
        1 => true,
        _ => DIRECTIVES[index].takes_words(),
    };
    if !fits {
        return Err(Problem::Arity);
    }
    let value = values.join(" ");
    if value.contains(|c| raw::byte_of(c).is_some()) && !PASSWORDS.contains(&DIRECTIVES[index].name)
    {
        return Err(Problem::NotText);
    }
    let loaded = settings.text("load");
    if DIRECTIVES[index].name == "load"
        && !(loaded.is_empty() || value.is_empty() || loaded == value)
    {
        return Err(Problem::SecondLoad(loaded.to_owned()));
    }
    Ok(settings.preset(index, &value)?)
}

/// Splits a line at whitespace, by Redis's rules. Double quotes allow the escapes `\n`, `\r`, `\t`,
/// `\a`, `\b`, `\xHH`, and `\` before any other byte. Within single quotes only `\'` is special.
/// Returns `None` if a quote is unclosed or closes in the middle of an argument.
///
/// Arguments may contain arbitrary bytes, escaped by [`raw`].
fn split_words(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut rest = line.chars().peekable();
    loop {
        while rest.next_if(|c| is_blank(*c)).is_some() {}
        match rest.peek() {
            None => return Some(words),
            // Several escaped bytes may form one UTF-8 character.
            Some(_) => words.push(raw::text(&raw::bytes(&word(&mut rest)?))),
        }
    }
}

type Characters<'a> = std::iter::Peekable<std::str::Chars<'a>>;

/// An argument ends at whitespace or at a closing quote.
fn word(rest: &mut Characters<'_>) -> Option<String> {
    let mut word = String::new();
    while let Some(c) = rest.next_if(|c| !is_blank(*c)) {
        if c == '"' || c == '\'' {
            word += &quoted(rest, c)?;
            return rest.peek().is_none_or(|c| is_blank(*c)).then_some(word);
        }
        word.push(c);
    }
    Some(word)
}

/// Non-ASCII whitespace does not separate arguments.
fn is_blank(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

fn quoted(rest: &mut Characters<'_>, quote: char) -> Option<String> {
    let mut word = String::new();
    loop {
        match rest.next()? {
            c if c == quote => return Some(word),
            '\\' if quote == '"' => word.push(escaped(rest)?),
            '\\' if rest.next_if_eq(&'\'').is_some() => word.push('\''),
            c => word.push(c),
        }
    }
}

fn escaped(rest: &mut Characters<'_>) -> Option<char> {
    Some(match rest.next()? {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'a' => '\x07',
        'b' => '\x08',
        'x' if rest.clone().take(2).filter(char::is_ascii_hexdigit).count() == 2 => {
            let digits: String = rest.take(2).collect();
            raw::encode_byte(u8::from_str_radix(&digits, 16).ok()?)
        }
        c => c,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Folder(PathBuf);

    impl Folder {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("mayfly-{}-{name}", std::process::id()));
            fs::create_dir_all(&path).unwrap();
            Self(path)
        }

        fn write(&self, name: &str, text: &str) -> PathBuf {
            let path = self.0.join(name);
            fs::write(&path, text).unwrap();
            path
        }
    }

    impl Drop for Folder {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).unwrap();
        }
    }

    fn refusal(folder: &Folder, text: &str) -> String {
        let path = folder.write("refused.conf", text);
        read(&path, &mut Settings::default()).unwrap_err().to_string()
    }

    #[test]
    fn directives_comments_quotes_and_includes_are_read_in_order() {
        let folder = Folder::new("read");
        folder.write("other.conf", "port 7001\ntimeout 9\n");
        let path = folder.write(
            "mayfly.conf",
            "# a comment\n\n  PORT 7000\ninclude other.conf\nrequirepass \"a \\\"b\\x21\"\n\
             bind 127.0.0.1 -::1\nname 'it''s'\nclient-output-buffer-limit normal 1mb 0 0\n\
             client-output-buffer-limit pubsub 5 0 0\n\
             user a on >p ~x +get\nUSER b (+get ~y)\nquorum-reads no\nsave \"\"\ntimeout 11\n"
                .replace("'it''s'", r"'it\'s'")
                .as_str(),
        );
        let mut settings = Settings::default();
        read(&path, &mut settings).unwrap();
        let names: Vec<_> = settings.users.iter().map(|(name, _)| name.as_slice()).collect();
        assert_eq!(names, [b"a", b"b"]);
        for (name, value) in [
            ("port", "7001"),
            ("timeout", "11"),
            ("requirepass", "a \"b!"),
            ("bind", "127.0.0.1 -::1"),
            ("name", "it's"),
            (
                "client-output-buffer-limit",
                "normal 1048576 0 0 slave 268435456 67108864 60 pubsub 5 0 0",
            ),
            ("raft.quorum-reads", "no"),
        ] {
            assert_eq!(settings.get(name).as_deref(), Some(value), "{name}");
        }
    }

    #[test]
    fn errors_name_the_file_the_line_and_the_cause() {
        let folder = Folder::new("errors");
        for (text, expected) in [
            ("port 1\nprot 5\n", ":2: 'prot ***': unknown directive 'prot'"),
            ("port\n", ":1: 'port': wrong number of arguments"),
            ("port 1 2\n", ":1: 'port 1 2': wrong number of arguments"),
            ("\nport x\n", ":2: 'port x': argument couldn't be parsed into an integer"),
            ("name \"a\n", ":1: 'name \"a': unbalanced quotes"),
            ("name \"a\"b\n", "unbalanced quotes"),
            ("on-quorum-loss go\n", "only the value 'halt' is supported"),
            ("user a on\nuser a nope\n", ":2: 'user ***': Duplicate user 'a' found"),
            ("user a on nope\n", "Error in ACL SETUSER modifier 'nope': Syntax error"),
            ("user\n", ":1: 'user': wrong number of arguments"),
            ("include missing.conf\n", "missing.conf: cannot be read"),
            ("include refused.conf\n", "nested more than 16 deep"),
            ("include /dev/zero\n", "/dev/zero: too large for a configuration file"),
            ("requirepass a\"b\n", "unbalanced quotes"),
        ] {
            let message = refusal(&folder, text);
            assert!(message.starts_with("*** FATAL CONFIG FILE ERROR *** "), "{message}");
            assert!(message.contains(expected), "{message}");
            assert_eq!(message.lines().count(), 1, "{message}");
        }
    }

    #[test]
    fn errors_do_not_quote_passwords() {
        let folder = Folder::new("passwords");
        for text in [
            "requirepass two hunter2",
            "REQUIREPASS\t\"hunter2",
            "requirepas hunter2",
            "user a on >hunter2 nope",
            "loadmodule redisraft.so cluster-password=hunter2 nope=1",
            "join redis://a:hunter2@host:1",
        ] {
            let message = refusal(&folder, text);
            assert!(message.contains(":1: '") && !message.contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn all_errors_are_reported_together() {
        let folder = Folder::new("faults");
        folder.write("other.conf", "timeout 5\nhz x\n");
        let message = refusal(
            &folder,
            "prot 5\nuser a nope\ninclude other.conf\nuser b on\nport 7000\ntimeout\n",
        );
        let lines: Vec<&str> = message.lines().collect();
        let expected =
            ["refused.conf:1: ", "refused.conf:2: ", "other.conf:2: ", "refused.conf:6: "];
        assert_eq!(lines.len(), expected.len(), "{message}");
        for (line, expected) in lines.iter().zip(expected) {
            assert!(line.contains(expected), "{message}");
        }
        assert_eq!(refusal(&folder, &"nope 1\n".repeat(50)).lines().count(), ERRORS_MAX);
    }

    #[test]
    fn included_files_may_be_named_by_a_pattern() {
        let folder = Folder::new("pattern");
        for (name, timeout) in [("b.conf", 2), ("a.conf", 1), (".c.conf", 3), ("d.txt", 4)] {
            folder.write(name, &format!("timeout {timeout}\n"));
        }
        let path = folder.write("mayfly", "include *.conf\ninclude none/*.conf\n");
        let mut settings = Settings::default();
        read(&path, &mut settings).unwrap();
        assert_eq!(settings.get("timeout").as_deref(), Some("2"));
    }

    #[test]
    fn files_of_any_editor_are_read() {
        let folder = Folder::new("editors");
        let text = "# caf\u{e9}\nport 7000\nrequirepass \"caf\u{e9}\"\n";
        let latin1_comment = [b"# caf\xe9\n", text.as_bytes()].concat();
        for bytes in text_file::encodings(text).into_iter().chain([latin1_comment]) {
            let path = folder.write("editor.conf", "");
            fs::write(&path, &bytes).unwrap();
            let mut settings = Settings::default();
            read(&path, &mut settings).unwrap();
            assert_eq!(settings.get("port").as_deref(), Some("7000"), "{bytes:?}");
            assert_eq!(settings.get("requirepass").as_deref(), Some("caf\u{e9}"), "{bytes:?}");
        }
        let path = folder.write("latin.conf", "");
        fs::write(&path, b"name caf\xe9\n").unwrap();
        let error = read(&path, &mut Settings::default()).unwrap_err().to_string();
        assert!(error.contains("invalid UTF-8"), "{error}");
    }

    #[test]
    fn quotes_follow_the_rules_of_redis() {
        for (line, words) in [
            (r#"a b"c d""#, Some(vec!["a", "bc d"])),
            (r#"a 'b"c' "#, Some(vec!["a", "b\"c"])),
            (r#"a "b"c"#, None),
            (r#"a b"c"#, None),
            (r#"a "\xc3\xa9\xZ1""#, Some(vec!["a", "\u{e9}xZ1"])),
            ("a\tb\u{a0}c", Some(vec!["a", "b\u{a0}c"])),
        ] {
            let expected = words.map(|words| words.into_iter().map(str::to_owned).collect());
            assert_eq!(split_words(line), expected, "{line}");
        }
    }
}
