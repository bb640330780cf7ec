//! Splits an inline command into arguments as Redis does: on spaces, honoring single and double
//! quotes and, inside double quotes, the escapes `\n \r \t \b \a \xHH`.

use super::parse::{Arguments, ProtocolError};

pub(super) fn split(line: &[u8], arguments: &mut Arguments) -> Result<(), ProtocolError> {
    if line.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
        return split_quoted(line, arguments);
    }
    let mut at = 0;
    while at < line.len() {
        if is_space(line[at]) {
            at += 1;
            continue;
        }
        let start = at;
        while at < line.len() && !is_space(line[at]) {
            at += 1;
        }
        arguments.push(start..at);
    }
    Ok(())
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c | 0)
}

fn split_quoted(line: &[u8], arguments: &mut Arguments) -> Result<(), ProtocolError> {
    let mut rest = line;
    let mut argument = Vec::new();
    loop {
        while let [first, after @ ..] = rest
            && is_space(*first)
        {
            rest = after;
        }
        if rest.is_empty() {
            return Ok(());
        }
        argument.clear();
        rest = take_argument(rest, &mut argument)?;
        arguments.push_unquoted(&argument);
    }
}

/// Parses one argument from the start of `rest`, whose first byte is not a space.
fn take_argument<'a>(
    mut rest: &'a [u8],
    argument: &mut Vec<u8>,
) -> Result<&'a [u8], ProtocolError> {
    loop {
        match rest {
            [] => return Ok(rest),
            [space, ..] if is_space(*space) => return Ok(rest),
            [quote @ (b'"' | b'\''), after @ ..] => {
                let after = take_quoted(*quote, after, argument)?;
                // A closing quote must end the argument.
                return match after {
                    [] => Ok(after),
                    [space, ..] if is_space(*space) => Ok(after),
                    _ => Err(ProtocolError::UnbalancedQuotes),
                };
            }
            [byte, after @ ..] => {
                argument.push(*byte);
                rest = after;
            }
        }
    }
}

/// Parses up to the closing quote and returns the input after it.
fn take_quoted<'a>(
    quote: u8,
    mut rest: &'a [u8],
    argument: &mut Vec<u8>,
) -> Result<&'a [u8], ProtocolError> {
    loop {
        rest = match rest {
            [] => return Err(ProtocolError::UnbalancedQuotes),
            [closing, after @ ..] if *closing == quote => return Ok(after),
            [b'\\', b'\'', after @ ..] if quote == b'\'' => {
                argument.push(b'\'');
                after
            }
            [b'\\', b'x', high, low, after @ ..]
                if quote == b'"' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                argument.push(hex(*high) << 4 | hex(*low));
                after
            }
            [b'\\', escaped, after @ ..] if quote == b'"' => {
                argument.push(match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 8,
                    b'a' => 7,
                    other => *other,
                });
                after
            }
            [byte, after @ ..] => {
                argument.push(*byte);
                after
            }
        };
    }
}

fn hex(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        b'a'..=b'f' => digit - b'a' + 10,
        _ => digit - b'A' + 10,
    }
}
