//! The task that runs beside a WHEP session until it ends.

use std::sync::{Arc, Weak};

use futures_util::future::OptionFuture;
use headwater_live::sessions::SessionHandle;
use headwater_media::Track;
use headwater_sfu::{CloseReason, Sfu};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::audio::SessionAudio;
use super::meter::Meter;
use super::reconnect::ReconnectCheck;
use super::video::SessionVideo;
use crate::WebRtcService;

/// Drives a session's parts. Closes the session when it is kicked or must reconnect to get media.
pub(super) struct Supervisor {
    pub(super) service: Arc<WebRtcService>,
    /// Weak, so as not to block shutdown.
    pub(super) sfu: Weak<Sfu>,
    pub(super) session: SessionHandle,
    pub(super) video: Option<SessionVideo>,
    pub(super) audio: Option<SessionAudio>,
    pub(super) reconnect: ReconnectCheck,
}

impl Supervisor {
    pub(super) async fn run(mut self, mut closed: oneshot::Receiver<CloseReason>) {
        let kicked = self.session.kicked();
        let mut meter = Meter::new(self.service.context.clock);
        let reason = loop {
            let switch = OptionFuture::from(self.video.as_mut().map(SessionVideo::next_switch));
            tokio::select! {
                () = kicked.cancelled() => {
                    self.close(CloseReason::Requested).await;
                    break Some(CloseReason::Requested);
                }
                reason = &mut closed => break reason.ok(),
                Some(layer) = switch => self.switch_to(layer).await,
                () = meter.tick() => {
                    self.update_media().await;
                    self.update_counts(&mut meter).await;
                }
            }
        };
        let id = self.session.id();
        self.service.sessions.remove(id);
        let stream = &self.session.info().stream;
        let reason = reason.as_ref().map_or("shutdown", CloseReason::label);
        tracing::info!(%stream, session = %id, reason, "WHEP session closed");
    }

    async fn switch_to(&mut self, layer: Track) {
        if let Some(sfu) = self.sfu.upgrade()
            && let Some(video) = &mut self.video
        {
            video.switch_to(&sfu, self.session.id(), layer).await;
        }
    }

    async fn update_media(&mut self) {
        if let Some(video) = &mut self.video {
            video.update_layer(false);
        }
        if let Some(audio) = &mut self.audio {
            audio.keep_transcoding(&self.service.context, &self.session.info().stream);
        }
        if let Some(why) = self.reconnect.reason(Instant::now()) {
            self.close(CloseReason::Renegotiate(why.into())).await;
        }
    }

    async fn update_counts(&mut self, meter: &mut Meter) {
        let id = self.session.id();
        let is_standby = !meter.is_viewer() && self.service.context.sessions.is_standby(id);
        if is_standby && self.service.context.is_draining() {
            self.close(CloseReason::Requested).await;
        }
        if let Some(stats) = self.sfu.upgrade().and_then(|sfu| sfu.session(id)) {
            meter.update(&self.session, &stats, is_standby);
        }
    }

    async fn close(&mut self, reason: CloseReason) {
        if let Some(sfu) = self.sfu.upgrade() {
            sfu.close(self.session.id(), reason).await;
        }
    }
}
