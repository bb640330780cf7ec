//! Rate-limits link warnings: a persistent error is logged once, and then only occasionally.

use std::collections::VecDeque;

use crate::base::limits::{RECENT_WARNINGS_MAX, WARNING_INTERVAL_MS};
use crate::net::frame::{Refusal, RefusalKind};
use crate::numbers::Millis;

/// After a restart, members dial the previous process at the address of its successor until they
/// learn of the replacement. That refusal is routine.
pub(super) fn refusal_level(refusal: &Refusal) -> log::Level {
    if refusal.kind == RefusalKind::Addressee { log::Level::Info } else { log::Level::Warn }
}

#[derive(Default)]
pub(super) struct Warnings {
    /// Recently logged messages and their times, oldest first.
    logged: VecDeque<(String, Millis)>,
}

impl Warnings {
    pub(super) fn warn(&mut self, text: String, now_ms: Millis) {
        self.log(log::Level::Warn, text, now_ms);
    }

    /// Logs `text` unless it was logged recently. Parts of it may come from an unauthenticated
    /// peer, so control characters are replaced to prevent log injection.
    pub(super) fn log(&mut self, level: log::Level, text: String, now_ms: Millis) {
        let text = text.replace(char::is_control, "?");
        if self.is_news(&text, now_ms) {
            log::log!(level, "{text}");
            self.logged.push_back((text, now_ms));
        }
    }

    fn is_news(&mut self, text: &str, now_ms: Millis) -> bool {
        self.logged
            .retain(|(_, logged_ms)| now_ms.saturating_sub(*logged_ms) < WARNING_INTERVAL_MS);
        if self.logged.iter().any(|(logged, _)| logged == text) {
            return false;
        }
        if self.logged.len() == RECENT_WARNINGS_MAX {
            self.logged.pop_front();
        }
        true
    }

    #[cfg(test)]
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        self.logged.iter().map(|(text, _)| text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_warnings_are_rate_limited_in_bounded_memory() {
        let mut warnings = Warnings::default();
        for now_ms in [0, 10, WARNING_INTERVAL_MS - 1] {
            warnings.warn("refused".to_owned(), now_ms);
            warnings.warn("refused again".to_owned(), now_ms);
        }
        let logged = |warnings: &Warnings| {
            warnings.logged.iter().map(|(text, ms)| (text.clone(), *ms)).collect::<Vec<_>>()
        };
        warnings.warn("two\nlines".to_owned(), 5);
        assert_eq!(logged(&warnings).pop(), Some(("two?lines".to_owned(), 5)));
        warnings.logged.pop_back();
        let once = [("refused".to_owned(), 0), ("refused again".to_owned(), 0)];
        assert_eq!(logged(&warnings), once);
        warnings.warn("refused".to_owned(), WARNING_INTERVAL_MS);
        assert_eq!(logged(&warnings), [("refused".to_owned(), WARNING_INTERVAL_MS)]);
        for number in 0..2 * RECENT_WARNINGS_MAX {
            warnings.warn(number.to_string(), WARNING_INTERVAL_MS);
        }
        assert_eq!(warnings.logged.len(), RECENT_WARNINGS_MAX);
    }
}
