//! The path from scripts to commands. Turns the values from [`Bridge`] into command arguments, and
//! replies back into values.

use mlua::{Function, Lua, Table};
use smallvec::SmallVec;

use super::call::{Caller, value_bytes};
use super::convert::{format_argument, truncate};
use super::fresh::FreshExchange;
use super::host::{Host, Stop};
use crate::base::resp::{self, Header};
use crate::engine::base::number::parse_integer;
use crate::engine::base::reply::{Protocol, Reply};
use crate::sys::lua::{Bridge, End, Service, Token};

/// The functions of the `redis` table that use the bridge, indexed by their bridge number.
const FUNCTIONS: [&str; 3] = ["call", "pcall", "acl_check_cmd"];
pub(crate) const CALL: u8 = 0;
const ASK: u8 = 2;

/// Runs before the prelude in the kept state. A script that dumps a function, or uses a host
/// function as a coroutine body, is retried in a fresh state, as on all nodes of level 8.
const BEFORE_PRELUDE: &str = "
local give_up = ...
local create, pcall = coroutine.create, pcall
string.dump = give_up
function coroutine.create(body)
    local done, thread = pcall(create, body)
    return done and thread or give_up()
end";

/// A Lua state's entry points for scripts and functions.
pub(crate) struct Direct {
    bridge: Bridge,
    /// Lua functions that run a script and a library function, respectively.
    enter: Function,
    enter_library: Function,
    /// Returns the library callback that was called last.
    last_called: Function,
    failure: Function,
}

/// Prepares the kept state. Called before the prelude.
pub(crate) fn prepare(lua: &Lua, host: &Host) -> mlua::Result<()> {
    let host = host.clone();
    let give_up =
        lua.create_function(move |_, (): ()| -> mlua::Result<()> { Err(host.stop(Stop::Memory)) })?;
    lua.load(BEFORE_PRELUDE).call(give_up)
}

impl Direct {
    /// Collects the entry points exported by the prelude and the library environment.
    pub(crate) fn new(
        lua: &Lua,
        api: &Table,
        prelude: &Table,
        library: &Table,
    ) -> mlua::Result<Self> {
        let (bridge, functions) = Bridge::new::<{ FUNCTIONS.len() }>(lua)?;
        let redis: Table = prelude.get("redis")?;
        let server: Table = api.get("server")?;
        for (name, function) in FUNCTIONS.into_iter().zip(functions) {
            redis.raw_set(name, &function)?;
            server.raw_set(name, function)?;
        }
        Ok(Self {
            bridge,
            enter: prelude.get("start")?,
            enter_library: library.get("enter")?,
            last_called: library.get("last_called")?,
            failure: api.get("failure")?,
        })
    }

    /// Runs a script, or the named function of a library, and writes its reply. `frozen` is the
    /// entry point of a library that need not run first.
    pub(crate) fn run(
        &self,
        lua: &Lua,
        (host, caller): (&Host, &mut Caller<'_, '_>),
        (frozen, chunk, name): (Option<&Function>, &Function, Option<&[u8]>),
        [keys, arguments]: [&[&[u8]]; 2],
        allotment: usize,
    ) -> mlua::Result<End> {
        let mut exchange = Exchange::new(host, caller);
        let start = exchange.caller.context().reply.buffer.len();
        let name = name.as_slice();
        let (enter, lists): (_, &[&[&[u8]]]) = match name {
            [] => (&self.enter, &[keys, arguments]),
            _ => (frozen.unwrap_or(&self.enter_library), &[keys, arguments, name]),
        };
        let functions = (enter, chunk, &self.failure);
        let service: &mut dyn Service = match host.footprint() {
            None => &mut exchange,
            Some(footprint) => &mut FreshExchange { inner: &mut exchange, lua, footprint },
        };
        let end = self.bridge.run(lua, service, functions, lists, allotment)?;
        match end {
            End::Taken => host.charge(exchange.owed)?,
            _ => caller.context().reply.truncate(start),
        }
        Ok(end)
    }

    /// The library callback that was called last, if any.
    pub(crate) fn last_called(&self) -> mlua::Result<Option<Function>> {
        self.last_called.call(())
    }
}

