//! Finds string literals in the product's source, excluding tests, comments and sample calls.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

/// All of that source, with continued string literals joined.
pub static SOURCE: LazyLock<String> =
    LazyLock::new(|| read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")));

fn read(path: &Path) -> String {
    if path.file_stem().is_some_and(|name| name == "tests" || name == "testing") {
        return String::new();
    }
    if path.is_dir() {
        let mut paths: Vec<_> = fs::read_dir(path).unwrap().map(|it| it.unwrap().path()).collect();
        paths.sort();
        return paths.iter().map(|path| read(path)).collect();
    }
    if path.extension().is_none_or(|extension| extension != "rs") {
        return String::new();
    }
    let text = fs::read_to_string(path).unwrap();
    let lines = text.lines().take_while(|line| *line != "mod tests {").map(str::trim);
    let join = |line: &str| line.strip_suffix('\\').map_or(format!("{line}\n"), str::to_owned);
    let mut code: String = lines.filter(|line| !line.starts_with("//")).map(join).collect();
    while let Some(start) = code.find(".samples(&[") {
        let end = start + code[start..].find("])").unwrap();
        code.replace_range(start..end, "");
    }
    code
}

/// The literals that start with `start`. A `"` at the end of `start` matches the closing quote.
pub fn literals(start: &str) -> Vec<&'static str> {
    let literal = |(quote, _): (usize, &str)| {
        let rest = &SOURCE[quote + 1..];
        let end = rest.match_indices('"').find(|(at, _)| !rest[..*at].ends_with('\\'));
        &rest[..end.map_or(0, |(at, _)| at)]
    };
    SOURCE.match_indices(&format!("\"{start}")).map(literal).collect()
}
