//! Lua functions written in Rust that read and create Lua's values directly.
//!
//! [`mlua`] takes a reference for each value, and allocates two closures for each operation that
//! can fail. Here a value is a plain pointer that lasts as long as the call, because nothing in
//! `src/build/frame.c` runs Lua code or the garbage collector. Errors are Rust values, and are
//! raised in Lua only after the function has returned.

use std::cell::Cell;
use std::ffi::{CStr, c_int, c_void};
use std::marker::PhantomData;
use std::mem::{self, MaybeUninit};
use std::ptr::{self, NonNull};
use std::sync::Arc;
use std::{iter, slice};

use mlua::ffi::{self, lua_State};
use mlua::{Function, LightUserData, Lua};

use super::{Context, contain, mayfly_context};

type Object = NonNull<c_void>;

/// Lua's `TValue`.
#[derive(Clone, Copy)]
#[repr(C)]
struct Tagged {
    payload: Payload,
    tag: c_int,
}

#[derive(Clone, Copy)]
#[repr(C)]
union Payload {
    object: Object,
    pointer: *mut c_void,
    number: f64,
    boolean: c_int,
}

#[repr(C)]
struct Span {
    start: *const c_void,
    len: usize,
}

// SAFETY: the signatures are those in `frame.c`.
unsafe extern "C" {
    fn mayfly_frame(state: *mut lua_State) -> Span;
    fn mayfly_argument(state: *mut lua_State, index: usize) -> *const Tagged;
    fn mayfly_registry(state: *mut lua_State) -> Object;
    fn mayfly_out_of_memory(state: *mut lua_State) -> !;
    fn mayfly_push(state: *mut lua_State, value: &Tagged) -> c_int;
    fn mayfly_string_bytes(string: Object) -> Span;
    fn mayfly_string_to_number(string: Object, number: &mut f64) -> c_int;
    fn mayfly_create_string(state: *mut lua_State, start: *const u8, len: usize) -> Option<Object>;
    safe fn mayfly_canonical_nan(nan: f64) -> f64;
    fn mayfly_table_get(table: Object, key: &Tagged) -> *const Tagged;
    fn mayfly_table_len(table: Object) -> usize;
    fn mayfly_table_metatable(table: Object) -> Option<Object>;
    fn mayfly_table_next(table: Object, slot: c_int, pair: *mut [Tagged; 2]) -> c_int;
    fn mayfly_table_fill(
        state: *mut lua_State,
        table: Option<Object>,
        metatable: Option<Object>,
        pairs: *const [Tagged; 2],
        count: c_int,
    ) -> Option<Object>;
}

/// A Lua value that lasts for the call `'a`.
#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    Nil,
    /// The light userdata with a null pointer.
    Null,
    Boolean(bool),
    Number(f64),
    String(Text<'a>),
    Table(Table<'a>),
    // Only the type of these is known. Passed back to Lua, they become nil.
    Function,
    Thread,
    Userdata,
}

impl Value<'_> {
    pub(crate) fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Function => "function",
            Self::Thread => "thread",
            Self::Null | Self::Userdata => "userdata",
        }
    }
}

impl Tagged {
    #[inline(always)]
    fn new(value: Value<'_>) -> Self {
        let (tag, payload) = match value {
            Value::Null => (ffi::LUA_TLIGHTUSERDATA, Payload { pointer: ptr::null_mut() }),
            Value::Boolean(is_true) => (ffi::LUA_TBOOLEAN, Payload { boolean: is_true.into() }),
            Value::Number(number) => (ffi::LUA_TNUMBER, Payload { number }),
            Value::String(Text(object, _)) => (ffi::LUA_TSTRING, Payload { object }),
            Value::Table(Table(object, _)) => (ffi::LUA_TTABLE, Payload { object }),
            _ => (ffi::LUA_TNIL, Payload { number: 0.0 }),
        };
        Self { payload, tag }
    }

