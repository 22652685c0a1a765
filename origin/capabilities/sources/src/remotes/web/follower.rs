//! Follows one media playlist: reloads it, and fetches and unpacks its segments in order.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{anyhow, bail};
use bytes::Bytes;
use tokio::time::{Instant, sleep, sleep_until};
use url::Url;

use super::client::{Client, PLAYLIST_BYTES_MAX};
use super::playlist::{Listed, Location, MediaPlaylist, Playlist};
use super::segment::{Unpacked, Unpacker, decrypt};
use crate::remotes::{TIMEOUT, dial};

/// Ten seconds at 100 Mb/s.
const SEGMENT_BYTES_MAX: usize = 128 << 20;
const KEY_BYTES_MAX: usize = 1 << 20;
const RELOAD_MIN: Duration = Duration::from_millis(200);
/// How much later than its predecessors a segment may be listed and fetched without a pause.
const JITTER_MAX: Duration = Duration::from_millis(700);
/// A segment may be listed just before a cache has it.
const RETRY_PAUSE: Duration = Duration::from_millis(400);
/// Segments in a row, or reloads, that may fail without ending the source.
const FAILURES_MAX: u32 = 2;
/// How long the operator is told of a skipped segment.
const LOSS_SHOWN: Duration = Duration::from_secs(30);

pub(super) struct Segment {
    pub(super) listed: Listed,
    pub(super) content: Unpacked,
    pub(super) bytes: usize,
    /// Why an earlier one was skipped, if that was lately.
    pub(super) loss: Option<String>,
    /// How long to wait before starting from it, so that those after it come in time.
    pub(super) missing_reserve: Duration,
}

/// Where a follower begins; see [`MediaPlaylist::start`].
pub(super) struct Beginning {
    pub(super) extra: usize,
    pub(super) played: Option<(u64, String)>,
}

pub(super) struct Follower<'a> {
    client: &'a Client,
    url: Url,
    beginning: Beginning,
    /// The number of the first segment that is not yet queued.
    next: Option<u64>,
    queue: VecDeque<Listed>,
    has_ended: bool,
    target: Duration,
    reload_at: Instant,
    /// When the playlist last had a new segment.
    grown: Instant,
    unpacker: Unpacker,
    init: Option<Location>,
    key: Option<(Url, [u8; 16])>,
    /// When a segment was last skipped, and why.
    loss: Option<(Instant, String)>,
}

fn reload_interval(segment: Duration) -> Duration {
    RELOAD_MIN.max(segment / 3)
}

impl<'a> Follower<'a> {
    pub(super) fn new(client: &'a Client, url: Url, beginning: Beginning) -> Self {
        Self {
            client,
            url,
            beginning,
            next: None,
            queue: VecDeque::new(),
            has_ended: false,
            target: Duration::ZERO,
            reload_at: Instant::now(),
            grown: Instant::now(),
            unpacker: Unpacker::default(),
            init: None,
            key: None,
            loss: None,
        }
    }

    /// Queues what is new in the playlist.
    pub(super) fn update(&mut self, mut playlist: MediaPlaylist) {
        let Beginning { extra, played } = &self.beginning;
        let from = self
            .next
            .map_or_else(|| playlist.start(*extra, played.as_ref()), |next| playlist.resume(next));
        let last = playlist.segments.last().map(|last| (last.number, last.duration));
        let interval = last.map_or(RELOAD_MIN, |(_, duration)| reload_interval(duration));
        if self.next.zip(playlist.segments.get(from)).is_some_and(|(next, new)| new.number > next) {
            let cause = "it left the playlist before it was fetched: the link may be too slow";
            self.loss = Some((Instant::now(), cause.into()));
        }
        if from < playlist.segments.len() || self.next.is_none() {
            self.next = last.map(|(number, _)| number.saturating_add(1));
        }
        if from < playlist.segments.len() {
            self.grown = Instant::now();
        }
        self.queue.extend(playlist.segments.drain(from..).filter(|segment| !segment.is_gap));
        (self.has_ended, self.target) = (playlist.has_ended, playlist.target);
        self.reload_at = Instant::now() + interval;
    }

