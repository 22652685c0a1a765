//! Chooses a WHEP session's video layer: a published one, or a rendition that the owner transcodes.
//!
//! A layer's `rid` is its rendition name, which is the same on every node and in HLS.

use headwater_http::Problem;
use headwater_live::layers::{keeps_up, newest, resolution};
use headwater_media::codec::Resolution;
use headwater_media::{Broadcast, Codec, MediaKind, PlannedRendition, Track, TrackName};
use headwater_sfu::OfferedCodecs;
use headwater_transcode::video::needs_repair;
use http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;

/// A viewer keeps its layer until that exceeds the bandwidth estimate by this many percent. The
/// estimate is further below the link's capacity.
const TOLERANCE_PERCENT: u64 = 10;

/// A player's layer preference. The extension's other fields select layers within one encoding,
/// which is not supported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Preference {
    /// The m-line index.
    media_id: Option<String>,
    /// A specific layer; `encodingId` in early drafts.
    #[serde(alias = "encodingId")]
    rid: Option<String>,
    max_width: Option<u32>,
    max_height: Option<u32>,
}

impl Preference {
    fn matches(&self, layer: &Layer) -> bool {
        let fits = |max: Option<u32>, size: u32| max.is_none_or(|max| size <= max);
        self.rid.as_deref().is_none_or(|rid| rid == layer.name.as_str())
            && fits(self.max_width, layer.size.width)
            && fits(self.max_height, layer.size.height)
    }
}

/// An encoding of a camera that a viewer can play.
#[derive(Clone)]
pub(crate) struct Layer {
    pub(crate) name: TrackName,
    size: Resolution,
    /// Bits per second; never 0.
    pub(crate) bitrate: u64,
    /// The publisher is still sending it.
    pub(crate) active: bool,
    /// It has a track only while viewers request it.
    pub(crate) is_transcoded: bool,
}

/// Ignores bitrate, so that bitrate changes cause no events.
impl PartialEq for Layer {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, self.size, self.active) == (&other.name, other.size, other.active)
    }
}

/// The layers of `camera` for a viewer that offers `codecs`, largest first.
fn layers_of(broadcast: &Broadcast, camera: &str, codecs: Option<OfferedCodecs>) -> Vec<Layer> {
    let (tracks, planned) = (broadcast.tracks(), broadcast.renditions());
    let is_offered = |codec: &Codec| {
        codecs.map_or_else(|| is_supported(codec), |offered| offered.contains(codec))
    };
    let is_usable = |plan: &&PlannedRendition| {
        plan.name.source_name() == camera && plan.problem.is_none() && is_offered(&plan.codec())
    };
    let can_repair = planned.iter().any(|plan| is_usable(&plan));
    let published = tracks.iter().filter(|track| {
        let plays = |codec: &Codec| is_offered(codec) && !(can_repair && needs_repair(codec));
        track.name().source_name() == camera
            && !track.is_finished()
            && planned.iter().all(|plan| plan.name != *track.name())
            && track.config().is_some_and(|config| plays(&config.codec))
    });
    let published = published.map(|track| Layer {
        name: track.name().clone(),
        size: resolution(track),
        bitrate: bitrate(track),
        active: keeps_up(track, &tracks),
        is_transcoded: false,
    });
    let mut layers: Vec<_> = published.collect();
    let needs_repair = layers.is_empty();
    let transcoded = planned.iter().filter(is_usable).filter(|plan| plan.is_listed || needs_repair);
    layers.extend(transcoded.map(|plan| Layer {
        name: plan.name.clone(),
        size: plan.resolution,
        bitrate: u64::from(plan.bitrate).max(1),
        active:
            broadcast.track(&TrackName::video()).is_some_and(|source| keeps_up(&source, &tracks)),
        is_transcoded: true,
    }));
    layers.sort_by_key(|layer| {
        std::cmp::Reverse(u64::from(layer.size.width) * u64::from(layer.size.height))
    });
    layers
}

/// The layer that a new session gets: the largest active one of the first camera that has one.
pub(crate) fn first_layer(broadcast: &Broadcast, codecs: Option<OfferedCodecs>) -> Option<Layer> {
    let tracks = broadcast.tracks();
    let mut cameras = tracks.iter().filter(|track| track.kind() == MediaKind::Video);
    cameras.find_map(|track| {
        layers_of(broadcast, track.name().source_name(), codecs)
            .into_iter()
            .find(|layer| layer.active)
    })
}

