//! What to send, and when.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `keys`, `values`, `content` | Which key, and the size and content of its value |
//! | `template` | Pre-encoded requests |
//! | `schedule`, `model` | When requests are due |
//! | `suite` | redis-benchmark's tests |
//! | `mix`, `subscription` | Command mixes, workload files and presets |
//! | `cache` | The look-aside cache, with its patterns and traces |
//! | `replay` | The commands that MONITOR has recorded |
//! | `load` | The description of a whole run |

pub mod cache;
pub mod content;
pub mod keys;
pub mod load;
pub mod mix;
pub mod model;
pub mod replay;
pub mod schedule;
pub mod subscription;
pub mod suite;
pub mod template;
pub mod values;
