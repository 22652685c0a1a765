//! `[[pull]]`, `[[push]]`, and the keys of `[ingest]` for backups.

use headwater_config::{
    Findings, Input, List, NodeRole, Schema, Selection, Tree, Value, When, nth, quoted,
    require_streams, secs, section,
};
use std::time::Duration;

use headwater_access::{Secret, StreamGlob};
use headwater_media::StreamName;
use headwater_tls::Fingerprint;

use crate::fallback::config::{self as fallback, Fallback, FallbackLimits};
use crate::remote_url::{RemoteProtocol, RemoteUrl};

section! {
    /// Publishers that stand by.
    Backups ["ingest"] {
        /// How long a publisher may be silent before one that stands by takes over, at a keyframe.
        backup_after: Duration = Duration::from_millis(300), in (Duration::from_millis(100), secs(60));
        /// How long the main publisher must be back before it takes over from the backup. "0s": it
        /// stands by until it is needed, or the API switches.
        hand_back: Duration = Duration::ZERO;
    }
}

section! {
    /// What sources may take.
    SourceLimits ["limits"] {
        /// With more sources than this that are pulled "always", those that nobody uses are dormant: each
        /// keeps one keyframe interval of media, and its first HLS viewer waits for a segment.
        awake_sources: u32 = 8, in (0, 100_000);
        /// The percentage of the machine's memory, or of its container's limit, that the media of dormant
        /// sources may take. Those that do not fit are asleep: each keeps only its newest keyframe, and its
        /// first viewer waits for the next.
        dormant_memory_share: u32 = 20, in (0, 100);
        /// "auto": sources sleep only beyond `dormant_memory_share`. A number replaces that rule: with more
        /// sources than this, a dormant source that nobody has used for an hour is asleep.
        ready_sources: ReadySources = ReadySources::Auto;
    }
}

const READY_SOURCES_MAX: u32 = 100_000;

/// What decides whether dormant sources sleep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(unreachable_pub, reason = "the type of a section's key")]
pub enum ReadySources {
    /// The memory that they take.
    Auto,
    /// The number of sources: with up to this many, none sleeps.
    UpTo(u32),
}

impl Value for ReadySources {
    fn allowed() -> String {
        format!("\"auto\", or a whole number up to {READY_SOURCES_MAX}")
    }
    fn read(input: Input<'_>) -> Option<Self> {
        if input.text() == Some("auto") {
            return Some(Self::Auto);
        }
        u32::read(input).filter(|count| *count <= READY_SOURCES_MAX).map(Self::UpTo)
    }
    fn render(&self) -> String {
        match self {
            Self::Auto => quoted("auto"),
            Self::UpTo(count) => count.render(),
        }
    }
}

section! {
    /// Publishes a camera or another server's stream; repeat the section for more. One of the origins
    /// that have the section connects.
    Pull ["pull"] {
        /// The stream's name.
        stream: Option<StreamName> = None;
        /// A URL with rtsp://, rtsps://, srt://, rtmp:// or rtmps://; http:// or https:// for HLS;
        /// whep:// or wheps:// for WHEP by HTTP or HTTPS.
        from: Option<RemoteUrl> = None;
        /// "always", or "watched": only while the stream has viewers.
        when: When = When::Always;
        /// The region whose relays pull it, if any there take publishers. Otherwise an origin does.
        region: Option<String> = None;
        /// The bearer token for WHEP.
        token: Option<Secret> = None;
        /// The SHA-256 of the one certificate to trust, for a server whose own is self-signed.
        fingerprint: Option<String> = None;
        /// With false, the source is disconnected and keeps its settings.
        enabled: bool = true;
    }
}

section! {
    /// Sends streams to another server; repeat the section for more. Every section that matches a
    /// stream applies. Set it alike on all origins.
    Push ["push"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// A URL with srt://, rtmp:// or rtmps://; https:// or http:// for WHIP. {stream} in it stands
        /// for the stream's name.
        to: Option<RemoteUrl> = None;
        /// The bearer token for WHIP.
        token: Option<Secret> = None;
        /// The SHA-256 of the one certificate to trust, for a server whose own is self-signed.
        fingerprint: Option<String> = None;
        /// With false, the target is disconnected and keeps its settings.
        enabled: bool = true;
    }
}

impl List for Pull {
    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        self.stream.as_ref().ok_or("`stream` is missing")?;
        let from = self.from.as_ref().ok_or("`from` is missing")?;
        check_fingerprint(self.fingerprint.as_deref())?;
        let region = self.region.as_deref().map(headwater_cluster::id::Region::parse);
        region.transpose().map_err(|error| format!("`region`: {error}"))?;
        match from.protocol() {
            RemoteProtocol::Whip => {
                Err("WHIP only sends: a source needs whep:// or wheps://".into())
            }
            _ => Ok(()),
        }
    }

    fn conflict(&self, other: &Self) -> Option<String> {
        let stream = self.stream.as_ref().filter(|_| self.stream == other.stream)?;
        Some(format!("{stream} has a source already"))
    }

    fn for_owner(&self) -> Option<Self> {
        Some(self.clone())
    }

    fn streams(&self) -> Selection<'_> {
        Selection::named(self.stream.as_slice())
    }

    fn for_relays(&self) -> Option<Self> {
        Some(Self {
            stream: self.stream.clone(),
            when: self.when,
            enabled: self.enabled,
            ..Self::default()
        })
    }
}

