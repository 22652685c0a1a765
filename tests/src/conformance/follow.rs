//! Follows a live rendition like a low-latency player and checks every response.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use headwater_media::fmp4::read::{Init, read_fragments, read_init};

use super::client::{Client, Response};
use super::part_times::PartTimes;
use super::playlist::{Part, Playlist};
use super::rules::{
    Violations, check_completion, check_playlist, check_renditions, check_update, hint_was_correct,
};

/// What to follow.
#[derive(Clone, Debug)]
pub struct Target {
    /// The stream's name.
    pub stream: String,
    /// The rendition's name.
    pub rendition: String,
    /// How long to follow it.
    pub time: Duration,
}

/// The result of following a rendition.
#[derive(Debug, Default)]
pub struct Outcome {
    /// One message per rule violation.
    pub violations: Vec<String>,
    /// Latency of each blocking reload, from the completion of its part to the end of the response.
    pub reload_latencies: Vec<Duration>,
    /// Preload hints that did not name the next part, and the total number of hints.
    pub hints_missed: (usize, usize),
    /// Parts fetched.
    pub parts: usize,
    /// Segments fetched and compared with the concatenation of their parts.
    pub segments: usize,
    /// Delta updates compared with full playlists.
    pub deltas: usize,
    /// Rendition reports compared with the renditions.
    pub reports: usize,
    /// Resources fetched a second time and compared.
    pub refetched: usize,
    /// Discontinuities since the first playlist, and the most gaps listed at once.
    pub breaks: (u64, usize),
}

/// A resource is fetched again after this many newer ones.
const REFETCH_AFTER: usize = 15;
/// Maximum time to wait for the first playlist.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Limit for an immediate response on a busy machine. A server that wrongly blocks takes several
/// seconds.
const IMMEDIATE: Duration = Duration::from_secs(2);
/// Complete segments to wait for at the end.
const COMPLETE_SEGMENTS: usize = 2;

/// Follows `target` on the server of `client`.
///
/// # Errors
/// A connection fails or a playlist cannot be parsed.
pub async fn follow(
    client: &Client,
    target: &Target,
    part_times: Option<&PartTimes>,
) -> Result<Outcome, String> {
    let folder = format!("/hls/{}/-/{}", target.stream, target.rendition);
    let mut reader = Reader {
        client: client.clone(),
        folder,
        part_times: part_times.cloned(),
        outcome: Outcome::default(),
        violations: Violations::default(),
        fetched: HashMap::new(),
        order: VecDeque::new(),
        read: HashSet::new(),
        inits: HashMap::new(),
        reloads: Vec::new(),
        positions: None,
    };
    let mut list = reader.begin().await?;
    reader.check_rejections(&list).await?;
    let until = Instant::now() + target.time;
    while Instant::now() < until && !list.ended {
        list = reader.step(list).await?;
    }
    reader.check_segment_reloads(&list).await?;
    reader.compute_latencies();
    reader.outcome.violations = reader.violations.0;
    Ok(reader.outcome)
}

struct Reader {
    client: Client,
    folder: String,
    part_times: Option<PartTimes>,
    outcome: Outcome,
    violations: Violations,
    /// Response bodies by URI.
    fetched: HashMap<String, Bytes>,
    order: VecDeque<String>,
    /// Parts that were already checked.
    read: HashSet<String>,
    /// Init sections by URI.
    inits: HashMap<String, Init>,
    /// Blocking reloads: media sequence number, part, request time, response time.
    reloads: Vec<(u64, u64, Instant, Instant)>,
    positions: Option<Positions>,
}

/// The last parts of the other renditions, by URI, and of this one just afterwards.
struct Positions {
    others: HashMap<String, (u64, Option<u64>)>,
    own: Option<(u64, Option<u64>)>,
}

