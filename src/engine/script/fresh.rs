//! Shares the free memory between a fresh Lua state and its script's commands.
//!
//! The state's objects and holes (`sys::lua::arena`) have an allowance of their own. Beyond that,
//! they borrow what the request has not spent otherwise, and its commands must fit into the rest.
//!
//! Nodes differ in how many commands they ran in the kept state, and so in what they have spent
//! while they replay those. No outcome depends on that: a script begins to borrow only far beyond
//! the kept state's allotment, when no node has replies left to replay.

use mlua::Lua;

use super::collector;
use super::direct::Exchange;
use crate::sys::lua::arena::Footprint;
use crate::sys::lua::{Service, Token};

/// Updates the limits before and after each command.
pub(crate) struct FreshExchange<'e, 'r, 'a, 'b> {
    pub(crate) inner: &'e mut Exchange<'r, 'a, 'b>,
    pub(crate) lua: &'e Lua,
    pub(crate) footprint: &'e Footprint,
}

impl Service for FreshExchange<'_, '_, '_, '_> {
    fn call(&mut self, function: u8, arguments: &[Token<'_>], is_deep: bool) -> bool {
        let footprint = self.footprint;
        let accounted_bytes = self.inner.caller.account.is_some().then(|| self.lua.used_memory());
        if let Some(lua_bytes) = accounted_bytes {
            self.inner.caller.limit_command(arguments.len(), lua_bytes);
            self.inner.caller.lend_to(footprint, 0);
        }
        // An account covers a quarter more than the objects.
        let is_covered = accounted_bytes.is_some_and(|of| footprint.bytes() <= of / 4 * 5);
        let raises = match footprint.left().filter(|_| !is_covered) {
            None => self.inner.call(function, arguments, is_deep),
            Some(left) => {
                let usual = self.inner.caller.narrow_command(left);
                let raises = self.inner.call(function, arguments, is_deep);
                self.inner.caller.restore_command_limits(usual);
                raises
            }
        };
        if let Some(lua_bytes) = accounted_bytes {
            collector::set_limit(self.lua, self.inner.caller.lua_bytes_max(lua_bytes));
        }
        let reply_bytes = self.inner.caller.reply().len();
        self.inner.caller.lend_to(footprint, reply_bytes);
        raises
    }

    fn next(&mut self) -> Token<'_> {
        self.inner.next()
    }

    fn take(&mut self, token: Token<'_>) -> bool {
        self.inner.take(token)
    }

    fn make_room(&mut self, bytes: usize) {
        self.inner.caller.make_room(self.inner.host, bytes);
    }
}
