//! Video renditions: H.264 copies of a stream's `video` track, in the sizes of its ladder and for
//! WebRTC viewers that cannot play the source.
//!
//! The owner plans them (`supervisor`) and transcodes those that viewers request. One thread decodes
//! the source (`decoding`), and one per rendition scales and encodes (`encoding`). A rendition that does
//! not fit at the owner has those threads at another node (`elsewhere`, `for_others`).

mod capacity;
#[doc(hidden)]
pub mod clip;
mod colors;
mod decoder;
mod decoding;
mod elsewhere;
mod encoder;
mod encoding;
mod ffmpeg;
mod for_others;
#[doc(hidden)]
pub mod helpers;
mod ladder;
mod nut;
mod overload;
mod raw_frame;
mod scaler;
mod still;
mod supervisor;
#[cfg(test)]
mod tests;
mod thread;
mod thumbnail;
mod timing;
mod writing;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use headwater_live::still::NewStillEncoder;
use headwater_live::streams::{Streams, TranscodedTracks};
use headwater_live::video_transcoder::VideoTranscoder;
use headwater_media::{Broadcast, Codec, StreamName};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;

use self::capacity::Capacity;
pub use self::ffmpeg::is_installed;
use self::helpers::Helpers;
pub use self::ladder::{Ladder, Rung, needs_repair};
use self::overload::Overload;
use self::supervisor::Supervisor;
pub use self::thumbnail::{ThumbnailError, Thumbnails};

/// The value of `[transcode] encoder` that needs no ffmpeg.
pub const BUILT_IN_ENCODER: &str = "openh264";

/// Settings of the video transcoder.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct VideoOptions {
    /// `[transcode] ffmpeg`: a path, or a name to look up in `PATH`.
    pub ffmpeg: PathBuf,
    /// `[transcode] encoder`: [`BUILT_IN_ENCODER`], or one of ffmpeg's H.264 encoders.
    pub encoder: String,
    /// `[transcode] repair`: whether sources that WebRTC viewers cannot play get a rendition.
    pub repair: bool,
    /// `[limits] renditions`: maximum renditions transcoded at once.
    pub renditions_max: usize,
}

impl Default for VideoOptions {
    fn default() -> Self {
        Self {
            ffmpeg: "ffmpeg".into(),
            encoder: BUILT_IN_ENCODER.into(),
            repair: true,
            renditions_max: 64,
        }
    }
}

/// Why a decoder or an encoder has stopped.
#[derive(Debug, thiserror::Error)]
enum TranscodeError {
    #[error("openh264: {0}")]
    OpenH264(#[from] openh264::Error),
    #[error("ffmpeg: {0}")]
    Ffmpeg(String),
    #[error("{0}")]
    Codec(#[from] headwater_media::codec::CodecError),
    #[error("{0}")]
    Write(#[from] headwater_media::bus::WriteError),
    #[error("cannot scale a frame: its size is out of range")]
    Scale,
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("openh264 cannot start at this keyframe, as in an open GOP: install ffmpeg")]
    NeedsFfmpeg,
    #[error("the decoder has failed")]
    NoDecoder,
    #[error("the node that transcodes it: {0}")]
    Helper(String),
    #[error("the stream's owner has ended the job")]
    NoOwner,
    #[error("its encoder has other parameters than the one before: use one version of ffmpeg")]
    OtherParameters,
}

/// What all streams of a node share.
#[doc(hidden)]
pub struct Transcoder {
    options: VideoOptions,
    /// One for each running rendition.
    permits: Arc<Semaphore>,
    capacity: Mutex<Capacity>,
    overload: Mutex<Overload>,
}

impl Transcoder {
    #[must_use]
    pub fn new(options: VideoOptions) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(options.renditions_max));
        let capacity = Mutex::new(Capacity::new(headwater_system::cores::usable()));
        Arc::new(Self { options, permits, capacity, overload: Mutex::default() })
    }
}

/// What ingest needs of this transcoder: see [`Streams::use_video_transcoder`].
#[doc(hidden)]
pub fn for_ingest(
    options: &VideoOptions,
    ladder_of: impl Fn(&StreamName) -> Ladder + Send + Sync + 'static,
) -> VideoTranscoder {
    let repair = options.repair;
    let has_ladder = move |broadcast: &Broadcast, codec: &Codec| {
        let rungs = ladder_of(broadcast.name()).rungs_for(codec, repair);
        rungs.iter().any(|rung| rung.is_listed()) && !supervisor::has_simulcast(broadcast)
    };
    let permits = Arc::new(Semaphore::new(options.renditions_max));
    let stills: Box<NewStillEncoder> =
        Box::new(move |codec, frames| still::start(&permits, codec, frames));
    VideoTranscoder { has_ladder: Box::new(has_ladder), stills: repair.then_some(stills) }
}

/// Plans and transcodes the renditions of every stream that this node owns, until it is dropped.
pub async fn run(
    streams: Streams,
    options: VideoOptions,
    ladder_of: impl Fn(&StreamName) -> Ladder,
) {
    follow(streams, options, ladder_of, watch::channel(()).1).await;
}

/// Like [`run`], and asks for the ladders of live streams again whenever `reloads` changes.
#[doc(hidden)]
pub async fn follow<T>(
    streams: Streams,
    options: VideoOptions,
    ladder_of: impl Fn(&StreamName) -> Ladder,
    reloads: watch::Receiver<T>,
) {
    follow_with(streams, (Transcoder::new(options), None), ladder_of, reloads).await;
}

/// Like [`follow`], with the other nodes that take what does not fit here.
#[doc(hidden)]
pub async fn follow_with<T>(
    streams: Streams,
    (transcoder, helpers): (Arc<Transcoder>, Option<Arc<dyn Helpers>>),
    ladder_of: impl Fn(&StreamName) -> Ladder,
    mut reloads: watch::Receiver<T>,
) {
    let mut running: HashMap<StreamName, (TranscodedTracks, watch::Sender<Ladder>, _)> =
        HashMap::new();
    let mut changes = streams.watch();
    loop {
        running.retain(|_, (tracks, ..)| !tracks.is_closed());
        let is_new = |broadcast: &Broadcast| !running.contains_key(broadcast.name());
        for broadcast in streams.list().into_iter().filter(is_new).collect::<Vec<_>>() {
            let Some(tracks) = streams.transcoded_tracks(&broadcast) else { continue };
            let name = broadcast.name().clone();
            let (ladder, ladders) = watch::channel(ladder_of(&name));
            let supervisor = Supervisor::new(
                Arc::clone(&transcoder),
                broadcast,
                tracks.clone(),
                ladder.borrow().clone(),
            );
            let supervisor = supervisor.with_helpers(helpers.clone());
            let task = AbortOnDropHandle::new(tokio::spawn(supervisor.run(ladders)));
            running.insert(name, (tracks, ladder, task));
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            Ok(()) = reloads.changed() => for (name, (_, ladder, _)) in &running {
                ladder.send_if_modified(|old| std::mem::replace(old, ladder_of(name)) != *old);
            },
        }
    }
}
