//! Fuzzing entry points for this crate's parsers of untrusted input. Not a stable API.

use std::time::SystemTime;

use str0m::crypto::dtls::SrtpProfile;

use crate::demux::binding_ufrag;
use crate::egress::{SrtpKeys, keys};
use crate::packetize::packetize_any;
use crate::sdp::{Fragment, Offer, plan_publisher, plan_viewer};
use crate::ssrc_filter::SsrcFilter;
use crate::turn::{Action, TurnConnection, TurnServer};

const BYTES_MAX: usize = 64 << 10;
/// Two keys and two salts (RFC 7714 §12).
const GCM_MATERIAL_BYTES: usize = 56;

/// Parses and plans an SDP offer as a publisher's and as a viewer's. An accepted offer must still
/// parse after rewriting.
pub fn offer(text: &str) {
    let Ok(offer) = Offer::parse(text, BYTES_MAX) else { return };
    let rendered = offer.render();
    // Rewriting adds lines, which can push an offer of 1,000 lines over the limit.
    let small = text.lines().count() < 1_000;
    assert!(!small || Offer::parse(&rendered, usize::MAX).is_ok(), "{rendered}");
    let accepted = plan_publisher(&mut offer.clone()).is_ok();
    let played = plan_viewer(&mut offer.clone(), None, None).is_ok();
    assert!(!played, "a viewer was given tracks that do not exist (published: {accepted})");
}

/// Parses a trickle-ICE fragment.
pub fn fragment(text: &str) {
    if let Ok(fragment) = Fragment::parse(text, BYTES_MAX) {
        assert!(fragment.ufrag.len() >= 4 && fragment.password.len() >= 22);
    }
}

/// Passes a datagram through demultiplexing, the TURN server, the SSRC filter and the RTCP parser.
pub fn datagram(bytes: &[u8]) {
    if let Some(ufrag) = binding_ufrag(bytes) {
        assert!(ufrag.len() < bytes.len());
    }
    let address = ([203, 0, 113, 1], 8189).into();
    let mut turn =
        TurnConnection::new(TurnServer::new([1; 32], vec![address]), address, address.ip(), 0);
    let action = turn.handle(bytes, SystemTime::UNIX_EPOCH);
    assert!(!matches!(action, Action::Relay(..)) && !turn.is_allocated(), "it has no login");
    let profile = SrtpProfile::AEAD_AES_128_GCM;
    let keys = SrtpKeys { profile, material: vec![1; GCM_MATERIAL_BYTES], active: true };
    let mut ssrc_filter = SsrcFilter::default();
    assert!(ssrc_filter.open(&keys::provider(), Some(&keys)), "the keys are valid");
    ssrc_filter.admits(bytes);
    assert!(crate::feedback::reports(bytes).count() <= bytes.len() / 4);
}

/// Packetizes an access unit as every codec. Payloads must stay within the size limit.
pub fn access_unit(bytes: &[u8]) {
    const LIMIT: usize = 200;
    for payload in packetize_any(bytes, LIMIT) {
        assert!((1..=LIMIT).contains(&payload.len()), "a payload of {} bytes", payload.len());
    }
}
