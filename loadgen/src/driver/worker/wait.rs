//! Counts replies for pipelines that end with WAIT. A request succeeds when the WAIT after it
//! reports enough replicas. WAIT itself is not counted as a request.

use super::{Heard, Worker};
use crate::measure::batch::Purpose;
use crate::measure::record::error_code;
use crate::measure::verify;
use crate::protocol::reply::{Kind, Reply};

const CODE_TOO_FEW: &str = "too few replicas";

impl Worker<'_> {
    pub(super) fn on_reply_with_wait(
        &mut self,
        number: usize,
        reply: Reply<'_>,
        now: u64,
        heard: &mut Heard,
    ) {
        self.keep_first_error(reply);
        let client = &mut self.clients[number];
        let Some(batch) = client.in_flight.front_mut() else {
            heard.strays += 1;
            return;
        };
        if batch.purpose == Purpose::Wait {
            let held = std::mem::take(&mut client.held);
            client.outstanding -= held.ok;
            let count = u64::from(held.ok);
            if reply.kind == Kind::Error {
                self.recorder.on_error(now, error_code(reply.head), count);
            } else if verify::parse(reply.head) < self.replicas_awaited {
                self.recorder.on_error(now, CODE_TOO_FEW, count);
            } else {
                self.recorder.on_ok(now, batch.due_ns, batch.sent_ns, count);
                (0..held.nil).for_each(|_| self.recorder.on_nil(now));
            }
        } else if reply.kind == Kind::Error {
            client.outstanding -= 1;
            self.recorder.on_error(now, error_code(reply.head), 1);
        } else {
            client.held.ok += 1;
            client.held.nil += u32::from(reply.kind == Kind::Nil);
        }
        batch.left -= 1;
        if batch.left == 0 {
            client.in_flight.pop_front();
        }
    }
}
