//! `[[pull]]`, `[[push]]`, and the keys of `[ingest]` for backups.

use std::time::Duration;

use headwater_access::{Secret, StreamGlob};
use headwater_media::StreamName;

use super::remote_url::{RemoteProtocol, RemoteUrl};
use super::rendition_values::When;
use super::schema::{KeyDoc, Section, SetError, read, secs, section, within};
use super::tables::{Table, require_streams};
use super::value::{Input, Value};

section! {
    /// Further keys of `[ingest]`.
    #[non_exhaustive]
    ExtendedIngest ["ingest"] {
        /// How long a publisher may be silent before one that stands by takes over, at its next keyframe.
        backup_after: Duration = Duration::from_millis(300), in (Duration::from_millis(100), secs(60));
        /// How long the main publisher must be back before it takes over from the backup. "0s": it
        /// stands by until it is needed, or the API switches.
        hand_back: Duration = Duration::ZERO;
    }
}

section! {
    /// Publishes a camera or another server's stream; repeat the section for more. One of the origins
    /// that have the section connects.
    #[non_exhaustive]
    Pull ["pull"] {
        /// The stream's name.
        stream: Option<StreamName> = None;
        /// A URL with rtsp://, srt://, rtmp:// or rtmps://; http:// or https:// for HLS; whep:// or
        /// wheps:// for WHEP by HTTP or HTTPS.
        from: Option<RemoteUrl> = None;
        /// "always", or "watched": only while the stream has viewers.
        when: When = When::Always;
        /// The bearer token for WHEP.
        token: Option<Secret> = None;
    }
}

section! {
    /// Sends streams to another server; repeat the section for more. Every section that matches a
    /// stream applies. Set it alike on all origins.
    #[non_exhaustive]
    Push ["push"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// A URL with srt://, rtmp:// or rtmps://; https:// or http:// for WHIP. {stream} in it stands
        /// for the stream's name.
        to: Option<RemoteUrl> = None;
        /// The bearer token for WHIP.
        token: Option<Secret> = None;
    }
}

impl Table for Pull {
    fn validate(&self, earlier: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        let stream = self.stream.as_ref().ok_or("`stream` is missing")?;
        if earlier.iter().any(|other| other.stream == self.stream) {
            return Err(format!("{stream} has a source already"));
        }
        match self.from.as_ref().ok_or("`from` is missing")?.protocol() {
            RemoteProtocol::Whip => {
                Err("WHIP only sends: a source needs whep:// or wheps://".into())
            }
            _ => Ok(()),
        }
    }
}

impl Table for Push {
    fn validate(&self, _: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        match self.to.as_ref().ok_or("`to` is missing")?.protocol() {
            RemoteProtocol::Rtsp | RemoteProtocol::Whep => {
                Err("a target takes SRT, RTMP, RTMPS or WHIP".into())
            }
            _ => Ok(()),
        }
    }
}
