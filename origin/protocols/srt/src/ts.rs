//! MPEG-TS ingest: feeds the program's elementary streams to a [`Publisher`].
//!
//! After packet loss, damaged frames are dropped and counted. Intact frames pass on: decoders
//! conceal missing references until the next keyframe.

mod audio;
mod converted_audio;
mod parser;

use std::collections::HashSet;

use headwater_live::events::When;
use headwater_live::ingest::{Publisher, PushError, RawFrame, TrackId};
use headwater_live::recode::{NewRecoder, no_recoder};
use headwater_media::codec::{CodecError, FrameStamp, ParsedFrame};
use headwater_media::time::widen;
use headwater_media::ts::{
    DemuxOptions, Demuxer, Event, LostReason, Pes, SCTE_35, StreamFormat, may_be_metadata,
};
use headwater_media::{ClockRate, Labels, Language, MediaKind, MediaTime, WallTime};
use metrics::counter;

use self::parser::Parser;

/// Maximum elementary streams per publisher; further ones are ignored.
const STREAMS_MAX: usize = 16;
/// Maximum bytes of incomplete frames across all streams.
const BUFFERED_BYTES_MAX: usize = 32 << 20;

/// Width of MPEG-TS timestamps.
pub(crate) const TIME_BITS: u32 = 33;

/// Totals of a [`TsIngest`].
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct TsCounts {
    /// Frames accepted by the publisher.
    pub frames: u64,
    /// Frames or damaged fragments dropped.
    pub dropped: u64,
}

/// One publisher's transport stream.
pub struct TsIngest {
    demuxer: Demuxer,
    publisher: Publisher,
    new_recoder: NewRecoder,
    streams: Vec<Stream>,
    counts: TsCounts,
    /// Bytes received but not yet counted against the publisher's bitrate limit.
    uncharged_bytes: usize,
    warned: HashSet<&'static str>,
    /// Descriptions of unsupported streams.
    unsupported: Vec<String>,
    /// The newest PTS, near which a cue's is unwrapped.
    newest_pts: Option<i64>,
}

struct Stream {
    pid: u16,
    codec: StreamFormat,
    track: TrackId,
    parser: Parser,
    /// The PMT no longer lists it; a stream of the same kind may reuse its track.
    ended: bool,
    /// It reuses a track of another codec, and its own headers have not arrived yet.
    awaits_codec: bool,
}

impl TsIngest {
    /// Feeds `publisher`.
    #[must_use]
    pub fn new(publisher: Publisher) -> Self {
        Self {
            demuxer: Demuxer::with_all_formats(DemuxOptions::default()),
            publisher,
            new_recoder: no_recoder,
            streams: Vec::new(),
            counts: TsCounts::default(),
            uncharged_bytes: 0,
            warned: HashSet::new(),
            unsupported: Vec::new(),
            newest_pts: None,
        }
    }

    /// Accepts MPEG audio and AC-3 too, which `new_recoder` transcodes to AAC.
    #[must_use]
    pub fn with_recoder(self, new_recoder: NewRecoder) -> Self {
        Self { new_recoder, ..self }
    }

    /// The publisher being fed.
    #[must_use]
    pub fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    /// The publisher, for tracks that do not come in MPEG-TS.
    pub fn publisher_mut(&mut self) -> &mut Publisher {
        &mut self.publisher
    }

    /// The totals so far.
    #[must_use]
    pub fn counts(&self) -> TsCounts {
        self.counts
    }

    /// Handles bytes received at `now`. They need not be aligned to TS packets.
    ///
    /// # Errors
    /// Only errors that must end the session.
    pub fn push(&mut self, bytes: &[u8], now: WallTime) -> Result<(), PushError> {
        self.demuxer.push(bytes);
        self.drain(now)
    }

