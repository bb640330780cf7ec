//! Switches a cluster's read leases between measurements.

use std::thread;
use std::time::Duration;

use super::Leases;
use crate::client::Client;
use crate::cluster::raft_info;
use crate::error::Result;
use crate::process::wait_for;
use crate::server::START_TIME;

const SETTING: &str = "raft.read-leases";

/// Followers commit early again only when none has asked for a lease in two election timeouts.
const EARLY_COMMIT_DELAY: Duration = Duration::from_millis(1200);

/// A value of the setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    No,
    Auto,
    Yes,
}

impl Mode {
    fn set(self, port: u16) -> Result<()> {
        let value = format!("{self:?}").to_lowercase();
        Client::connect(port)?.call(&["CONFIG", "SET", SETTING, &value])?;
        Ok(())
    }

    /// The name of a column.
    pub fn name(self, role: &str) -> String {
        format!("mayfly, {role}{}", ["", ", auto", ", leases"][self as usize])
    }
}

/// The modes to measure, of which a previous version lacks some.
pub fn modes(port: u16, wanted: Leases) -> Result<Vec<Mode>> {
    let mut modes = vec![Mode::No];
    for mode in [Mode::Auto, Mode::Yes].into_iter().filter(|_| wanted != Leases::None) {
        match mode.set(port) {
            Ok(()) => modes.push(Mode::No.set(port).map(|()| mode)?),
            Err(error) => eprintln!("skipping {}: {error}", mode.name("leader")),
        }
    }
    Ok(modes)
}

/// Returns when the nodes hold the leases of an idle cluster in that mode.
pub fn switch(ports: &[u16], mode: Mode) -> Result<()> {
    ports.iter().try_for_each(|port| mode.set(*port))?;
    let holds = |port: &&u16| {
        raft_info(**port).is_some_and(|it| it.field("raft_read_lease") == Some("held"))
    };
    let holders = [0, 1, ports.len()][mode as usize];
    let has_switched = || (ports.iter().filter(holds).count() == holders).then_some(());
    wait_for("change of the read leases", START_TIME, has_switched)?;
    if mode != Mode::Yes {
        thread::sleep(EARLY_COMMIT_DELAY);
    }
    Ok(())
}
