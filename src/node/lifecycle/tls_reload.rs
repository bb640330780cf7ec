//! Reads certificates and secrets again, at SIGHUP and by `tls-auto-reload-interval`, on a thread
//! of its own.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use signal_hook::consts::SIGHUP;

use crate::node::runtime::settings::SharedSettings;
use crate::tls::Locks;

/// The unit of the interval, which CONFIG SET may change at any time.
const STEP: Duration = Duration::from_secs(1);

/// Starts the thread, which ends with the process.
pub fn begin(settings: Arc<SharedSettings>) -> io::Result<()> {
    let (mut hang_ups, writer) = UnixStream::pair()?;
    hang_ups.set_read_timeout(Some(STEP))?;
    signal_hook::low_level::pipe::register(SIGHUP, writer)?;
    let watch = move || {
        let (mut read_at, mut told) = (Instant::now(), String::new());
        loop {
            let is_asked = hang_ups.read(&mut [0; 64]).is_ok();
            let seconds = settings.get("tls-auto-reload-interval").parse().unwrap_or(0);
            if is_asked {
                told.clear();
            }
            if is_asked || seconds > 0 && read_at.elapsed() >= STEP * seconds {
                read_at = Instant::now();
                told = reload(&settings.locks(), &told);
            }
        }
    };
    thread::Builder::new().name("reload".to_owned()).spawn(watch).map(drop)
}

/// Returns the error, if any. It is logged unless it was `told` the last time.
fn reload(locks: &Locks, told: &str) -> String {
    let reloaded = locks.reload().map_err(|error| error.to_string());
    match &reloaded {
        Ok(true) => log::info!("certificates and secrets are reloaded"),
        Err(error) if error != told => {
            log::warn!("the former certificates and secrets stay in force: {error}");
        }
        Ok(false) | Err(_) => {}
    }
    reloaded.err().unwrap_or_default()
}
