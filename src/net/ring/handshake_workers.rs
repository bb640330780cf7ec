//! TLS handshake workers. They keep public-key cryptography off the cores, since one signature
//! takes as long as hundreds of commands.

use std::io;

use super::layer::SharedSession;
use super::{Connection, Doorbell};
use crate::base::limits::PENDING_HELLOS_MAX;
use crate::sys;
use crate::tls::{Port, Refusal};

/// Maximum queued client handshake steps. Connections beyond this are closed. It is enough for the
/// default `maxclients` to connect at once.
const CLIENT_STEPS_MAX: usize = 10_240;

/// One thread for the client ports and one for the cluster port, so that a burst of clients does
/// not delay peer links. The threads exit when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct HandshakeWorkers {
    clients: flume::Sender<Step>,
    cluster: flume::Sender<Step>,
}

/// Received handshake bytes, and the channel for returning the result to their ring.
pub(super) struct Step {
    pub(crate) connection: Connection,
    pub(crate) session: SharedSession,
    pub(crate) bytes: Vec<u8>,
    pub(crate) results: flume::Sender<Stepped>,
    pub(crate) bell: Doorbell,
}

pub(super) struct Stepped {
    pub(crate) connection: Connection,
    /// Any plaintext that followed the end of the handshake.
    pub(crate) plain: Result<Vec<u8>, Refusal>,
}

impl HandshakeWorkers {
    pub(crate) fn start() -> io::Result<Self> {
        Ok(Self {
            clients: start("tls-clients", CLIENT_STEPS_MAX)?,
            cluster: start("tls-cluster", 2 * PENDING_HELLOS_MAX)?,
        })
    }

    /// Queues a step. Returns false if the queue is full.
    pub(super) fn try_queue(&self, port: Port, step: Step) -> bool {
        let queue = if port == Port::Cluster { &self.cluster } else { &self.clients };
        queue.try_send(step).is_ok()
    }
}

fn start(name: &str, steps_max: usize) -> io::Result<flume::Sender<Step>> {
    let (sender, steps) = flume::bounded(steps_max);
    sys::spawn(name, move || {
        for Step { connection, session, bytes, results, bell } in steps {
            let mut plain = Vec::new();
            let plain = session.lock().receive(&bytes, &mut plain).map(|()| plain);
            if results.send(Stepped { connection, plain }).is_ok() {
                bell.ring();
            }
        }
    })?;
    Ok(sender)
}
