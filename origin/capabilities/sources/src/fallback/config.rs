//! `[[fallback]]`, and the values of its keys.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use headwater_access::StreamGlob;
use headwater_cluster::command::FALLBACK_VERSION;
use headwater_config::{
    ByteSize, Findings, Input, List, NodeRole, Selection, Traits, Tree, Value, quoted,
    require_streams, section,
};
use headwater_media::StreamName;

use crate::remote_url::RemoteUrl;

/// A stream must outlast its publisher by this much, for an origin to start the fallback.
const RECONNECT_WINDOW_MIN: Duration = Duration::from_secs(2);

section! {
    /// Shows an image or loops a file while a stream has no publisher; repeat the section for more. The
    /// first whose pattern matches a stream applies. Set it alike on all origins.
    Fallback ["fallback"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// A PNG or JPEG image, or an MP4 file: a URL with https:// or http://, or a path that every
        /// origin has.
        from: Option<Location> = None;
        /// How long it runs after the publisher has gone. With "always" it never ends, and a stream
        /// that is named in full also has it before its first publisher.
        duration: Stay = Stay::For(Duration::from_secs(300));
        /// The audio before the first publisher: "aac", "opus" or "none". A publisher without audio gets
        /// silence in this codec.
        audio: FirstAudio = FirstAudio::Aac;
        /// With false, these streams have no fallback, and one that runs ends.
        enabled: bool = true;
    }
}

section! {
    /// What fallbacks may take.
    FallbackLimits ["limits"] {
        /// Memory for the files of fallbacks and their encodings, on each origin. One file may take half.
        fallback_memory: ByteSize = ByteSize::mib(512);
    }
}

impl Fallback {
    /// The section that gives `stream` a fallback, with its file.
    pub(super) fn of<'a>(
        config: &'a Tree,
        stream: &StreamName,
    ) -> Option<(&'a Self, &'a Location)> {
        let section = config.first_for::<Self>(stream)?;
        Some((section, section.location()?))
    }

    /// Its file, unless it is turned off.
    pub(super) fn location(&self) -> Option<&Location> {
        self.from.as_ref().filter(|_| self.enabled)
    }

    /// The streams that have it before their first publisher.
    pub(super) fn standing_streams(&self) -> impl Iterator<Item = StreamName> {
        let patterns = self.streams.iter().filter(|_| self.duration == Stay::Always);
        patterns.filter_map(|pattern| StreamName::parse(pattern.as_str()).ok())
    }

    pub(super) fn is_standing(&self, stream: &StreamName) -> bool {
        let names_it = |pattern: &StreamGlob| pattern.as_str() == stream.as_str();
        self.duration == Stay::Always && self.streams.iter().any(names_it)
    }
}

impl List for Fallback {
    const TRAITS: Traits =
        Traits { is_probed: true, required_version: FALLBACK_VERSION, ..Traits::ORDERED };

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        self.from.as_ref().map(drop).ok_or_else(|| "`from` is missing".into())
    }

    /// The owner only stores the stream's format, and an origin shows the fallback.
    fn for_owner(&self) -> Option<Self> {
        Some(Self { from: None, ..self.clone() })
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }

    fn check_reach(&self, file: &Tree) -> Result<(), String> {
        let Some(Location::Path(path)) = &self.from else { return Ok(()) };
        if path.is_relative() {
            return Err("from: give a URL, or the whole path, beginning with /".into());
        }
        let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        if real(path).starts_with(real(&file.general.data)) {
            return Err("from: the file is in the node's data folder: move it elsewhere".into());
        }
        Ok(())
    }
}

pub(crate) fn check(config: &Tree, findings: &mut Findings) {
    let sections = config.list::<Fallback>();
    findings.first_match("fallback.streams", sections, |section| &section.streams);
    findings.warn_if(
        !sections.is_empty() && config.cluster.role == NodeRole::Relay,
        "fallback",
        "has no effect on a relay: move it to the origins",
    );
    findings.warn_if(
        !sections.is_empty() && config.ingest.reconnect_window < RECONNECT_WINDOW_MIN,
        "ingest.reconnect_window",
        "is below 2s, so a stream may end before its fallback starts",
    );
}

/// Where a fallback's file is. It is displayed without secrets.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Location {
    Path(PathBuf),
    Url(RemoteUrl),
}

impl Location {
    /// A login or a query may be a secret.
    fn secret_url(&self) -> Option<&RemoteUrl> {
        let Self::Url(url) = self else { return None };
        (url.written_login().is_some() || url.url().query().is_some()).then_some(url)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.secret_url()) {
            (_, Some(url)) => url.fmt(f),
            (Self::Url(url), None) => f.write_str(url.as_str()),
            (Self::Path(path), None) => path.display().fmt(f),
        }
    }
}

impl Value for Location {
    const SECRET: bool = true;
    fn allowed() -> String {
        "a path, or a URL with https:// or http://".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let text = input.text()?.trim();
        if !text.contains("://") {
            return (!text.is_empty()).then(|| Self::Path(text.into()));
        }
        let url = RemoteUrl::parse(text)?;
        matches!(url.url().scheme(), "http" | "https").then_some(Self::Url(url))
    }
    fn masked(&self) -> String {
        self.secret_url().map_or_else(|| self.render(), RemoteUrl::masked)
    }
    fn render(&self) -> String {
        match self {
            Self::Path(path) => path.render(),
            Self::Url(url) => url.render(),
        }
    }
}

/// How long a fallback runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stay {
    /// After the publisher has gone.
    For(Duration),
    Always,
}

impl Value for Stay {
    fn allowed() -> String {
        "\"always\", or a duration above zero such as \"90s\" or \"5m\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        if input.text() == Some("always") {
            return Some(Self::Always);
        }
        Duration::read(input).filter(|duration| !duration.is_zero()).map(Self::For)
    }
    fn render(&self) -> String {
        match self {
            Self::For(duration) => duration.render(),
            Self::Always => quoted("always"),
        }
    }
}

/// A stream's audio before its first publisher.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstAudio {
    Aac,
    Opus,
    None,
}

impl FirstAudio {
    fn name(self) -> &'static str {
        match self {
            Self::Aac => "aac",
            Self::Opus => "opus",
            Self::None => "none",
        }
    }
}

impl Value for FirstAudio {
    fn allowed() -> String {
        "\"aac\", \"opus\" or \"none\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let all = [Self::Aac, Self::Opus, Self::None];
        all.into_iter().find(|choice| input.text() == Some(choice.name()))
    }
    fn render(&self) -> String {
        quoted(self.name())
    }
}