/// Layer selection state for a session's video.
pub(crate) struct LayerSelector {
    /// The m-line index.
    line: usize,
    codecs: Option<OfferedCodecs>,
    current: Mutex<Track>,
    preference: watch::Sender<Preference>,
}

impl LayerSelector {
    pub(crate) fn new(line: usize, track: Track, codecs: Option<OfferedCodecs>) -> Self {
        Self { line, codecs, current: Mutex::new(track), preference: watch::Sender::default() }
    }

    /// The layer being sent.
    pub(crate) fn current(&self) -> Track {
        self.current.lock().clone()
    }

    pub(crate) fn set_current(&self, track: Track) {
        *self.current.lock() = track;
    }

    /// Watches the player's preference.
    pub(crate) fn preferences(&self) -> watch::Receiver<Preference> {
        self.preference.subscribe()
    }

    /// The layer to send now: the largest active one that matches the preference and fits the link's
    /// `estimate`. Failing that, ignores the preferred `rid`, then the link, then the size limits.
    pub(crate) fn choose<'a>(
        &self,
        layers: &'a [Layer],
        estimate: Option<u32>,
    ) -> Option<&'a Layer> {
        let (preference, current) = (self.preference.borrow().clone(), self.current());
        let any_rid = Preference { rid: None, ..preference.clone() };
        let active = || layers.iter().filter(|layer| layer.active);
        let fits = |layer: &&Layer| {
            let percent = 100 + if layer.name == *current.name() { TOLERANCE_PERCENT } else { 0 };
            estimate.is_none_or(|estimate| layer.bitrate <= u64::from(estimate) * percent / 100)
        };
        let largest =
            |preference: &Preference| active().filter(fits).find(|layer| preference.matches(layer));
        let lightest =
            || active().filter(|layer| any_rid.matches(layer)).min_by_key(|layer| layer.bitrate);
        largest(&preference)
            .or_else(|| largest(&any_rid))
            .or_else(lightest)
            .or_else(|| active().next_back())
    }

    /// The layers available to the session, largest first.
    pub(crate) fn layers(&self, broadcast: &Broadcast) -> Vec<Layer> {
        layers_of(broadcast, self.current().name().source_name(), self.codecs)
    }

    /// Layers in the extension's JSON format, keyed by m-line index.
    pub(crate) fn describe(&self, layers: &[Layer]) -> Value {
        let described = layers.iter().map(|Layer { name, size, bitrate, active, .. }| {
            let mut layer =
                json!({ "rid": name.as_str(), "width": size.width, "height": size.height });
            // The extension marks an inactive layer by omitting its bitrate.
            if *active && let Some(layer) = layer.as_object_mut() {
                layer.insert("bitrate".to_owned(), (*bitrate).into());
            }
            layer
        });
        json!({ self.line.to_string(): described.collect::<Vec<_>>() })
    }

    /// Stores the preference if an active layer satisfies it.
    pub(crate) fn set_preference(
        &self,
        preference: Preference,
        broadcast: &Broadcast,
    ) -> Result<(), Problem> {
        let line = self.line.to_string();
        let here = preference.media_id.as_ref().is_none_or(|index| *index == line);
        let layers = self.layers(broadcast);
        if here && layers.iter().any(|layer| preference.matches(layer) && layer.active) {
            self.preference.send_replace(preference);
            return Ok(());
        }
        let detail = if here {
            let names: Vec<_> = layers.iter().map(|layer| layer.name.as_str()).collect();
            format!("no such layer is being sent; the stream has: {}", names.join(", "))
        } else {
            format!("video is at mediaId \"{line}\"")
        };
        Err(Problem::new(StatusCode::NOT_FOUND, "layer-not-found", "Layer not found", detail))
    }
}

/// Whether browsers can receive this codec over WebRTC without transcoding.
pub(crate) fn is_supported(codec: &Codec) -> bool {
    match codec {
        Codec::H264(config) => config.reorder_frames == 0,
        Codec::Vp8(_) | Codec::Vp9(_) | Codec::Av1(_) | Codec::Opus(_) => true,
        Codec::H265(_) | Codec::Aac(_) => false,
    }
}