    /// # Safety
    ///
    /// This must be a live value of the Lua state that runs the call `'a`.
    #[inline(always)]
    unsafe fn read<'a>(&self) -> Value<'a> {
        // SAFETY: the tag says which field is set.
        unsafe {
            match self.tag {
                ffi::LUA_TNUMBER => Value::Number(match self.payload.number {
                    nan if nan.is_nan() => mayfly_canonical_nan(nan),
                    number => number,
                }),
                ffi::LUA_TSTRING => Value::String(Text(self.payload.object, PhantomData)),
                ffi::LUA_TTABLE => Value::Table(Table(self.payload.object, PhantomData)),
                ffi::LUA_TNIL => Value::Nil,
                ffi::LUA_TBOOLEAN => Value::Boolean(self.payload.boolean != 0),
                ffi::LUA_TLIGHTUSERDATA if self.payload.pointer.is_null() => Value::Null,
                ffi::LUA_TFUNCTION => Value::Function,
                ffi::LUA_TTHREAD => Value::Thread,
                _ => Value::Userdata,
            }
        }
    }
}

/// A Lua string.
#[derive(Clone, Copy)]
pub(crate) struct Text<'a>(Object, PhantomData<&'a ()>);

impl Text<'_> {
    /// Converts the string as Lua's arithmetic does.
    pub(crate) fn to_number(self) -> Option<f64> {
        let mut number = 0.0;
        // SAFETY: the string is alive.
        (unsafe { mayfly_string_to_number(self.0, &mut number) } != 0).then_some(number)
    }
}

impl AsRef<[u8]> for Text<'_> {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the string is alive, and Lua neither changes nor moves strings.
        unsafe {
            let bytes = mayfly_string_bytes(self.0);
            slice::from_raw_parts(bytes.start.cast(), bytes.len)
        }
    }
}

/// A Lua table, which is read without its metamethods.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Table<'a>(Object, PhantomData<&'a ()>);

impl<'a> Table<'a> {
    #[inline(always)]
    pub(crate) fn get(self, key: Value<'a>) -> Value<'a> {
        // SAFETY: the table and the key are alive. A missing key yields a pointer to a nil.
        unsafe { (*mayfly_table_get(self.0, &Tagged::new(key))).read() }
    }

    /// Lua's `#`.
    pub(crate) fn length(self) -> usize {
        // SAFETY: the table is alive.
        unsafe { mayfly_table_len(self.0) }
    }

    #[inline]
    pub(crate) fn metatable(self) -> Option<Self> {
        // SAFETY: the table is alive.
        unsafe { mayfly_table_metatable(self.0) }.map(|table| Self(table, PhantomData))
    }

    /// The keys and values in the order of their slots.
    #[inline]
    pub(crate) fn pairs(self) -> impl Iterator<Item = (Value<'a>, Value<'a>)> {
        let mut slot = 0;
        iter::from_fn(
            #[inline(always)]
            move || {
                let mut pair = MaybeUninit::uninit();
                // SAFETY: the table is alive, and the pair is set unless the result is 0.
                unsafe {
                    slot = mayfly_table_next(self.0, slot, pair.as_mut_ptr());
                    let [key, value] = (slot != 0).then(|| pair.assume_init_ref())?;
                    Some((key.read(), value.read()))
                }
            },
        )
    }
}

/// The most pairs that wait outside Lua's memory limit, over all unfinished tables.
const PENDING_MAX: usize = 256;

/// Builds nested tables. It delays their pairs, so that most tables are created at their final size
/// and never rehashed.
pub(crate) struct Builder<'a> {
    frame: &'a Frame<'a>,
    pending: Vec<[Tagged; 2]>,
}

/// An unfinished table. Only the innermost one can be added to or finished.
pub(crate) struct Draft<'a> {
    table: Option<Object>,
    metatable: Option<Table<'a>>,
    /// Where its pairs start in [`Builder::pending`].
    start: usize,
}

impl<'a> Builder<'a> {
    #[inline]
    pub(crate) fn new(frame: &'a Frame<'a>) -> Self {
        Self { frame, pending: Vec::new() }
    }

