//! Packetizes a frame into RTP payloads once, for all viewers of all workers.
//!
//! The payloads are cached in the frame's slot on the bus ([`FrameSlot::derived`]). Where the
//! format allows, all but the last have the same size, so they form one GSO batch.
//!
//! [`FrameSlot::derived`]: headwater_media::bus::FrameSlot::derived

mod av1;
mod h264;
mod vpx;

use std::sync::Arc;

use headwater_media::bus::FrameRef;
use headwater_media::codec::Codec;
use headwater_media::codec::filler::is_filler;
use headwater_media::{Frame, Track};

/// The payloads of one frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Packets {
    pub(crate) payloads: Vec<Arc<[u8]>>,
    /// The picture id of VP8 and VP9, 15 bits.
    picture_id: u16,
}

/// A worker's own handle to a frame's payloads. Viewers clone this `Arc`, so workers do not contend
/// for one reference count.
#[derive(Debug)]
pub(crate) struct LocalPackets(Arc<Packets>);

impl LocalPackets {
    pub(crate) fn new(packets: Arc<Packets>) -> Arc<Self> {
        Arc::new(Self(packets))
    }
}

impl std::ops::Deref for LocalPackets {
    type Target = Packets;
    fn deref(&self) -> &Packets {
        &self.0
    }
}

impl Packets {
    /// Packets with the given payloads, for tests and benchmarks.
    pub(crate) fn of(payloads: Vec<Arc<[u8]>>) -> Self {
        Self { payloads, picture_id: 0 }
    }
}

/// Picture ids have 15 bits.
const PICTURE_ID_MASK: u16 = 0x7fff;

/// Picture id distance between two groups when the frames in between are unknown. Larger than a
/// typical group, and far below half the range, which receivers treat as a step back.
const PICTURE_IDS_PER_GROUP: u64 = 1_024;

/// The payloads of a frame, packetized on first use. `None` for a codec that WebRTC does not
/// support, and for a filler.
///
/// VP8 and VP9 receivers derive frame dependencies from picture ids, so each id is the previous
/// frame's plus one. If the previous frame was never sent, no receiver notices a jump.
pub(crate) fn packets(
    track: &Track,
    frame: &FrameRef,
    payload_bytes: usize,
) -> Option<Arc<Packets>> {
    let slot = frame.slot()?;
    let codec = &frame.group.header().config.codec;
    // A filler comes late, which would make players add latency, and they hold the last frame anyway.
    if slot.events().is_empty() && is_filler(codec, &slot.frame().payload) {
        return None;
    }
    let picture_id = match codec {
        Codec::Vp8(_) | Codec::Vp9(_) => {
            let previous = previous(track, frame).and_then(|previous| {
                let default = default_picture_id(&previous);
                let codec = &previous.group.header().config.codec;
                previous.slot()?.derived(|frame| packetize(codec, frame, default, payload_bytes))
            });
            previous.map_or(default_picture_id(frame), |b| {
                b.picture_id.wrapping_add(1) & PICTURE_ID_MASK
            })
        }
        _ => 0,
    };
    let packets = slot.derived(|frame| packetize(codec, frame, picture_id, payload_bytes))?;
    (!packets.payloads.is_empty()).then_some(packets)
}

fn previous(track: &Track, frame: &FrameRef) -> Option<FrameRef> {
    if let Some(index) = frame.index.checked_sub(1) {
        return Some(FrameRef { group: Arc::clone(&frame.group), index });
    }
    let window = track.window();
    let at = window.partition_point(|group| group.seq() < frame.group.seq());
    let group = Arc::clone(window.get(at.checked_sub(1)?)?);
    let index = group.len().checked_sub(1)?;
    Some(FrameRef { group, index })
}

fn default_picture_id(frame: &FrameRef) -> u16 {
    let groups = frame.group.seq().0.wrapping_mul(PICTURE_IDS_PER_GROUP);
    (groups.wrapping_add(u64::from(frame.index)) & u64::from(PICTURE_ID_MASK)) as u16
}

fn packetize(codec: &Codec, frame: &Frame, picture_id: u16, payload_bytes: usize) -> Packets {
    let data: &[u8] = &frame.payload;
    let payloads = match codec {
        Codec::H264(config) => {
            let sets: Vec<&[u8]> = config.sps.iter().chain(&config.pps).map(|s| &s[..]).collect();
            h264::packetize(data, frame.keyframe, &sets, payload_bytes)
        }
        Codec::Vp8(_) => vpx::packetize_vp8(data, picture_id, payload_bytes),
        Codec::Vp9(_) => vpx::packetize_vp9(data, frame.keyframe, picture_id, payload_bytes),
        Codec::Av1(config) => {
            av1::packetize(data, frame.keyframe, &config.sequence_header, payload_bytes)
        }
        Codec::Opus(_) if !data.is_empty() => vec![data.into()],
        Codec::Opus(_) | Codec::H265(_) | Codec::Aac(_) => Vec::new(),
    };
    Packets { payloads, picture_id }
}

/// For benchmarks: the payloads of an H.264 frame that needs no parameter sets.
pub(crate) fn h264_payloads(data: &[u8], payload_bytes: usize) -> Vec<Arc<[u8]>> {
    h264::packetize(data, false, &[], payload_bytes)
}

/// For fuzzing: packetizes `data` as H.264, VP8, VP9 and AV1, both as keyframe and as delta frame.
pub(crate) fn packetize_any(data: &[u8], payload_bytes: usize) -> Vec<Arc<[u8]>> {
    let mut payloads = Vec::new();
    for keyframe in [true, false] {
        payloads.extend(h264::packetize(data, keyframe, &[], payload_bytes));
        payloads.extend(vpx::packetize_vp8(data, 1, payload_bytes));
        payloads.extend(vpx::packetize_vp9(data, keyframe, 1, payload_bytes));
        payloads.extend(av1::packetize(data, keyframe, &[], payload_bytes));
    }
    payloads
}

#[cfg(test)]
mod tests;
