//! WHEP viewers on a cluster's nodes that record stalls and missing or duplicate frames.
#![allow(clippy::disallowed_methods, reason = "driver: waits, reads the clock")]

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::member::{Member, PATIENCE};
use crate::webrtc::{Codec, Viewer};

/// The longest stall of an undisturbed viewer: one part, plus slack for a busy machine.
pub const UNNOTICED: Duration = Duration::from_millis(500);

/// Viewers of a stream.
pub struct Viewers {
    stream: String,
    /// Each viewer's node index, and the viewer unless that node is dead.
    seats: Vec<(usize, Option<Viewer>)>,
}

impl Viewers {
    /// Starts one viewer for each node index in `places`.
    ///
    /// # Errors
    /// A viewer cannot connect.
    pub async fn join(
        members: &[Member],
        stream: &str,
        places: impl Iterator<Item = usize>,
    ) -> anyhow::Result<Self> {
        let seats = places.map(|place| (place, None)).collect();
        let mut viewers = Self { stream: stream.to_owned(), seats };
        for place in 0..members.len() {
            viewers.play(members, place).await?;
        }
        Ok(viewers)
    }

    /// Connects a node's disconnected viewers.
    ///
    /// # Errors
    /// A viewer cannot connect.
    pub async fn play(&mut self, members: &[Member], place: usize) -> anyhow::Result<()> {
        let away = |seat: &&mut (usize, Option<Viewer>)| seat.0 == place && seat.1.is_none();
        for (_, seat) in self.seats.iter_mut().filter(away) {
            let client = members[place].client();
            let codecs = [(Codec::H264, None), (Codec::Opus, None)];
            *seat = Some(Box::pin(Viewer::play(&client, &self.stream, &codecs)).await?);
        }
        Ok(())
    }

    /// Disconnects the viewers of a dead node.
    pub async fn abandon(&mut self, place: usize) {
        for (_, seat) in self.seats.iter_mut().filter(|seat| seat.0 == place) {
            if let Some(viewer) = seat.take() {
                viewer.peer.abandon().await;
            }
        }
    }

    /// Each connected viewer's longest video stall and longest audio stall since the last call.
    ///
    /// # Errors
    /// A viewer no longer receives media.
    pub async fn silences(&self) -> anyhow::Result<Vec<Duration>> {
        self.silences_at(|_| true).await
    }

    /// Like [`Self::silences`], for the nodes that `chosen` selects.
    ///
    /// # Errors
    /// A viewer no longer receives media.
    pub async fn silences_at(
        &self,
        chosen: impl Fn(usize) -> bool,
    ) -> anyhow::Result<Vec<Duration>> {
        let mut silences = Vec::new();
        for (place, viewer) in self.playing().filter(|(place, _)| chosen(*place)) {
            for (what, counts) in [("pictures", &viewer.video), ("sound", &viewer.audio)] {
                // A stall is recorded only when it ends.
                let end = Instant::now() + PATIENCE;
                while counts.silent_for() > UNNOTICED {
                    let in_time = Instant::now() < end;
                    anyhow::ensure!(in_time, "a viewer at node {} gets no more {what}", place + 1);
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                let silence = counts.silence_ms.swap(0, Ordering::Relaxed);
                silences.push(Duration::from_millis(silence));
            }
        }
        Ok(silences)
    }

    /// Describes each viewer that missed a frame or received one twice. `frame` is the frame
    /// interval.
    #[must_use]
    pub fn wronged(&self, frame: Duration) -> Vec<String> {
        let wronged = self.playing().filter_map(|(place, viewer)| {
            let (step, doubled) = viewer.video.steps();
            let wrong = doubled > 0 || step > frame * 7 / 4;
            wrong.then(|| {
                let node = place + 1;
                let count = |counts: &AtomicU64| counts.load(Ordering::Relaxed);
                let away = count(&viewer.video.lost) + count(&viewer.video.missing);
                format!(
                    "a viewer at node {node}: {doubled} frames twice, {step:?} between two, \
                     {away} packets missing"
                )
            })
        });
        wronged.collect()
    }

    fn playing(&self) -> impl Iterator<Item = (usize, &Viewer)> {
        self.seats.iter().filter_map(|(place, seat)| Some((*place, seat.as_ref()?)))
    }
}
