//! The allocator of a fresh Lua state, which also limits the holes between a script's objects.
//!
//! A few surviving objects can keep many times their size in use. All nodes must stop such a script
//! at the same allocation, and the global allocator's layout differs between them. So this one
//! places the objects itself. Its sizes and its search are part of level 8.

mod bitmap;
mod footprint;
mod segments;
#[cfg(test)]
mod tests;

use std::ffi::c_void;
use std::mem;
use std::ptr::{self, NonNull};
use std::sync::Arc;

use mlua::Lua;
use mlua::ffi::{self, lua_Alloc, lua_State};

pub(crate) use self::footprint::{Footprint, total_bytes};
use self::segments::{BLOCK_BYTES_MAX, Segments};

/// `struct allocator` in `mayfly.c`: mlua's count of the requested bytes.
#[repr(C)]
struct Account {
    used: usize,
    /// 0 for none.
    limit: usize,
    ignores_limit: bool,
}

/// Starts with `struct mayfly_arena` of `mayfly.h`.
#[repr(C)]
struct Arena {
    /// mlua's allocator, which has the large blocks and those of the state's setup.
    outer: lua_Alloc,
    account: *mut Account,
    /// The last block that Lua frees.
    main_state: *mut lua_State,
    footprint: Arc<Footprint>,
    /// Set for the duration of [`announcing`].
    announce: Option<NonNull<dyn FnMut(usize)>>,
    segments: Segments,
}

// SAFETY: the signatures are those in `src/build`.
unsafe extern "C" {
    fn mayfly_arena_of(state: *mut lua_State) -> *mut c_void;
    fn mayfly_main_state(state: *mut lua_State) -> *mut lua_State;
}

/// Gives the state an arena for the rest of its life. Precondition: it has none yet.
pub(crate) fn install(lua: &Lua, footprint: Arc<Footprint>) {
    // SAFETY: the state is locked and alive, and has mlua's allocator. That remains in charge of
    // the existing blocks, and our `lua_getallocf` still returns it.
    lua.exec_raw_lua(|raw| unsafe {
        let (main_state, mut account) = (mayfly_main_state(raw.state()), ptr::null_mut());
        let outer = ffi::lua_getallocf(main_state, &raw mut account);
        let (account, announce, segments) = (account.cast(), None, Segments::new());
        let arena = Box::new(Arena { outer, account, main_state, footprint, announce, segments });
        ffi::lua_setallocf(main_state, mayfly_arena_allocate, Box::into_raw(arena).cast());
    });
}

/// Runs `work`. If the state has an arena, that calls `announce` meanwhile before it takes that
/// many bytes from the global allocator. `announce` must neither use the state nor unwind.
pub(crate) fn announcing<T>(
    lua: &Lua,
    announce: &mut dyn FnMut(usize),
    work: impl FnOnce() -> T,
) -> T {
    // SAFETY: the state is alive.
    lua.exec_raw_lua(|raw| unsafe { announcing_in(raw.state(), announce, work) })
}

