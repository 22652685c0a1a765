//! Helpers that connect test viewers and collect their frames.

use std::time::{Duration, Instant};

use headwater_media::limits::BusLimits;
use headwater_media::{Broadcast, StreamName, Track};
use headwater_sfu::{Answer, PlayTracks, Sfu};
use str0m::media::{Direction, MediaData, MediaKind, Mid};
use str0m::{Event, RtcConfig};

use super::{Client, session};

pub(crate) const RECEIVE: [(MediaKind, Direction); 2] =
    [(MediaKind::Video, Direction::RecvOnly), (MediaKind::Audio, Direction::RecvOnly)];

pub(crate) fn broadcast() -> Broadcast {
    Broadcast::new(StreamName::parse("test").unwrap(), BusLimits::default())
}

pub(crate) async fn join(
    server: &Sfu,
    n: u8,
    lines: &[(MediaKind, Direction)],
    video: Option<Track>,
    audio: Option<Track>,
    config: RtcConfig,
) -> (Client, Vec<Mid>, Answer) {
    let mut client = Client::new(config).await;
    let (mids, offer, pending) = client.offer(lines);
    let tracks = PlayTracks { video, audio };
    // The stream name selects the worker, so this spreads the viewers.
    let name = StreamName::parse(&format!("viewer-{n}")).unwrap();
    let answer = server.play(&offer.to_sdp_string(), session(n), &name, tracks).await.unwrap();
    client.answer(pending, &answer.sdp);
    client.run_until("connected", |c| c.rtc.is_connected()).await;
    (client, mids, answer)
}

pub(crate) fn media(client: &mut Client) -> Vec<MediaData> {
    let (media, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut client.events)
        .into_iter()
        .partition(|event| matches!(event, Event::MediaData(_)));
    client.events.extend(rest);
    let data = |event| match event {
        Event::MediaData(data) => Some(data),
        _ => None,
    };
    media.into_iter().filter_map(data).collect()
}

pub(crate) async fn run_for(client: &mut Client, span: Duration) {
    let end = Instant::now() + span;
    while Instant::now() < end {
        client.step(Duration::from_millis(2)).await;
    }
}

pub(crate) const FRAME: Duration = Duration::from_millis(20);
