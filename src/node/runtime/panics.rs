//! Makes every panic abort the process, except within the engine, which catches those of commands.
//! A node must not keep running with one of its threads gone.

use std::cell::Cell;
use std::{panic, process, thread};

thread_local! {
    static MAY_UNWIND: Cell<bool> = const { Cell::new(false) };
}

/// Installs the panic hook of the process.
pub fn abort_on_panic() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        if !MAY_UNWIND.get() {
            process::abort();
        }
    }));
}

/// Sets whether panics on this thread unwind, until it is dropped. A panic that unwinds through it
/// was not caught, and aborts the process.
pub struct Scope {
    outer: bool,
}

impl Scope {
    #[inline]
    pub fn unwinding() -> Self {
        Self { outer: MAY_UNWIND.replace(true) }
    }

    pub fn aborting() -> Self {
        Self { outer: MAY_UNWIND.replace(false) }
    }
}

impl Drop for Scope {
    #[inline]
    fn drop(&mut self) {
        // Unit tests fail by unwinding.
        if thread::panicking() && !cfg!(test) {
            process::abort();
        }
        MAY_UNWIND.set(self.outer);
    }
}
