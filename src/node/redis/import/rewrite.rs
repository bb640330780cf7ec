//! Rewrites commands that a source replicates in a form that Mayfly would reject or misread.

use crate::engine::base::number::parse_integer;

/// Returns equivalent arguments that Mayfly accepts; `None` if no rewrite is needed.
pub(crate) fn rewritten<'a>(name: &str, arguments: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    match name {
        "xadd" | "xtrim" => without_limit(arguments),
        "hsetex" => with_fields_last(arguments, 2),
        "hpexpireat" => with_fields_last(arguments, 1),
        _ => None,
    }
}

/// Whether the command changed nothing at the source. Redis replaces the `*` of XADD with the new
/// entry's id, so it remains only if IDMP found a duplicate. Looking that up again would not be
/// exact: the id may have expired meanwhile.
pub(crate) fn is_duplicate(name: &str, arguments: &[&[u8]]) -> bool {
    let (mut rest, mut is_idempotent) = (arguments.get(1..).unwrap_or_default(), false);
    while name == "xadd"
        && let [option, next, ..] = rest
    {
        is_idempotent |= is_one_of(option, &["IDMP", "IDMPAUTO"]);
        match stream_option_len(option, next) {
            Some(len) => rest = rest.get(len..).unwrap_or_default(),
            None => return is_idempotent && *option == b"*",
        }
    }
    false
}

fn is_one_of(argument: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| argument.eq_ignore_ascii_case(name.as_bytes()))
}

/// How many arguments an option of XADD or XTRIM takes, including itself.
fn stream_option_len(option: &[u8], next: &[u8]) -> Option<usize> {
    let is = |names| is_one_of(option, names);
    match () {
        () if is(&["IDMP"]) || is(&["MAXLEN", "MINID"]) && matches!(next, b"=" | b"~") => Some(3),
        () if is(&["IDMPAUTO", "LIMIT", "MAXLEN", "MINID"]) => Some(2),
        () if is(&["NOMKSTREAM", "KEEPREF", "DELREF", "ACKED"]) => Some(1),
        () => None,
    }
}

/// A source replaces `~` with the exact bound that it trimmed to, but keeps LIMIT, which is invalid
/// without `~`.
fn without_limit<'a>(arguments: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    let mut at = 1;
    loop {
        let [option, next, rest @ ..] = arguments.get(at..)? else { return None };
        if is_one_of(option, &["LIMIT"]) {
            return Some([&arguments[..at], rest].concat());
        }
        if is_one_of(option, &["MAXLEN", "MINID"]) && *next != b"=" {
            return None;
        }
        at += stream_option_len(option, next)?;
    }
}

/// Redis 8 accepts options after the fields. Each field takes `width` arguments.
fn with_fields_last<'a>(arguments: &[&'a [u8]], width: usize) -> Option<Vec<&'a [u8]>> {
    let at = 1 + arguments.iter().skip(1).position(|arg| arg.eq_ignore_ascii_case(b"FIELDS"))?;
    let count = usize::try_from(parse_integer(arguments.get(at + 1)?)?).ok()?;
    let (fields, options) =
        arguments[at..].split_at_checked(count.checked_mul(width)?.checked_add(2)?)?;
    (!options.is_empty()).then(|| [&arguments[..at], options, fields].concat())
}

#[test]
fn only_an_idempotent_xadd_without_an_id_is_a_duplicate() {
    for (line, expected) in [
        ("s IDMP p i * f v", true),
        ("s maxlen ~ 5 LIMIT 9 idmpauto p NOMKSTREAM * f v", true),
        ("s IDMP p i MINID 5 * f v", true),
        ("s IDMP * * 1-1 * *", false),
        ("s 1-1 IDMPAUTO p * v", false),
        ("IDMPAUTO * f v", false),
        ("s IDMP p", false),
    ] {
        let arguments: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        assert_eq!(is_duplicate("xadd", &arguments), expected, "{line}");
        assert!(!is_duplicate("rpush", &arguments), "{line}");
    }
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
