//! The HTTP listeners, with their limits and the direct path for media, and what all routes share:
//! problem documents, parameters, bodies and the API's table. It knows no capability.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

pub mod api;
pub mod body;
pub mod body_guard;
pub mod cors;
mod direct;
mod early_errors;
pub mod errors;
pub mod guest;
pub mod health;
pub mod http3;
mod hyper_connection;
mod idle;
mod metric_help;
pub mod params;
pub mod problem;
pub mod response_budget;
pub mod server;
mod service;
mod socket;
mod stall;
mod tls;

pub use direct::fuzz_target;
pub use metric_help::METRICS;
pub use problem::Problem;
pub use service::{Content, Ends, Local, Peer, Tls};
