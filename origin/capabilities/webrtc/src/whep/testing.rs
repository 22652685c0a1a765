//! Broadcasts for the tests of WHEP.

use std::sync::Arc;

use headwater_media::codec::Resolution;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::vp8::Vp8Config;
use headwater_media::limits::BusLimits;
use headwater_media::{
    Broadcast, ClockRate, Codec, ConfigVersion, DiscontinuitySeq, Epoch, GroupHeader, GroupSeq,
    MediaTime, PartPlan, StreamName, TrackConfig, WallTime,
};

pub(super) fn broadcast() -> Broadcast {
    Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default())
}

pub(super) fn opus() -> Codec {
    Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 })
}

pub(super) fn vp8(width: u32) -> Codec {
    Codec::Vp8(Vp8Config { resolution: Resolution { width, height: width / 2 } })
}

pub(super) fn header(codec: Codec, wall: WallTime) -> GroupHeader {
    let (rate, frame_ticks) = (ClockRate::OPUS, 960);
    let parts = PartPlan { target_ticks: 9_600, frame_ticks };
    GroupHeader {
        seq: GroupSeq(0),
        epoch: Epoch(1),
        discontinuity: DiscontinuitySeq(0),
        start: MediaTime::new(0, rate),
        wall,
        independent: true,
        expected_frames: None,
        target_duration_s: Some(2),
        config: Arc::new(TrackConfig { version: ConfigVersion(0), codec, rate, parts }),
    }
}