    #[inline]
    pub(crate) fn begin(&mut self, metatable: Option<Table<'a>>) -> Draft<'a> {
        self.pending.reserve(32);
        Draft { table: None, metatable, start: self.pending.len() }
    }

    /// A key that is nil or NaN makes this or a later step fail.
    #[inline(always)]
    pub(crate) fn set(
        &mut self,
        draft: &mut Draft<'a>,
        key: Value<'a>,
        value: Value<'a>,
    ) -> Result<(), Exceeded> {
        self.pending.push([Tagged::new(key), Tagged::new(value)]);
        if self.pending.len() >= PENDING_MAX {
            draft.table = Some(self.flush(draft)?);
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn finish(&mut self, draft: Draft<'a>) -> Result<Table<'a>, Exceeded> {
        Ok(Table(self.flush(&draft)?, PhantomData))
    }

    #[inline]
    fn flush(&mut self, draft: &Draft<'a>) -> Result<Object, Exceeded> {
        let (pairs, metatable) = (&self.pending[draft.start..], draft.metatable.map(|it| it.0));
        let (state, count) = (self.frame.state, pairs.len() as c_int);
        // SAFETY: all values belong to this call, which has also created the draft's table.
        let table =
            unsafe { mayfly_table_fill(state, draft.table, metatable, pairs.as_ptr(), count) };
        self.pending.truncate(draft.start);
        table.ok_or(Exceeded)
    }
}

/// The script has run out of memory or of its work budget.
pub(crate) struct Exceeded;

/// How a function fails.
pub(crate) enum Raise<'a> {
    Message(Text<'a>),
    /// Lua's memory error, which calls no error handler.
    Exceeded,
}

/// The stack frame of a running call: its arguments, followed by its results.
pub(crate) struct Frame<'a> {
    state: *mut lua_State,
    context: &'a Context,
    count: usize,
    results: Cell<c_int>,
}

impl<'a> Frame<'a> {
    /// The number of arguments.
    #[inline]
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Argument `number`, counted from 1, or nil if it is missing.
    #[inline(always)]
    pub(crate) fn argument(&self, number: usize) -> Value<'a> {
        if !(1..=self.count).contains(&number) {
            return Value::Nil;
        }
        // SAFETY: the arguments stay on the stack.
        unsafe { (*mayfly_argument(self.state, number - 1)).read() }
    }

    /// Appends a result.
    #[inline(always)]
    pub(crate) fn push(&self, value: Value<'a>) -> Result<(), Exceeded> {
        // SAFETY: the value is alive, and the stack grows if necessary.
        if unsafe { mayfly_push(self.state, &Tagged::new(value)) } == 0 {
            return Err(Exceeded);
        }
        self.results.set(self.results.get() + 1);
        Ok(())
    }

    /// Inserts a result before all others.
    pub(crate) fn push_first(&self, value: Value<'a>) -> Result<(), Exceeded> {
        self.push(value)?;
        // SAFETY: there is at least one result, so the index is valid.
        unsafe { ffi::lua_insert(self.state, self.count as c_int + 1) };
        Ok(())
    }

    #[inline]
    pub(crate) fn create_string(&self, bytes: &[u8]) -> Result<Text<'a>, Exceeded> {
        // SAFETY: the bytes are copied.
        let text = unsafe { mayfly_create_string(self.state, bytes.as_ptr(), bytes.len()) };
        text.map(|text| Text(text, PhantomData)).ok_or(Exceeded)
    }

    pub(crate) fn registry(&self) -> Table<'a> {
        // SAFETY: the state is alive.
        Table(unsafe { mayfly_registry(self.state) }, PhantomData)
    }

    /// Like [`super::spend`].
    #[inline]
    pub(crate) fn spend(&self, units: usize) -> Result<(), Exceeded> {
        let left = self.context.left.get() - units as i64;
        self.context.left.set(left);
        if left < 0 { Err(Exceeded) } else { Ok(()) }
    }

    /// The chunk name and line of the caller, if it is a Lua function.
    pub(crate) fn caller(&self) -> Option<(String, c_int)> {
        let caller = self.inspect(1, c"Sl").filter(|caller| caller.currentline > 0)?;
        // SAFETY: Lua has written a C string.
        let source = unsafe { CStr::from_ptr(caller.short_src.as_ptr()) };
        Some((source.to_string_lossy().into_owned(), caller.currentline))
    }

    /// The name under which the function was called.
    pub(crate) fn name(&self) -> Option<String> {
        let called = self.inspect(0, c"n").filter(|called| !called.name.is_null())?;
        // SAFETY: the name is a C string that lives as long as the caller.
        Some(unsafe { CStr::from_ptr(called.name) }.to_string_lossy().into_owned())
    }

