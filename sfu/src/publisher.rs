//! A publisher's session: passes depacketized frames to the sink and requests keyframes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use headwater_media::{ClockRate, MediaKind, MediaTime, WallTime};
use str0m::format::Codec;
use str0m::media::{KeyframeRequestKind, MediaData, Mid, Rid};
use str0m::{Event, Rtc};

use crate::config::SfuConfig;
use crate::error::CloseReason;
use crate::event_channel::EventChannel;
use crate::frames::{IncomingCodec, IncomingFrame, PublisherSink, TrackSlot};
use crate::keyframes::KeyframeScheduler;
use crate::now::Now;
use crate::stats::SessionCounters;
use crate::timeline::{ClockMapping, Timeline, TrackTimeline};

/// Maximum encoded streams per publisher: three layers each for a few cameras.
const TRACKS_MAX: usize = 16;
const _: () = assert!(TRACKS_MAX <= crate::keyframes::TRACKS_MAX);
/// How often the sink is polled for keyframe requests.
const KEYFRAME_POLL: Duration = Duration::from_millis(50);
/// How often the bitrate limit is sent.
const REMB_INTERVAL: Duration = Duration::from_secs(1);
/// After this long without a frame, the audio that is missing is not requested. It would come too
/// late for viewers, and resume up to two seconds before the video.
const OUTAGE: Duration = Duration::from_millis(500);
/// How many packets str0m keeps track of for its requests, with the newest.
const NACK_WINDOW: u8 = 101;

/// An m-line of the offer.
pub(crate) struct IncomingLine {
    pub(crate) mid: Mid,
    /// The publisher supports NACK.
    pub(crate) supports_nack: bool,
}

/// One encoded stream.
struct IncomingTrack {
    mid: Mid,
    rid: Option<Rid>,
    slot: TrackSlot,
    timeline: TrackTimeline,
    report: Option<ClockMapping>,
    /// After an outage: the frames until lost audio is requested again.
    frames_without_nack: u8,
}

/// A publisher's session.
pub(crate) struct Publisher {
    sink: Box<dyn PublisherSink>,
    /// The offer's m-lines, in order.
    lines: Vec<IncomingLine>,
    tracks: Vec<IncomingTrack>,
    timeline: Timeline,
    keyframes: KeyframeScheduler,
    connected: bool,
    last_frame: Option<Instant>,
    next_keyframe_poll: Option<Instant>,
    bitrate_max: u64,
    next_remb: Option<Instant>,
    pub(crate) channel: EventChannel,
}

impl Publisher {
    pub(crate) fn new(
        config: &SfuConfig,
        lines: Vec<IncomingLine>,
        sink: Box<dyn PublisherSink>,
    ) -> Self {
        Self {
            sink,
            lines,
            tracks: Vec::new(),
            timeline: Timeline::default(),
            keyframes: KeyframeScheduler::new(config.keyframe_interval, config.keyframe_spacing),
            connected: false,
            last_frame: None,
            next_keyframe_poll: None,
            bitrate_max: config.publisher_bitrate_max,
            next_remb: None,
            channel: EventChannel::default(),
        }
    }

