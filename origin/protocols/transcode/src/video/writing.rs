//! Writes a rendition's frames to its track at the owner, whichever node has encoded them.

use std::sync::Arc;
use std::time::Duration;

use headwater_live::streams::TranscodedWriter;
use headwater_media::bus::FrameRef;
use headwater_media::{Codec, Frame, GroupHeader, TrackConfig};
use parking_lot::Mutex;

use super::TranscodeError;
use super::timing::Position;

/// Polling interval while writing is paused until the node confirms that it owns the stream.
const PAUSED_INTERVAL: Duration = Duration::from_millis(10);

/// A frame of a rendition.
pub(super) struct Encoded {
    /// The source frame whose place it takes.
    pub(super) source: FrameRef,
    /// With the first frame of a group, and of an encoder that goes on within one.
    pub(super) header: Option<GroupHeader>,
    pub(super) frame: Frame,
}

/// It outlasts the rendition's encoders, so that the next one goes on in the open group.
pub(super) struct Writing {
    pub(super) writer: TranscodedWriter,
    last: Mutex<Last>,
}

#[derive(Default)]
struct Last {
    /// The source frame of the last frame written, until its group is ended.
    written: Option<FrameRef>,
    config: Option<Arc<TrackConfig>>,
}

impl Writing {
    pub(super) fn new(writer: TranscodedWriter) -> Arc<Self> {
        Arc::new(Self { writer, last: Mutex::default() })
    }

    /// The position after that of the last frame written.
    pub(super) fn next(&self) -> Option<Position> {
        self.last.lock().written.as_ref().map(|last| (last.group.seq(), last.index + 1))
    }

    pub(super) async fn write(&self, encoded: Encoded) -> Result<(), TranscodeError> {
        while self.writer.must_wait() {
            tokio::time::sleep(PAUSED_INTERVAL).await;
        }
        let Encoded { source, header, frame } = encoded;
        if let Some(header) = header {
            let config = self.lasting_config(&source, header.config)?;
            if source.index == 0 {
                self.end_group();
                self.writer.begin_group(GroupHeader { config, ..header })?;
            }
        }
        self.writer.append_with(frame, source.events())?;
        self.last.lock().written = Some(source);
        Ok(())
    }

    /// Players have the init section, so only a change of the source may change the configuration.
    fn lasting_config(
        &self,
        source: &FrameRef,
        new: Arc<TrackConfig>,
    ) -> Result<Arc<TrackConfig>, TranscodeError> {
        let mut last = self.last.lock();
        let source = &source.group.header().config;
        let is_same = last.written.as_ref().is_some_and(|it| it.group.header().config == *source);
        match last.config.as_ref().filter(|_| is_same) {
            Some(old) if have_same_parameters(&old.codec, &new.codec) => Ok(Arc::clone(old)),
            Some(_) => Err(TranscodeError::OtherParameters),
            None => Ok(Arc::clone(last.config.insert(new))),
        }
    }

    /// Ends the open group; as a gap if it lacks frames.
    pub(super) fn end_group(&self) {
        let written = self.last.lock().written.take();
        match written {
            Some(last) if last.group.final_len() == Some(last.index + 1) => self.writer.end_group(),
            Some(_) => self.writer.abort_group(),
            None => {}
        }
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        self.end_group();
    }
}

fn have_same_parameters(old: &Codec, new: &Codec) -> bool {
    matches!((old, new), (Codec::H264(old), Codec::H264(new)) if old.sps == new.sps && old.pps == new.pps)
}
