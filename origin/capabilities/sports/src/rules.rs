//! What every node must know of `[[captions]]` and `[[angles]]`.

use std::time::Duration;

use headwater_access::StreamGlob;
use headwater_config::Tree;
use headwater_context::stream_rules::Rule;
use headwater_live::events::Angle;
use headwater_media::StreamName;
use headwater_media::captions::CaptionTracks;
use serde::{Deserialize, Serialize};

use crate::config::{Angles, Captions};

/// What a player needs to get a frame by HTTP, as it gets other angles.
const HTTP_LATENCY: Duration = Duration::from_millis(800);

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct CaptionRule(pub(crate) CaptionTracks);

impl Rule for CaptionRule {
    type Section = Captions;
    type Streams = Vec<StreamGlob>;
    const MEMBER: &'static str = "captions";
    const SECTION: &'static str = "a [[captions]]";
    const IS_OPTIONAL: bool = true;

    fn all_of(config: &Tree) -> Vec<(Self::Streams, Self)> {
        let rule = |section: &Captions| {
            let languages = section.languages.iter().map(ToString::to_string).collect();
            (
                section.streams.clone(),
                Self(CaptionTracks { languages, channels: section.channels.clone() }),
            )
        };
        config.list().iter().map(rule).collect()
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct AngleRule {
    offsets_ms: Vec<u16>,
    encoder_clock: bool,
    latency_ms: Option<u16>,
}

impl AngleRule {
    /// For the stream at this index.
    pub(crate) fn angle(&self, index: usize) -> Angle {
        let duration =
            |millis: Option<&u16>| millis.map(|millis| Duration::from_millis((*millis).into()));
        let slowest = duration(self.offsets_ms.iter().max()).unwrap_or_default();
        Angle {
            offset: duration(self.offsets_ms.get(index)).unwrap_or_default(),
            uses_encoder_clock: self.encoder_clock,
            latency: duration(self.latency_ms.as_ref()).unwrap_or(slowest + HTTP_LATENCY),
        }
    }
}

impl Rule for AngleRule {
    type Section = Angles;
    type Streams = Vec<StreamName>;
    const MEMBER: &'static str = "angles";
    const SECTION: &'static str = "an [[angles]]";
    const IS_OPTIONAL: bool = true;

    fn all_of(config: &Tree) -> Vec<(Self::Streams, Self)> {
        let millis = |duration: &Duration| duration.as_millis() as u16;
        let rule = |section: &Angles| Self {
            offsets_ms: section.offsets.iter().map(millis).collect(),
            encoder_clock: section.encoder_clock,
            latency_ms: section.latency.as_ref().map(millis),
        };
        config
            .list::<Angles>()
            .iter()
            .map(|section| (section.streams.clone(), rule(section)))
            .collect()
    }
}
