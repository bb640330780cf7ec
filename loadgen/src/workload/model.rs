//! Whether requests follow a schedule or their replies.

/// Whether requests are sent on a schedule (open loop) or after the previous reply (closed loop).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Model {
    Open,
    Closed,
}
