//! `[events]`, `[[captions]]` and `[[angles]]`.

use std::time::Duration;

use headwater_access::StreamGlob;
use headwater_config::{
    BitRate, Findings, List, Schema, Selection, Traits, Tree, require_streams, section,
};
use headwater_live::events::EventLimits;
use headwater_media::captions::Channel;
use headwater_media::{Language, StreamName};

const LANGUAGES_MAX: usize = 16;
const ANGLES_MAX: usize = 16;
const DELAY_MAX: Duration = Duration::from_secs(10);

section! {
    /// Data that is tied to frames: scores, captions, ID3 and KLV. The limits hold for each stream, once for
    /// the API and once for its publisher. Set it alike on all origins.
    EventsSection ["events"] {
        /// Events per second; ten seconds' worth may come at once.
        rate: u32 = EventLimits::default().rate, in (1, 500);
        /// The same for their data, which every viewer gets.
        bitrate: BitRate = BitRate(8 * EventLimits::default().byte_rate), in (BitRate(32_000), BitRate::mbps(2));
        /// Events that wait for their frames.
        waiting: u32 = EventLimits::default().waiting, in (1, 10_000);
        /// Whether viewers get the ID3, KLV and data messages of publishers and sources. KLV may tell where a
        /// camera is.
        from_publishers: bool = true;
    }
}

impl EventsSection {
    pub(crate) fn limits(&self) -> EventLimits {
        let Self { rate, waiting, from_publishers, .. } = *self;
        EventLimits { rate, byte_rate: self.bitrate.0 / 8, waiting, from_publishers }
    }
}

section! {
    /// The captions that players are offered; repeat the section for more. The first whose pattern matches a
    /// stream applies. Set it alike on all origins.
    Captions ["captions"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// The languages of captions from the API or from RTMP's onTextData.
        languages: Vec<Language> = Vec::new();
        /// Channels of CEA-608 and 708 in the video, with their languages: ["CC1=en", "SERVICE2=es"]. Without
        /// this, a channel is offered once it has had text.
        channels: Vec<Channel> = Vec::new();
    }
}

impl List for Captions {
    const TRAITS: Traits = Traits::ORDERED;

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        if self.languages.is_empty() && self.channels.is_empty() {
            return Err("needs languages such as [\"en\"], or channels such as [\"CC1=en\"]".into());
        }
        if self.languages.len() > LANGUAGES_MAX {
            return Err(format!("may have {LANGUAGES_MAX} languages"));
        }
        Ok(())
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }

    fn for_relays(&self) -> Option<Self> {
        Some(self.clone())
    }
}

section! {
    /// Cameras of one scene, between which viewers choose; repeat the section for more. Set it alike on all
    /// origins.
    Angles ["angles"] {
        /// The streams' names. The first has the audio, the events and the room.
        streams: Vec<StreamName> = Vec::new();
        /// For each stream, how long its frames take from the camera to the node: ["0ms", "400ms"].
        offsets: Vec<Duration> = Vec::new();
        /// Whether an encoder's own clock takes the place of its offset: time codes that are the time of day,
        /// or WebRTC's abs-capture-time.
        encoder_clock: bool = true;
        /// The least target latency of these streams. By default 800 ms more than the largest offset.
        latency: Option<Duration> = None;
    }
}

fn named_twice(stream: &StreamName) -> String {
    format!("names {stream} a second time: a stream is an angle of one scene")
}

impl List for Angles {
    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        if !(2..=ANGLES_MAX).contains(&self.streams.len()) {
            return Err(format!(
                "needs 2 to {ANGLES_MAX} streams, such as [\"match/main\", \"match/goal\"]"
            ));
        }
        for (at, stream) in self.streams.iter().enumerate() {
            if self.streams[..at].contains(stream) {
                return Err(named_twice(stream));
            }
        }
        if ![0, self.streams.len()].contains(&self.offsets.len()) {
            return Err(format!(
                "needs one offset for each of its {} streams, or none",
                self.streams.len()
            ));
        }
        if self.offsets.iter().chain(&self.latency).any(|delay| *delay > DELAY_MAX) {
            return Err("may have offsets and a latency of 10s at most".into());
        }
        Ok(())
    }

    fn conflict(&self, other: &Self) -> Option<String> {
        self.streams.iter().find(|stream| other.streams.contains(stream)).map(named_twice)
    }

    fn streams(&self) -> Selection<'_> {
        Selection::named(&self.streams)
    }

    fn for_relays(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema { add, check, reloaded: &["events."] };

fn add(config: &mut Tree) {
    config.add_section(EventsSection::default());
    config.add_list(Vec::<Captions>::new());
    config.add_list(Vec::<Angles>::new());
}

fn check(config: &Tree, findings: &mut Findings) {
    findings
        .first_match("captions.streams", config.list::<Captions>(), |captions| &captions.streams);
}