impl Reader {
    /// Fetches the first playlist, retrying while the server responds with 503.
    async fn begin(&mut self) -> Result<Playlist, String> {
        let last = Instant::now() + TIMEOUT;
        while self.get("index.m3u8").await?.status == 503 && Instant::now() < last {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        self.playlist("").await
    }

    async fn get(&self, name: &str) -> Result<Response, String> {
        self.client.get(&format!("{}/{name}", self.folder)).await
    }

    async fn playlist(&mut self, query: &str) -> Result<Playlist, String> {
        let response = self.get(&format!("index.m3u8{query}")).await?;
        let list = Playlist::parse(response.text()?)?;
        check_playlist(&list, &mut self.violations);
        let vary = response.headers.get("vary").is_some_and(|vary| vary == "Accept-Encoding");
        self.violations.unless(vary, || "a playlist without Vary: Accept-Encoding".into());
        Ok(list)
    }

    /// Checks that invalid blocking reloads are rejected immediately.
    async fn check_rejections(&mut self, list: &Playlist) -> Result<(), String> {
        // If the open segment has ended, the next part belongs to the following segment.
        let (msn, _) = list.next_part();
        let ended = list.hint.as_ref().is_some_and(|hint| *hint == format!("{}.0.m4s", msn + 1));
        let msn = msn + u64::from(ended);
        for query in [
            // Segment `msn` may end at any moment. An index beyond its parts is then valid, and
            // means the next segment's first part (RFC 8216bis, 6.2.5.2).
            format!("?_HLS_msn={}&_HLS_part=1000000", msn + 1),
            "?_HLS_part=0".to_owned(),
            format!("?_HLS_msn={}", msn + 10),
            format!("?_HLS_msn={}&_HLS_part=0", msn + 10),
            "?_HLS_msn=x".to_owned(),
        ] {
            let response = self.get(&format!("index.m3u8{query}")).await?;
            let refused = response.status == 400 && response.took < IMMEDIATE;
            self.violations.unless(refused, || {
                format!(
                    "{query} got {} after {:?}, expected an immediate 400",
                    response.status, response.took
                )
            });
        }
        Ok(())
    }

    /// One player iteration: blocks for the next part, then fetches what is new.
    async fn step(&mut self, before: Playlist) -> Result<Playlist, String> {
        let (msn, part) = before.next_part();
        let delta = self.reloads.len() % 2 == 1;
        let skip = if delta { "&_HLS_skip=YES" } else { "" };
        let query = format!("index.m3u8?_HLS_msn={msn}&_HLS_part={part}{skip}");
        let hint = before.hint.clone().unwrap_or_default();
        let requested = Instant::now();
        let (response, hinted) = tokio::join!(self.get(&query), self.get(&hint));
        let (response, hinted) = (response?, hinted?);
        let got = Playlist::parse(response.text()?)?;
        let after = got.merged(&before)?;
        check_playlist(&after, &mut self.violations);
        check_update(&before, &after, &mut self.violations);
        self.violations.unless(after.reaches(msn, part) || after.ended, || {
            format!(
                "requested part {part} of segment {msn}, but the playlist ends at {:?}",
                after.last_part()
            )
        });
        self.check_completion(&after, response.at);
        let gaps = after.segments.iter().filter(|segment| segment.gap).count();
        let breaks = &mut self.outcome.breaks;
        let new = after.discontinuities().saturating_sub(before.discontinuities());
        *breaks = (breaks.0 + new, gaps.max(breaks.1));
        self.reloads.push((msn, part, requested, response.at));
        self.hint(&before, &after, &hint, &hinted);
        if got.skipped > 0 || delta {
            self.compare_with_full(&after).await?;
        }
        self.media(&after).await?;
        self.reports(&after).await?;
        self.refetch().await?;
        Ok(after)
    }

    /// Checks that the newest segment is not listed as complete too early. Needs its last part's
    /// completion time.
    fn check_completion(&mut self, list: &Playlist, at: Instant) {
        let last = list.last_part().and_then(|(msn, part)| Some((msn, part?)));
        let completed = self
            .part_times
            .as_ref()
            .zip(last)
            .and_then(|(part_times, (msn, part))| part_times.of(msn, part));
        if let Some(completed) = completed {
            let age = at.saturating_duration_since(completed).as_secs_f64();
            check_completion(list, age, &mut self.violations);
        }
    }

    /// Checks that a reload with `_HLS_msn` but no `_HLS_part` blocks until the segment is
    /// complete.
    async fn check_segment_reloads(&mut self, list: &Playlist) -> Result<(), String> {
        let mut next = list.next_part().0;
        for _ in 0..COMPLETE_SEGMENTS {
            if list.ended {
                break;
            }
            let got = self.playlist(&format!("?_HLS_msn={next}")).await?;
            let newest = got.complete().next_back().map(|segment| segment.msn);
            self.violations.unless(newest >= Some(next) || got.ended, || {
                format!("requested segment {next}, but the last complete one is {newest:?}")
            });
            next = got.next_part().0;
        }
        Ok(())
    }

    /// Computes the blocking reload latencies. If a segment ended without the requested part, the
    /// reload waited for the next segment's first part.
    fn compute_latencies(&mut self) {
        let Some(part_times) = &self.part_times else { return };
        let completed = |msn, part| part_times.of(msn, part).or_else(|| part_times.of(msn + 1, 0));
        // If the part was complete before the request, latency counts from the request.
        let after = |(msn, part, requested, at): &(u64, u64, Instant, Instant)| {
            completed(*msn, *part)
                .map(|completed| at.saturating_duration_since(completed.max(*requested)))
        };
        self.outcome.reload_latencies = self.reloads.iter().filter_map(after).collect();
    }

    fn hint(&mut self, before: &Playlist, after: &Playlist, hint: &str, response: &Response) {
        let (next, _) = before.next_part();
        // A publisher that returns with other settings before the first gap leaves a discontinuity.
        let publisher_left = after.discontinuities() > before.discontinuities()
            || after.segments.iter().any(|segment| segment.gap && segment.msn >= next);
        if after.ended || publisher_left && response.status == 404 {
            return;
        }
        self.violations.unless(response.status == 200 && !response.body.is_empty(), || {
            format!("hinted {hint} got status {} or an empty body", response.status)
        });
        if let Some(correct) = hint_was_correct(before, after) {
            self.outcome.hints_missed.1 += 1;
            self.outcome.hints_missed.0 += usize::from(!correct);
        }
        self.keep(hint, &response.body);
    }

    /// Remembers a resource's bytes, which must never change.
    fn keep(&mut self, name: &str, body: &Bytes) {
        match self.fetched.get(name) {
            Some(known) => {
                self.violations.unless(known == body, || format!("the bytes of {name} changed"));
            }
            None => {
                self.fetched.insert(name.to_owned(), body.clone());
                self.order.push_back(name.to_owned());
            }
        }
    }

    async fn compare_with_full(&mut self, merged: &Playlist) -> Result<(), String> {
        let full = self.playlist("").await?;
        // A segment may end between the two requests without another part.
        let same_version = full.last_part() == merged.last_part()
            && full.hint == merged.hint
            && full.open().is_some() == merged.open().is_some();
        if same_version {
            self.outcome.deltas += 1;
            let same = full.segments == merged.segments
                && full.details.discontinuities == merged.details.discontinuities;
            self.violations.unless(same, || {
                format!("a delta update yields {merged:?}, the full playlist is {full:?}")
            });
        }
        Ok(())
    }

    /// Fetches and checks new parts and segments.
    async fn media(&mut self, list: &Playlist) -> Result<(), String> {
        for segment in &list.segments {
            // A segment without parts is old, and its init section may be about to expire.
            let map = segment.map.as_ref().filter(|_| !segment.parts.is_empty());
            if let Some(map) = map.filter(|map| !self.inits.contains_key(*map)) {
                let response = self.get(map).await?;
                let init =
                    read_init(&response.body).map_err(|error| format!("{map}: {error:?}"))?;
                self.keep(map, &response.body);
                self.inits.insert(map.clone(), init);
            }
            for part in &segment.parts {
                if !self.read.insert(part.uri.clone()) {
                    continue;
                }
                if !self.fetched.contains_key(&part.uri) {
                    let response = self.get(&part.uri).await?;
                    self.check_media_response(&part.uri, &response);
                }
                self.part(segment.map.as_ref(), part);
                self.outcome.parts += 1;
            }
            let uri = segment.uri.as_ref().filter(|_| !segment.gap && !segment.parts.is_empty());
            if let Some(uri) = uri.filter(|uri| !self.fetched.contains_key(*uri)) {
                let response = self.get(uri).await?;
                self.check_media_response(uri, &response);
                let sum: Vec<u8> = segment
                    .parts
                    .iter()
                    .filter_map(|part| self.fetched.get(&part.uri))
                    .flat_map(|bytes| bytes.iter().copied())
                    .collect();
                self.violations.unless(response.body == sum, || {
                    format!("{uri} is not the concatenation of its parts")
                });
                self.outcome.segments += 1;
            }
        }
        Ok(())
    }

    fn check_media_response(&mut self, name: &str, response: &Response) {
        self.violations.unless(response.status == 200, || {
            format!("{name} is listed but got {}", response.status)
        });
        let long = response.headers.get("cache-control").and_then(|value| value.to_str().ok());
        self.violations.unless(long.is_some_and(|value| value.contains("max-age=")), || {
            format!("{name} has Cache-Control {long:?}")
        });
        self.keep(name, &response.body);
    }

    /// Checks a part's duration and independence against the playlist.
    fn part(&mut self, map: Option<&String>, part: &Part) {
        let Part { uri: name, duration, independent, .. } = part;
        let init = map.and_then(|map| self.inits.get(map));
        let Some((init, body)) = init.zip(self.fetched.get(name)) else { return };
        let fragments = match read_fragments(init, body) {
            Ok(fragments) => fragments,
            Err(error) => {
                self.violations.0.push(format!("{name} cannot be read: {error:?}"));
                return;
            }
        };
        let samples = fragments.iter().flat_map(|fragment| &fragment.samples);
        let ticks: u64 = samples.clone().map(|sample| u64::from(sample.duration)).sum();
        let real = ticks as f64 / f64::from(init.timescale);
        self.violations.unless((real - duration.as_secs_f64()).abs() < 0.000_1, || {
            format!("{name} lasts {real} s, the playlist says {duration:?}")
        });
        let keyframe = samples.clone().find(|sample| sample.sync && init.handler == *b"vide");
        if let Some((keyframe, set)) = keyframe.zip(first_parameter_set(init)) {
            let begins = body.get(keyframe.data.start + NAL_LENGTH_BYTES..).unwrap_or_default();
            self.violations.unless(begins.starts_with(set), || {
                format!("a keyframe of {name} does not begin with the parameter sets of its MAP")
            });
        }
        let sync = samples.clone().next().is_some_and(|sample| sample.sync);
        self.violations.unless(sync == *independent, || {
            format!("{name} begins with a keyframe: {sync}, INDEPENDENT: {independent}")
        });
    }

    /// Checks that reports are not ahead of their renditions, and notes where those are.
    async fn reports(&mut self, list: &Playlist) -> Result<(), String> {
        if list.ended {
            return Ok(());
        }
        self.check_reports_are_current(list);
        if !self.reloads.len().is_multiple_of(7) {
            return Ok(());
        }
        let mut others = HashMap::new();
        for report in &list.details.reports {
            let other = self.playlist_of(&report.uri).await?;
            check_renditions(list, &other, &mut self.violations);
            let Some(actual) = other.last_part() else { continue };
            let reported = (report.last_msn, report.last_part);
            self.violations.unless(actual >= reported, || {
                format!("{} is reported at {reported:?} but is at {actual:?}", report.uri)
            });
            others.insert(report.uri.clone(), actual);
        }
        self.positions = Some(Positions { others, own: self.playlist("").await?.last_part() });
        Ok(())
    }

    /// Checks the first playlist that was made after the positions were noted. Order decides that,
    /// not time: a publisher that has stalled sends many parts at once.
    fn check_reports_are_current(&mut self, list: &Playlist) {
        let Some(noted) = self.positions.take_if(|it| it.own < list.last_part()) else { return };
        for report in &list.details.reports {
            let Some(&earlier) = noted.others.get(&report.uri) else { continue };
            let reported = (report.last_msn, report.last_part);
            self.violations.unless(reported >= earlier, || {
                format!("{} is reported at {reported:?} but had reached {earlier:?}", report.uri)
            });
            self.outcome.reports += 1;
        }
    }

    /// Another rendition's playlist, at a URI relative to this one's.
    async fn playlist_of(&self, uri: &str) -> Result<Playlist, String> {
        let above = self.folder.rsplit_once('/').map_or("", |(above, _)| above);
        let name = uri.strip_prefix("../").ok_or_else(|| format!("{uri} is not relative"))?;
        Playlist::parse(self.client.get(&format!("{above}/{name}")).await?.text()?)
    }

    /// Fetches older resources again: they must still be available and unchanged.
    async fn refetch(&mut self) -> Result<(), String> {
        while self.order.len() > REFETCH_AFTER {
            let Some(name) = self.order.pop_front() else { break };
            let response = self.get(&name).await?;
            let same = self.fetched.get(&name).is_some_and(|known| *known == response.body);
            self.violations.unless(response.status == 200 && same, || {
                format!("{name}, fetched again, got status {} or different bytes", response.status)
            });
            self.outcome.refetched += 1;
        }
        Ok(())
    }
}

/// Size of the length prefix of each NAL unit.
const NAL_LENGTH_BYTES: usize = 4;

/// The first H.264 SPS, which holds the resolution (ISO 14496-15 §5.3.3.1); `None` for other
/// codecs.
fn first_parameter_set(init: &Init) -> Option<&[u8]> {
    let record = (init.record_type == *b"avcC").then_some(&init.record)?;
    let length = usize::from(u16::from_be_bytes([*record.get(6)?, *record.get(7)?]));
    record.get(8..8 + length)
}
