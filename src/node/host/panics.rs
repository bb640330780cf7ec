//! Makes every panic abort the process, except within the engine, which catches those of commands.
//! A node must not keep running with one of its threads gone.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::Cell;
use std::panic::{self, PanicHookInfo};
use std::thread;

use crate::logging;

thread_local! {
    static MAY_UNWIND: Cell<bool> = const { Cell::new(false) };
}

/// Installs the panic hook of the process.
pub(crate) fn abort_on_panic() {
    // The default hook writes to stderr itself, which may block.
    panic::set_hook(Box::new(|info| {
        if MAY_UNWIND.get() {
            return logging::report_panic(&describe(info));
        }
        // This makes room for the report in a full queue.
        logging::flush();
        logging::report_panic(&describe(info));
        logging::abort();
    }));
}

fn describe(info: &PanicHookInfo<'_>) -> String {
    let text = format!("thread '{}' {info}", thread::current().name().unwrap_or("<unnamed>"));
    let backtrace = Backtrace::capture();
    match backtrace.status() {
        BacktraceStatus::Captured => format!("{text}\nstack backtrace:\n{backtrace}"),
        _ => format!("{text}\nnote: set RUST_BACKTRACE=1 to get a backtrace"),
    }
}

/// Sets whether panics on this thread unwind, until it is dropped. A panic that unwinds through it
/// was not caught, and aborts the process.
pub(crate) struct Scope {
    outer: bool,
}

impl Scope {
    #[inline]
    pub(crate) fn unwinding() -> Self {
        Self { outer: MAY_UNWIND.replace(true) }
    }

    pub(crate) fn aborting() -> Self {
        Self { outer: MAY_UNWIND.replace(false) }
    }
}

impl Drop for Scope {
    #[inline]
    fn drop(&mut self) {
        // Unit tests fail by unwinding.
        if thread::panicking() && !cfg!(test) {
            logging::abort();
        }
        MAY_UNWIND.set(self.outer);
    }
}
