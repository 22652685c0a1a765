//! Handshake packets and their extensions (draft-sharabayko-srt-01 §3.2.1, §4.3).

use std::net::{IpAddr, SocketAddr};

use super::packet::word;
use super::reject;

/// Handshake types. Values from [`FAILURE`] up, except the highest few, are rejections.
pub(super) const INDUCTION: u32 = 1;
/// A rendezvous peer's first handshake, and the last one, which it waits for.
pub(super) const WAVE: u32 = 0;
pub(super) const AGREEMENT: u32 = u32::MAX - 1;
pub(super) const CONCLUSION: u32 = u32::MAX;
pub(super) const FAILURE: u32 = 1_000;
/// The only rejection that version 4 callers know.
pub(super) const FAILURE_LEGACY: u32 = 1_002;

/// Version 5 negotiates in handshake extensions, version 4 in messages after the handshake.
pub(super) const VERSION: u32 = 5;
pub(super) const VERSION_LEGACY: u32 = 4;
/// Extension field of an induction response that offers version 5.
pub(super) const MAGIC: u16 = 0x4a17;
/// Extension field in version 4: the socket type.
pub(super) const DATAGRAM: u16 = 2;

/// Extension types; in version 4, message subtypes.
pub(super) const HS_REQUEST: u16 = 1;
pub(super) const HS_RESPONSE: u16 = 2;
pub(super) const KM_REQUEST: u16 = 3;
pub(super) const KM_RESPONSE: u16 = 4;
pub(super) const STREAM_ID: u16 = 5;
const CONGESTION: u16 = 6;
const FILTER: u16 = 7;
const GROUP: u16 = 8;

/// Flags in a conclusion's extension field: which extensions follow.
pub(super) const HAS_REQUEST: u16 = 1;
pub(super) const HAS_KEY: u16 = 2;
pub(super) const HAS_CONFIG: u16 = 4;

/// The libsrt versions that we report. Up to 1.2, libsrt uses the version 4 handshake.
pub(super) const LIBRARY: u32 = 0x01_05_04;
pub(super) const LIBRARY_LEGACY: u32 = 0x01_02_00;
/// The first libsrt with safe AES-GCM: earlier versions reuse nonces.
pub(super) const GCM_LIBRARY: u32 = 0x01_05_04;
/// TSBPD in both directions, encryption, too-late packet drop, periodic NAKs, retransmission flag.
pub(super) const FLAGS: u32 = 0x3f;
const FLAG_STREAM_MODE: u32 = 0x40;

const FIXED_BYTES: usize = 48;
const STREAM_ID_BYTES_MAX: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Handshake {
    pub(super) version: u32,
    pub(super) extension: u16,
    /// Initial sequence number, for both directions.
    pub(super) initial: u32,
    pub(super) mtu: u32,
    /// Flow window: maximum packets in flight.
    pub(super) window: u32,
    pub(super) kind: u32,
    /// The sender's socket id.
    pub(super) socket: u32,
    pub(super) cookie: u32,
}

impl Handshake {
    /// Returns the handshake and its unparsed extensions.
    pub(super) fn parse(body: &[u8]) -> Option<(Self, &[u8])> {
        let (fixed, extensions) = body.split_at_checked(FIXED_BYTES)?;
        let field = |at| word(fixed, at).unwrap_or(0);
        let handshake = Self {
            version: field(0),
            extension: field(1) as u16,
            initial: field(2) & (u32::MAX >> 1),
            mtu: field(3),
            window: field(4),
            kind: field(5),
            socket: field(6),
            cookie: field(7),
        };
        Some((handshake, extensions))
    }

    /// Encodes the handshake for `peer`, without extensions.
    pub(super) fn encode(&self, peer: SocketAddr) -> Vec<u8> {
        let mut body = Vec::with_capacity(FIXED_BYTES);
        let extension = u32::from(self.extension);
        for word in [self.version, extension, self.initial, self.mtu, self.window, self.kind] {
            body.extend(word.to_be_bytes());
        }
        body.extend(self.socket.to_be_bytes());
        body.extend(self.cookie.to_be_bytes());
        let mut address = match peer.ip().to_canonical() {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        address.resize(16, 0);
        body.extend(swapped(&address));
        body
    }
}

/// libsrt writes addresses and strings as little-endian words.
fn swapped(bytes: &[u8]) -> Vec<u8> {
    bytes.chunks(4).flat_map(|word| word.iter().rev().copied()).collect()
}

/// Appends an extension, padded to whole words.
pub(super) fn extend(body: &mut Vec<u8>, kind: u16, content: &[u8]) {
    let words = content.len().div_ceil(4);
    body.extend(kind.to_be_bytes());
    body.extend((words as u16).to_be_bytes());
    body.extend(content);
    body.resize(body.len() + words * 4 - content.len(), 0);
}

/// The body of an HSREQ or HSRSP: library version, flags, and the receiver and sender latencies in
/// milliseconds.
pub(super) fn capabilities(library: u32, flags: u32, receives: u16, sends: u16) -> Vec<u8> {
    let delays = u32::from(receives) << 16 | u32::from(sends);
    [library, flags, delays].map(u32::to_be_bytes).concat()
}

/// A peer's parsed handshake extensions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Extensions {
    pub(super) library: u32,
    /// The peer's receive latency in milliseconds.
    pub(super) receive_delay: u16,
    /// The receive latency that it proposes for us, in milliseconds.
    pub(super) send_delay: u16,
    pub(super) key_material: Option<Vec<u8>>,
    pub(super) stream_id: Vec<u8>,
}