/// One script's traffic over the bridge.
pub(crate) struct Exchange<'r, 'a, 'b> {
    pub(crate) caller: &'r mut Caller<'a, 'b>,
    pub(crate) host: &'r Host,
    /// Read offset into the last command's reply.
    at: usize,
    step: Step,
    /// Instructions to charge for the result once all of it has been accepted. A partial result is
    /// not charged, because how far it got depends on key order, which may differ between nodes.
    owed: u64,
}

/// What to emit next for a reply that becomes a tagged table in Lua.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Value,
    Tag,
    Tagged,
    /// The error of a command.
    Failure,
    FailureTag,
    FailureText,
    Ignores,
    Ignored,
    /// A verbatim string.
    Format,
    FormatText,
    String,
    StringText,
}

const NO_ARGUMENTS: &str = "ERR Please specify at least one argument for this redis lib call";
const BAD_ARGUMENT: &str = "ERR Lua redis lib command arguments must be strings or integers";
const NO_COMMAND: &str = "ERR Invalid command passed to redis.acl_check_cmd()";

/// Aborts a script. The host supplies the actual reason to the client.
const STOPPED: &str = "ERR stopped";

impl<'r, 'a, 'b> Exchange<'r, 'a, 'b> {
    pub(crate) fn new(host: &'r Host, caller: &'r mut Caller<'a, 'b>) -> Self {
        Self { caller, host, at: 0, step: Step::Value, owed: 0 }
    }

    fn refuse(&mut self, text: &str) {
        self.caller.answer_with(|reply| reply.error_text(text));
        (self.at, self.step) = (0, Step::Failure);
    }

    fn run(&mut self, function: u8, words: &[&[u8]]) {
        if function != ASK {
            if self.caller.run(self.host, words).is_err() {
                self.refuse(STOPPED);
            }
            return;
        }
        match self.caller.find_valid(words) {
            Some(id) => {
                let may = self.caller.is_permitted(id, words);
                self.caller.answer_with(|reply| {
                    reply.protocol = Protocol::Resp3;
                    reply.boolean(may);
                });
            }
            None => self.refuse(NO_COMMAND),
        }
    }

    /// Runs a command whose arguments include numbers.
    fn run_with_numbers(&mut self, function: u8, arguments: &[Token<'_>]) {
        // Strings are not copied: the same long one may be passed thousands of times.
        let (mut blob, mut ends) = (Vec::new(), SmallVec::<[usize; 8]>::new());
        for argument in arguments {
            match argument {
                Token::Text(_) => {}
                Token::Number(number) => format_argument(&mut blob, *number),
                _ => return self.refuse(BAD_ARGUMENT),
            }
            ends.push(blob.len());
        }
        let mut start = 0;
        let mut args = SmallVec::<[&[u8]; 8]>::new();
        for (argument, end) in arguments.iter().zip(ends) {
            args.push(argument.text().unwrap_or(&blob[start..end]));
            start = end;
        }
        self.run(function, &args);
    }
}

impl Service for Exchange<'_, '_, '_> {
    fn call(&mut self, function: u8, arguments: &[Token<'_>], is_deep: bool) -> bool {
        // The kept state may allow deeper recursion than a fresh one, and a retry would then never
        // reach the commands already run here.
        if is_deep && self.host.defers_to_fresh() {
            self.host.stop(Stop::Memory);
            self.refuse(STOPPED);
            return true;
        }
        let mut args = SmallVec::<[&[u8]; 8]>::new();
        arguments.iter().map_while(Token::text).for_each(|arg| args.push(arg));
        match arguments.len() {
            0 => self.refuse(NO_ARGUMENTS),
            count if count == args.len() => self.run(function, &args),
            _ => self.run_with_numbers(function, arguments),
        }
        let has_failed = self.caller.reply()[0] == b'-';
        (self.at, self.step) = (0, if has_failed { Step::Failure } else { Step::Value });
        has_failed && (function == CALL || function == ASK || self.host.stopped().is_some())
    }

    fn next(&mut self) -> Token<'_> {
        let reply = self.caller.reply();
        let rest = reply.get(self.at..).unwrap_or_default();
        let kind = rest.first().copied().unwrap_or_default();
        // Most replies are numbers.
        if let (Step::Value, [b':', digits @ .., b'\r', b'\n']) = (self.step, reply) {
            return Token::Number(parse_integer(digits).unwrap_or_default() as f64);
        }
        let tag = match kind {
            b'+' => "ok",
            b'-' => "err",
            b',' => "double",
            b'(' => "big_number",
            b'%' => "map",
            b'~' => "set",
            b'=' => "verbatim_string",
            _ => "",
        };
        let (next, token) = match self.step {
            Step::Value if tag.is_empty() => (Step::Value, None),
            Step::Value => (Step::Tag, Some(Token::Pairs(1))),
            Step::Tag => (Step::Tagged, Some(Token::Text(tag.as_bytes()))),
            Step::Tagged if kind == b'=' => (Step::Format, Some(Token::Pairs(2))),
            Step::Tagged => (Step::Value, None),
            Step::Failure => (Step::FailureTag, Some(Token::Pairs(2))),
            Step::FailureTag => (Step::FailureText, Some(Token::Text(b"err"))),
            Step::FailureText => (Step::Ignores, None),
            Step::Ignores => (Step::Ignored, Some(Token::Text(b"ignore_error_stats_update"))),
            Step::Ignored => (Step::Value, Some(Token::Boolean(true))),
            Step::Format => (Step::FormatText, Some(Token::Text(b"format"))),
            Step::FormatText => (Step::String, Some(Token::Text(format_of(rest)))),
            Step::String => (Step::StringText, Some(Token::Text(b"string"))),
            Step::StringText => (Step::Value, None),
        };
        self.step = next;
        token.unwrap_or_else(|| {
            let (token, len) = first_token(rest);
            self.at += len;
            token
        })
    }