    /// The next segment; `None` at the playlist's end.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Segment>> {
        let mut failures = 0;
        loop {
            let error = match self.queue.pop_front() {
                Some(listed) => match self.fetch_twice(&listed).await {
                    Ok((content, _))
                        if content.payloads.is_empty() && content.has_usable_track() =>
                    {
                        continue;
                    }
                    Ok((content, bytes)) => {
                        self.loss.take_if(|(at, _)| at.elapsed() > LOSS_SHOWN);
                        let loss = self.loss.as_ref().map(|(_, cause)| cause.clone());
                        let missing_reserve = self.missing_reserve(&listed);
                        return Ok(Some(Segment { listed, content, bytes, loss, missing_reserve }));
                    }
                    Err(error) => {
                        self.loss = Some((Instant::now(), dial::in_words(&error)));
                        error
                    }
                },
                None if self.has_ended => return Ok(None),
                None => match self.reload().await {
                    Ok(()) => continue,
                    Err(error) if self.next.is_none() || self.is_stalled() => return Err(error),
                    Err(error) => error,
                },
            };
            failures += 1;
            if failures > FAILURES_MAX || self.has_ended && self.queue.is_empty() {
                return Err(error);
            }
            tracing::debug!(%error, "skipping a failed request of an HLS source");
        }
    }

    /// A new segment is seen up to one reload late, which the segments queued after `listed` must cover.
    fn missing_reserve(&self, listed: &Listed) -> Duration {
        if self.has_ended {
            return Duration::ZERO;
        }
        let queued = self.queue.iter().map(|segment| segment.duration).sum();
        (reload_interval(listed.duration) + JITTER_MAX).saturating_sub(queued)
    }

    fn is_stalled(&self) -> bool {
        self.grown.elapsed() > TIMEOUT.max(3 * self.target)
    }

    async fn reload(&mut self) -> anyhow::Result<()> {
        sleep_until(self.reload_at).await;
        self.reload_at = Instant::now() + RETRY_PAUSE;
        let response = self.client.open(&self.url, None, "a playlist").await?;
        let (url, text) = (response.url.clone(), response.whole(PLAYLIST_BYTES_MAX).await?);
        let Playlist::Media(playlist) = Playlist::parse(&url, &text)? else {
            bail!("a variant's playlist lists variants, and not segments");
        };
        self.update(playlist);
        if self.is_stalled() {
            bail!("the source's playlist gets no new segments");
        }
        Ok(())
    }

    async fn fetch_twice(&mut self, listed: &Listed) -> anyhow::Result<(Unpacked, usize)> {
        if let Ok(fetched) = self.fetch(listed).await {
            return Ok(fetched);
        }
        // The key may have changed under its name.
        self.key = None;
        sleep(RETRY_PAUSE).await;
        self.fetch(listed).await
    }

    async fn fetch(&mut self, listed: &Listed) -> anyhow::Result<(Unpacked, usize)> {
        // A packager that restarts keeps the name of its init section.
        if self.init != listed.init || listed.is_discontinuity {
            let init = match &listed.init {
                Some(init) => self.client.get(init, SEGMENT_BYTES_MAX, "an init section").await?,
                None => Bytes::new(),
            };
            if self.unpacker.set_init(init.clone()).is_err() {
                let init = self.decrypted(listed, init).await?;
                self.unpacker.set_init(init)?;
            }
            self.init.clone_from(&listed.init);
        }
        let bytes = self.client.get(&listed.location, SEGMENT_BYTES_MAX, "a segment").await?;
        let bytes = self.decrypted(listed, bytes).await?;
        Ok((self.unpacker.unpack(&bytes)?, bytes.len()))
    }

    async fn decrypted(&mut self, listed: &Listed, bytes: Bytes) -> anyhow::Result<Bytes> {
        let Some((url, iv)) = &listed.key else { return Ok(bytes) };
        let key = match &self.key {
            Some((known, key)) if known == url => *key,
            _ => {
                let location = Location { url: url.clone(), range: None };
                let key = self.client.get(&location, KEY_BYTES_MAX, "a key").await?;
                key[..]
                    .try_into()
                    .map_err(|_| anyhow!("a key has {} bytes, and not 16", key.len()))?
            }
        };
        self.key = Some((url.clone(), key));
        decrypt(&bytes, key, *iv)
    }
}
