//! WHEP viewers on a cluster's nodes that record stalls and missing or duplicate frames.
#![allow(clippy::disallowed_methods, reason = "driver: waits, reads the clock")]

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::member::{Member, TIMEOUT};
use crate::webrtc::{Codec, Viewer};

/// The longest stall of an undisturbed viewer: one part, plus slack for a busy machine.
pub const STALL_UNNOTICED: Duration = Duration::from_millis(500);

/// Viewers of a stream.
pub struct Viewers {
    stream: String,
    /// Each viewer's node index, and the viewer unless that node is dead.
    viewers: Vec<(usize, Option<Viewer>)>,
}

impl Viewers {
    /// Starts one viewer for each node index in `indices`.
    ///
    /// # Errors
    /// A viewer cannot connect.
    pub async fn join(
        members: &[Member],
        stream: &str,
        indices: impl Iterator<Item = usize>,
    ) -> anyhow::Result<Self> {
        let viewers = indices.map(|index| (index, None)).collect();
        let mut viewers = Self { stream: stream.to_owned(), viewers };
        for index in 0..members.len() {
            viewers.play(members, index).await?;
        }
        Ok(viewers)
    }

    /// Connects a node's disconnected viewers.
    ///
    /// # Errors
    /// A viewer cannot connect.
    pub async fn play(&mut self, members: &[Member], index: usize) -> anyhow::Result<()> {
        let disconnected =
            |slot: &&mut (usize, Option<Viewer>)| slot.0 == index && slot.1.is_none();
        for (_, slot) in self.viewers.iter_mut().filter(disconnected) {
            let client = members[index].client();
            let codecs = [(Codec::H264, None), (Codec::Opus, None)];
            *slot = Some(Box::pin(Viewer::play(&client, &self.stream, &codecs)).await?);
        }
        Ok(())
    }

    /// Disconnects the viewers of a dead node.
    pub async fn abandon(&mut self, index: usize) {
        for (_, slot) in self.viewers.iter_mut().filter(|slot| slot.0 == index) {
            if let Some(viewer) = slot.take() {
                viewer.peer.abandon().await;
            }
        }
    }

    /// Each connected viewer's longest video stall and longest audio stall since the last call.
    ///
    /// # Errors
    /// A viewer no longer receives media.
    pub async fn stalls(&self) -> anyhow::Result<Vec<Duration>> {
        self.stalls_at(|_| true).await
    }

    /// Like [`Self::stalls`], for the nodes that `chosen` selects.
    ///
    /// # Errors
    /// A viewer no longer receives media.
    pub async fn stalls_at(&self, chosen: impl Fn(usize) -> bool) -> anyhow::Result<Vec<Duration>> {
        let mut stalls = Vec::new();
        for (index, viewer) in self.playing().filter(|(index, _)| chosen(*index)) {
            for (what, counts) in [("video", &viewer.video), ("audio", &viewer.audio)] {
                // A stall is recorded only when it ends.
                let end = Instant::now() + TIMEOUT;
                while counts.silent_for() > STALL_UNNOTICED {
                    let in_time = Instant::now() < end;
                    anyhow::ensure!(in_time, "a viewer at node {} gets no more {what}", index + 1);
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                let stall = counts.stall_ms.swap(0, Ordering::Relaxed);
                stalls.push(Duration::from_millis(stall));
            }
        }
        Ok(stalls)
    }

    /// Describes each viewer that missed a frame or received one twice. `frame` is the frame
    /// interval.
    #[must_use]
    pub fn frame_errors(&self, frame: Duration) -> Vec<String> {
        let frame_errors = self.playing().filter_map(|(index, viewer)| {
            let (step, doubled) = viewer.video.steps();
            let wrong = doubled > 0 || step > frame * 7 / 4;
            wrong.then(|| {
                let node = index + 1;
                let count = |counts: &AtomicU64| counts.load(Ordering::Relaxed);
                let missing = count(&viewer.video.lost) + count(&viewer.video.missing);
                format!(
                    "a viewer at node {node}: {doubled} frames twice, {step:?} between two, \
                     {missing} packets missing"
                )
            })
        });
        frame_errors.collect()
    }

    fn playing(&self) -> impl Iterator<Item = (usize, &Viewer)> {
        self.viewers.iter().filter_map(|(index, slot)| Some((*index, slot.as_ref()?)))
    }
}
