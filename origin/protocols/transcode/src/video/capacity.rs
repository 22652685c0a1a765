//! What a rendition needs of a node's cores, and what the node has left.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::TrackConfig;
use headwater_media::codec::Resolution;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;

use super::{BUILT_IN_ENCODER, Transcoder, VideoOptions, decoder, ffmpeg};

/// Thousandths of a core for a million pixels a second. Together, half a core for 720p30.
const DECODING_COST: f64 = 4.5;
const ENCODING_COST: f64 = 13.5;
/// The same for an encoder in hardware, whose frames are still scaled on the CPU.
const HARDWARE_ENCODING_COST: f64 = 2.0;
/// No estimate is higher, so that a large rendition is at least tried on an idle core.
const MILLICORES_MAX: f64 = 800.0;
/// The share of the cores up to which a node takes on renditions.
const USABLE_SHARE: f64 = 0.85;
/// For how long a node has no room after one of its renditions fell behind.
const OVERLOAD_MEMORY: Duration = Duration::from_secs(30);

/// What a rendition needs of the node that transcodes it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Need {
    /// An estimate, in thousandths of a core.
    pub millicores: u32,
    /// The owner's `[transcode] encoder`. Frames of another would not match the init section.
    pub encoder: String,
    /// Whether the source or the encoder needs ffmpeg.
    pub needs_ffmpeg: bool,
}

impl Need {
    pub(super) fn of(options: &VideoOptions, source: &TrackConfig, size: Resolution) -> Self {
        let encoder = options.encoder.clone();
        let is_software = encoder == BUILT_IN_ENCODER || encoder.starts_with("lib");
        let encoding_cost = if is_software { ENCODING_COST } else { HARDWARE_ENCODING_COST };
        let megapixels = |size: Resolution| f64::from(size.width) * f64::from(size.height) / 1e6;
        let decoding = DECODING_COST * megapixels(source.codec.resolution().unwrap_or(size));
        let frame_rate = f64::from(source.rate.hz()) / f64::from(source.parts.frame_ticks.max(1));
        let millicores = frame_rate * (decoding + encoding_cost * megapixels(size));
        Self {
            millicores: millicores.clamp(1.0, MILLICORES_MAX) as u32,
            needs_ffmpeg: encoder != BUILT_IN_ENCODER || decoder::needs_ffmpeg(&source.codec),
            encoder,
        }
    }
}

/// What a node can still transcode.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Offer {
    /// In thousandths of a core.
    pub millicores: u32,
    /// Its `[transcode] encoder`.
    pub encoder: String,
    /// Whether it finds its `[transcode] ffmpeg`.
    pub has_ffmpeg: bool,
}

impl Offer {
    /// Whether the node can take that rendition.
    #[must_use]
    pub fn meets(&self, need: &Need) -> bool {
        let has_programs = self.encoder == need.encoder && (self.has_ffmpeg || !need.needs_ffmpeg);
        has_programs && self.millicores >= need.millicores
    }
}

/// The use of a node's cores, in thousandths of one.
#[derive(Default)]
pub(super) struct Capacity {
    total: u32,
    /// The needs of the renditions that run here. ffmpeg's CPU time is known only from these.
    reserved: u32,
    /// By all of the node's own threads.
    measured: u32,
    /// The needs of its streams' renditions that run nowhere.
    unmet: u32,
    overloaded_at: Option<Instant>,
}

impl Capacity {
    pub(super) fn new(cores: f64) -> Self {
        Self { total: (cores * 1e3) as u32, ..Self::default() }
    }

    pub(super) fn note_overload(&mut self, now: Instant) {
        self.overloaded_at = Some(now);
    }

    pub(super) fn replace_unmet(&mut self, old: u32, new: u32) {
        self.unmet = self.unmet - old + new;
    }

    fn spare(&self, now: Instant) -> u32 {
        if self.overloaded_at.is_some_and(|at| now < at + OVERLOAD_MEMORY) {
            return 0;
        }
        let usable = (f64::from(self.total) * USABLE_SHARE) as u32;
        usable.saturating_sub(self.reserved.max(self.measured))
    }
}

/// A rendition's share of this node, until it is dropped.
pub(super) struct Slot {
    transcoder: Arc<Transcoder>,
    millicores: u32,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.transcoder.capacity.lock().reserved -= self.millicores;
        metrics::gauge!("headwater_renditions").decrement(1.0);
    }
}

impl Transcoder {
    /// Takes the share of its cores that the node uses.
    pub fn note_cpu(&self, share: f64) {
        let mut capacity = self.capacity.lock();
        capacity.measured = (f64::from(capacity.total) * share) as u32;
    }

    /// What the node can still transcode.
    pub fn offer(&self, now: Instant) -> Offer {
        Offer {
            millicores: self.spare_millicores(now),
            encoder: self.options.encoder.clone(),
            has_ffmpeg: ffmpeg::is_installed(&self.options.ffmpeg),
        }
    }

    /// The cores that its streams' renditions need, and that no node has.
    pub fn unmet_cores(&self) -> f64 {
        f64::from(self.capacity.lock().unmet) / 1e3
    }

    pub(super) fn spare_millicores(&self, now: Instant) -> u32 {
        match self.permits.available_permits() {
            0 => 0,
            _ => self.capacity.lock().spare(now),
        }
    }

    /// `None` at `[limits] renditions`. Spare cores are not required.
    pub(super) fn reserve(self: &Arc<Self>, need: &Need) -> Option<Slot> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().ok()?;
        self.capacity.lock().reserved += need.millicores;
        metrics::gauge!("headwater_renditions").increment(1.0);
        Some(Slot { transcoder: Arc::clone(self), millicores: need.millicores, _permit: permit })
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
mod tests {
    use super::*;

    fn need(millicores: u32) -> Need {
        Need { millicores, encoder: BUILT_IN_ENCODER.into(), needs_ffmpeg: false }
    }

    #[test]
    fn renditions_other_work_and_an_overload_leave_less_room() {
        let (transcoder, now) = (Transcoder::new(VideoOptions::default()), Instant::now());
        *transcoder.capacity.lock() = Capacity::new(2.0);
        let slot = transcoder.reserve(&need(500));
        assert_eq!(transcoder.spare_millicores(now), 1_200);
        transcoder.note_cpu(0.5);
        assert_eq!(transcoder.spare_millicores(now), 700);
        drop(slot);
        transcoder.note_cpu(0.0);
        transcoder.capacity.lock().note_overload(now);
        assert_eq!(transcoder.spare_millicores(now), 0);
        assert_eq!(transcoder.spare_millicores(now + OVERLOAD_MEMORY), 1_700);
    }

    #[test]
    fn an_offer_needs_the_cores_the_owners_encoder_and_perhaps_ffmpeg() {
        let offer = Offer { millicores: 500, encoder: BUILT_IN_ENCODER.into(), has_ffmpeg: false };
        assert!(offer.meets(&need(500)) && !offer.meets(&need(501)));
        assert!(!offer.meets(&Need { encoder: "libx264".into(), ..need(1) }));
        assert!(!offer.meets(&Need { needs_ffmpeg: true, ..need(1) }));
    }
}
