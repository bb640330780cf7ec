//! How to talk to a server.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `tls` | The transport: TCP or TLS |
//! | `server` | Logging in, and blocking queries |
//! | `reply` | Reply framing |
//! | `routing` | The slot map of `--cluster`, and the keys of a request |

pub mod reply;
pub mod routing;
pub mod server;
pub mod tls;
