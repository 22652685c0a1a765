//! Joins a stream's frames to its [`Schedule`], which exists only once the stream has had an event.

use headwater_media::codec::sei;
use headwater_media::event::{Content, Event, Events, Format};
use headwater_media::{Epoch, Frame, Language, MediaKind, MediaTime, WallTime};

use super::StreamCore;
use super::track::MappedFrame;
use crate::events::{
    Carrier, EventLimits, EventReceipt, EventRefusal, Schedule, SharedEventSettings, Source, When,
};

/// After this long without video, the audio carries the events. A static screen has a frame each second.
const NO_VIDEO_MICROS: i64 = 1_500_000;
/// How far a publisher's event may be from its newest frame. One beyond has another clock.
const LEAD_MAX_MICROS: u64 = 60_000_000;
/// The frames among which the latest in display order is.
const REORDERED_MAX: usize = 16;

impl StreamCore {
    /// Uses the node's settings, and goes on with the state that the stream had at its previous owner.
    pub(crate) fn use_settings(&mut self, settings: SharedEventSettings) {
        let mut events =
            settings.write().copied_state.remove(self.broadcast.name()).unwrap_or_default();
        self.settings = settings;
        for output in &self.outputs {
            let window = output.writer.track().window();
            let last = window.iter().rfind(|group| !group.is_empty());
            events.extend(last.into_iter().flat_map(|group| group.events()).cloned());
        }
        if !events.is_empty() {
            self.schedule.get_or_insert_default().inherit(events);
        }
        self.inherit_offset();
    }

    /// For a standby, whose frames reach no other node and whose dates do not count.
    pub(crate) fn use_limits(&mut self, limits: EventLimits) {
        self.settings.write().limits = limits;
    }

    /// The newest event of each track that has state.
    pub(crate) fn state(&self) -> &[Event] {
        self.schedule.as_deref().map_or(&[], Schedule::state)
    }

    pub(crate) fn post(
        &mut self,
        content: Content,
        when: When,
        source: Source,
        now: WallTime,
    ) -> Result<EventReceipt, EventRefusal> {
        let (limits, older_node) = {
            let settings = self.settings.read();
            (settings.limits, settings.older_node.clone())
        };
        let newest = self.newest_date();
        let posted = match older_node {
            _ if source == Source::Publisher && !limits.from_publishers => {
                Err(EventRefusal::NotFromPublishers)
            }
            Some(node) => Err(EventRefusal::OlderNode(node)),
            None => self.schedule.get_or_insert_default().post(
                (content, when, source),
                &limits,
                (newest, now),
            ),
        };
        let result = posted.as_ref().map_or_else(|refusal| refusal.problem().1, |_| "accepted");
        metrics::counter!("headwater_events_total", "result" => result).increment(1);
        posted
    }

    /// See [`crate::ingest::Publisher::event`].
    pub(crate) fn post_of_publisher(
        &mut self,
        epoch: Epoch,
        mut content: Content,
        when: When,
        now: WallTime,
    ) -> Result<EventReceipt, EventRefusal> {
        let position = self.session(epoch).ok_or(EventRefusal::NotLive)?.clock.position();
        let when = match (when, position) {
            (When::Time(time), Some((offset, newest)))
                if time.abs_diff(newest) <= LEAD_MAX_MICROS =>
            {
                When::Time(time + offset)
            }
            (When::Time(_), _) => When::NextFrame,
            (other, _) => other,
        };
        if content.format == Format::Caption {
            content.track = self.caption_language(&content.track).into();
        }
        let (track, posted) =
            (content.track.clone(), self.post(content, when, Source::Publisher, now));
        match &posted {
            Ok(_) | Err(EventRefusal::NotFromPublishers) => {}
            // Once, since the text changes with the event.
            Err(refusal) if self.warnings.contains_key(refusal.problem().1) => {}
            Err(refusal) => {
                let track: String = track.escape_debug().take(64).collect();
                self.warn(
                    refusal.problem().1,
                    format!("an event of the publisher's track `{track}` was dropped: {refusal}"),
                );
            }
        }
        posted
    }