    fn take(&mut self, token: Token<'_>) -> bool {
        let len = match token {
            Token::Text(text) | Token::Status(text) => text.len(),
            _ => 0,
        };
        self.owed += 4 + len as u64 / 16;
        if self.owed > self.host.left() {
            return false;
        }
        self.caller.result_bytes += value_bytes(len);
        let reply: &mut Reply = self.caller.context().reply;
        match (token, self.host.protocol()) {
            (Token::Text(text), _) => reply.bulk(text),
            (Token::Status(text), _) => reply.simple_bytes(text),
            (Token::Number(number), _) => reply.integer(truncate(number)),
            (Token::List(count), _) => reply.array(count),
            (Token::Boolean(value), Protocol::Resp3) => reply.boolean(value),
            (Token::Boolean(true), Protocol::Resp2) => reply.integer(1),
            (Token::Boolean(false), Protocol::Resp2) | (Token::Nil, _) => reply.null(),
            (Token::Pairs(_) | Token::Set(_) | Token::Other, _) => return false,
        }
        true
    }
}

/// The three-byte format of a verbatim string.
fn format_of(mut reply: &[u8]) -> &[u8] {
    let (_, text) = resp::next(&mut reply).expect("invariant: a whole reply");
    &text[..text.len().min(3)]
}

/// The first token of a reply (an untagged value or the start of a table) and its length.
fn first_token(reply: &[u8]) -> (Token<'_>, usize) {
    let mut rest = reply;
    let (header, text) = resp::next(&mut rest).expect("invariant: a whole reply");
    let token = match header {
        Header::Integer(line) => Token::Number(parse_integer(line).unwrap_or_default() as f64),
        Header::Nil => Token::Boolean(false),
        Header::Bulk(_) | Header::BulkError(_) => Token::Text(text),
        Header::Verbatim(len) => Token::Text(&text[len.min(4)..]),
        Header::Simple(line) | Header::Error(line) | Header::BigNumber(line) => Token::Text(line),
        Header::Null => Token::Nil,
        Header::Boolean(line) => Token::Boolean(line == b"t"),
        Header::Double(line) => {
            let number = std::str::from_utf8(line).ok().and_then(|text| text.parse::<f64>().ok());
            Token::Number(number.unwrap_or_default())
        }
        Header::Map(pairs) => Token::Pairs(pairs),
        Header::Set(count) => Token::Set(count),
        Header::Array(count) | Header::Push(count) | Header::Attribute(count) => Token::List(count),
    };
    (token, reply.len() - rest.len())
}