/// Bits per second over the buffered groups; never 0.
fn bitrate(track: &Track) -> u64 {
    let window = track.window();
    let bytes: u64 = window.iter().map(|group| group.bytes()).sum();
    let first = window.first().map(|group| group.header().wall);
    let micros = first.zip(newest(track)).map_or(0, |(first, last)| last.micros_since(first));
    let micros = u64::try_from(micros).unwrap_or(0).max(1_000_000);
    (u128::from(bytes) * 8 * 1_000_000 / u128::from(micros)).try_into().unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests read the clock")]
mod tests {
    use std::sync::Arc;
    use std::time::{Duration, Instant};

    use headwater_media::GroupHeader;
    use headwater_media::codec::vp8::Vp8Config;
    use headwater_media::limits::BusLimits;
    use headwater_media::{
        ClockRate, ConfigVersion, DiscontinuitySeq, Epoch, GroupSeq, MediaTime, PartPlan,
        StreamName, TrackConfig, TrackWriter, WallTime,
    };

    use super::*;

    /// A stream with layers and a clock in seconds.
    struct Layers {
        broadcast: Broadcast,
        writers: Vec<TrackWriter>,
        seconds: u64,
    }

    impl Layers {
        fn new(heights: &[u32]) -> Self {
            let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
            let add = |height: &u32| {
                let name = TrackName::parse(&format!("video-{height}p")).unwrap();
                broadcast.add_track(name, MediaKind::Video).unwrap()
            };
            let writers = heights.iter().map(add).collect();
            let mut layers = Self { broadcast, writers, seconds: 0 };
            layers.advance(heights);
            layers
        }

        /// Advances one second, with a keyframe on each of the given layers.
        fn advance(&mut self, heights: &[u32]) {
            for height in heights {
                let name = format!("video-{height}p");
                let writer =
                    self.writers.iter_mut().find(|writer| writer.track().name().as_str() == name);
                let (writer, header) = (writer.unwrap(), Self::header(*height, self.seconds));
                // A kilobit per line.
                let frame = headwater_media::Frame {
                    pts: header.start,
                    dts: header.start,
                    duration: headwater_media::MediaDuration::new(3_000, ClockRate::VIDEO),
                    keyframe: true,
                    capture: header.wall,
                    payload: vec![0; *height as usize * 125].into(),
                };
                writer.begin_group(header).unwrap();
                writer.append(frame).unwrap();
            }
            self.seconds += 1;
        }

        fn header(height: u32, second: u64) -> GroupHeader {
            let resolution = Resolution { width: height * 16 / 9, height };
            let config = TrackConfig {
                version: ConfigVersion(0),
                codec: Codec::Vp8(Vp8Config { resolution }),
                rate: ClockRate::VIDEO,
                parts: PartPlan { target_ticks: 18_000, frame_ticks: 3_000 },
            };
            GroupHeader {
                seq: GroupSeq(second),
                epoch: Epoch(1),
                discontinuity: DiscontinuitySeq(0),
                start: MediaTime::new(0, ClockRate::VIDEO),
                wall: WallTime(i64::try_from(second).unwrap() * 1_000_000),
                independent: true,
                expected_frames: None,
                target_duration_s: Some(2),
                config: Arc::new(config),
            }
        }

        fn chosen(&self, selector: &LayerSelector, estimate: Option<u32>) -> Track {
            let layers = selector.layers(&self.broadcast);
            self.broadcast.track(&selector.choose(&layers, estimate).unwrap().name).unwrap()
        }

        fn track(&self, height: u32) -> Track {
            self.broadcast.track(&TrackName::parse(&format!("video-{height}p")).unwrap()).unwrap()
        }
    }

    fn preference(text: &str) -> Preference {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_player_gets_the_largest_layer_matching_its_preference() {
        let layers = Layers::new(&[360, 1_080, 720]);
        let selector = LayerSelector::new(1, layers.track(720), None);
        let chosen = || layers.chosen(&selector, None);
        assert!(chosen().is(&layers.track(1_080)));
        for (text, height) in [
            (r#"{"maxHeight": 720}"#, 720),
            (r#"{"mediaId": "1", "maxWidth": 1000}"#, 360),
            (r#"{"rid": "video-360p"}"#, 360),
            (r#"{"encodingId": "video-720p"}"#, 720),
            (r#"{"mediaId": "1"}"#, 1_080),
        ] {
            selector.set_preference(preference(text), &layers.broadcast).unwrap();
            assert!(chosen().is(&layers.track(height)), "{text}");
        }
        let at = |estimate| layers.chosen(&selector, Some(estimate)).name().to_string();
        assert_eq!(
            [at(1_000_000), at(700_000), at(600_000), at(1)],
            ["video-720p", "video-720p", "video-360p", "video-360p"]
        );
        selector.set_current(layers.track(360));
        assert_eq!(at(700_000), "video-360p", "only the current layer may exceed the estimate");
        selector.set_preference(preference(r#"{"rid": "video-720p"}"#), &layers.broadcast).unwrap();
        assert_eq!(at(400_000), "video-360p", "the link limit overrides the preference");
        selector.set_preference(Preference::default(), &layers.broadcast).unwrap();
        let temporal = serde_json::from_str::<Preference>(r#"{"maxTemporalLayerId": 1}"#);
        assert!(temporal.is_err(), "layers within one encoding cannot be chosen");
        for text in [r#"{"rid": "h"}"#, r#"{"maxHeight": 100}"#, r#"{"mediaId": "0"}"#] {
            let refused = selector.set_preference(preference(text), &layers.broadcast).unwrap_err();
            assert_eq!(refused.status(), 404, "{text}");
        }
        assert!(chosen().is(&layers.track(1_080)), "a rejected preference changes nothing");
    }

    #[test]
    fn a_stopped_layer_is_avoided_until_it_resumes() {
        let mut layers = Layers::new(&[360, 720]);
        let (small, large) = (layers.track(360), layers.track(720));
        let selector = LayerSelector::new(0, large.clone(), None);
        selector.set_preference(preference(r#"{"rid": "video-720p"}"#), &layers.broadcast).unwrap();
        layers.advance(&[360]);
        assert!(layers.chosen(&selector, None).is(&large), "a short pause");
        layers.advance(&[360]);
        assert!(layers.chosen(&selector, None).is(&small));
        let described = selector.describe(&selector.layers(&layers.broadcast));
        assert_eq!(described["0"][0]["rid"], "video-720p");
        assert!(
            described["0"][0]["bitrate"].is_null()
                && described["0"][1]["bitrate"].as_u64() > Some(0)
        );
        selector.set_current(small);
        layers.advance(&[360, 720]);
        assert!(layers.chosen(&selector, None).is(&large));
    }

    #[test]
    fn another_camera_is_not_a_layer() {
        let layers = Layers::new(&[360]);
        let mut other =
            layers.broadcast.add_track(TrackName::parse("video-2").unwrap(), MediaKind::Video);
        other.as_mut().unwrap().begin_group(Layers::header(1_080, 0)).unwrap();
        for current in layers.broadcast.tracks().iter() {
            let selector = LayerSelector::new(0, current.clone(), None);
            assert!(layers.chosen(&selector, None).is(current), "{}", current.name());
        }
    }

    #[test]
    fn the_upgrade_delay_doubles_each_time_a_layer_stops() {
        use headwater_live::layers::{FALLBACK_RESET, LayerHysteresis, UPSWITCH_DELAY};

        let layers = Layers::new(&[360, 720]);
        let (small, large) = (layers.track(360), layers.track(720));
        let (mut climb, mut now) = (LayerHysteresis::default(), Instant::now());
        for steady in [1, 2, 4, 8] {
            assert!(!climb.should_switch(&small, &large, false, now));
            now += Duration::from_secs(steady) - Duration::from_millis(1);
            assert!(!climb.should_switch(&small, &large, false, now));
            now += Duration::from_millis(1);
            assert!(climb.should_switch(&small, &large, false, now));
            assert!(climb.should_switch(&large, &small, true, now), "stepping down is immediate");
        }
        assert!(!climb.should_switch(&small, &large, false, now));
        climb.reset();
        now += Duration::from_secs(20);
        assert!(!climb.should_switch(&small, &large, false, now), "the delay has restarted");
        assert!(climb.should_switch(&small, &large, true, now), "the small one has stopped");
        now += FALLBACK_RESET + UPSWITCH_DELAY;
        assert!(!climb.should_switch(&small, &large, false, now));
        assert!(
            climb.should_switch(&small, &large, false, now + UPSWITCH_DELAY),
            "the backoff has reset"
        );
    }
}