    /// The declared language that a publisher's caption is in. Without a language it is in the first.
    fn caption_language(&mut self, given: &str) -> String {
        let (declared, given) =
            (self.broadcast.declared_captions().unwrap_or_default(), Language::parse(given));
        let exact = declared
            .languages
            .iter()
            .find(|tag| given.as_ref().is_none_or(|given| given.as_str() == *tag));
        let is_regional =
            |tag: &&String| tag.split('-').next() == given.as_ref().map(Language::as_str);
        if let Some(language) = exact.or_else(|| declared.languages.iter().find(is_regional)) {
            return language.clone();
        }
        let text = "the publisher sends captions in a language that no [[captions]] declares for this stream, \
                    so stock players do not offer them";
        self.warn("caption_language", text.into());
        given.map_or("und".into(), |language| language.to_string())
    }

    /// The capture time of the newest frame that could have carried an event.
    fn newest_date(&self) -> Option<WallTime> {
        let dates = self.outputs.iter().filter_map(|output| {
            let group = output.writer.current()?;
            let frames =
                (0..group.len()).rev().take(REORDERED_MAX).filter_map(|index| group.frame(index));
            let frame = frames.max_by_key(|frame| frame.pts.ticks())?;
            let (kind, time) = (group.header().config.codec.kind(), frame.pts.micros());
            self.carries_events(kind, time).then(|| group.date_of_zero(frame).plus_micros(time))
        });
        dates.max()
    }

    fn carries_events(&self, kind: MediaKind, time: i64) -> bool {
        let open = self.outputs.iter().filter_map(|output| output.writer.current());
        let mut videos =
            open.filter(|group| group.header().config.codec.kind() == MediaKind::Video);
        kind == MediaKind::Video
            || videos.all(|video| time - video.end().micros() > NO_VIDEO_MICROS)
    }

    /// Decodes the closed captions of a frame of the leading video, which is track `n`.
    pub(super) fn read_captions(&mut self, n: usize, frame: &MappedFrame) {
        let Some(session) = self.session.as_mut().filter(|session| session.leader == Some(n))
        else {
            return;
        };
        let Some((codec, rate)) =
            session.tracks.get(n).and_then(|track| track.codec.as_ref().zip(track.rate()))
        else {
            return;
        };
        let triplets = sei::caption_data(codec, &frame.payload);
        if triplets.is_empty() && session.captions.is_none() {
            return;
        }
        let [pts, dts] = [frame.pts, frame.dts].map(|ticks| MediaTime::new(ticks, rate).micros());
        for (time, screen) in session.captions.get_or_insert_default().push((pts, dts), triplets) {
            self.post_screen(screen, When::Time(time), frame.now);
        }
    }

    /// Takes down the closed captions of the previous publisher.
    pub(super) fn erase_captions(&mut self, now: WallTime) {
        let screens = self.state().iter().filter(|event| event.content.format == Format::Screen);
        let channels: Vec<_> = screens.map(|event| event.content.track.clone()).collect();
        for channel in channels {
            self.post_screen(Content::new(&channel, Format::Screen, ""), When::NextFrame, now);
        }
    }

    fn post_screen(&mut self, screen: Content, when: When, now: WallTime) {
        if let Err(refusal) = self.post(screen, when, Source::ClosedCaptions, now) {
            self.warn(
                "closed_captions",
                format!("the player library has missed closed captions: {refusal}"),
            );
        }
    }

    /// The events of the next frame of an output.
    pub(super) fn events_for(&mut self, output: usize, frame: &Frame) -> Option<Events> {
        self.schedule.as_ref()?;
        let group = self.outputs.get(output)?.writer.current()?;
        let (kind, time) = (group.header().config.codec.kind(), frame.pts.micros());
        // While an older node runs, what was accepted waits.
        if !self.carries_events(kind, time) || self.settings.read().older_node.is_some() {
            return None;
        }
        let carrier =
            Carrier { kind, time, zero: group.date_of_zero(frame), is_entry: group.is_empty() };
        Some(self.schedule.as_mut()?.attach(&mut self.outputs.get_mut(output)?.lane, carrier))
    }
}
