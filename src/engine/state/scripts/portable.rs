//! Makes function libraries that were written for Valkey loadable by Redis.
//!
//! Redis has no global `server`, and exits if a library in an RDB file fails to load. Code that
//! leaves the cluster therefore gets a shim that defines `server` as a local variable. The shim
//! shares the second line with the original code, so line numbers are preserved. It is removed when
//! the library is loaded here again, so changing its text needs a new level.

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::{memchr, memchr2, memmem};

/// The constants that Valkey adds to `server`, as fields of a Lua table.
pub(crate) const VALKEY_CONSTANTS: &str =
    "SERVER_NAME='mayfly',VALKEY_VERSION='9.1.0',VALKEY_VERSION_NUM=0x090100";

/// `redis` is a different table while a library loads, so each function looks it up when called.
/// During loading, string methods are the only other functions available.
static SHIM: LazyLock<String> = LazyLock::new(|| {
    format!(
        "--[[Added by Mayfly, since Redis has no 'server':]] local server={{{VALKEY_CONSTANTS},\
         REPL_NONE=0,REPL_AOF=1,REPL_SLAVE=2,REPL_REPLICA=2,REPL_ALL=3}} \
         for name in ('LOG_DEBUG LOG_VERBOSE LOG_NOTICE LOG_WARNING REDIS_VERSION \
         REDIS_VERSION_NUM'):gmatch('%S+') do server[name]=redis[name] end \
         for name in ('register_function call pcall acl_check_cmd status_reply error_reply sha1hex \
         log setresp set_repl'):gmatch('%S+') do \
         server[name]=function(...) return redis[name](...) end end "
    )
});

const FORM_FEED: u8 = 0x0c;

/// A library's code in a form that Redis and Valkey both load.
pub(crate) fn for_redis(code: &[u8]) -> Cow<'_, [u8]> {
    let (head, body) = split(code);
    let needs_shim = !body.starts_with(SHIM.as_bytes()) && mentions_server(body);
    if !needs_shim && !head.contains(&FORM_FEED) {
        return Cow::Borrowed(code);
    }
    // Redis does not split the shebang line at form feeds.
    let head = head.iter().map(|byte| if *byte == FORM_FEED { b' ' } else { *byte });
    let shim = if needs_shim { SHIM.as_bytes() } else { b"" };
    Cow::Owned([&head.collect::<Vec<_>>(), shim, body].concat())
}

/// The code without its shim, or `None` if it has none.
pub(crate) fn original(code: &[u8]) -> Option<Vec<u8>> {
    let (head, body) = split(code);
    body.strip_prefix(SHIM.as_bytes()).map(|body| [head, body].concat())
}

/// Splits the code after its shebang line.
fn split(code: &[u8]) -> (&[u8], &[u8]) {
    code.split_at(memchr(b'\n', code).map_or(code.len(), |end| end + 1))
}

/// Whether valid Lua source has the name `server` outside of comments and strings.
fn mentions_server(mut source: &[u8]) -> bool {
    let is_in_name = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'_';
    loop {
        source = match source {
            [] => return false,
            [b'-', b'-', comment @ ..] => after_long_bracket(comment).unwrap_or_else(|| {
                &comment[memchr2(b'\n', b'\r', comment).unwrap_or(comment.len())..]
            }),
            [b'[', rest @ ..] => after_long_bracket(source).unwrap_or(rest),
            [quote @ (b'"' | b'\''), text @ ..] => after_quote(*quote, text),
            _ => match source.split_at(source.iter().take_while(is_in_name).count().max(1)) {
                (b"server", _) => return true,
                (_, rest) => rest,
            },
        };
    }
}

/// The source after a leading `[[...]]` or `[=[...]=]`, or `None` if it starts with neither.
fn after_long_bracket(source: &[u8]) -> Option<&[u8]> {
    let rest = source.strip_prefix(b"[")?;
    let (signs, rest) = rest.split_at(rest.iter().take_while(|byte| **byte == b'=').count());
    let (text, end) = (rest.strip_prefix(b"[")?, [b"]", signs, b"]"].concat());
    Some(memmem::find(text, &end).map_or(&[], |at| &text[at + end.len()..]))
}

/// The source after the quote that closes a string.
fn after_quote(quote: u8, mut text: &[u8]) -> &[u8] {
    loop {
        text = match text {
            [byte, rest @ ..] if *byte == quote => return rest,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
            [] => return text,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_that_names_server_gets_the_shim_and_gets_it_once() {
        for (body, has_shim) in [
            ("server.log()", true),
            ("x = 'a'..server.SERVER_NAME", true),
            ("-- it's\nserver.log()", true),
            ("-- a\rserver.log()", true),
            ("--[ a\nserver.log()", true),
            ("--[=[ ]] ' ]=]server.log()", true),
            ("x = t[ [[']] ] server.log()", true),
            (r#"x = '\\' .. "\"'--" server.log()"#, true),
            ("redis.log() -- server", false),
            ("--[[\nserver]] x = [==[]] server]==]", false),
            (r"x = 'a \' server'", false),
            ("local servers, my_server, server2", false),
        ] {
            let code = format!("#!lua name=server\n{body}").into_bytes();
            let exported = for_redis(&code);
            assert_eq!(original(&exported).as_ref(), has_shim.then_some(&code), "{body}");
            assert_eq!(exported == code, !has_shim, "{body}");
            assert_eq!(for_redis(&exported), exported, "{body}");
        }
        assert_eq!(&*for_redis(b"#!lua\x0cname=l\n\x0c"), b"#!lua name=l\n\x0c");
    }
}
