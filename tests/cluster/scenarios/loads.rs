//! Clients that an event adds. They repeat one pipeline, and accept no error.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use super::applications::{CACHED, report};
use super::connection::Connection;
use super::endpoints::{Endpoints, User};
use super::verdict::Outcome;
use crate::client::encode_line;
use crate::wait;
use crate::writers::SetOnDrop;

pub struct Load {
    clients_per_node: usize,
    commands: Vec<String>,
    pause: Duration,
}

fn set(bytes: usize) -> String {
    format!("SET load {}", "v".repeat(bytes))
}

impl Load {
    /// Up to 20 MB/s through each node.
    pub fn large_values() -> Self {
        Self { pause: Duration::from_millis(150), ..Self::unpaced(1, vec![set(3_000_000)]) }
    }

    /// Saturates each role of these nodes in turn.
    pub fn saturate(endpoints: &Arc<Endpoints>, nodes: &[usize]) {
        let roles = [Self::on_apply_role(), Self::on_raft_role(), Self::on_net_role()];
        for load in roles.into_iter().chain([Self::of_long_scripts()]) {
            load.during(endpoints, nodes, || wait::rest(Duration::from_secs(3)));
        }
    }

    /// Small requests for scripts that write a lot.
    fn on_apply_role() -> Self {
        let script = "for\ti=1,500\tdo\tredis.call('INCR',KEYS[1]..i)\tend";
        Self::unpaced(20, vec![format!("EVAL {script} 1 {{load}}"); 2])
    }

    /// Each of these needs a fresh Lua state.
    fn of_long_scripts() -> Self {
        Self::unpaced(2, vec![report::command("{load}", 2_000_000)])
    }

    /// Large values, which are stored without a copy.
    fn on_raft_role() -> Self {
        Self::unpaced(4, [2_200_000, 300_000, 20_000].map(set).into())
    }

    /// A command that a net role answers itself.
    fn on_net_role() -> Self {
        Self::unpaced(4, vec!["CLIENT INFO".to_owned(); 200])
    }

    fn unpaced(clients_per_node: usize, commands: Vec<String>) -> Self {
        Self { clients_per_node, commands, pause: Duration::ZERO }
    }

    pub fn during(&self, endpoints: &Arc<Endpoints>, nodes: &[usize], action: impl FnOnce()) {
        let is_over = AtomicBool::new(false);
        let requests = self.commands.iter().map(|it| encode_line(it)).collect::<Vec<_>>().concat();
        let run = |node: usize| -> Outcome {
            let mut connection = Connection::open(endpoints, node, User::Application, CACHED)?;
            while !is_over.load(SeqCst) {
                connection.send_bytes(&requests)?;
                self.commands.iter().try_for_each(|_| connection.receive().map(drop))?;
                wait::rest(self.pause);
            }
            Ok(())
        };
        endpoints.flood.begin();
        thread::scope(|scope| {
            let _stop = SetOnDrop(&is_over);
            for node in nodes.iter().cycle().take(nodes.len() * self.clients_per_node) {
                scope.spawn(|| endpoints.verdict.record("load", run(*node)));
            }
            action();
        });
        endpoints.flood.end();
    }
}
