//! Gathers the protocols' entry points for fuzzing.

mod flv;

pub use self::flv::FLV;
pub use super::rtsp::fuzz::{RTP, RTSP, SDP};
pub use super::web::fuzz::{HTTP, PLAYLIST, SEGMENT};
