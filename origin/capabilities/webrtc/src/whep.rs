//! `POST /whep/{stream}`: creates a viewer session (draft-ietf-wish-whep-04). The server accepts
//! the player's offer and never makes a counter-offer.

mod arrival;
mod audio;
mod meter;
mod options;
mod reconnect;
mod supervisor;
#[cfg(test)]
mod testing;
mod video;

use std::sync::Arc;

use axum::response::Response;
use headwater_access::Ticket;
use headwater_context::meeting::StartTrace;
use headwater_http::{Problem, errors};
use headwater_live::sessions::Role;
use headwater_media::StreamName;
use headwater_sfu::{OfferedCodecs, PlayTracks};

use self::arrival::Arrival;
use self::audio::SessionAudio;
use self::options::PlayOptions;
use self::reconnect::ReconnectCheck;
use self::supervisor::Supervisor;
use self::video::SessionVideo;
use crate::layers::LayerSelector;
use crate::signalling::{Request, sfu_problem};
use crate::standby;

/// Answers a player's offer.
pub(crate) async fn play(
    request: &Request,
    stream: &StreamName,
    offer: &str,
    ticket: Ticket,
    trace: &mut Option<Box<dyn StartTrace>>,
) -> Result<Response, Problem> {
    let mut step = |name| trace.iter_mut().for_each(|trace| trace.step(name));
    step("find-stream");
    let context = &request.context;
    let sfu = request.sfu()?;
    standby::admit(request)?;
    let options = PlayOptions::of(&request.parts)?;
    let target_latency = options.target_latency.or_else(|| context.target_latency(stream));
    let arrival = Arrival::find(request, stream, options.wait).await?;

    step("wait-for-tracks");
    let broadcast = arrival.with_tracks().await?;
    let info = request.session_info(Role::Viewer, stream);
    let session = context.sessions.open_admitted(info, ticket).map_err(errors::session_limit)?;
    let id = session.id();
    let codecs = OfferedCodecs::of(offer);
    let (audio, video_track) = tokio::join!(
        SessionAudio::choose(context, &broadcast, options.language.as_ref()),
        video::first_track(&broadcast, codecs),
    );
    let audio = audio.map_err(sfu_problem)?;
    let audio_track = audio.as_ref().map(|audio| audio.track().clone());
    let tracks = PlayTracks { video: video_track.clone(), audio: audio_track.clone() };

    step("negotiate");
    let answer = sfu.play(offer, id, stream, tracks).await.map_err(sfu_problem)?;
    sfu.set_target_latency(id, target_latency.unwrap_or_default());
    for warning in &answer.warnings {
        tracing::warn!(%stream, session = %id, "{warning}");
    }
    // An audio-only session needs no layer selection.
    let sent_video = answer.video_line.zip(video_track);
    let selector =
        sent_video.map(|(line, track)| Arc::new(LayerSelector::new(line, track, codecs)));
    request.service.sessions.insert(id, stream.clone(), "whep", selector.clone());
    if standby::is_requested(request) {
        standby::set(request, &sfu, id, true);
    }

    let video =
        selector.clone().map(|selector| SessionVideo::new(&broadcast, selector, sfu.bandwidth(id)));
    let supervisor = Supervisor {
        service: Arc::clone(&request.service),
        sfu: Arc::downgrade(&sfu),
        session,
        video,
        audio,
        reconnect: ReconnectCheck::new(broadcast, codecs, selector, audio_track, answer.lacks),
    };
    tokio::spawn(supervisor.run(answer.closed));
    if let Some(trace) = trace.take() {
        trace.follow(id);
    }
    request.created(stream, id, answer.sdp, &answer.etag)
}