    fn inspect(&self, level: c_int, options: &CStr) -> Option<ffi::lua_Debug> {
        // SAFETY: the record is plain data, and the callers' options neither push nor allocate.
        unsafe {
            let mut record = mem::zeroed();
            let is_found = ffi::lua_getstack(self.state, level, &mut record) != 0
                && ffi::lua_getinfo(self.state, options.as_ptr(), &mut record) != 0;
            is_found.then_some(record)
        }
    }
}

/// Creates a Lua function. Its body must use the Lua state only through the frame: a collection
/// started through [`mlua`] would not see the values that the body has created.
pub(crate) fn function<F>(lua: &Lua, body: F) -> mlua::Result<Function>
where
    F: for<'a> Fn(&'a Frame<'a>) -> Result<(), Raise<'a>> + Send + Sync + 'static,
{
    let body = Arc::new(body);
    let address = LightUserData(Arc::as_ptr(&body).cast_mut().cast());
    let owner = lua.create_any_userdata::<Arc<dyn Send + Sync>>(body)?;
    // SAFETY: the two arguments become upvalues. The second keeps the target of the first alive.
    unsafe { lua.exec_raw((address, owner), |state| ffi::lua_pushcclosure(state, enter::<F>, 2)) }
}

/// # Safety
///
/// Must be called only by Lua, with the address of an `F` as the first upvalue.
unsafe extern "C-unwind" fn enter<F>(state: *mut lua_State) -> c_int
where
    F: for<'a> Fn(&'a Frame<'a>) -> Result<(), Raise<'a>>,
{
    // SAFETY: the upvalue is as documented, and the context belongs to this thread. When an error
    // is raised, the body has returned and nothing here needs dropping.
    unsafe {
        let Span { start: body, len: count } = mayfly_frame(state);
        let frame = Frame { state, context: &*mayfly_context(), count, results: Cell::new(0) };
        match contain(|| (*body.cast::<F>())(&frame)) {
            Some(Ok(())) => frame.results.get(),
            Some(Err(Raise::Message(text))) if frame.push(Value::String(text)).is_ok() => {
                ffi::lua_error(state)
            }
            _ => mayfly_out_of_memory(state),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{self, AssertUnwindSafe};

    use super::super::Meter;
    use super::*;

    /// Returns 300 strings, and a table of them.
    fn allocate<'a>(frame: &'a Frame<'a>) -> Result<(), Exceeded> {
        let mut builder = Builder::new(frame);
        let mut draft = builder.begin(None);
        for number in 0..300u32 {
            let text = Value::String(frame.create_string(&number.to_le_bytes())?);
            builder.set(&mut draft, text, Value::Null)?;
            frame.push(text)?;
        }
        frame.push_first(Value::Table(builder.finish(draft)?))
    }

    #[test]
    fn a_failed_allocation_skips_no_destructor() {
        let (lua, owned) = (Lua::new(), Arc::new(()));
        let weak = Arc::downgrade(&owned);
        let body = function(&lua, move |frame| {
            let _held = weak.upgrade();
            allocate(frame).map_err(|_| Raise::Exceeded)
        });
        let (body, mut allotment) = (body.unwrap(), 0);
        let table = loop {
            lua.gc_collect().unwrap();
            lua.set_memory_limit(lua.used_memory() + allotment).unwrap();
            let result = body.call::<mlua::Table>(());
            lua.set_memory_limit(0).unwrap();
            assert_eq!(Arc::strong_count(&owned), 1);
            match result {
                Err(mlua::Error::MemoryError(_)) => allotment += 499,
                result => break result.unwrap(),
            }
        };
        assert!(allotment > 20_000);
        assert_eq!(table.pairs::<mlua::String, LightUserData>().flatten().count(), 300);
    }

    #[test]
    fn a_panic_in_a_function_cannot_be_caught_by_the_script() {
        let (lua, mut meter) = (Lua::new(), Meter::default());
        let body = function(&lua, |_| panic!("bug")).unwrap();
        meter.begin();
        assert!(lua.load("pcall(...) return type(1)").call::<()>(body).is_err());
        assert!(panic::catch_unwind(AssertUnwindSafe(|| meter.end(&lua))).is_err());
    }
}
