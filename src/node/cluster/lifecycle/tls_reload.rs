//! A thread that reloads certificates and secrets on SIGHUP and every `tls-auto-reload-interval`,
//! and warns about certificates that need attention.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use signal_hook::consts::SIGHUP;

use super::peer_list::PeerListWatch;
use crate::node::shared::settings::SharedSettings;
use crate::sys;
use crate::tls::{Keys, SharedKeys};

/// How often the interval is read, since CONFIG SET may change it at any time.
const STEP: Duration = Duration::from_secs(1);

/// How often a warning is repeated while it applies.
const REMINDER_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// Starts the thread, which ends with the process. It also watches the peer list.
pub(crate) fn begin(settings: Arc<SharedSettings>, mut peer_list: PeerListWatch) -> io::Result<()> {
    let (mut hang_ups, writer) = UnixStream::pair()?;
    hang_ups.set_read_timeout(Some(STEP))?;
    signal_hook::low_level::pipe::register(SIGHUP, writer)?;
    let watch = move || {
        let (mut read_at, mut last_error) = (Instant::now(), String::new());
        let mut warned = Warned::default();
        loop {
            warned.update(&settings.locks().keys());
            let is_asked = hang_ups.read(&mut [0; 64]).is_ok();
            peer_list.refresh(is_asked);
            let seconds = settings.get("tls-auto-reload-interval").parse().unwrap_or(0);
            if is_asked {
                last_error.clear();
            }
            if is_asked || seconds > 0 && read_at.elapsed() >= STEP * seconds {
                read_at = Instant::now();
                last_error = reload(&settings.locks(), &last_error);
            }
        }
    };
    sys::spawn("reload", watch).map(drop)
}

/// Returns the error text, or an empty string. The same error is not logged twice in a row.
fn reload(locks: &SharedKeys, last_error: &str) -> String {
    let reloaded = locks.reload().map_err(|error| error.to_string());
    match &reloaded {
        Ok(true) => log::info!("certificates and secrets are reloaded"),
        Err(error) if error != last_error => {
            log::warn!("reload failed; keeping the previous certificates and secrets: {error}");
        }
        Ok(false) | Err(_) => {}
    }
    reloaded.err().unwrap_or_default()
}

/// The warnings that still apply, and when each was logged.
#[derive(Default)]
struct Warned(Vec<(String, Instant)>);

impl Warned {
    fn update(&mut self, keys: &Keys) {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let expiry = keys.expiry.as_ref().and_then(|expiry| expiry.warning(now));
        let current = || keys.warnings.iter().chain(&expiry);
        self.0.retain(|(text, at)| {
            at.elapsed() < REMINDER_INTERVAL && current().any(|it| it == text)
        });
        for text in current() {
            if self.0.iter().all(|(logged, _)| logged != text) {
                log::warn!("{text}");
                self.0.push((text.clone(), Instant::now()));
            }
        }
    }
}
