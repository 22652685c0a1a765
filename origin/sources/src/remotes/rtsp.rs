//! Pulls from an RTSP server, over TCP.

use anyhow::{Context as _, bail};
use bytes::Bytes;
use futures_util::StreamExt as _;
use headwater_access::request::percent_decoded;
use headwater_media::ts::{Event, LostReason, Pes, StreamFormat};
use headwater_srt::ts::TsIngest;
use retina::client::{
    Credentials, Described, InitialTimestampPolicy, PlayOptions, Session, SessionOptions,
    SetupOptions, Stream,
};
use retina::codec::{CodecItem, FrameFormat};
use tokio::time::timeout;

use super::ffmpeg::count_frames;
use super::{Connection, Sources, TIMEOUT};

fn format_of(stream: &Stream) -> Option<StreamFormat> {
    match stream.encoding_name() {
        "h264" => Some(StreamFormat::H264),
        "h265" => Some(StreamFormat::H265),
        "mpeg4-generic" if stream.media() == "audio" => Some(StreamFormat::AacAdts),
        _ => None,
    }
}

/// retina's messages go on with lines for debugging.
fn brief(error: retina::Error) -> anyhow::Error {
    match error.status_code() {
        Some(401) => anyhow::anyhow!("the camera refuses the user or the password"),
        _ => anyhow::anyhow!("{}", error.to_string().lines().next().unwrap_or_default()),
    }
}

async fn describe(connection: &Connection) -> Result<Session<Described>, retina::Error> {
    let mut url = connection.remote.url.url().clone();
    let credentials = Credentials {
        username: percent_decoded(url.username()).into_owned(),
        password: percent_decoded(url.password().unwrap_or_default()).into_owned(),
    };
    // These fail only for a URL without a host.
    let _ = (url.set_username(""), url.set_password(None));
    let options = SessionOptions::default()
        .creds(Some(credentials).filter(|credentials| !credentials.username.is_empty()))
        .user_agent("headwater".into());
    let mut session = Session::describe(url, options).await?;
    for index in 0..session.streams().len() {
        if format_of(&session.streams()[index]).is_some() {
            session.setup(index, SetupOptions::default().frame_format(FrameFormat::SIMPLE)).await?;
        }
    }
    Ok(session)
}

pub(super) async fn pull(sources: &Sources, connection: &Connection) -> anyhow::Result<()> {
    let silent = "the camera does not answer";
    let session = timeout(TIMEOUT, describe(connection)).await.context(silent)?.map_err(brief)?;
    let formats: Vec<_> = session.streams().iter().map(format_of).collect();
    let others = session.streams().iter().filter(|stream| {
        matches!(stream.media(), "video" | "audio") && format_of(stream).is_none()
    });
    let others: Vec<_> = others.map(|stream| stream.encoding_name().to_uppercase()).collect();
    let advice = format!(
        "the camera's {} is left out: set it to H.264 or H.265, and AAC",
        others.join(" and ")
    );
    if formats.iter().all(Option::is_none) {
        bail!(advice);
    }
    let playing =
        session.play(PlayOptions::default().initial_timestamp(InitialTimestampPolicy::Permissive));
    let mut items = timeout(TIMEOUT, playing)
        .await
        .context(silent)?
        .and_then(Session::demuxed)
        .map_err(brief)?;
    let (publisher, session) = sources.claim(connection).await?;
    if !others.is_empty() {
        publisher.warn("camera_codec", advice);
    }
    // Frames have the form that they have in MPEG-TS, with the stream's index for a PID.
    let (mut ingest, clock) = (TsIngest::new(publisher), sources.context.clock);
    for (pid, format) in (0..).zip(formats).filter_map(|(pid, format)| Some((pid, format?))) {
        ingest.handle(Event::Stream { pid, format, language: None }, clock.now())?;
    }
    loop {
        let item = timeout(TIMEOUT, items.next()).await.context("the camera sends nothing")?;
        let (index, time, loss, random_access, data) = match item
            .context("the camera has ended the stream")?
            .map_err(brief)?
        {
            CodecItem::VideoFrame(it) => (
                it.stream_id(),
                it.timestamp(),
                it.loss(),
                it.is_random_access_point(),
                it.into_data().into(),
            ),
            CodecItem::AudioFrame(it) => {
                (it.stream_id(), it.timestamp(), it.loss(), true, Bytes::copy_from_slice(it.data()))
            }
            _ => continue,
        };
        let (pid, ticks) = (index as u16, Some((time.elapsed_secs() * 90_000.0).round() as i64));
        if loss > 0 {
            ingest.handle(
                Event::Lost { pid: Some(pid), reason: LostReason::Continuity },
                clock.now(),
            )?;
        }
        ingest.handle(
            Event::Pes(Pes { pid, pts: ticks, dts: ticks, data, random_access }),
            clock.now(),
        )?;
        count_frames(&ingest, &session);
    }
}
