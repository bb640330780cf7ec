//! Rewrites commands that a source replicates in a form that Mayfly does not accept from clients.

use crate::engine::number::parse_integer;

/// Returns equivalent arguments that Mayfly accepts; `None` if no rewrite is needed.
pub fn rewritten<'a>(name: &str, arguments: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    match name {
        "xadd" | "xtrim" => without_limit(arguments),
        "hsetex" => with_fields_last(arguments, 2),
        "hpexpireat" => with_fields_last(arguments, 1),
        _ => None,
    }
}

/// A source replaces `~` with the exact bound that it trimmed to, but keeps LIMIT, which is invalid
/// without `~`.
fn without_limit<'a>(arguments: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    let mut at = 1;
    loop {
        let [option, next, rest @ ..] = arguments.get(at..)? else { return None };
        let is = |names: &[&str]| names.iter().any(|it| option.eq_ignore_ascii_case(it.as_bytes()));
        at += match () {
            () if is(&["LIMIT"]) => return Some([&arguments[..at], rest].concat()),
            () if is(&["MAXLEN", "MINID"]) && *next == b"=" => 3,
            () if is(&["IDMP"]) => 3,
            () if is(&["IDMPAUTO"]) => 2,
            () if is(&["NOMKSTREAM", "KEEPREF", "DELREF", "ACKED"]) => 1,
            () => return None,
        };
    }
}

/// Redis 8 accepts options after the fields. Each field takes `width` arguments.
fn with_fields_last<'a>(arguments: &[&'a [u8]], width: usize) -> Option<Vec<&'a [u8]>> {
    let at = 1 + arguments.iter().skip(1).position(|word| word.eq_ignore_ascii_case(b"FIELDS"))?;
    let count = usize::try_from(parse_integer(arguments.get(at + 1)?)?).ok()?;
    let (fields, options) =
        arguments[at..].split_at_checked(count.checked_mul(width)?.checked_add(2)?)?;
    (!options.is_empty()).then(|| [&arguments[..at], options, fields].concat())
}

#[test]
fn options_are_rewritten_and_data_that_look_like_them_are_not() {
    for (name, line, expected) in [
        (
            "xadd",
            "s NOMKSTREAM MAXLEN = 5 LIMIT 9 1-1 a b",
            Some("s NOMKSTREAM MAXLEN = 5 1-1 a b"),
        ),
        ("xadd", "limit IDMP limit limit 1-1 LIMIT 9", None),
        ("xtrim", "s limit 9 MINID = 3-0", Some("s MINID = 3-0")),
        ("xtrim", "s MAXLEN ~ 5 LIMIT 9", None),
        ("hsetex", "fields FIELDS 1 f v PXAT 7", Some("fields PXAT 7 FIELDS 1 f v")),
        ("hsetex", "h FIELDS 2 f v PXAT 7", None),
        ("hsetex", "h FIELDS 9223372036854775807 f v", None),
        ("hpexpireat", "h 7 FIELDS 1 f XX", Some("h 7 XX FIELDS 1 f")),
    ] {
        let arguments = |line: &'static str| line.split(' ').map(str::as_bytes).collect::<Vec<_>>();
        assert_eq!(rewritten(name, &arguments(line)), expected.map(arguments), "{name} {line}");
    }
}
