//! Merges links that carry the same transport stream. Each PES is passed on once and in order, from the
//! link that first has it whole.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, Instant};

use headwater_media::time::widen;
use headwater_media::ts::{DemuxOptions, Demuxer, Event, LostReason, Pes, StreamFormat};

use crate::ts::TIME_BITS;

/// How long a PES after a loss waits for another link to fill the gap.
const GAP_WAIT: Duration = Duration::from_millis(500);
/// A link that is silent for this long is not waited for.
const LINK_SILENCE: Duration = Duration::from_secs(1);
/// PES of one PID that are remembered, and that may wait.
const RECENT_MAX: usize = 512;
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// A PES that is up to this many ticks behind the last comes from a late link.
const LATE_TICKS: i64 = 30 * 90_000;
/// Bytes at each end of a PES that, with its time and length, identify it.
const SAMPLED_BYTES: usize = 64;

#[derive(Default)]
pub(crate) struct Merger {
    links: HashMap<u32, Link>,
    streams: HashMap<u16, Stream>,
    /// The newest DTS. Links unwrap theirs from where they joined.
    reference: Option<i64>,
    events: VecDeque<Event>,
}

struct Link {
    demuxer: Demuxer,
    /// The last PES of each PID, unless something was lost since.
    previous: HashMap<u16, u64>,
    /// The last DTS of each PID.
    reached: HashMap<u16, i64>,
    heard: Instant,
}

struct Stream {
    format: StreamFormat,
    /// The PES that were passed on, newest last.
    recent: VecDeque<u64>,
    last_dts: Option<i64>,
    /// The ticks between the last two that followed each other.
    step: i64,
    passed_at: Option<Instant>,
    queue: VecDeque<Queued>,
}

struct Queued {
    id: u64,
    previous: Option<u64>,
    pes: Pes,
    arrived: Instant,
}

impl Merger {
    /// Takes a link's next bytes, before which it may have lost some.
    pub(crate) fn push(&mut self, id: u32, (bytes, follows_loss): (&[u8], bool), now: Instant) {
        let new = || Link {
            demuxer: Demuxer::with_all_formats(DemuxOptions::default()),
            previous: HashMap::new(),
            reached: HashMap::new(),
            heard: now,
        };
        let mut link = self.links.remove(&id).unwrap_or_else(new);
        if follows_loss {
            link.demuxer.note_loss();
        }
        link.demuxer.push(bytes);
        while let Some(event) = link.demuxer.poll() {
            self.take(&mut link, event, now);
        }
        self.links.insert(id, Link { heard: now, ..link });
        self.advance(now);
    }

    /// Forgets a link. The last one's pending frames are whole if it has `ended` in order.
    pub(crate) fn remove(&mut self, id: u32, now: Instant) {
        let Some(mut link) = self.links.remove(&id) else { return };
        if self.links.is_empty() {
            link.demuxer.finish();
            while let Some(event) = link.demuxer.poll() {
                self.take(&mut link, event, now);
            }
        }
        self.advance(now);
    }

