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
use crate::http::{Problem, names};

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
pub(super) struct Wish {
    /// The m-line index.
    media_id: Option<String>,
    /// A specific layer; `encodingId` in early drafts.
    #[serde(alias = "encodingId")]
    rid: Option<String>,
    max_width: Option<u32>,
    max_height: Option<u32>,
}

impl Wish {
    fn admits(&self, track: &Track) -> bool {
        let size = resolution(track);
        let fits = |most: Option<u32>, size: u32| most.is_none_or(|most| size <= most);
        self.rid.as_deref().is_none_or(|rid| rid == track.name().as_str())
            && fits(self.max_width, size.width)
            && fits(self.max_height, size.height)
    }
}

/// Layer selection state for a session's video.
pub(super) struct Screen {
    /// The m-line index.
    line: usize,
    shown: Mutex<Track>,
    wish: watch::Sender<Wish>,
    /// How many sizes below the largest the viewer's link sustains.
    lower: AtomicUsize,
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

impl Screen {
    pub(super) fn new(line: usize, track: Track) -> Self {
        let (wish, lower) = (watch::Sender::default(), AtomicUsize::new(0));
        Self { line, shown: Mutex::new(track), wish, lower }
    }

    /// The layer being sent.
    pub(super) fn shown(&self) -> Track {
        self.shown.lock().clone()
    }

    pub(super) fn shows(&self, track: Track) {
        *self.shown.lock() = track;
    }

    /// Watches the player's preference.
    pub(super) fn wishes(&self) -> watch::Receiver<Wish> {
        self.wish.subscribe()
    }

    /// Caps the selection at `by` sizes below the largest.
    pub(super) fn lower(&self, by: usize) {
        self.lower.store(by, Ordering::Relaxed);
    }

    /// The number of layer sizes below the largest.
    pub(super) fn smaller(&self, broadcast: &Broadcast) -> usize {
        sizes(&self.tracks(broadcast)).len().saturating_sub(1)
    }

