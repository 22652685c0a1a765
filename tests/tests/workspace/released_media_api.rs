//! Code written against the media API of commit 1b10b3b must still compile. Nothing here runs.
#![allow(dead_code, deprecated, unused_imports)]

use headwater_media::TrackWriter;
use headwater_media::codec::{CodecError, InBandSets, UnitKind, h264, h265};
use headwater_media::frame::{FrameSlot, Group, GroupHeader};
use headwater_media::track::Track;
use headwater_media::ts::{Event, Muxer, StreamCodec};

fn old_names(group: &Group, track: &Track, writer: &mut TrackWriter, muxer: &mut Muxer) {
    let _ = (group.is_torn(), track.keyframe_wishes(), track.name().picture());
    let _ = (h264::begins_its_picture(&[]), h265::begins_its_picture(&[]));
    writer.tear_group();
    muxer.keep_time_by(0);
}

fn exhaustive_patterns(event: Event) -> Option<(u16, bool)> {
    let Event::Track { pid, codec } = event else { return None };
    match codec {
        StreamCodec::H264 | StreamCodec::H265 => Some((pid, codec.is_video())),
        StreamCodec::AacAdts | StreamCodec::Opus { channels: _ } => None,
    }
}

fn struct_literals(avc: h264::Sps, hevc: h265::Sps) -> (h264::Sps, h265::Sps) {
    (h264::Sps { id: 0, ..avc }, h265::Sps { id: 0, ..hevc })
}

#[derive(Clone, Default, Debug)]
struct CustomSets;

impl InBandSets for CustomSets {
    type Config = ();

    fn of(_: &()) -> Result<Self, CodecError> {
        Ok(Self)
    }

    fn config(&self) -> Option<Result<(), CodecError>> {
        None
    }

    fn observe(&mut self, _: &[u8]) -> Result<bool, CodecError> {
        Ok(false)
    }

    fn holds(&self, _: &[u8]) -> bool {
        false
    }

    fn active(&self, _: u8) -> Option<Self> {
        None
    }

    fn suffice(&self, _: &(), _: &Self) -> bool {
        true
    }

    fn kind(_: &[u8]) -> UnitKind {
        UnitKind::Other
    }

    fn start<'a>(_: impl Iterator<Item = &'a [u8]>, _: &[u8]) -> Result<Option<u8>, CodecError> {
        Ok(None)
    }
}
