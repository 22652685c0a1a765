//! A WHIP publisher (RFC 9725) and a WHEP viewer built on the `webrtc` crate, which shares no code
//! with the server. They exchange plain RTP with real encoders and decoders.

mod codec;
mod peer;
mod viewer;
mod whip;

pub use codec::Codec;
pub use peer::Peer;
pub use viewer::{Counts, Viewer};
pub use webrtc::peer_connection::SrtpProtectionProfile;
pub use whip::WhipClient;