    pub(crate) fn event(
        &mut self,
        rtc: &mut Rtc,
        event: Event,
        counters: &SessionCounters,
        now: Now,
    ) -> Result<(), CloseReason> {
        if let Some(answer) =
            self.channel.handle(&event).and_then(|message| self.sink.event(message))
        {
            self.channel.queue(answer);
        }
        match event {
            Event::Connected if !self.connected => {
                self.connected = true;
                self.next_keyframe_poll = Some(now.instant);
                self.next_remb = Some(now.instant);
                self.sink.connected();
                Ok(())
            }
            Event::SenderFeedback(feedback) => {
                let info = feedback.sender_info;
                let time = info.rtp_time;
                let found =
                    self.tracks.iter_mut().find(|t| t.mid == feedback.mid && t.rid == feedback.rid);
                if let Some(track) = found {
                    track.report = clock_mapping(info.ntp_time, media_time(time));
                }
                Ok(())
            }
            Event::MediaData(data) => self.frame(rtc, data, counters, now),
            Event::StreamPaused(stream) if !stream.paused => {
                self.enable_nack(rtc, stream.mid, stream.rid);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn frame(
        &mut self,
        rtc: &mut Rtc,
        data: MediaData,
        counters: &SessionCounters,
        now: Now,
    ) -> Result<(), CloseReason> {
        let Some(codec) = incoming_codec(&data) else { return Ok(()) };
        let Some(at) = self.track(&data, codec) else { return Ok(()) };
        let keyframe = matches!(codec, IncomingCodec::Opus { .. }) || data.is_keyframe();
        let video = !matches!(codec, IncomingCodec::Opus { .. });
        if video {
            self.watch_keyframes(rtc, at, keyframe, data.contiguous, now);
        }
        self.last_frame = Some(now.instant);
        self.resume_nack(rtc, at);
        let Some(track) = self.tracks.get_mut(at) else { return Ok(()) };
        let time = media_time(data.time);
        let arrival = now.wall_at(data.network_time);
        let absolute = data.ext_vals.abs_capture_time;
        let report = data
            .last_sender_info
            .and_then(|info| clock_mapping(info.ntp_time, media_time(info.rtp_time)));
        let absolute = absolute.and_then(|absolute| clock_mapping(absolute.capture_time, time));
        let mapping = absolute.or(report).or(track.report);
        let (capture, synced) = self.timeline.capture(&mut track.timeline, time, arrival, mapping);
        if let Some(absolute) = absolute.filter(|_| video) {
            self.sink.encoder_clock(capture, absolute.ntp);
        }
        counters.frames.fetch_add(1, Ordering::Relaxed);
        if keyframe && video {
            counters.keyframes.fetch_add(1, Ordering::Relaxed);
        }
        let frame = IncomingFrame {
            track: track.slot.clone(),
            codec,
            time,
            capture,
            synced,
            keyframe,
            contiguous: data.contiguous,
            data: Bytes::from_owner(data.data),
            received: data.network_time,
        };
        self.sink.frame(frame).map_err(|_| CloseReason::SinkClosed)
    }

    /// Enables NACKs for a stream that has started. By default str0m sends them only with RTX, but
    /// some publishers, such as OBS, retransmit in the media stream itself.
    fn enable_nack(&self, rtc: &mut Rtc, mid: Mid, rid: Option<Rid>) {
        if self.lines.iter().any(|line| line.mid == mid && line.supports_nack)
            && !self.tracks.iter().any(|track| track.mid == mid && track.frames_without_nack > 0)
            && let Some(stream) = rtc.direct_api().stream_rx_by_mid(mid, rid)
        {
            stream.suppress_nack(false);
        }
    }

    /// Stops the requests for audio once an outage has begun.
    fn suspend_nack(&mut self, rtc: &mut Rtc, now: Instant) {
        if self.last_frame.take_if(|at| *at + OUTAGE <= now).is_none() {
            return;
        }
        for track in self.tracks.iter_mut().filter(|track| track.slot.kind == MediaKind::Audio) {
            track.frames_without_nack = NACK_WINDOW;
            if let Some(stream) = rtc.direct_api().stream_rx_by_mid(track.mid, track.rid) {
                stream.suppress_nack(true);
            }
        }
    }

    /// Counts a frame of track `at`, and resumes its requests once they cannot reach the outage.
    fn resume_nack(&mut self, rtc: &mut Rtc, at: usize) {
        let suspended = self.tracks.get_mut(at).filter(|track| track.frames_without_nack > 0);
        let Some(track) = suspended else { return };
        track.frames_without_nack -= 1;
        let (mid, rid) = (track.mid, track.rid);
        self.enable_nack(rtc, mid, rid);
    }

    fn watch_keyframes(
        &mut self,
        rtc: &mut Rtc,
        track: usize,
        keyframe: bool,
        contiguous: bool,
        now: Now,
    ) {
        self.keyframes.frame_arrived(track);
        if keyframe {
            self.keyframes.keyframe_arrived(track, now.instant);
        } else if !contiguous {
            self.keyframes.loss(track);
        }
        self.request_if_due(rtc, now);
    }

    /// A frame of an unknown track could not be depacketized, so all video needs a keyframe.
    pub(crate) fn frame_lost(&mut self) {
        let tracks = self.tracks.iter().enumerate();
        let videos = tracks.filter(|(_, track)| track.slot.kind == MediaKind::Video);
        videos.for_each(|(at, _)| self.keyframes.loss(at));
    }

    /// The index of the frame's track, which is added if it is new.
    fn track(&mut self, data: &MediaData, codec: IncomingCodec) -> Option<usize> {
        let known = self.tracks.iter().position(|t| t.mid == data.mid && t.rid == data.rid);
        if known.is_some() || self.tracks.len() >= TRACKS_MAX {
            return known;
        }
        let kind = match codec {
            IncomingCodec::Opus { .. } => MediaKind::Audio,
            _ => MediaKind::Video,
        };
        let line = self.lines.iter().position(|line| line.mid == data.mid)?;
        let rid = data.rid.map(|rid| Arc::<str>::from(&*rid));
        self.tracks.push(IncomingTrack {
            mid: data.mid,
            rid: data.rid,
            slot: TrackSlot { kind, line, rid },
            timeline: TrackTimeline::default(),
            report: None,
            frames_without_nack: 0,
        });
        Some(self.tracks.len() - 1)
    }

    /// Requests a keyframe on all layers if one is due. Returns whether a request was written.
    fn request_if_due(&mut self, rtc: &mut Rtc, now: Now) -> bool {
        let video = |t: &&IncomingTrack| t.slot.kind == MediaKind::Video;
        if !self.tracks.iter().any(|t| video(&t)) || !self.keyframes.poll(now.instant) {
            return false;
        }
        let mut requested = false;
        for track in self.tracks.iter().filter(video) {
            let Some(mut writer) = rtc.writer(track.mid) else { continue };
            let result = writer.request_keyframe(track.rid, KeyframeRequestKind::Pli);
            requested |= result.is_ok();
        }
        requested
    }

    /// Handles expired timers. Returns whether str0m has something new to send.
    pub(crate) fn timeout(&mut self, rtc: &mut Rtc, now: Now) -> bool {
        let mut changed = false;
        if let Some(at) = self.next_keyframe_poll
            && at <= now.instant
        {
            self.next_keyframe_poll = Some(now.instant + KEYFRAME_POLL);
            self.suspend_nack(rtc, now.instant);
            if self.sink.wants_keyframe(now.instant) {
                self.keyframes.request();
            }
            changed |= self.request_if_due(rtc, now);
        }
        if let Some(at) = self.next_remb
            && at <= now.instant
        {
            self.next_remb = Some(now.instant + REMB_INTERVAL);
            changed |= self.limit_bitrate(rtc);
        }
        changed
    }

    fn limit_bitrate(&self, rtc: &mut Rtc) -> bool {
        let mut changed = false;
        for track in self.tracks.iter().filter(|t| t.slot.kind == MediaKind::Video) {
            let mut direct = rtc.direct_api();
            if let Some(stream) = direct.stream_rx_by_mid(track.mid, track.rid) {
                stream.request_remb(self.bitrate_max.into());
                changed = true;
            }
        }
        changed
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let remb = self.next_remb.into_iter();
        self.next_keyframe_poll.into_iter().chain(remb).min()
    }

    pub(crate) fn closed(&mut self, reason: CloseReason) {
        self.sink.closed(reason);
    }
}

fn media_time(time: str0m::media::MediaTime) -> MediaTime {
    let rate = ClockRate::new(time.denom()).unwrap_or(ClockRate::VIDEO);
    MediaTime::new(i64::try_from(time.numer()).unwrap_or(i64::MAX), rate)
}

/// `None` for senders without a wall clock, which report zero or their uptime; str0m maps both to
/// the Unix epoch.
fn clock_mapping(ntp: SystemTime, rtp: MediaTime) -> Option<ClockMapping> {
    let since = ntp.duration_since(SystemTime::UNIX_EPOCH).ok().filter(|since| !since.is_zero())?;
    Some(ClockMapping { ntp: WallTime(i64::try_from(since.as_micros()).ok()?), rtp })
}

fn incoming_codec(data: &MediaData) -> Option<IncomingCodec> {
    let spec = data.params.spec();
    match spec.codec {
        Codec::H264 => Some(IncomingCodec::H264),
        Codec::Vp8 => Some(IncomingCodec::Vp8),
        Codec::Vp9 => Some(IncomingCodec::Vp9),
        Codec::Av1 => Some(IncomingCodec::Av1),
        Codec::Opus => {
            Some(IncomingCodec::Opus { channels: spec.channels.unwrap_or(2).clamp(1, 2) })
        }
        _ => None,
    }
}
