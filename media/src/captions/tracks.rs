//! A stream's caption tracks, and the tags that declare them.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::broadcast::Broadcast;
use crate::bus::Group;
use crate::codec::{MediaKind, sei};
use crate::event::Format;
use crate::language::Language;

/// Of each of the newest groups, where no channel has shown text yet.
const FRAMES_SEARCHED: u32 = 4;

/// A channel of captions within the video, written as `CC1` or `SERVICE2=es`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Channel {
    pub id: String,
    pub language: Option<String>,
}

impl Channel {
    pub fn parse(text: &str) -> Option<Self> {
        let (id, language) = match text.split_once('=') {
            Some((id, language)) => (id, Some(Language::parse(language)?.to_string())),
            None => (text, None),
        };
        let (kind, number) = id.split_at_checked(id.len().checked_sub(1)?)?;
        let is_known =
            matches!((kind, number.as_bytes()), ("CC", [b'1'..=b'4']) | ("SERVICE", [b'1'..=b'6']));
        is_known.then(|| Self { id: id.into(), language })
    }
}

impl std::fmt::Display for Channel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.id)?;
        self.language.iter().try_for_each(|language| write!(f, "={language}"))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CaptionTracks {
    /// Those of WebVTT renditions.
    pub languages: Vec<String>,
    pub channels: Vec<Channel>,
}

impl CaptionTracks {
    /// Those that are declared, and the channels that the video has.
    pub fn of(broadcast: &Broadcast) -> Self {
        let mut all = broadcast.declared_captions().as_deref().cloned().unwrap_or_default();
        let tracks = broadcast.tracks();
        let videos = tracks.iter().filter(|track| track.kind() == MediaKind::Video);
        let windows: Vec<_> = videos.map(|track| track.window()).collect();
        let newest = || {
            windows
                .iter()
                .flat_map(|window| window.iter().rev().filter(|group| !group.is_empty()).take(2))
        };
        for event in newest().flat_map(|group| group.events()) {
            if event.content.format == Format::Screen {
                all.add_channels(Channel::parse(&event.content.track));
            }
        }
        if all.channels.is_empty() && newest().any(|group| has_caption_data(group)) {
            all.add_channels(Channel::parse("CC1"));
        }
        all
    }

    pub fn is_empty(&self) -> bool {
        self.languages.is_empty() && self.channels.is_empty()
    }

    /// Adds the valid tracks of `other` that it lacks.
    pub fn merge(&mut self, other: &Self) {
        for language in &other.languages {
            if !self.languages.contains(language) && Language::parse(language).is_some() {
                self.languages.push(language.clone());
            }
        }
        self.add_channels(
            other.channels.iter().filter_map(|channel| Channel::parse(&channel.to_string())),
        );
    }

    fn add_channels(&mut self, channels: impl IntoIterator<Item = Channel>) {
        for channel in channels {
            if self.channels.iter().all(|known| known.id != channel.id) {
                self.channels.push(channel);
            }
        }
        self.channels.sort_by(|one, other| one.id.cmp(&other.id));
    }

    /// The name and the language of each WebVTT rendition. Players that decode a channel show a text only once
    /// they know its end, which is too late at the live edge. So there a channel with a language has one too.
    pub fn renditions(&self, is_live: bool) -> impl Iterator<Item = (&String, &String)> {
        let channels = self.channels.iter().filter(move |_| is_live);
        let of_channels =
            channels.filter_map(|channel| Some((&channel.id, channel.language.as_ref()?)));
        self.languages.iter().zip(&self.languages).chain(of_channels)
    }

    /// Declares them in a multivariant playlist. `uri` gives that of each rendition's playlist.
    pub fn add_to_playlist(
        &self,
        playlist: String,
        is_live: bool,
        uri: impl Fn(&str) -> String,
    ) -> String {
        const VARIANT: &str = "#EXT-X-STREAM-INF:";
        let Some(first) = playlist.find(VARIANT).filter(|_| !self.is_empty()) else {
            return playlist;
        };
        let (mut out, mut groups) = (playlist[..first].to_owned(), String::new());
        for (name, language) in self.renditions(is_live) {
            let label =
                if name == language { name.clone() } else { format!("{language} ({name})") };
            let _ = writeln!(
                out,
                "#EXT-X-MEDIA:TYPE=SUBTITLES,GROUP-ID=\"subtitles\",NAME=\"{label}\",\
                 LANGUAGE=\"{language}\",DEFAULT=NO,AUTOSELECT=YES,URI=\"{}\"",
                uri(name)
            );
        }
        for Channel { id, language } in &self.channels {
            let language = language.as_ref().map(|language| format!(",LANGUAGE=\"{language}\""));
            let _ = writeln!(
                out,
                "#EXT-X-MEDIA:TYPE=CLOSED-CAPTIONS,GROUP-ID=\"cc\",NAME=\"{id}\"{},DEFAULT=NO,INSTREAM-ID=\"{id}\"",
                language.unwrap_or_default()
            );
        }
        groups.extend(self.renditions(is_live).next().map(|_| ",SUBTITLES=\"subtitles\""));
        groups.extend((!self.channels.is_empty()).then_some(",CLOSED-CAPTIONS=\"cc\""));
        for line in playlist[first..].lines() {
            let _ = writeln!(out, "{line}{}", if line.starts_with(VARIANT) { &groups } else { "" });
        }
        out
    }
}

fn has_caption_data(group: &Group) -> bool {
    let mut frames = (0..FRAMES_SEARCHED).filter_map(|index| group.frame(index));
    frames.any(|frame| !sei::caption_data(&group.header().config.codec, &frame.payload).is_empty())
}
