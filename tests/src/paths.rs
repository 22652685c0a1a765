//! Socket-free workloads of the hot paths, for benchmarks and instruction counts.
#![allow(clippy::disallowed_methods, reason = "an origin for virtual time")]

mod ingest;

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use headwater_access::Access;
use headwater_hls::packager::parts::Cutter;
use headwater_hls::packager::window::Window;
use headwater_hls::packager::{Packager, PackagerOptions, WindowOptions, playlist};
use headwater_hls::service::{HlsOptions, HlsService, NoDemand};
use headwater_media::limits::BusLimits;
use headwater_media::{
    Broadcast, BroadcastState, ClockRate, ConfigVersion, Cursor, DiscontinuitySeq, Epoch, Frame,
    GroupHeader, GroupSeq, MediaDuration, MediaKind, MediaTime, PartPlan, Start, StreamName,
    TrackConfig, TrackName, TrackWriter, WallTime,
};
use http::Request;

pub use self::ingest::Ingest;

/// Frame size for 2.5 Mb/s at 30 fps.
pub const FRAME_BYTES: usize = 10_416;
/// The node's default RTP payload size.
pub const PAYLOAD_BYTES: usize = 1_160;
const FRAME_TICKS: i64 = 3_000;
const FRAMES_PER_GROUP: u64 = 60;
/// Frames per 200 ms part.
pub const FRAMES_PER_PART: usize = 6;

/// A synthetic video track: 30 fps, two-second groups.
pub struct Source {
    broadcast: Broadcast,
    writer: TrackWriter,
    payload: Bytes,
    frames: u64,
}

impl Source {
    /// Creates the track in a broadcast named `bench`.
    ///
    /// # Errors
    /// A bus limit is exceeded, which does not happen with the defaults.
    pub fn new() -> anyhow::Result<Self> {
        let name = StreamName::parse("bench")?;
        let broadcast = Broadcast::new(name, BusLimits::default());
        let track = TrackName::parse("video").context("invalid track name")?;
        let writer = broadcast.add_track(track, MediaKind::Video).context("cannot add a track")?;
        broadcast.set_state(BroadcastState::Live);
        Ok(Self { broadcast, writer, payload: Bytes::from(vec![7; FRAME_BYTES]), frames: 0 })
    }

    /// A reader that starts at the newest group.
    #[must_use]
    pub fn reader(&self) -> Cursor {
        self.writer.track().read(Start::Newest)
    }

    /// Appends a frame, starting a new group when one is due.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn frame(&mut self) -> anyhow::Result<()> {
        let at = i64::try_from(self.frames)? * FRAME_TICKS;
        let dts = MediaTime::new(at, ClockRate::VIDEO);
        let keyframe = self.frames.is_multiple_of(FRAMES_PER_GROUP);
        if keyframe {
            self.writer.begin_group(self.header(dts))?;
        }
        self.frames += 1;
        self.writer.append(Frame {
            pts: dts,
            dts,
            duration: MediaDuration::new(FRAME_TICKS, ClockRate::VIDEO),
            keyframe,
            capture: WallTime(0),
            payload: self.payload.clone(),
        })?;
        Ok(())
    }

    fn header(&self, start: MediaTime) -> GroupHeader {
        let parts = PartPlan::for_cadence(3_000, 1, ClockRate::VIDEO, Duration::from_millis(200));
        let codec = crate::paced::vp9();
        let config =
            TrackConfig { version: ConfigVersion(0), codec, rate: ClockRate::VIDEO, parts };
        GroupHeader {
            seq: GroupSeq(self.frames / FRAMES_PER_GROUP),
            epoch: Epoch(1),
            discontinuity: DiscontinuitySeq(0),
            start,
            wall: WallTime(1_795_384_844_000_000).plus_micros(start.micros()),
            independent: true,
            expected_frames: Some(60),
            target_duration_s: Some(2),
            config: config.into(),
        }
    }
}

/// A track on the frame bus and its readers.
pub struct Bus {
    source: Source,
    readers: Vec<Cursor>,
}

impl Bus {
    /// Creates a track with `readers` readers.
    ///
    /// # Errors
    /// As [`Source::new`].
    pub fn new(readers: usize) -> anyhow::Result<Self> {
        let source = Source::new()?;
        let readers = (0..readers).map(|_| source.reader()).collect();
        Ok(Self { source, readers })
    }

    /// Appends a frame and drains every reader; returns the number of items read.
    ///
    /// # Errors
    /// As [`Source::frame`].
    pub fn frame(&mut self) -> anyhow::Result<usize> {
        self.source.frame()?;
        let read = |reader: &mut Cursor| std::iter::from_fn(|| reader.try_next()).count();
        Ok(self.readers.iter_mut().map(read).sum())
    }
}

/// The packager's core: turns frames into parts and playlists.
pub struct Parts {
    source: Source,
    reader: Cursor,
    cutter: Cutter,
    window: Window,
}

impl Parts {
    /// A packager with a full window.
    ///
    /// # Errors
    /// As [`Source::frame`].
    pub fn new() -> anyhow::Result<Self> {
        let source = Source::new()?;
        let (reader, window) = (source.reader(), Window::new(WindowOptions::default()));
        let mut parts = Self { source, reader, cutter: Cutter::default(), window };
        for _ in 0..12 * FRAMES_PER_GROUP as usize / FRAMES_PER_PART {
            parts.part()?;
        }
        Ok(parts)
    }

    /// Produces one part and renders the playlist that lists it.
    ///
    /// # Errors
    /// As [`Source::frame`].
    pub fn part(&mut self) -> anyhow::Result<Option<String>> {
        for _ in 0..FRAMES_PER_PART {
            self.source.frame()?;
        }
        while let Some(item) = self.reader.try_next() {
            self.cutter.push(&item, |cut| self.window.push(cut));
        }
        Ok(playlist::render(&self.window.snapshot(), None, &[]))
    }
}

/// Playlist requests sent directly to the HLS service, without the HTTP server.
pub struct PlaylistRequests {
    runtime: tokio::runtime::Runtime,
    service: HlsService,
    request: Request<()>,
    _source: Source,
}

impl PlaylistRequests {
    /// A service with a stream of three segments.
    ///
    /// # Errors
    /// As [`Source::frame`].
    pub fn new() -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let mut source = Source::new()?;
        let packager = Packager::new(PackagerOptions::default());
        let _inside = runtime.enter();
        packager.attach(&source.broadcast);
        let options = HlsOptions::default();
        let demand = std::sync::Arc::new(NoDemand);
        let service = HlsService::new(packager, Access::new(false), demand, options);
        for _ in 0..3 * FRAMES_PER_GROUP + 1 {
            source.frame()?;
            runtime.block_on(tokio::task::yield_now());
        }
        drop(_inside);
        let request = Request::get("/hls/bench/-/video/index.m3u8?_HLS_msn=2&_HLS_part=3")
            .header("host", "127.0.0.1:8080")
            .header("accept-encoding", "gzip, deflate, br")
            .header("user-agent", "bench")
            .body(())?;
        let requests = Self { runtime, service, request, _source: source };
        anyhow::ensure!(requests.one() == 200, "the playlist is not served");
        Ok(requests)
    }

    /// Serves one request; returns its status.
    #[must_use]
    pub fn one(&self) -> u16 {
        let peer = IpAddr::V4(Ipv4Addr::LOCALHOST);
        self.runtime.block_on(self.service.reply(&self.request, peer)).status().as_u16()
    }
}
