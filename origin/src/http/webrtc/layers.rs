//! Chooses a WHEP session's video layer, and implements the "Video Layer Selection" extension.
//!
//! `GET …/layer` and the `layers` event list the layers; `POST …/layer` sets a preference. A
//! layer's `rid` is its rendition name, which is the same on every node and in HLS.

use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use headwater_live::layers::{keeps_up, newest, pixels, resolution};
use headwater_media::codec::Resolution;
use headwater_media::{Broadcast, Codec, StreamName, Track};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{JSON, Request, media_type, reply};
use crate::http::{Problem, errors, params};

/// The extension's `Link` relation.
const RELATION: &str = "urn:ietf:params:whep:ext:core:layer";
/// The last path segment of the extension's URL.
pub(super) const PATH: &str = "layer";
const METHODS: &str = "GET, POST, OPTIONS";

/// The `Link` header value that advertises layer selection for the session at `location`.
pub(super) fn link(location: &str) -> String {
    format!("<{location}/{PATH}>; rel=\"{RELATION}\"")
}

/// A player's layer preference. The extension's other fields select layers within one encoding,
/// which is not supported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Preference {
    /// The m-line index.
    media_id: Option<String>,
    /// A specific layer; `encodingId` in early drafts.
    #[serde(alias = "encodingId")]
    rid: Option<String>,
    max_width: Option<u32>,
    max_height: Option<u32>,
}

impl Preference {
    fn matches(&self, track: &Track) -> bool {
        let size = resolution(track);
        let fits = |max: Option<u32>, size: u32| max.is_none_or(|max| size <= max);
        self.rid.as_deref().is_none_or(|rid| rid == track.name().as_str())
            && fits(self.max_width, size.width)
            && fits(self.max_height, size.height)
    }
}

/// Layer selection state for a session's video.
pub(super) struct LayerSelector {
    /// The m-line index.
    line: usize,
    current: Mutex<Track>,
    preference: watch::Sender<Preference>,
    /// How many sizes below the largest the viewer's link sustains.
    steps_down: AtomicUsize,
}

/// A layer as reported to players.
#[derive(Clone)]
pub(super) struct Layer {
    track: Track,
    size: Resolution,
    /// The publisher is still sending it.
    active: bool,
}

/// Ignores bitrate, so that bitrate changes cause no events.
impl PartialEq for Layer {
    fn eq(&self, other: &Self) -> bool {
        self.track.is(&other.track) && (self.size, self.active) == (other.size, other.active)
    }
}

impl LayerSelector {
    pub(super) fn new(line: usize, track: Track) -> Self {
        let (preference, steps_down) = (watch::Sender::default(), AtomicUsize::new(0));
        Self { line, current: Mutex::new(track), preference, steps_down }
    }

    /// The layer being sent.
    pub(super) fn current(&self) -> Track {
        self.current.lock().clone()
    }

    pub(super) fn set_current(&self, track: Track) {
        *self.current.lock() = track;
    }

    /// Watches the player's preference.
    pub(super) fn preferences(&self) -> watch::Receiver<Preference> {
        self.preference.subscribe()
    }

    /// Caps the selection at `by` sizes below the largest.
    pub(super) fn set_steps_down(&self, by: usize) {
        self.steps_down.store(by, Ordering::Relaxed);
    }

    /// The number of layer sizes below the largest.
    pub(super) fn smaller_sizes(&self, broadcast: &Broadcast) -> usize {
        sizes(&self.tracks(broadcast)).len().saturating_sub(1)
    }

