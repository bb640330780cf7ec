//! A fast path between Lua scripts and the engine, which passes values on the Lua stack.

use std::cell::Cell;
use std::ffi::c_int;
use std::mem::{self, MaybeUninit};
use std::ptr::NonNull;
use std::slice;

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, Value};
use smallvec::SmallVec;

use super::{arena, contain, mayfly_check};

/// A Lua value passed to or from the engine. A table's token is followed by the tokens of its
/// contents.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Token<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    Text(&'a [u8]),
    /// The table `{ ok = text }` in a script's result.
    Status(&'a [u8]),
    /// An array with this many elements, indexed from 1.
    List(usize),
    /// A table with this many pairs. Each key, which is never nil or NaN, is followed by its value.
    Pairs(usize),
    /// A table with this many keys, each mapped to `true`.
    Set(usize),
    /// A table, function, thread or userdata coming from Lua.
    Other,
}

impl<'a> Token<'a> {
    pub(crate) fn text(&self) -> Option<&'a [u8]> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}

/// The call depth that counts as deep. Lua allows 200 nested calls through host functions.
const DEEP: c_int = 150;

/// The host side of a script: provides the functions that it calls and consumes its result.
pub(crate) trait Service {
    /// Runs the function with this number, after which [`Service::next`] yields the tokens of its
    /// result. Returns whether to raise the result as an error. `is_deep` is true if the running
    /// coroutine's call stack is deeper than [`DEEP`].
    fn call(&mut self, function: u8, arguments: &[Token<'_>], is_deep: bool) -> bool;

    fn next(&mut self) -> Token<'_>;

    /// Consumes the next token of a script's result. Returns whether to continue.
    fn take(&mut self, token: Token<'_>) -> bool;

    /// Called before the state's [arena](super::arena) takes this many more bytes. Lua may be
    /// copying the last token, so this must not change its text. It must not unwind either.
    fn make_room(&mut self, _bytes: usize) {}
}

/// How a script finished.
#[derive(Debug)]
pub(crate) enum End {
    /// The service consumed the whole result.
    Taken,
    /// The result as a Lua value, because the service rejected it, it is neither a scalar nor an
    /// array, or it is nested too deeply.
    Returned(Value),
    /// The error handler's return value, or Lua's own message if the handler could not run.
    Raised(Value),
}

/// Connects a Lua state to a [`Service`] that is borrowed for the duration of one script.
///
/// Whenever values cross the boundary, [`mlua`] creates a function and a reference-counted handle
/// per value, which takes several times as long as a small script. The bridge reads values directly
/// from the Lua stack instead.
#[derive(Debug)]
pub(crate) struct Bridge(Function);

/// The running script's service. It is stored in a userdata that the bridge's functions have as an
/// upvalue.
type Link = Cell<Option<NonNull<dyn Service>>>;

/// Results nested deeper than this are returned as Lua values.
const TAKEN_DEPTH_MAX: u32 = 8;

impl Bridge {
    /// Installs the bridge in a Lua state and returns it along with its functions `0..COUNT`.
    pub(crate) fn new<const COUNT: usize>(lua: &Lua) -> mlua::Result<(Self, [Function; COUNT])> {
        // SAFETY: the closure leaves exactly one value, a function, on the stack. It can raise only
        // memory errors, and owns nothing when it does. The userdata is initialized before it is
        // read, has no destructor, and lives as long as the functions do.
        let first: Function = unsafe {
            lua.exec_raw((), |state| {
                let link: *mut Link = ffi::lua_newuserdata(state, size_of::<Link>()).cast();
                link.write(Cell::new(None));
                ffi::lua_pushinteger(state, 0);
                ffi::lua_pushcclosure(state, enter, 2);
            })
        }?;
        let mut functions = Vec::with_capacity(COUNT);
        for number in 0..COUNT {
            // SAFETY: as above. The argument is the first function, whose first upvalue is the
            // userdata.
            functions.push(unsafe {
                lua.exec_raw(&first, |state| {
                    ffi::lua_getupvalue(state, 1, 1);
                    ffi::lua_pushinteger(state, number as ffi::lua_Integer);
                    ffi::lua_pushcclosure(state, enter, 2);
                    ffi::lua_replace(state, 1);
                })
            }?);
        }
        Ok((Self(first), functions.try_into().expect("invariant: that many were made")))
    }

    /// Calls `start` with `script` and the lists, routing the bridge's functions to `service`. Lua
    /// may allocate up to `allotment` bytes during the call, and errors go to `handler`.
    pub(crate) fn run(
        &self,
        lua: &Lua,
        service: &mut dyn Service,
        (start, script, handler): (&Function, &Function, &Function),
        lists: &[&[&[u8]]],
        allotment: usize,
    ) -> mlua::Result<End> {
        lua.exec_raw_lua(|raw| {
            let state = raw.state();
            // SAFETY: the state is locked and alive. Stack space is checked here, and in `take` for
            // each table. With no memory limit in effect, nothing raises an error outside the
            // protected call. The service outlives that call, and the link is cleared right after
            // it. `enter` empties the link while it borrows the service. The stack is left as it
            // was found.
            unsafe {
                if ffi::lua_checkstack(state, 16 + lists.len() as c_int) == 0 {
                    return Err(mlua::Error::StackError);
                }
                let top = ffi::lua_gettop(state);
                let end = (|| {
                    raw.push(&self.0)?;
                    ffi::lua_getupvalue(state, -1, 1);
                    let link = &*ffi::lua_touserdata(state, -1).cast::<Link>();
                    ffi::lua_settop(state, top);
                    raw.push(handler)?;
                    raw.push(start)?;
                    raw.push(script)?;
                    let service: *mut (dyn Service + '_) = service;
                    let lent: *mut (dyn Service + 'static) = mem::transmute(service);
                    let announce =
                        &mut |bytes| link.get().map_or((), |mut it| it.as_mut().make_room(bytes));
                    link.set(NonNull::new(lent));
                    let status = arena::announcing_in(state, announce, || {
                        lists.iter().for_each(|list| push_list(state, list));
                        lua.set_memory_limit(lua.used_memory() + allotment)?;
                        let count = 1 + lists.len() as c_int;
                        mlua::Result::Ok(ffi::lua_pcall(state, count, 1, top + 1))
                    });
                    link.set(None);
                    lua.set_memory_limit(0)?;
                    Ok(match status? {
                        ffi::LUA_OK if take(state, &mut *service, 0) => End::Taken,
                        ffi::LUA_OK => End::Returned(raw.pop_value()),
                        _ => End::Raised(raw.pop_value()),
                    })
                })();
                ffi::lua_settop(state, top);
                end
            }
        })
    }
}

/// The C function behind each of the bridge's Lua functions.
///
/// # Safety
///
/// Must be called only by Lua, with a [`Link`] and a number as upvalues.
unsafe extern "C-unwind" fn enter(state: *mut lua_State) -> c_int {
    // SAFETY: the upvalues are as documented. The arguments stay on the stack, and thus alive,
    // until the service returns, and the garbage collector never moves objects. The service is
    // taken out of the link while it runs, so it is never borrowed twice. Lua raises errors only
    // while this function and `push` own nothing that needs dropping.
    unsafe {
        let link = &*ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast::<Link>();
        let Some(service) = link.take() else {
            ffi::lua_pushlstring(state, c"no script runs".as_ptr(), 14);
            ffi::lua_error(state);
        };
        let raises = {
            let number = ffi::lua_tonumber(state, ffi::lua_upvalueindex(2)) as u8;
            let count = ffi::lua_gettop(state);
            let mut arguments = SmallVec::<[Token<'_>; 8]>::new();
            (0..count).for_each(|at| arguments.push(token_at(state, at + 1)));
            let mut called = MaybeUninit::uninit();
            let is_deep = ffi::lua_getstack(state, DEEP, called.as_mut_ptr()) != 0;
            contain(|| (*service.as_ptr()).call(number, &arguments, is_deep))
        };
        link.set(Some(service));
        // Thousands of arguments may have left no room for the result.
        ffi::lua_settop(state, 0);
        let Some(raises) = raises else {
            ffi::lua_pushnil(state);
            ffi::lua_error(state);
        };
        push(state, service);
        if raises {
            ffi::lua_error(state);
        }
        1
    }
}

/// # Safety
///
/// There must be a value at `at`, and it must stay on the stack while the token is in use.
unsafe fn token_at<'a>(state: *mut lua_State, at: c_int) -> Token<'a> {
    // SAFETY: each read matches the value's type, and a string has `len` bytes.
    unsafe {
        match ffi::lua_type(state, at) {
            ffi::LUA_TSTRING => {
                let mut len = 0;
                let text = ffi::lua_tolstring(state, at, &mut len);
                Token::Text(slice::from_raw_parts(text.cast(), len))
            }
            ffi::LUA_TNUMBER => Token::Number(ffi::lua_tonumber(state, at)),
            ffi::LUA_TBOOLEAN => Token::Boolean(ffi::lua_toboolean(state, at) != 0),
            ffi::LUA_TNIL => Token::Nil,
            _ => Token::Other,
        }
    }
}

/// # Safety
///
/// There must be room for two values on the stack.
unsafe fn push_list(state: *mut lua_State, list: &[&[u8]]) {
    // SAFETY: the table is below the value that is moved into it.
    unsafe {
        ffi::lua_createtable(state, list.len() as c_int, 0);
        for (at, text) in (1..).zip(list) {
            ffi::lua_pushlstring(state, text.as_ptr().cast(), text.len());
            ffi::lua_rawseti_(state, -2, at);
        }
    }
}

/// Builds a Lua value from the service's next tokens and pushes it.
///
/// # Safety
///
/// Lua may raise an error here, so no caller may own anything that has to be dropped. Nor may
/// it borrow the service, which each allocation can [call](Service::make_room).
unsafe fn push(state: *mut lua_State, service: NonNull<dyn Service>) {
    // SAFETY: stack space is reserved before use, and the table is below the values that are moved
    // into it.
    unsafe {
        let token = contain(|| (*service.as_ptr()).next()).unwrap_or(Token::Nil);
        // A reply may have millions of keys that collide.
        mayfly_check(state);
        if matches!(token, Token::List(_) | Token::Pairs(_) | Token::Set(_)) {
            ffi::luaL_checkstack(state, 4, c"reply".as_ptr());
        }
        match token {
            Token::Nil | Token::Status(_) | Token::Other => ffi::lua_pushnil(state),
            Token::Boolean(value) => ffi::lua_pushboolean(state, value.into()),
            Token::Number(number) => ffi::lua_pushnumber(state, number),
            Token::Text(text) => {
                ffi::lua_pushlstring(state, text.as_ptr().cast(), text.len());
            }
            Token::List(count) => {
                ffi::lua_createtable(state, count as c_int, 0);
                for at in 1..=count {
                    push(state, service);
                    ffi::lua_rawseti_(state, -2, at as c_int);
                }
            }
            Token::Pairs(count) => {
                ffi::lua_createtable(state, 0, count as c_int);
                for _ in 0..count {
                    push(state, service);
                    push(state, service);
                    ffi::lua_rawset(state, -3);
                }
            }
            Token::Set(count) => {
                ffi::lua_createtable(state, 0, count as c_int);
                for _ in 0..count {
                    push(state, service);
                    ffi::lua_pushboolean(state, 1);
                    ffi::lua_rawset(state, -3);
                }
            }
        }
    }
}

/// The text of the table on top of the stack, if `ok` is its only key.
///
/// # Safety
///
/// There must be room for two values, and the table must not change while the text is in use.
unsafe fn status_of<'a>(state: *mut lua_State) -> Option<&'a [u8]> {
    // SAFETY: `lua_next` replaces a key with the next key and its value, or with nothing. The table
    // keeps both alive.
    unsafe {
        let table = ffi::lua_gettop(state);
        ffi::lua_pushnil(state);
        if ffi::lua_next(state, table) == 0 {
            return None;
        }
        let (key, value) = (token_at(state, -2), token_at(state, -1));
        ffi::lua_settop(state, -2);
        let is_status = key == Token::Text(b"ok") && ffi::lua_next(state, table) == 0;
        ffi::lua_settop(state, table);
        value.text().filter(|_| is_status)
    }
}

/// Passes the value on top of the stack to the service, without popping it. Returns false if the
/// service did not consume all of it.
///
/// # Safety
///
/// The stack must not be empty, and no memory limit may be in effect.
unsafe fn take(state: *mut lua_State, service: &mut dyn Service, depth: u32) -> bool {
    // SAFETY: stack space is reserved before use. `lua_next` traverses an unmodified table starting
    // from nil, and pushes either a key and a value or nothing.
    unsafe {
        if ffi::lua_type(state, -1) != ffi::LUA_TTABLE {
            return service.take(token_at(state, -1));
        }
        let count = ffi::lua_objlen(state, -1);
        if depth == TAKEN_DEPTH_MAX || ffi::lua_checkstack(state, 3) == 0 {
            return false;
        }
        if count == 0
            && let Some(text) = status_of(state)
        {
            return service.take(Token::Status(text));
        }
        if !service.take(Token::List(count)) {
            return false;
        }
        ffi::lua_pushnil(state);
        let mut taken = 0;
        while ffi::lua_next(state, -2) != 0 {
            taken += 1;
            // An array with no holes or named keys yields its values in order.
            let is_next = ffi::lua_type(state, -2) == ffi::LUA_TNUMBER
                && ffi::lua_tonumber(state, -2) == taken as f64;
            if !is_next || !take(state, service, depth + 1) {
                ffi::lua_settop(state, -3);
                return false;
            }
            ffi::lua_settop(state, -2);
        }
        taken == count
    }
}
