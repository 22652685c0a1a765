//! A camera's tracks, from their packets to the stream.

use bytes::Bytes;
use headwater_live::events::When;
use headwater_live::ingest::{Publisher, PushError, TrackId};
use headwater_live::sessions::SessionHandle;
use headwater_media::{ClockRate, Labels, MediaKind, WallTime};

use super::audio::Audio;
use super::clocks::Clocks;
use super::klv::Klv;
use super::rtp::{self, Before, Packet, Sequence};
use super::sdp::{KLV, Media};
use super::video::{Parsed, Video};
use crate::remotes::Connection;
use crate::remotes::frames::Frames;

/// Audio that has not begun after this long is not about to.
const AUDIO_WAIT_MICROS: i64 = 3_000_000;
/// A loss is told for this long.
const LOSS_MICROS: i64 = 60_000_000;

enum Depacketizer {
    Video(Video),
    Audio(Audio),
    Klv(Klv),
}

/// A track that can be used.
pub(super) struct Track {
    pub(super) media: Media,
    depacketizer: Depacketizer,
    sequence: Sequence,
    /// Audio is announced at its first frame, since many cameras describe a microphone that is off.
    id: Option<TrackId>,
    /// Until a packet has the described payload type, any will do.
    has_right_type: bool,
    last_packet: Option<WallTime>,
}

impl Track {
    /// `reorders`: its packets come by UDP. The error says why the track is left out.
    pub(super) fn new(media: Media, reorders: bool) -> Result<Self, String> {
        let (depacketizer, codecs) = match media.kind {
            _ if media.encoding == KLV => (Some(Depacketizer::Klv(Klv::default())), ""),
            MediaKind::Video => (Video::new(&media).map(Depacketizer::Video), "H.264 or H.265"),
            MediaKind::Audio => (Audio::new(&media).map(Depacketizer::Audio), "AAC, Opus or G.711"),
        };
        let Some(depacketizer) = depacketizer else {
            let (name, encoding) = (media.name(), &media.encoding);
            return Err(format!(
                "the camera's {name} is left out because it is {encoding}: set it to {codecs}"
            ));
        };
        let sequence = Sequence::new(reorders);
        Ok(Self {
            media,
            depacketizer,
            sequence,
            id: None,
            has_right_type: false,
            last_packet: None,
        })
    }

    fn announce(&mut self, publisher: &mut Publisher) -> Result<TrackId, PushError> {
        if let Some(id) = self.id {
            return Ok(id);
        }
        let id = *self.id.insert(publisher.add_track(self.media.kind)?);
        publisher.label(id, Labels { language: self.media.language.clone(), ..Labels::default() });
        Ok(id)
    }
}

/// All tracks of a session.
pub(super) struct Tracks {
    tracks: Vec<Track>,
    clocks: Clocks,
    pub(super) publisher: Publisher,
    frames: Frames,
    began: WallTime,
    last_loss: Option<WallTime>,
    /// Kept for their memory.
    ordered: Vec<(Before, Packet)>,
    parsed: Parsed,
}

impl Tracks {
    pub(super) fn new(
        mut tracks: Vec<Track>,
        (mut publisher, session): (Publisher, SessionHandle),
        now: WallTime,
    ) -> Result<Self, PushError> {
        for video in tracks.iter_mut().filter(|track| track.media.kind == MediaKind::Video) {
            video.announce(&mut publisher)?;
        }
        let clocks = Clocks::new(tracks.iter().map(|track| track.media.kind));
        let (ordered, parsed) = Default::default();
        Ok(Self {
            tracks,
            clocks,
            publisher,
            frames: Frames::new(session),
            began: now,
            last_loss: None,
            ordered,
            parsed,
        })
    }