impl Extensions {
    /// Parses the extensions of a version 5 conclusion. The error is a reject code.
    pub(super) fn parse(extensions: &[u8]) -> Result<Self, u32> {
        Self::read(extensions, HS_REQUEST, KM_REQUEST)
    }

    /// The same for the response to a conclusion.
    pub(super) fn parse_response(extensions: &[u8]) -> Result<Self, u32> {
        Self::read(extensions, HS_RESPONSE, KM_RESPONSE)
    }

    fn read(mut extensions: &[u8], capabilities: u16, keys: u16) -> Result<Self, u32> {
        let (mut requested, mut is_srt) = (Self::default(), false);
        while let Some(head) = word(extensions, 0) {
            let (kind, length) = ((head >> 16) as u16, (head & 0xffff) as usize * 4);
            let (content, rest) = extensions[4..].split_at_checked(length).ok_or(reject::ROGUE)?;
            extensions = rest;
            match kind {
                _ if kind == capabilities => {
                    requested.read_capabilities(content)?;
                    is_srt = true;
                }
                _ if kind == keys => requested.key_material = Some(content.to_vec()),
                STREAM_ID if length <= STREAM_ID_BYTES_MAX => requested.stream_id = text(content),
                STREAM_ID => return Err(reject::ROGUE),
                CONGESTION if text(content) != b"live" => return Err(reject::CONGESTION),
                FILTER => return Err(reject::FILTER),
                GROUP => return Err(reject::GROUP),
                _ => {}
            }
        }
        if is_srt { Ok(requested) } else { Err(reject::ROGUE) }
    }

    fn read_capabilities(&mut self, content: &[u8]) -> Result<(), u32> {
        let [library, flags, delays] = [0, 1, 2].map(|at| word(content, at));
        let (Some(library), Some(flags), Some(delays)) = (library, flags, delays) else {
            return Err(reject::ROGUE);
        };
        if flags & FLAG_STREAM_MODE != 0 {
            return Err(reject::MESSAGE_API);
        }
        self.library = library;
        (self.receive_delay, self.send_delay) = ((delays >> 16) as u16, delays as u16);
        Ok(())
    }
}

/// Decodes a string and strips its padding.
fn text(content: &[u8]) -> Vec<u8> {
    let mut text = swapped(content);
    text.truncate(text.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    text
}

/// Appends an extension that is a string.
pub(super) fn extend_text(body: &mut Vec<u8>, kind: u16, text: &[u8]) {
    let mut text = text.to_vec();
    text.resize(text.len().next_multiple_of(4), 0);
    extend(body, kind, &swapped(&text));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handshake_round_trips() {
        let handshake = Handshake {
            version: VERSION,
            extension: MAGIC,
            initial: 5,
            mtu: 1_500,
            window: 8_192,
            kind: CONCLUSION,
            socket: 77,
            cookie: 99,
        };
        let mut body = handshake.encode("[2001:db8::1]:5000".parse().unwrap());
        assert_eq!(body.len(), FIXED_BYTES);
        extend(&mut body, HS_REQUEST, &capabilities(LIBRARY, FLAGS, 250, 120));
        extend_text(&mut body, STREAM_ID, b"publish:cam");
        let (parsed, extensions) = Handshake::parse(&body).unwrap();
        let requested = Extensions {
            library: LIBRARY,
            receive_delay: 250,
            send_delay: 120,
            key_material: None,
            stream_id: b"publish:cam".to_vec(),
        };
        assert_eq!((parsed, Extensions::parse(extensions)), (handshake, Ok(requested)));
        for cut in 0..extensions.len() {
            let _ = Extensions::parse(&extensions[..cut]);
        }
    }

    #[test]
    fn each_unsupported_feature_has_its_own_reject_code() {
        let with = |kind, content: &[u8]| {
            let mut body = Vec::new();
            extend(&mut body, HS_REQUEST, &capabilities(LIBRARY, FLAGS, 0, 0));
            extend_text(&mut body, kind, content);
            Extensions::parse(&body).map(|_| ())
        };
        assert_eq!(with(CONGESTION, b"live"), Ok(()));
        assert_eq!(with(CONGESTION, b"file"), Err(reject::CONGESTION));
        assert_eq!(with(FILTER, b"fec,cols:10"), Err(reject::FILTER));
        assert_eq!(with(GROUP, &[0; 8]), Err(reject::GROUP));
        assert_eq!(with(STREAM_ID, &[b'a'; 516]), Err(reject::ROGUE));
        let mut files = Vec::new();
        extend(&mut files, HS_REQUEST, &capabilities(LIBRARY, FLAGS | FLAG_STREAM_MODE, 0, 0));
        assert_eq!(Extensions::parse(&files), Err(reject::MESSAGE_API));
        assert_eq!(Extensions::parse(&[]), Err(reject::ROGUE));
    }
}