/// Like [`announcing`].
///
/// # Safety
///
/// The state must be alive until this returns.
#[inline]
pub(super) unsafe fn announcing_in<T>(
    state: *mut lua_State,
    announce: &mut dyn FnMut(usize),
    work: impl FnOnce() -> T,
) -> T {
    struct Loan(NonNull<Arena>);

    impl Drop for Loan {
        fn drop(&mut self) {
            // SAFETY: the arena lives as long as the state, which is not inside its allocator.
            unsafe { self.0.as_mut().announce = None };
        }
    }

    // SAFETY: as above. The loan ends before the borrow of `announce`, even if `work` panics.
    let _loan = unsafe {
        NonNull::new(mayfly_arena_of(state).cast::<Arena>()).map(|mut arena| {
            let announce: *mut (dyn FnMut(usize) + '_) = announce;
            let lent: *mut (dyn FnMut(usize) + 'static) = mem::transmute(announce);
            arena.as_mut().announce = NonNull::new(lent);
            Loan(arena)
        })
    };
    work()
}

/// Releases the segments that a collection has emptied, if the state has an arena.
pub(crate) fn tidy(lua: &Lua) {
    // SAFETY: the state is locked and alive, and is not inside its allocator.
    lua.exec_raw_lua(|raw| unsafe {
        if let Some(arena) = mayfly_arena_of(raw.state()).cast::<Arena>().as_mut() {
            arena.segments.tidy();
            arena.measure();
        }
    });
}

impl Arena {
    /// Returns null at a limit.
    ///
    /// # Safety
    ///
    /// As for `lua_Alloc`, with a `new_size` above 0.
    #[inline]
    unsafe fn resize(&mut self, block: *mut c_void, size: usize, new_size: usize) -> *mut c_void {
        // SAFETY: mlua frees the account after the state. The blocks have the stated sizes.
        unsafe {
            let Account { used, limit, ignores_limit } = self.account.read();
            // Lua assumes that shrinking a block cannot fail.
            let is_unlimited = limit == 0 || ignores_limit || new_size <= size;
            let new_used = (used - size).saturating_add(new_size);
            if new_used > if is_unlimited { usize::MAX / 2 } else { limit } {
                return ptr::null_mut();
            }
            let position = self.segments.position_of(block.addr(), size);
            if let Some(position) = position.filter(|_| new_size <= size) {
                self.segments.shrink(position, size, new_size);
                (*self.account).used -= size - new_size;
                return block;
            }
            let Some(moved) = self.segments.place(new_size) else {
                let bytes_max = if is_unlimited { usize::MAX } else { self.footprint.bytes_max() };
                let holes_max = bytes_max.checked_sub(new_used);
                let moved = holes_max.map(|max| self.grow(block, size, new_size, max));
                self.measure();
                return moved.unwrap_or(ptr::null_mut());
            };
            self.relocate(block, size, moved.as_ptr().cast(), new_size)
        }
    }

    /// Resizes a block that fits into no hole. Returns null if the holes would exceed `holes_max`.
    ///
    /// # Safety
    ///
    /// As for [`Self::resize`], which has checked the memory limit.
    #[cold]
    unsafe fn grow(
        &mut self,
        block: *mut c_void,
        size: usize,
        new_size: usize,
        holes_max: usize,
    ) -> *mut c_void {
        // SAFETY: mlua frees the account after the state. The blocks have the stated sizes. Only
        // the arena uses `announce` while it is set.
        unsafe {
            let lent = self.announce;
            let announce = |bytes| lent.map_or((), |mut it| it.as_mut()(bytes));
            let moved = if new_size <= BLOCK_BYTES_MAX {
                let Some(placed) = self.segments.allocate(new_size, holes_max, announce) else {
                    return ptr::null_mut();
                };
                placed.as_ptr().cast()
            } else {
                self.segments.tidy();
                if self.segments.holes() > holes_max {
                    return ptr::null_mut();
                }
                announce(new_size);
                if self.segments.position_of(block.addr(), size).is_none() {
                    return (self.outer)(self.account.cast(), block, size, new_size);
                }
                // The limit does not count a block twice while it moves.
                let unlimited = &mut Account { used: 0, limit: 0, ignores_limit: true };
                (self.outer)(ptr::from_mut(unlimited).cast(), ptr::null_mut(), 0, new_size)
            };
            self.relocate(block, size, moved, new_size)
        }
    }

    /// # Safety
    ///
    /// As for [`Self::free`]. `moved` must be a new block of `new_size` bytes, not yet counted.
    #[inline]
    unsafe fn relocate(
        &mut self,
        block: *mut c_void,
        size: usize,
        moved: *mut c_void,
        new_size: usize,
    ) -> *mut c_void {
        // SAFETY: mlua frees the account after the state. The blocks have the stated sizes.
        unsafe {
            (*self.account).used += new_size;
            if size > 0 {
                ptr::copy_nonoverlapping(block.cast::<u8>(), moved.cast(), size.min(new_size));
                self.free(block, size);
            }
        }
        moved
    }

    /// Updates the footprint. Within a segment, only the rounding of blocks changes it.
    fn measure(&self) {
        // SAFETY: mlua frees the account after the state.
        let used = unsafe { (*self.account).used };
        self.footprint.set_bytes(used + self.segments.holes());
    }

    /// # Safety
    ///
    /// The block must be null or belong to the state, and have this size.
    #[inline]
    unsafe fn free(&mut self, block: *mut c_void, size: usize) {
        // SAFETY: mlua frees the account after the state, and has allocated all other blocks.
        unsafe {
            match self.segments.position_of(block.addr(), size) {
                Some(position) => {
                    self.segments.shrink(position, size, 0);
                    (*self.account).used -= size;
                }
                None => {
                    (self.outer)(self.account.cast(), block, size, 0);
                    self.measure();
                }
            }
        }
    }
}

/// # Safety
///
/// Only Lua may call this, as the allocator that [`install`] has set.
#[unsafe(no_mangle)]
unsafe extern "C" fn mayfly_arena_allocate(
    arena: *mut c_void,
    block: *mut c_void,
    size: usize,
    new_size: usize,
) -> *mut c_void {
    let arena = arena.cast::<Arena>();
    // SAFETY: the arena lives until Lua frees the main state, which ends `lua_close`.
    unsafe {
        if new_size > 0 {
            return (*arena).resize(block, size, new_size);
        }
        if size > 0 {
            (*arena).free(block, size);
        }
        if block == (*arena).main_state.cast() {
            drop(Box::from_raw(arena));
        }
    }
    ptr::null_mut()
}