impl List for Push {
    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        check_fingerprint(self.fingerprint.as_deref())?;
        match self.to.as_ref().ok_or("`to` is missing")?.protocol() {
            RemoteProtocol::Rtsp | RemoteProtocol::Whep => {
                Err("a target takes SRT, RTMP, RTMPS or WHIP".into())
            }
            _ => Ok(()),
        }
    }

    fn for_owner(&self) -> Option<Self> {
        Some(self.clone())
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }
}

fn check_fingerprint(text: Option<&str>) -> Result<(), String> {
    match text.map(Fingerprint::parse) {
        Some(None) => {
            Err("`fingerprint` is a SHA-256: 64 hex digits, with or without colons".into())
        }
        _ => Ok(()),
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema {
    add,
    check,
    reloaded: &[
        "ingest.backup_after",
        "ingest.hand_back",
        "limits.awake_sources",
        "limits.dormant_memory_share",
        "limits.fallback_memory",
        "limits.ready_sources",
    ],
};

fn add(config: &mut Tree) {
    config.add_section(Backups::default());
    config.add_section(SourceLimits::default());
    config.add_section(FallbackLimits::default());
    config.add_list(Vec::<Pull>::new());
    config.add_list(Vec::<Push>::new());
    config.add_list(Vec::<Fallback>::new());
}

fn check(config: &Tree, findings: &mut Findings) {
    let (pulls, pushes) = (config.list::<Pull>(), config.list::<Push>());
    findings.every_match("push.streams", pushes, |push| &push.streams);
    remotes(pulls, pushes, findings);
    fallback::check(config, findings);
    for (key, is_used) in [("pull", !pulls.is_empty()), ("push", !pushes.is_empty())] {
        let is_ignored = is_used && config.cluster.role == NodeRole::Relay;
        findings.warn_if(is_ignored, key, "has no effect on a relay: move it to the origins");
    }
    let limits = config.section::<SourceLimits>();
    let has_own_share = limits.dormant_memory_share != SourceLimits::default().dormant_memory_share;
    findings.warn_if(
        has_own_share && limits.ready_sources != ReadySources::Auto,
        "limits.dormant_memory_share",
        "has no effect while ready_sources is a number: set that to \"auto\"",
    );
}

fn remotes(pulls: &[Pull], pushes: &[Push], findings: &mut Findings) {
    let protocol = |url: &Option<RemoteUrl>| url.as_ref().map(RemoteUrl::protocol);
    for (index, pull) in pulls.iter().enumerate() {
        findings.warn_if(
            pull.token.is_some() && protocol(&pull.from) != Some(RemoteProtocol::Whep),
            nth("pull.token", index),
            "is sent only by WHEP: put other credentials in `from`",
        );
    }
    for (index, push) in pushes.iter().enumerate() {
        let is_whip =
            matches!(protocol(&push.to), Some(RemoteProtocol::Whip | RemoteProtocol::Http));
        findings.warn_if(
            push.token.is_some() && !is_whip,
            nth("push.token", index),
            "is sent only by WHIP: put other credentials in `to`",
        );
        let has_wildcard = push.streams.iter().any(|pattern| pattern.to_string().contains('*'));
        let names_stream = push.to.as_ref().is_some_and(|url| url.as_str().contains("{stream}"));
        findings.warn_if(
            (has_wildcard || push.streams.len() > 1) && !names_stream,
            nth("push.to", index),
            "has no {stream}, so streams that are live at once compete for one target",
        );
        let is_repeated = pushes[..index].contains(push);
        findings.warn_if(is_repeated, nth("push", index), "repeats an earlier section: remove it");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_beside_a_number_of_ready_sources_gets_a_warning() {
        let is_warned = |limits: &str| {
            let config = Tree::parse(&[SCHEMA], &format!("[limits]\n{limits}")).unwrap();
            config.warnings().iter().any(|warning| warning.contains("dormant_memory_share"))
        };
        assert!(is_warned("ready_sources = 5\ndormant_memory_share = 5"));
        assert!(!is_warned("ready_sources = 5") && !is_warned("dormant_memory_share = 5"));
    }

    #[test]
    fn ready_sources_is_auto_or_a_number() {
        let read = |value: &str| {
            let config =
                Tree::parse(&[SCHEMA], &format!("[limits]\nready_sources = {value}")).ok()?;
            Some(config.section::<SourceLimits>().ready_sources)
        };
        for value in [ReadySources::Auto, ReadySources::UpTo(0), ReadySources::UpTo(100_000)] {
            assert_eq!(read(&value.render()), Some(value));
        }
        assert_eq!(ReadySources::read(Input::Text("32")), Some(ReadySources::UpTo(32)));
        for wrong in ["100001", "-1", "'all'"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