    /// The layer to send now: the largest active one that matches the preference and fits the link.
    /// Failing that, ignores the preferred `rid`, then the link, then the size limits.
    pub(super) fn choose(&self, broadcast: &Broadcast) -> Option<Track> {
        let (wish, shown) = (self.wish.borrow().clone(), self.shown());
        let layers = self.tracks(broadcast);
        let going_on: Vec<_> = layers.iter().filter(|track| keeps_up(track, &layers)).collect();
        let sizes = sizes(&layers);
        let borne = sizes.get(self.lower.load(Ordering::Relaxed)).or(sizes.last()).copied();
        let any_name = Wish { rid: None, ..wish.clone() };
        let wished = |wish| going_on.iter().copied().filter(move |track| Wish::admits(wish, track));
        let largest = |wish| {
            let borne = wished(wish).filter(|track| Some(pixels(track)) <= borne);
            // On a tie, keep the current layer.
            borne.max_by_key(|track| (pixels(track), track.is(&shown)))
        };
        let chosen = largest(&wish).or_else(|| largest(&any_name));
        let chosen = chosen.or_else(|| wished(&any_name).min_by_key(|track| pixels(track)));
        chosen.or_else(|| going_on.last().copied()).cloned()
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
        let shown = self.shown();
        let codec = |track: &Track| track.config().map(|config| config.codec.name());
        let wanted = codec(&shown);
        let mut tracks = broadcast.tracks().to_vec();
        tracks.retain(|track| {
            let carried = track.config().is_some_and(|config| carried(&config.codec));
            let same = track.name().source_name() == shown.name().source_name() && codec(track) == wanted;
            carried && !track.is_finished() && same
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
    let id = names::session(session)?;
    request.allow(stream)?;
    request.known(stream, id)?;
    let broadcast = request.app.streams.get(stream).ok_or_else(|| names::no_such_stream(stream))?;
    let screen = request.app.webrtc.screen(id).ok_or_else(|| {
        let detail = "the session was answered without video";
        Problem::new(StatusCode::NOT_FOUND, "layer-not-found", "Layer not found", detail)
    })?;
    if request.parts.method == Method::GET {
        return Ok(axum::Json(screen.describe(&screen.layers(&broadcast))).into_response());
    }
    media_type(&request.parts.headers, JSON)?;
    let text = request.text(body).await?;
    let wish: Wish = serde_json::from_str(&text).map_err(|error| {
        let detail = format!("send a JSON object such as {{\"maxHeight\": 720}} or {{\"rid\": \"video-360p\"}}: {error}");
        Problem::new(StatusCode::BAD_REQUEST, "malformed-body", "Malformed body", detail)
    })?;
    screen.take(wish, &broadcast)?;
    Ok(StatusCode::OK.into_response())
}

impl Screen {
    /// Stores the preference if an active layer satisfies it.
    fn take(&self, wish: Wish, broadcast: &Broadcast) -> Result<(), Problem> {
        let line = self.line.to_string();
        let here = wish.media_id.as_ref().is_none_or(|place| *place == line);
        let layers = self.tracks(broadcast);
        if here && layers.iter().any(|track| wish.admits(track) && keeps_up(track, &layers)) {
            self.wish.send_replace(wish);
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
pub(super) fn carried(codec: &Codec) -> bool {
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

    use headwater_media::codec::vp8::Vp8Config;
    use headwater_media::GroupHeader;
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
            layers.go_on(heights);
            layers
        }

        /// Advances one second, with a keyframe on each of the given layers.
        fn go_on(&mut self, heights: &[u32]) {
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

    fn wish(text: &str) -> Wish {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_player_gets_the_largest_layer_that_it_wants() {
        let layers = Layers::new(&[360, 1_080, 720]);
        let screen = Screen::new(1, layers.track(720));
        let chosen = || screen.choose(&layers.broadcast).unwrap();
        assert!(chosen().is(&layers.track(1_080)));
        for (text, height) in [
            (r#"{"maxHeight": 720}"#, 720),
            (r#"{"mediaId": "1", "maxWidth": 1000}"#, 360),
            (r#"{"rid": "video-360p"}"#, 360),
            (r#"{"encodingId": "video-720p"}"#, 720),
            (r#"{"mediaId": "1"}"#, 1_080),
        ] {
            screen.take(wish(text), &layers.broadcast).unwrap();
            assert!(chosen().is(&layers.track(height)), "{text}");
        }
        screen.lower(1);
        assert_eq!(
            (screen.smaller(&layers.broadcast), chosen().name().as_str()),
            (2, "video-720p")
        );
        screen.lower(5);
        assert!(chosen().is(&layers.track(360)));
        screen.take(wish(r#"{"rid": "video-720p"}"#), &layers.broadcast).unwrap();
        assert!(chosen().is(&layers.track(360)), "what is wished for is not borne");
        screen.take(Wish::default(), &layers.broadcast).unwrap();
        screen.lower(0);
        let temporal = serde_json::from_str::<Wish>(r#"{"maxTemporalLayerId": 1}"#);
        assert!(temporal.is_err(), "layers within one encoding cannot be chosen");
        for text in [r#"{"rid": "h"}"#, r#"{"maxHeight": 100}"#, r#"{"mediaId": "0"}"#] {
            let refused = screen.take(wish(text), &layers.broadcast).unwrap_err();
            assert_eq!(refused.status(), 404, "{text}");
        }
        assert!(chosen().is(&layers.track(1_080)), "what is refused changes nothing");
    }

    #[test]
    fn a_layer_that_the_publisher_stops_is_left_until_it_comes_back() {
        let mut layers = Layers::new(&[360, 720]);
        let (small, large) = (layers.track(360), layers.track(720));
        let screen = Screen::new(0, large.clone());
        screen.take(wish(r#"{"rid": "video-720p"}"#), &layers.broadcast).unwrap();
        layers.go_on(&[360]);
        assert!(screen.choose(&layers.broadcast).unwrap().is(&large), "a short pause");
        layers.go_on(&[360]);
        assert!(screen.choose(&layers.broadcast).unwrap().is(&small));
        let told = screen.describe(&screen.layers(&layers.broadcast));
        assert_eq!(told["0"][0]["rid"], "video-720p");
        assert!(told["0"][0]["bitrate"].is_null() && told["0"][1]["bitrate"].as_u64() > Some(0));
        screen.shows(small);
        layers.go_on(&[360, 720]);
        assert!(screen.choose(&layers.broadcast).unwrap().is(&large));
    }

    #[test]
    fn another_camera_is_no_layer() {
        let layers = Layers::new(&[360]);
        let mut other =
            layers.broadcast.add_track(TrackName::parse("video-2").unwrap(), MediaKind::Video);
        other.as_mut().unwrap().begin_group(Layers::header(1_080, 0)).unwrap();
        for shown in layers.broadcast.tracks().iter() {
            let screen = Screen::new(0, shown.clone());
            assert!(screen.choose(&layers.broadcast).unwrap().is(shown), "{}", shown.name());
        }
    }

    #[test]
    fn a_larger_layer_must_go_on_for_longer_each_time_that_it_was_left() {
        use headwater_live::layers::{Climb, FORGIVEN, STEADY};

        let layers = Layers::new(&[360, 720]);
        let (small, large) = (layers.track(360), layers.track(720));
        let (mut climb, mut now) = (Climb::default(), Instant::now());
        for steady in [1, 2, 4, 8] {
            assert!(!climb.goes(&small, &large, false, now));
            now += Duration::from_secs(steady) - Duration::from_millis(1);
            assert!(!climb.goes(&small, &large, false, now));
            now += Duration::from_millis(1);
            assert!(climb.goes(&small, &large, false, now));
            assert!(climb.goes(&large, &small, true, now), "down at once");
        }
        assert!(!climb.goes(&small, &large, false, now));
        climb.rests();
        now += Duration::from_secs(20);
        assert!(!climb.goes(&small, &large, false, now), "it has begun anew");
        assert!(climb.goes(&small, &large, true, now), "the small one has stopped");
        now += FORGIVEN + STEADY;
        assert!(!climb.goes(&small, &large, false, now));
        assert!(climb.goes(&small, &large, false, now + STEADY), "long ago");
    }
}
