//! Sends messages to a role, and schedules its turn.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use crate::net::ring::Doorbell;

/// Tells a core that one of its roles has input. It is much cheaper to poll than the role.
#[derive(Clone, Default)]
pub(crate) struct ReadyFlag(Arc<AtomicBool>);

impl ReadyFlag {
    #[inline]
    pub(crate) fn set(&self) {
        self.0.store(true, Release);
    }

    #[inline]
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Relaxed)
    }

    /// Clears the flag. If it was set, the role must read its mailbox afterwards.
    #[inline]
    pub(crate) fn take(&self) -> bool {
        self.is_set() && self.0.swap(false, Acquire)
    }
}

/// A sender to one role. It rings the doorbell of the role's core if the sender is on another one.
pub(crate) struct Mailbox<T> {
    sender: flume::Sender<T>,
    ready: ReadyFlag,
    doorbell: Option<Doorbell>,
}

impl<T> Clone for Mailbox<T> {
    fn clone(&self) -> Self {
        let Self { sender, ready, doorbell } = self;
        Self { sender: sender.clone(), ready: ready.clone(), doorbell: doorbell.clone() }
    }
}

impl<T> Mailbox<T> {
    pub(crate) fn new(sender: flume::Sender<T>, doorbell: Option<Doorbell>) -> Self {
        Self { sender, ready: ReadyFlag::default(), doorbell }
    }

    pub(crate) fn with_flag(self, ready: ReadyFlag) -> Self {
        Self { ready, ..self }
    }

    #[inline]
    pub(crate) fn send(&self, message: impl Into<T>) {
        self.send_whole(message.into());
    }

    /// Not generic over the subject, so that it is compiled once for each receiver.
    fn send_whole(&self, message: T) {
        self.send_without_waking(message);
        self.ready.set();
        if let Some(doorbell) = &self.doorbell {
            doorbell.ring();
        }
    }

    /// For a message on which the role cannot act before it gets a later one.
    #[inline]
    pub(crate) fn send_without_waking(&self, message: T) {
        #[cfg(test)]
        crate::node::host::virtual_time::step();
        // The receiver is gone only during shutdown, when the message no longer matters.
        let _ = self.sender.send(message);
    }
}
