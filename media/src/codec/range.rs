//! The dynamic range of video, from its transfer characteristics (ITU-T H.273 §8.2).

/// The dynamic range of a video, as HLS names it (`VIDEO-RANGE`).
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum VideoRange {
    /// Standard dynamic range.
    #[default]
    Sdr,
    /// HDR with hybrid log-gamma (ARIB STD-B67).
    Hlg,
    /// HDR with the perceptual quantizer (SMPTE ST 2084).
    Pq,
}

impl VideoRange {
    /// The range for a `transfer_characteristics` value.
    #[must_use]
    pub fn of(transfer: u32) -> Self {
        match transfer {
            16 => Self::Pq,
            18 => Self::Hlg,
            _ => Self::Sdr,
        }
    }

    /// The `VIDEO-RANGE` value; `None` for SDR, the default.
    #[must_use]
    pub fn hls_name(self) -> Option<&'static str> {
        match self {
            Self::Sdr => None,
            Self::Hlg => Some("HLG"),
            Self::Pq => Some("PQ"),
        }
    }
}
