//! Lost audio is repaired for viewers, in whichever way they support.

use std::collections::BTreeSet;
use std::time::Instant;

use headwater_sfu::Sfu;
use str0m::rtp::RawPacket;
use str0m::{Event, RtcConfig};

use crate::client::viewer::{FRAME, RECEIVE, broadcast, join, media, run_for};
use crate::client::{Client, TIMEOUT, sfu, with_audio_repair};
use crate::source::{Source, h264, opus};

const OPUS: u8 = 111;
const RED: u8 = 63;

struct Watching {
    _server: Sfu,
    client: Client,
    video: Source,
    audio: Source,
    answer: String,
    /// The numbers in the audio payloads that the player got.
    played: Vec<u8>,
}

impl Watching {
    async fn start(config: RtcConfig) -> Self {
        let (server, broadcast) = (sfu(|_| {}), broadcast());
        let mut video = Source::new(&broadcast, "video", h264(0));
        let mut audio = Source::new(&broadcast, "audio", opus());
        video.size = 2_000;
        video.write(true);
        audio.write(true);
        let config = config.enable_raw_packets(true);
        let (client, mids, answer) =
            join(&server, 1, &RECEIVE, Some(video.track()), Some(audio.track()), config).await;
        let (answer, played) = (answer.sdp, Vec::new());
        let mut watching = Self { _server: server, client, video, audio, answer, played };
        watching.run_until("audio plays", |it| !it.played.is_empty()).await;
        if watching.answer.contains("111 nack") {
            // Without RTX, str0m sends NACKs only if they are enabled explicitly.
            let mut direct = watching.client.rtc.direct_api();
            direct.stream_rx_by_mid(mids[1], None).unwrap().suppress_nack(false);
        }
        watching
    }

    async fn tick(&mut self) {
        self.video.write(false);
        self.audio.write(false);
        run_for(&mut self.client, FRAME).await;
        let audio = media(&mut self.client).into_iter().filter(|data| *data.pt == OPUS);
        self.played.extend(audio.map(|data| data.data[1]));
    }

    async fn run_until(&mut self, what: &str, done: impl Fn(&Self) -> bool) {
        let end = Instant::now() + TIMEOUT;
        while !done(self) {
            assert!(Instant::now() < end, "timed out waiting until {what}");
            self.tick().await;
        }
    }

    /// Loses every seventh datagram, until a hundred audio packets in a row have been played.
    async fn assert_repaired(&mut self) {
        self.client.drop_every = 7;
        let from = self.played.len();
        let is_whole = |it: &Self| {
            let mut runs = it.played[from..].windows(100);
            runs.any(|run| run.windows(2).all(|pair| pair[1] == pair[0].wrapping_add(1)))
        };
        self.run_until("the audio has no gaps", is_whole).await;
    }

    /// The payload types of the audio packets that arrived.
    fn audio_types(&self) -> BTreeSet<u8> {
        let headers = self.client.events.iter().filter_map(|event| match event {
            Event::RawPacket(packet) => match &**packet {
                RawPacket::RtpRx(header, _) => Some(header),
                _ => None,
            },
            _ => None,
        });
        let types = headers.map(|header| *header.payload_type);
        types.filter(|it| [OPUS, RED].contains(it)).collect()
    }
}

#[tokio::test]
async fn lost_audio_is_repaired_by_red_which_a_clean_link_does_not_get() {
    let mut watching = Box::pin(Watching::start(with_audio_repair(true, false))).await;
    assert!(!watching.answer.contains("111 nack"), "{}", watching.answer);
    assert!(watching.answer.contains("stereo=1;sprop-stereo=1"), "{}", watching.answer);
    watching.run_until("a second has played", |it| it.played.len() > 50).await;
    assert_eq!(watching.audio_types(), [OPUS].into());
    watching.assert_repaired().await;
    assert_eq!(watching.audio_types(), [RED, OPUS].into());
}

#[tokio::test]
async fn the_very_first_lost_audio_packet_is_retransmitted() {
    let mut watching = Box::pin(Watching::start(with_audio_repair(false, true))).await;
    watching.client.drop_every = 1;
    let lost = watching.audio.frames as u8;
    watching.tick().await;
    watching.client.run_until("the frames are lost", |client| client.dropped >= 3).await;
    watching.client.drop_every = 0;
    watching.run_until("the lost packet is played", |it| it.played.contains(&lost)).await;
}

#[tokio::test]
async fn a_player_with_neither_red_nor_nack_gets_audio_packets_twice() {
    let mut watching = Box::pin(Watching::start(with_audio_repair(false, false))).await;
    watching.assert_repaired().await;
    assert_eq!(watching.audio_types(), [OPUS].into());
}