    /// Takes RTP or RTCP of the track `index`; without that, of the track with its payload type.
    pub(super) fn push(
        &mut self,
        index: Option<usize>,
        bytes: &Bytes,
        now: WallTime,
    ) -> Result<(), PushError> {
        self.frames.count_bytes(bytes.len());
        if rtp::is_rtcp(bytes) {
            if let Some((index, report)) = index.zip(rtp::sender_report(bytes)) {
                self.clocks.report(index, report);
            }
            return Ok(());
        }
        let Some(packet) = Packet::parse(bytes) else { return Ok(()) };
        let is_described = |track: &Track| track.media.payload_type == packet.payload_type;
        let Some(index) = index.or_else(|| self.tracks.iter().position(is_described)) else {
            return Ok(());
        };
        let track = &mut self.tracks[index];
        let is_described = is_described(track);
        track.has_right_type |= is_described;
        track.last_packet = Some(now);
        // Packets of another type, such as a maker's own data, have numbers of the same sequence.
        track.sequence.push(packet, now, &mut self.ordered);
        for (before, packet) in self.ordered.drain(..) {
            match before {
                Before::Nothing => {}
                Before::Loss => self.last_loss = Some(now),
                Before::Restart => self.clocks.restart(index),
            }
            let is_media = !track.has_right_type || packet.payload_type == track.media.payload_type;
            let mut time = |timestamp, rate| self.clocks.map(index, (timestamp, rate), now);
            match (&mut track.depacketizer, before != Before::Nothing) {
                (Depacketizer::Video(video), true) => video.lose(),
                (Depacketizer::Audio(audio), true) => audio.lose(),
                (Depacketizer::Klv(klv), true) => klv.lose(),
                _ => {}
            }
            match &mut track.depacketizer {
                _ if !is_media => {}
                Depacketizer::Klv(klv) => {
                    if let Some(unit) = klv.push(&packet) {
                        self.publisher.event(unit, When::NextFrame, now);
                    }
                }
                Depacketizer::Video(video) => {
                    let rate = ClockRate::new(track.media.rate).unwrap_or(ClockRate::VIDEO);
                    video.push(&packet, |timestamp| time(timestamp, rate), &mut self.parsed);
                }
                Depacketizer::Audio(audio) => audio.push((&packet, now), time, &mut self.parsed),
            }
        }
        for frame in self.parsed.drain(..) {
            match track.announce(&mut self.publisher) {
                Ok(id) => self.frames.push((&mut self.publisher, id), frame, now)?,
                Err(error) if error.is_fatal() => return Err(error),
                Err(error) => self.publisher.leave_out(
                    "source_tracks",
                    format!("a track of the camera is left out: {error}"),
                ),
            }
        }
        Ok(())
    }

    /// When the last packet came: of video, or of any track while no video has.
    pub(super) fn last_packet(&self) -> WallTime {
        let newest = |kind| {
            self.tracks
                .iter()
                .filter(|track| track.media.kind == kind)
                .filter_map(|track| track.last_packet)
                .max()
        };
        newest(MediaKind::Video).or(newest(MediaKind::Audio)).unwrap_or(self.began)
    }

    /// Tells the operator what is wrong now.
    pub(super) fn report(&self, connection: &Connection, now: WallTime) {
        let mut audio = None;
        for track in &self.tracks {
            match &track.depacketizer {
                Depacketizer::Video(video) => match video.faults() {
                    (true, _) => self.publisher.warn_of_missing_parameter_sets(),
                    (_, true) => self.publisher.warn_of_intra_refresh(),
                    _ => {}
                },
                Depacketizer::Klv(_) => {}
                Depacketizer::Audio(_) if track.id.is_some() => {}
                Depacketizer::Audio(_) => {
                    audio = Some(match track.last_packet {
                        _ if now.micros_since(self.began) < AUDIO_WAIT_MICROS => {
                            "the audio has not started"
                        }
                        None => {
                            "the camera describes audio but sends none: check that its microphone is on"
                        }
                        Some(_) => {
                            "the camera's audio is not what it describes: set it to another codec"
                        }
                    });
                }
            }
        }
        connection.note("audio", audio.map(Into::into));
        let is_losing = self.last_loss.is_some_and(|at| now.micros_since(at) < LOSS_MICROS);
        let loss = "packets from the camera are lost: check the network, or lower its bitrate";
        connection.note("loss", is_losing.then(|| loss.into()));
        let clock = "the video's timestamps run too fast or too slowly, so frames are timed by their arrival";
        connection.note("clock", self.clocks.has_wrong_clock().then(|| clock.into()));
    }
}