    /// Flushes buffered frames at the end of the stream.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn finish(&mut self, now: WallTime) -> Result<(), PushError> {
        self.demuxer.finish();
        self.drain(now)?;
        for at in 0..self.streams.len() {
            let rest = self.streams.get_mut(at).map(|stream| stream.parser.finish());
            rest.into_iter().flatten().try_for_each(|unit| self.unit(at, unit, now))?;
        }
        Ok(())
    }

    fn drain(&mut self, now: WallTime) -> Result<(), PushError> {
        while let Some(event) = self.demuxer.poll() {
            self.handle(event, now)?;
        }
        Ok(())
    }

    /// Handles an event of a demultiplexer other than its own.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn handle(&mut self, event: Event, now: WallTime) -> Result<(), PushError> {
        match event {
            Event::Stream { pid, format: codec, language } => {
                self.begin(pid, codec)?;
                self.label(pid, language);
            }
            Event::TrackEnded { pid } => {
                for stream in self.streams.iter_mut().filter(|stream| stream.pid == pid) {
                    stream.ended = true;
                }
            }
            Event::Pes(pes) => {
                self.uncharged_bytes += pes.data.len();
                self.newest_pts = pes.pts.or(self.newest_pts);
                self.pes(&pes, now)?;
                // Bytes that yield no frame count against the bitrate limit too.
                let idle = self.uncharged_bytes.saturating_sub(self.buffered());
                self.uncharged_bytes -= idle;
                self.publisher.charge(idle, now)?;
            }
            Event::Lost { pid, reason } => self.lost(pid, reason),
            Event::Unsupported { pid, name, .. } => self.leave_out(pid, name),
            Event::Cues(Ok(cues)) => {
                for cue in cues {
                    let ticks = cue.pts.map(|pts| widen(pts, TIME_BITS, self.newest_pts));
                    self.publisher.cue(cue, ticks.map(|it| MediaTime::new(it, ClockRate::VIDEO)));
                }
            }
            Event::Cues(Err(error)) => self.publisher.warn_of_cue(&error),
            Event::Metadata(pts, content) => {
                let time = pts.map(|ticks| MediaTime::new(ticks, ClockRate::VIDEO).micros());
                self.publisher.event(content, time.map_or(When::NextFrame, When::Time), now);
            }
            Event::Data { pid, name } if may_be_metadata(name) => {
                tracing::info!(
                    pid,
                    "{name} in the MPEG-TS stream is forwarded only if it is ID3 or KLV"
                );
            }
            Event::Data { pid, name } if name != SCTE_35 => {
                tracing::info!(pid, "{name} in the MPEG-TS stream is not forwarded");
            }
            _ => {}
        }
        Ok(())
    }

    fn begin(&mut self, pid: u16, codec: StreamFormat) -> Result<(), PushError> {
        let is_same = |stream: &Stream| stream.ended && stream.codec == codec;
        let is_alike =
            |stream: &Stream| stream.ended && stream.codec.is_video() == codec.is_video();
        let same = self.streams.iter().position(is_same);
        let replaced = same.or_else(|| self.streams.iter().position(is_alike));
        if let Some(stream) = replaced.and_then(|at| self.streams.get_mut(at)) {
            stream.pid = pid;
            stream.ended = false;
            // Players continue on this track once the new codec is known.
            stream.awaits_codec |= stream.codec != codec;
            stream.codec = codec;
            stream.parser = Parser::new(codec, self.new_recoder);
            return Ok(());
        }
        if self.streams.len() >= STREAMS_MAX {
            self.warn(
                "ts-streams",
                format!("more than {STREAMS_MAX} elementary streams: the rest are ignored"),
            );
            return Ok(());
        }
        let kind = if codec.is_video() { MediaKind::Video } else { MediaKind::Audio };
        match self.publisher.add_track(kind) {
            Ok(track) => {
                let parser = Parser::new(codec, self.new_recoder);
                let (ended, awaits_codec) = (false, false);
                self.streams.push(Stream { pid, codec, track, parser, ended, awaits_codec });
                Ok(())
            }
            Err(error) if error.is_fatal() => Err(error),
            Err(error) => {
                self.warn("ts-tracks", format!("PID {pid} is ignored: {error}"));
                Ok(())
            }
        }
    }

    fn label(&self, pid: u16, language: Option<Language>) {
        if let Some(stream) = self.streams.iter().find(|stream| stream.pid == pid) {
            self.publisher.label(stream.track, Labels { language, ..Labels::default() });
        }
    }

    /// Warns of an unsupported stream. Lists all of them, as any may be the one that the user
    /// misses.
    fn leave_out(&mut self, pid: u16, name: &str) {
        let one = format!("{name} (PID {pid})");
        if self.unsupported.len() >= STREAMS_MAX || self.unsupported.contains(&one) {
            return;
        }
        self.unsupported.push(one);
        let text = format!(
            "unsupported MPEG-TS streams were left out: {}; encode video as H.264 or \
             H.265 and audio as AAC or Opus (ffmpeg: -c:v libx264 -c:a aac)",
            self.unsupported.join(", ")
        );
        self.publisher.leave_out("ts-codec", text);
    }

    fn lost(&mut self, pid: Option<u16>, reason: LostReason) {
        counter!("headwater_ts_lost_total", "reason" => reason.name()).increment(1);
        if reason == LostReason::Scrambled {
            self.warn(
                "ts-scrambled",
                "the MPEG-TS stream is scrambled: send it unscrambled and encrypt with SRT's \
                 passphrase"
                    .to_owned(),
            );
        }
        if reason == LostReason::Continuity {
            self.warn(
                "ts-loss",
                "packets of the MPEG-TS stream are missing: raise SRT's latency if the network \
                 loses them, or fix the encoder (GStreamer's mpegtsmux needs alignment=7)"
                    .to_owned(),
            );
        }
        let hit = |stream: &&mut Stream| pid.is_none_or(|pid| stream.pid == pid);
        for stream in self.streams.iter_mut().filter(hit) {
            self.counts.dropped += 1;
            stream.parser.reset();
        }
    }

    fn pes(&mut self, pes: &Pes, now: WallTime) -> Result<(), PushError> {
        let is_match = |stream: &Stream| stream.pid == pes.pid && !stream.ended;
        let Some(at) = self.streams.iter().position(is_match) else { return Ok(()) };
        let Some(stream) = self.streams.get_mut(at) else { return Ok(()) };
        let units = stream.parser.push(pes);
        if stream.parser.has_intra_refresh() && self.warned.insert("ts-intra-refresh") {
            self.publisher.warn_of_intra_refresh();
        }
        if stream.parser.lacks_sets() && self.warned.insert("ts-parameter-sets") {
            self.publisher.warn_of_missing_parameter_sets();
        }
        if self.buffered() > BUFFERED_BYTES_MAX {
            self.lost(Some(pes.pid), LostReason::TooLarge);
        }
        units.into_iter().try_for_each(|unit| self.unit(at, unit, now))
    }

    /// Bytes of incomplete frames.
    fn buffered(&self) -> usize {
        self.streams.iter().map(|stream| stream.parser.buffered()).sum()
    }

    fn unit(
        &mut self,
        at: usize,
        unit: Result<ParsedFrame, CodecError>,
        now: WallTime,
    ) -> Result<(), PushError> {
        let Some(stream) = self.streams.get_mut(at) else { return Ok(()) };
        let ParsedFrame { payload, keyframe, config, stamp } = match unit {
            Ok(unit) => unit,
            Err(error) => {
                counter!("headwater_ts_lost_total", "reason" => "codec").increment(1);
                self.counts.dropped += 1;
                self.warn(
                    "ts-damaged",
                    format!("a frame of the MPEG-TS stream was dropped: {error}"),
                );
                return Ok(());
            }
        };
        let track = stream.track;
        stream.awaits_codec &= config.is_none();
        if let Some(codec) = config {
            self.publisher.configure(track, codec)?;
        } else if stream.awaits_codec {
            self.counts.dropped += 1;
            return Ok(());
        }
        if payload.is_empty() {
            return Ok(());
        }
        let Some(FrameStamp { pts, dts }) = stamp else {
            self.counts.dropped += 1;
            counter!("headwater_ts_lost_total", "reason" => "no-time").increment(1);
            self.warn("ts-no-time", "frames without timestamps (PTS) were dropped".to_owned());
            return Ok(());
        };
        let frame = RawFrame { pts, dts, keyframe, capture: None, payload };
        self.uncharged_bytes = self.uncharged_bytes.saturating_sub(frame.payload.len());
        match self.publisher.push(track, frame, now) {
            Ok(()) => self.counts.frames += 1,
            Err(error) if error.is_fatal() => return Err(error),
            Err(_) => self.counts.dropped += 1,
        }
        Ok(())
    }

    fn warn(&mut self, key: &'static str, text: String) {
        if self.warned.insert(key) {
            self.publisher.warn(key, text);
        }
    }
}

#[cfg(test)]
mod tests;
