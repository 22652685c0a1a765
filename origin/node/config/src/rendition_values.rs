//! The value types of `[transcode]` and `[[renditions]]`.

use headwater_transcode::video::{BUILT_IN_ENCODER, Rung};

use crate::units;
use crate::value::{Input, Value, keywords, quoted, quoted_list};

impl Value for Vec<Rung> {
    fn allowed() -> String {
        "a list such as [\"720p\", \"480p@1Mbps\", \"240p@300kbps\"], with even sizes from 72p to \
         2160p and bitrates from 30kbps to 50Mbps"
            .into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        input.items()?.into_iter().map(rung).collect()
    }
    fn render(&self) -> String {
        quoted_list(self.iter())
    }
}

/// Takes the same spellings of a bitrate as the other keys.
fn rung(text: &str) -> Option<Rung> {
    text.parse().ok().or_else(|| {
        let (size, bitrate) = text.split_once('@')?;
        let kbps = units::bits_per_second(bitrate)? as f64 / 1e3;
        format!("{size}@{kbps}kbps").parse().ok()
    })
}

keywords! {
    /// When a ladder's renditions are transcoded.
    When {
        /// While they have viewers.
        Watched = "watched",
        /// While the stream is live.
        Always = "always",
    }
}

/// The name of an H.264 encoder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncoderName(String);

impl EncoderName {
    pub(crate) fn built_in() -> Self {
        Self(BUILT_IN_ENCODER.into())
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Value for EncoderName {
    fn allowed() -> String {
        "\"openh264\", or an H.264 encoder of ffmpeg such as \"libx264\", \"h264_nvenc\" or \"h264_vaapi\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let name = input.text()?;
        let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        (is_word
            && ([BUILT_IN_ENCODER, "libx264", "libopenh264"].contains(&name)
                || name.starts_with("h264_")))
        .then(|| Self(name.to_owned()))
    }
    fn render(&self) -> String {
        quoted(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rungs_bitrate_has_the_usual_spellings() {
        assert_eq!(rung("480p @ 1.5 Mbit/s"), Some("480p@1500kbps".parse().unwrap()));
        assert_eq!([rung("480p@1Gbit/s"), rung("480p@1"), rung("480")], [None; 3]);
    }
}
