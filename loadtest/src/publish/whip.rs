//! A WHIP publisher. The WebRTC engine packetizes, retransmits and reports keyframe requests.
#![allow(clippy::disallowed_methods, reason = "driver: reads clocks, waits")]

use std::time::Instant;

use anyhow::{Context as _, bail};
use str0m::format::Codec;
use str0m::media::{Direction, Frequency, MediaKind, MediaTime, Mid, Pt};
use str0m::{Event, Rtc};

use super::{Schedule, Task};
use crate::counters::add;
use crate::http::{self, Http};
use crate::rtc::{CONNECT_TIMEOUT, ConnectionState, Engine, Handler, Peer};
use crate::source::Item;

/// Packetization mode 1, Constrained Baseline: the source's format.
const PROFILE_CONSTRAINED_BASELINE: u32 = 0x42_e0_00;

/// Publishes until the task is stopped.
///
/// # Errors
/// The server refuses, or the connection is lost.
pub(super) async fn run(task: &mut Task, engine: &Engine) -> anyhow::Result<()> {
    let stream = &task.stream;
    let http = Http::new(stream.token.clone());
    let local = http::local_address(&stream.address).await?;
    let mut peer = Peer::new(engine.config(), local, Instant::now())?;
    let mut api = peer.rtc.sdp_api();
    let video = api.add_media(MediaKind::Video, Direction::SendOnly, None, None, None);
    let has_audio = stream.settings.audio;
    let audio =
        has_audio.then(|| api.add_media(MediaKind::Audio, Direction::SendOnly, None, None, None));
    let (offer, pending) = api.apply().context("cannot create an offer")?;
    let accepted = http.offer(&stream.address, offer.to_sdp_string()).await?;
    let answer = str0m::change::SdpAnswer::from_sdp_string(&accepted.answer)?;
    peer.rtc.sdp_api().accept_answer(pending, answer)?;
    let mut publisher = Publisher { peer, video, audio, feedback: Feedback::default() };
    let result = publisher.publish(task).await;
    publisher.peer.rtc.disconnect();
    if let Some(session) = &accepted.session {
        http.end(session).await;
    }
    result
}

struct Publisher {
    peer: Peer,
    video: Mid,
    audio: Option<Mid>,
    feedback: Feedback,
}

impl Publisher {
    async fn publish(&mut self, task: &mut Task) -> anyhow::Result<()> {
        let until = Instant::now() + CONNECT_TIMEOUT;
        self.tick();
        while self.peer.state == ConnectionState::Connecting {
            self.step(until, task).await;
            if task.is_stopped() {
                return Ok(());
            }
            if until <= Instant::now() {
                bail!("not connected within {} s", CONNECT_TIMEOUT.as_secs());
            }
        }
        let video =
            self.payload_type(self.video, Codec::H264).context("the server refused H.264")?;
        let audio = self.audio.and_then(|mid| Some((mid, self.payload_type(mid, Codec::Opus)?)));
        let mut schedule = Schedule::start(task);
        while self.peer.state == ConnectionState::Connected && !task.is_stopped() {
            if std::mem::take(&mut self.feedback.keyframe) {
                schedule.program.want_keyframe();
            }
            while let Some(item) = schedule.take(Instant::now()) {
                match item {
                    Item::Video(unit) => {
                        let data = unit.annex_b();
                        add(&task.counters.frames, 1);
                        add(&task.counters.bytes, data.len() as u64);
                        self.write(self.video, video, MediaTime::from_90khz(unit.pts), data)?;
                    }
                    Item::Audio { pts, packet } => {
                        if let Some((mid, pt)) = audio {
                            let time = MediaTime::new(pts, Frequency::FORTY_EIGHT_KHZ);
                            self.write(mid, pt, time, packet.to_vec())?;
                        }
                    }
                }
                self.tick();
            }
            self.step(schedule.due(), task).await;
        }
        if self.peer.state == ConnectionState::Lost && !task.is_stopped() {
            bail!("the server ended the session");
        }
        Ok(())
    }

    fn write(&mut self, mid: Mid, pt: Pt, time: MediaTime, data: Vec<u8>) -> anyhow::Result<()> {
        let writer = self.peer.rtc.writer(mid).context("the session has no such media")?;
        writer.write(pt, Instant::now(), time, data)?;
        Ok(())
    }

    /// Payload type of a codec; for H.264 the best matching one.
    fn payload_type(&mut self, mid: Mid, codec: Codec) -> Option<Pt> {
        let writer = self.peer.rtc.writer(mid)?;
        let fits = |params: &&str0m::format::PayloadParams| params.spec().codec == codec;
        let best = writer.payload_params().filter(fits).max_by_key(|params| {
            let format = params.spec().format;
            let profile = format.profile_level_id.unwrap_or(PROFILE_CONSTRAINED_BASELINE);
            let baseline = profile & 0xff_ff_00 == PROFILE_CONSTRAINED_BASELINE;
            (format.packetization_mode == Some(1), baseline)
        })?;
        Some(best.pt())
    }

    /// Reads and runs timers until `until`.
    async fn step(&mut self, until: Instant, task: &mut Task) {
        self.peer.flush();
        let deadline = self.peer.deadline.min(until);
        tokio::select! {
            biased;
            () = self.peer.readable() => {
                while self.peer.read(Instant::now(), &mut self.feedback) {}
            }
            () = tokio::time::sleep_until(deadline.into()) => {
                if self.peer.deadline <= Instant::now() {
                    self.tick();
                }
            }
            () = task.stopped() => {}
        }
    }

    fn tick(&mut self) {
        self.peer.tick(Instant::now(), &mut self.feedback);
    }
}

/// Requests from the server.
#[derive(Default)]
struct Feedback {
    keyframe: bool,
}

impl Handler for Feedback {
    fn event(&mut self, _: &mut Rtc, event: Event) {
        self.keyframe |= matches!(event, Event::KeyframeRequest(_));
    }
}
