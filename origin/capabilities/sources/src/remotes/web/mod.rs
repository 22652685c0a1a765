//! Pulls by HTTP: HLS, or one endless response of MPEG-TS or FLV. The content decides, not the name.

mod client;
mod follower;
pub(super) mod fuzz;
mod hls;
mod playlist;
mod progressive;
mod segment;

use anyhow::bail;
use bytes::Bytes;
use headwater_media::ts::PACKET_BYTES;

use self::client::{Client, FILE, PLAYLIST_BYTES_MAX};
pub(super) use self::client::{basic_login, check_status};
use super::{Connection, Sources, dial};
use crate::remote_url::RemoteUrl;

/// What some bytes are, by their beginning.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Content {
    Playlist,
    MpegTs,
    Flv,
    Mp4,
    /// With its name for a message.
    Other(&'static str),
}

/// Enough for [`Content::of`].
const SNIFF_BYTES: usize = 4 * PACKET_BYTES;

impl Content {
    fn of(bytes: &[u8]) -> Self {
        let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii_start();
        let has = |word: &[u8]| text.windows(word.len()).take(SNIFF_BYTES).any(|part| part == word);
        let is_ts_at =
            |at: usize| (0..3).all(|packet| bytes.get(at + packet * PACKET_BYTES) == Some(&0x47));
        match text {
            // A playlist may come compressed without having been asked for that.
            _ if text.starts_with(b"#EXTM3U") || bytes.starts_with(&[0x1f, 0x8b]) => Self::Playlist,
            [b'F', b'L', b'V', 1, ..] => Self::Flv,
            _ if (0..PACKET_BYTES).any(is_ts_at) => Self::MpegTs,
            _ if [b"ftyp", b"styp", b"moof", b"moov", b"sidx", b"emsg", b"prft"]
                .iter()
                .any(|name| bytes.get(4..8) == Some(*name)) =>
            {
                Self::Mp4
            }
            [b'<', ..] if has(b"<MPD") => Self::Other("a DASH manifest"),
            [b'<', ..] => Self::Other("a web page"),
            [b'{', ..] => Self::Other("JSON"),
            [b'-', b'-', ..] | [0xff, 0xd8, ..] => Self::Other("JPEG images"),
            [] => Self::Other("an empty response"),
            _ => Self::Other("unknown data"),
        }
    }
}

pub(super) async fn pull(sources: &Sources, connection: &Connection) -> anyhow::Result<()> {
    let client = Client::new(&connection.remote).await?;
    let mut response = client.open(connection.remote.url.url(), None, "this URL").await?;
    while response.read.len() < SNIFF_BYTES && response.more().await? {}
    let found = match Content::of(&response.read) {
        Content::Playlist => {
            let (url, text) = (response.url.clone(), response.whole(PLAYLIST_BYTES_MAX).await?);
            return hls::pull(sources, connection, &client, (url, &text)).await;
        }
        Content::MpegTs => return progressive::mpeg_ts(sources, connection, response).await,
        Content::Flv => return progressive::flv(sources, connection, response).await,
        Content::Mp4 => "an MP4 file",
        Content::Other(name) => name,
    };
    bail!("the URL gives {found}, and not HLS, MPEG-TS or FLV: ask for the stream's .m3u8 address")
}

/// A whole file; `None` if it has more than `bytes_max`. The error is the cause, without secrets.
pub(crate) async fn download(url: &RemoteUrl, bytes_max: usize) -> Result<Option<Bytes>, String> {
    let whole = async {
        let client = Client::for_url(url, None).await?;
        let mut response = client.open(url.url(), None, FILE).await?;
        while response.more().await? {
            if response.read.len() > bytes_max {
                return Ok(None);
            }
        }
        Ok(Some(Vec::from(response.read).into_boxed_slice().into()))
    };
    whole.await.map_err(|error| url.redact(&dial::in_words(&error)))
}
