//! Reads what ingest needs from SDP: accepted m-lines, keyframe feedback and parameter sets.

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use headwater_media::MediaKind;

/// An m-line that the publisher may send on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MediaLine {
    pub(crate) kind: MediaKind,
    /// Its index in the answer.
    pub(crate) index: usize,
    /// The publisher's preferred simulcast layer (RFC 8853 §5.1); `None` without simulcast.
    pub(crate) first_layer: Option<String>,
}

impl MediaLine {
    /// Whether `index` and `rid` identify this m-line's primary stream: its only one, or its first
    /// layer.
    pub(crate) fn is_primary(&self, index: usize, rid: Option<&str>) -> bool {
        self.index == index
            && match (&self.first_layer, rid) {
                (Some(first), Some(rid)) => first == rid,
                (None, _) | (_, None) => true,
            }
    }
}

/// The m-lines answered with `recvonly`. Lenient, since it only reads our own answers.
pub(crate) fn accepted_lines(answer: &str) -> Vec<MediaLine> {
    let mut lines = Vec::new();
    let mut current: Option<MediaLine> = None;
    let mut receives = false;
    let mut index = 0;
    for text in answer.lines().map(str::trim_end).chain(["m=end"]) {
        if let Some(media) = text.strip_prefix("m=") {
            lines.extend(current.take().filter(|_| receives));
            let mut words = media.split(' ');
            let kind = match words.next() {
                Some("video") => Some(MediaKind::Video),
                Some("audio") => Some(MediaKind::Audio),
                _ => None,
            };
            let rejected = words.next() == Some("0");
            current =
                kind.filter(|_| !rejected).map(|kind| MediaLine { kind, index, first_layer: None });
            receives = false;
            index += 1;
        } else if text == "a=recvonly" {
            receives = true;
        } else if let Some(layers) = text.strip_prefix("a=simulcast:recv ")
            && let Some(line) = &mut current
        {
            let first = layers.split([';', ',', ' ']).next().unwrap_or("");
            line.first_layer = Some(first.trim_start_matches('~').to_owned());
        }
    }
    lines
}

/// Whether the publisher sends keyframes on request. One that offers FIR must honour it (RFC 5104
/// §3.5.1), as all browsers do. OBS and ffmpeg omit FIR and keep a fixed keyframe interval,
/// although OBS offers PLI.
pub(crate) fn sends_keyframes_on_request(offer: &str) -> bool {
    let feedback = offer.lines().filter_map(|line| line.strip_prefix("a=rtcp-fb:"));
    feedback.filter_map(|text| text.split_once(' ')).any(|(_, kind)| kind.trim() == "ccm fir")
}

/// The offer's H.264 `sprop-parameter-sets` (RFC 6184 §8.1), by m-line. Some publishers never send
/// them in band.
pub(crate) fn parameter_sets(offer: &str) -> Vec<Vec<Vec<u8>>> {
    const NAME: &str = "sprop-parameter-sets=";
    let lenient =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    let base64 = GeneralPurpose::new(&alphabet::STANDARD, lenient);
    let mut lines: Vec<Vec<Vec<u8>>> = Vec::new();
    for text in offer.lines().map(str::trim_end) {
        if text.starts_with("m=") {
            lines.push(Vec::new());
        }
        let (Some(line), Some(format)) = (lines.last_mut(), text.strip_prefix("a=fmtp:")) else {
            continue;
        };
        let parameters = format.split_once(' ').map_or("", |(_, parameters)| parameters);
        let sets = parameters.split(';').find_map(|parameter| parameter.trim().strip_prefix(NAME));
        // An m-line's formats differ only in packetization, so use the first that has sets.
        if let Some(sets) = sets.filter(|_| line.is_empty()) {
            line.extend(sets.split(',').filter_map(|set| base64.decode(set).ok()));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_send_keyframes_on_request_and_obs_does_not() {
        let obs = "m=video 9 UDP/TLS/RTP/SAVPF 96\r\na=rtpmap:96 H264/90000\r\n\
            a=rtcp-fb:96 nack\r\na=rtcp-fb:96 nack pli\r\na=rtcp-fb:96 goog-remb\r\n";
        assert!(!sends_keyframes_on_request(obs));
        assert!(sends_keyframes_on_request(&format!("{obs}a=rtcp-fb:96 ccm fir\r\n")));
        assert!(sends_keyframes_on_request("a=rtcp-fb:* ccm fir\n"));
    }

    #[test]
    fn parameter_sets_of_an_offer_are_read() {
        let offer = "v=0\r\na=fmtp:1 sprop-parameter-sets=AAAA\r\nm=audio 9 x 111\r\n\
            a=fmtp:111 useinbandfec=1\r\nm=video 9 x 96 97\r\n\
            a=fmtp:96 packetization-mode=1; sprop-parameter-sets=Z0LAHw==,aMs;profile-level-id=42c01f\r\n\
            a=fmtp:97 sprop-parameter-sets=AAAA\r\n";
        let sets = vec![vec![0x67, 0x42, 0xc0, 0x1f], vec![0x68, 0xcb]];
        assert_eq!(parameter_sets(offer), [vec![], sets]);
        assert_eq!(
            parameter_sets("m=video\na=fmtp:9 sprop-parameter-sets=!,?"),
            [Vec::<Vec<u8>>::new()]
        );
    }

    #[test]
    fn accepted_lines_are_those_that_receive() {
        let answer = "v=0\r\na=group:BUNDLE 0 1 2 3\r\nm=audio 9 UDP/TLS/RTP/SAVPF 111\r\n\
            a=mid:0\r\na=recvonly\r\nm=video 9 UDP/TLS/RTP/SAVPF 96\r\na=inactive\r\n\
            m=video 0 UDP/TLS/RTP/SAVPF 96\r\na=recvonly\r\nm=video 9 UDP/TLS/RTP/SAVPF 96\r\n\
            a=recvonly\r\na=rid:h recv\r\na=simulcast:recv h;m;l\r\nm=application 9 x 1\r\n\
            a=recvonly\r\n";
        let audio = MediaLine { kind: MediaKind::Audio, index: 0, first_layer: None };
        let layers = MediaLine { kind: MediaKind::Video, index: 3, first_layer: Some("h".into()) };
        assert_eq!(accepted_lines(answer), [audio, layers.clone()]);
        assert!(layers.is_primary(3, Some("h")) && layers.is_primary(3, None));
        assert!(!layers.is_primary(3, Some("l")) && !layers.is_primary(1, Some("h")));
        assert_eq!(accepted_lines("garbage"), []);
    }
}