    /// The layer to send now: the largest active one that matches the preference and fits the link.
    /// Failing that, ignores the preferred `rid`, then the link, then the size limits.
    pub(super) fn choose(&self, broadcast: &Broadcast) -> Option<Track> {
        let (preference, current) = (self.preference.borrow().clone(), self.current());
        let layers = self.tracks(broadcast);
        let active: Vec<_> = layers.iter().filter(|track| keeps_up(track, &layers)).collect();
        let sizes = sizes(&layers);
        let limit = sizes.get(self.steps_down.load(Ordering::Relaxed)).or(sizes.last()).copied();
        let any_rid = Preference { rid: None, ..preference.clone() };
        let matching = |preference| {
            active.iter().copied().filter(move |track| Preference::matches(preference, track))
        };
        let largest = |preference| {
            let fitting = matching(preference).filter(|track| Some(pixels(track)) <= limit);
            // On a tie, keep the current layer.
            fitting.max_by_key(|track| (pixels(track), track.is(&current)))
        };
        let chosen = largest(&preference).or_else(|| largest(&any_rid));
        let chosen = chosen.or_else(|| matching(&any_rid).min_by_key(|track| pixels(track)));
        chosen.or_else(|| active.last().copied()).cloned()
    }

    /// The layers available to the session, largest first.
    pub(super) fn layers(&self, broadcast: &Broadcast) -> Vec<Layer> {
        let tracks = self.tracks(broadcast);
        let layer = |track: &Track| Layer {
            track: track.clone(),
            size: resolution(track),
            active: keeps_up(track, &tracks),
        };
        tracks.iter().map(layer).collect()
    }

    /// Layers in the extension's JSON format, keyed by m-line index.
    pub(super) fn describe(&self, layers: &[Layer]) -> Value {
        let described = layers.iter().map(|Layer { track, size, active }| {
            let name = track.name().as_str();
            let mut layer = json!({ "rid": name, "width": size.width, "height": size.height });
            // The extension marks an inactive layer by omitting its bitrate.
            if *active && let Some(layer) = layer.as_object_mut() {
                layer.insert("bitrate".to_owned(), bitrate(track).into());
            }
            layer
        });
        json!({ self.line.to_string(): described.collect::<Vec<_>>() })
    }

    /// The current track and its other encodings in the same codec, largest first.
    fn tracks(&self, broadcast: &Broadcast) -> Vec<Track> {
        let current = self.current();
        let codec = |track: &Track| track.config().map(|config| config.codec.name());
        let wanted = codec(&current);
        let mut tracks = broadcast.tracks().to_vec();
        tracks.retain(|track| {
            let is_supported = track.config().is_some_and(|config| is_supported(&config.codec));
            let same = track.name().source_name() == current.name().source_name()
                && codec(track) == wanted;
            is_supported && !track.is_finished() && same
        });
        tracks.sort_by_key(|track| std::cmp::Reverse(pixels(track)));
        tracks
    }
}

/// The distinct pixel counts of `layers`, which must be sorted.
fn sizes(layers: &[Track]) -> Vec<u64> {
    let mut sizes: Vec<_> = layers.iter().map(pixels).collect();
    sizes.dedup();
    sizes
}

/// Handles `…/{session}/layer`.
pub(super) async fn answer(
    request: &Request,
    stream: &StreamName,
    session: &str,
    body: Body,
) -> Result<Response, Problem> {
    match request.parts.method {
        Method::OPTIONS => return Ok(reply::options(METHODS, Some((reply::ACCEPT_POST, JSON)))),
        Method::GET | Method::POST => {}
        _ => return Err(reply::wrong_method(METHODS)),
    }
    let id = params::session(session)?;
    request.allow_session(stream, id).await?;
    let broadcast =
        request.app.streams.get(stream).ok_or_else(|| errors::no_such_stream(stream))?;
    let selector = request.app.webrtc.selector(id).ok_or_else(|| {
        let detail = "the session has no video";
        Problem::new(StatusCode::NOT_FOUND, "layer-not-found", "Layer not found", detail)
    })?;
    if request.parts.method == Method::GET {
        return Ok(axum::Json(selector.describe(&selector.layers(&broadcast))).into_response());
    }
    media_type(&request.parts.headers, JSON)?;
    let text = request.text(body).await?;
    let preference: Preference = serde_json::from_str(&text).map_err(|error| {
        let detail = format!("send a JSON object such as {{\"maxHeight\": 720}} or {{\"rid\": \"video-360p\"}}: {error}");
        errors::malformed_body(detail)
    })?;
    selector.set_preference(preference, &broadcast)?;
    Ok(StatusCode::OK.into_response())
}

