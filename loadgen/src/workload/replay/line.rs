//! Parses a line of MONITOR, such as `1700000000.000001 [0 127.0.0.1:50000] "GET" "k"`. PURE.

use crate::base::units::parse_hex;

/// No error quotes the line, which holds an application's data.
const FORM: &str =
    r#"expected TIME [DATABASE CLIENT] "COMMAND" ..., as 'redis-cli monitor' prints"#;
const OPEN_QUOTE: &str = "a quote is not closed; the line may have been cut off or wrapped";
const ESCAPE: &str = "a backslash starts an invalid escape sequence";

/// How the lines start that redis-cli or a terminal adds.
const NOTICES: [&str; 4] =
    ["Error: Server closed", "Error: Connection reset", "Warning: Using a password", "^C"];

pub struct Line<'a> {
    pub time_us: u64,
    pub database: u32,
    pub client: &'a [u8],
    /// With the command's name. Invariant: not empty.
    pub arguments: Vec<Vec<u8>>,
}

/// `None` for a line that is known to hold no command.
pub fn parse(text: &[u8]) -> Result<Option<Line<'_>>, &'static str> {
    let text = text.trim_ascii();
    // A file saved with netcat has the type byte of each reply.
    let text = text.strip_prefix(b"+").unwrap_or(text);
    let Some(quote) = memchr::memchr(b'"', text) else {
        let is_notice = text == b"OK" || NOTICES.iter().any(|it| text.starts_with(it.as_bytes()));
        let is_prompt = text.to_ascii_lowercase().ends_with(b" monitor");
        return if is_notice || is_prompt { Ok(None) } else { Err(FORM) };
    };
    let (head, mut rest) = text.split_at(quote);
    let mut line = parse_head(head).ok_or(FORM)?;
    while !rest.is_empty() {
        rest = rest.strip_prefix(b"\"").ok_or("an argument is not in double quotes")?;
        line.arguments.push(unquote(&mut rest)?);
        if rest.first().is_some_and(|it| !it.is_ascii_whitespace()) {
            return Err("a quote inside an argument is not escaped");
        }
        rest = rest.trim_ascii_start();
    }
    Ok(Some(line))
}

fn parse_head(head: &[u8]) -> Option<Line<'_>> {
    let (time, origin) =
        str::from_utf8(head).ok()?.trim_end().strip_suffix(']')?.split_once('[')?;
    let (database, client) = origin.split_once(char::is_whitespace)?;
    let seconds = time.trim().parse::<f64>().ok().filter(|it| (0.0..1e10).contains(it))?;
    Some(Line {
        time_us: (seconds * 1e6).round() as u64,
        database: database.parse().ok()?,
        client: client.trim().as_bytes(),
        arguments: Vec::new(),
    })
}

/// Consumes an argument and its closing quote.
fn unquote(rest: &mut &[u8]) -> Result<Vec<u8>, &'static str> {
    let mut argument = Vec::new();
    loop {
        let (plain, special) = rest.split_at(memchr::memchr2(b'"', b'\\', rest).ok_or(OPEN_QUOTE)?);
        argument.extend_from_slice(plain);
        let (byte, len) = match *special {
            [b'"', ..] => {
                *rest = &special[1..];
                return Ok(argument);
            }
            [_, b'x', high, low, ..] => (parse_hex([high, low]).ok_or(ESCAPE)?, 4),
            [_, byte @ (b'"' | b'\\'), ..] => (byte, 2),
            [_, b'n', ..] => (b'\n', 2),
            [_, b'r', ..] => (b'\r', 2),
            [_, b't', ..] => (b'\t', 2),
            [_, b'a', ..] => (7, 2),
            [_, b'b', ..] => (8, 2),
            [_] | [_, b'x', ..] => return Err(OPEN_QUOTE),
            _ => return Err(ESCAPE),
        };
        argument.push(byte);
        *rest = &special[len..];
    }
}
