//! The owner's side of a rendition that a helper transcodes: sends the source, and writes what comes back.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_media::bus::FrameRef;
use headwater_media::{Cursor, GroupHeader, GroupSeq, Item, Start, Track};
use tokio::sync::mpsc::error::SendError;
use tokio::sync::{mpsc, watch};

use super::TranscodeError;
use super::encoding::Control;
use super::helpers::{Link, Piece};
use super::writing::{Encoded, Writing};

/// A rendition at its owner.
pub(super) struct Elsewhere {
    pub(super) source: Track,
    pub(super) writing: Arc<Writing>,
    pub(super) control: Arc<Control>,
}

impl Elsewhere {
    /// Sends the source from the group `start` on, until [`Control`] says otherwise or the helper stops.
    pub(super) async fn run(
        self,
        link: Link,
        start: GroupSeq,
        keyframe_requests: watch::Receiver<u64>,
    ) -> Result<(), TranscodeError> {
        let cursor = self.source.read(Start::At(start, 0));
        tokio::select! {
            () = self.control.cancel.cancelled() => Ok(()),
            // If the link is closed, the other branch learns why.
            Ok(()) = send_source(cursor, keyframe_requests, &link.source) => Ok(()),
            outcome = self.write(link.rendition) => outcome,
        }
    }

    async fn write(
        &self,
        mut rendition: mpsc::Receiver<Result<Piece, String>>,
    ) -> Result<(), TranscodeError> {
        let (mut next, mut header) = (None, None);
        while let Some(piece) = rendition.recv().await {
            match piece.map_err(TranscodeError::Helper)? {
                Piece::Group(_, 0) if self.control.is_idle.load(Ordering::Relaxed) => return Ok(()),
                Piece::Group(GroupHeader { seq, config, wall, .. }, index) => {
                    next = self.source.group(seq).map(|group| FrameRef { group, index });
                    let of_source = next.as_ref().map(|next| next.group.header().clone());
                    header =
                        of_source.map(|it| GroupHeader { independent: true, config, wall, ..it });
                }
                Piece::Frame(frame) => {
                    // Its group may have left the source's window.
                    let Some(source) = next.take().filter(|it| it.frame().is_some()) else {
                        continue;
                    };
                    next = Some(FrameRef { index: source.index + 1, ..source.clone() });
                    self.writing.write(Encoded { source, header: header.take(), frame }).await?;
                }
                Piece::KeyframeRequest => {}
            }
        }
        Err(TranscodeError::Helper("it has stopped".into()))
    }
}

/// Returns at the source's end.
async fn send_source(
    mut cursor: Cursor,
    mut keyframe_requests: watch::Receiver<u64>,
    helper: &mpsc::Sender<Piece>,
) -> Result<(), SendError<Piece>> {
    loop {
        let item = tokio::select! {
            item = cursor.next() => item,
            Ok(()) = keyframe_requests.changed() => {
                helper.send(Piece::KeyframeRequest).await?;
                continue;
            }
        };
        let source = match item {
            Item::Frame(source) => source,
            Item::End => return Ok(()),
            Item::Group { .. } | Item::GroupEnd(_) => continue,
        };
        if source.index == 0 {
            helper.send(Piece::Group(source.group.header().clone(), 0)).await?;
        }
        if let Some(frame) = source.frame() {
            helper.send(Piece::Frame(frame.clone())).await?;
        }
    }
}