impl LayerSelector {
    /// Stores the preference if an active layer satisfies it.
    fn set_preference(&self, preference: Preference, broadcast: &Broadcast) -> Result<(), Problem> {
        let line = self.line.to_string();
        let here = preference.media_id.as_ref().is_none_or(|index| *index == line);
        let layers = self.tracks(broadcast);
        if here && layers.iter().any(|track| preference.matches(track) && keeps_up(track, &layers))
        {
            self.preference.send_replace(preference);
            return Ok(());
        }
        let detail = if here {
            let names: Vec<_> = layers.iter().map(|track| track.name().as_str()).collect();
            format!("no such layer is being sent; the stream has: {}", names.join(", "))
        } else {
            format!("video is at mediaId \"{line}\"")
        };
        Err(Problem::new(StatusCode::NOT_FOUND, "layer-not-found", "Layer not found", detail))
    }
}

/// Whether browsers can receive this codec over WebRTC without transcoding.
pub(super) fn is_supported(codec: &Codec) -> bool {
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
        ClockRate, ConfigVersion, DiscontinuitySeq, Epoch, GroupSeq, MediaKind, MediaTime,
        PartPlan, TrackConfig, TrackName, TrackWriter, WallTime,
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
                let writer = self.writers.iter_mut().find(|it| it.track().name().as_str() == name);
                writer.unwrap().begin_group(Self::header(*height, self.seconds)).unwrap();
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
        let selector = LayerSelector::new(1, layers.track(720));
        let chosen = || selector.choose(&layers.broadcast).unwrap();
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
        selector.set_steps_down(1);
        assert_eq!(
            (selector.smaller_sizes(&layers.broadcast), chosen().name().as_str()),
            (2, "video-720p")
        );
        selector.set_steps_down(5);
        assert!(chosen().is(&layers.track(360)));
        selector.set_preference(preference(r#"{"rid": "video-720p"}"#), &layers.broadcast).unwrap();
        assert!(chosen().is(&layers.track(360)), "the link limit overrides the preference");
        selector.set_preference(Preference::default(), &layers.broadcast).unwrap();
        selector.set_steps_down(0);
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
        let selector = LayerSelector::new(0, large.clone());
        selector.set_preference(preference(r#"{"rid": "video-720p"}"#), &layers.broadcast).unwrap();
        layers.advance(&[360]);
        assert!(selector.choose(&layers.broadcast).unwrap().is(&large), "a short pause");
        layers.advance(&[360]);
        assert!(selector.choose(&layers.broadcast).unwrap().is(&small));
        let described = selector.describe(&selector.layers(&layers.broadcast));
        assert_eq!(described["0"][0]["rid"], "video-720p");
        assert!(
            described["0"][0]["bitrate"].is_null()
                && described["0"][1]["bitrate"].as_u64() > Some(0)
        );
        selector.set_current(small);
        layers.advance(&[360, 720]);
        assert!(selector.choose(&layers.broadcast).unwrap().is(&large));
    }

    #[test]
    fn another_camera_is_not_a_layer() {
        let layers = Layers::new(&[360]);
        let mut other =
            layers.broadcast.add_track(TrackName::parse("video-2").unwrap(), MediaKind::Video);
        other.as_mut().unwrap().begin_group(Layers::header(1_080, 0)).unwrap();
        for current in layers.broadcast.tracks().iter() {
            let selector = LayerSelector::new(0, current.clone());
            assert!(selector.choose(&layers.broadcast).unwrap().is(current), "{}", current.name());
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