    pub(crate) fn poll(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn take(&mut self, link: &mut Link, event: Event, now: Instant) {
        match event {
            Event::Stream { pid, format, .. }
                if self.streams.get(&pid).is_none_or(|known| known.format != format) =>
            {
                self.streams.insert(
                    pid,
                    Stream {
                        format,
                        recent: VecDeque::new(),
                        last_dts: None,
                        step: 0,
                        passed_at: None,
                        queue: VecDeque::new(),
                    },
                );
                self.events.push_back(event);
            }
            Event::Stream { .. } => {}
            Event::TrackEnded { pid } => {
                self.events.extend(self.streams.remove(&pid).map(|_| event))
            }
            Event::Lost { reason: LostReason::Scrambled, .. } => self.events.push_back(event),
            Event::Lost { pid, .. } => {
                link.previous.retain(|known, _| pid.is_some_and(|pid| pid != *known))
            }
            Event::Pes(mut pes) => {
                let unwrap = |ticks: i64| {
                    widen(
                        ticks.rem_euclid(1 << TIME_BITS).unsigned_abs(),
                        TIME_BITS,
                        self.reference,
                    )
                };
                (pes.pts, pes.dts) = (pes.pts.map(unwrap), pes.dts.map(unwrap));
                self.reference = pes.dts.or(self.reference);
                link.reached.extend(pes.dts.map(|dts| (pes.pid, dts)));
                let (mut hasher, ends) = (DefaultHasher::new(), SAMPLED_BYTES.min(pes.data.len()));
                (pes.pts, pes.data.len(), &pes.data[..ends], &pes.data[pes.data.len() - ends..])
                    .hash(&mut hasher);
                let (id, previous) =
                    (hasher.finish(), link.previous.insert(pes.pid, hasher.finish()));
                if let Some(stream) = self.streams.get_mut(&pes.pid) {
                    stream.queue.push_back(Queued { id, previous, pes, arrived: now });
                }
            }
            other => self.events.push_back(other),
        }
    }

    fn advance(&mut self, now: Instant) {
        let active = || self.links.values().filter(|link| now < link.heard + LINK_SILENCE);
        for (pid, stream) in &mut self.streams {
            // Only a link that has not gone past a gap can fill it.
            let wait = |last: Option<i64>| {
                let is_behind = |link: &Link| link.reached.get(pid).copied() <= last;
                if active().count() > 1 && active().any(is_behind) {
                    GAP_WAIT
                } else {
                    Duration::ZERO
                }
            };
            while let Some((pes, is_next)) = stream.pop(now, wait(stream.last_dts)) {
                self.events.extend(
                    (!is_next)
                        .then_some(Event::Lost { pid: Some(*pid), reason: LostReason::Continuity }),
                );
                self.events.push_back(Event::Pes(pes));
            }
        }
    }
}

impl Stream {
    /// The PES to pass on, and whether it directly follows the last.
    fn pop(&mut self, now: Instant, wait: Duration) -> Option<(Pes, bool)> {
        let last = self.recent.back().copied();
        let is_next = |it: &Queued| last.is_none() || it.previous == last;
        let is_late = |it: &Queued| {
            it.pes
                .dts
                .zip(self.last_dts)
                .is_some_and(|(dts, last)| (last - LATE_TICKS..last).contains(&dts))
        };
        self.queue.retain(|it| is_next(it) || !is_late(it) && !self.recent.contains(&it.id));
        while self.queue.len() > RECENT_MAX
            || self.queue.iter().skip(1).map(|it| it.pes.data.len()).sum::<usize>()
                > QUEUE_BYTES_MAX
        {
            self.queue.pop_front();
        }
        let next = self.queue.iter().position(is_next);
        let is_overdue =
            now >= self.queue.front()?.arrived.max(self.passed_at.unwrap_or(now)) + wait;
        let earliest =
            || (0..self.queue.len()).min_by_key(|at| self.queue[*at].pes.dts.unwrap_or(i64::MAX));
        let Queued { id, pes, .. } =
            self.queue.remove(next.or_else(|| earliest().filter(|_| is_overdue))?)?;
        self.recent.drain(..(self.recent.len() + 1).saturating_sub(RECENT_MAX));
        self.recent.push_back(id);
        let step = pes.dts.zip(self.last_dts).map_or(0, |(dts, last)| dts - last);
        // Where one link lost the PES before and the other this one, only their times join them.
        let follows = next.is_some() || (1..self.step * 3 / 2).contains(&step);
        self.step = if follows { step } else { self.step };
        (self.last_dts, self.passed_at) = (pes.dts.or(self.last_dts), Some(now));
        Some((pes, follows))
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
mod tests {
    use bytes::BytesMut;
    use headwater_media::codec::aac::AacConfig;
    use headwater_media::ts::{Muxer, PACKET_BYTES};
    use headwater_media::{
        ClockRate, Codec, ConfigVersion, Frame, MediaDuration, MediaTime, PartPlan, TrackConfig,
        WallTime,
    };

    use super::*;

    const FRAMES: usize = 300;

    /// The packets of each frame.
    fn transport_stream() -> Vec<BytesMut> {
        let (codec, rate) =
            (Codec::Aac(AacConfig::lc(48_000, 2).unwrap()), ClockRate::new(48_000).unwrap());
        let config = TrackConfig {
            version: ConfigVersion(0),
            codec,
            rate,
            parts: PartPlan { target_ticks: 9_216, frame_ticks: 1_024 },
        };
        let mut muxer = Muxer::new([&config]).unwrap();
        let mux = |number| {
            let (time, mut out) = (MediaTime::new(1_024 * number as i64, rate), BytesMut::new());
            let frame = Frame {
                pts: time,
                dts: time,
                duration: MediaDuration::new(1_024, rate),
                keyframe: true,
                capture: WallTime(0),
                payload: vec![7; 900].into(),
            };
            muxer.push(0, &frame, &config, &mut out).unwrap();
            out
        };
        (0..FRAMES).map(mux).collect()
    }

    /// The frames that come out. The second link is `lag` frames late; `loses` gives a link's frames that lack a packet.
    fn merged(lag: usize, loses: impl Fn(u32, usize) -> bool) -> Vec<i64> {
        let (frames, start, mut merger) = (transport_stream(), Instant::now(), Merger::default());
        for step in 0..FRAMES + lag {
            for (link, number) in [(0, Some(step)), (1, step.checked_sub(lag))] {
                let Some((number, bytes)) = number.and_then(|it| Some((it, frames.get(it)?)))
                else {
                    continue;
                };
                let packets = bytes.chunks(PACKET_BYTES).rev().enumerate().rev();
                for (_, packet) in
                    packets.filter(|(from_end, _)| *from_end != 1 || !loses(link, number))
                {
                    merger.push(
                        link,
                        (packet, false),
                        start + Duration::from_millis(21 * step as u64),
                    );
                }
            }
        }
        let times: Vec<_> = std::iter::from_fn(|| merger.poll())
            .filter_map(|it| if let Event::Pes(pes) = it { pes.pts } else { None })
            .collect();
        times.iter().map(|time| (time - times[0]) / 1_920).collect()
    }

    #[test]
    fn a_frame_is_lost_only_if_both_links_lose_it() {
        let all: Vec<i64> = (0..FRAMES as i64).collect();
        for lag in [0, 3, 20] {
            assert_eq!(merged(lag, |_, _| false), all);
            assert_eq!(
                merged(lag, |link, number| number > lag && number % 7 == 3 + link as usize),
                all,
                "lag {lag}"
            );
            assert_eq!(merged(lag, |link, number| link == 0 && number > 100), all, "lag {lag}");
            assert_eq!(
                merged(lag, |_, number| number == 50),
                [&all[..50], &all[51..]].concat(),
                "lag {lag}"
            );
        }
    }
}
