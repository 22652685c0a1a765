use std::f32::consts::TAU;

use bytes::Bytes;
use headwater_live::ownership::PauseDetector;
use headwater_media::codec::filler;
use headwater_media::limits::BusLimits;
use headwater_media::{
    ClockRate, ConfigVersion, DiscontinuitySeq, Epoch, Frame, GroupHeader, GroupSeq, MediaDuration,
    MediaKind, MediaTime, PartPlan, TrackConfig, TrackWriter, WallTime,
};

use super::codecs::{Decoder, Encoder, RATE};
use super::*;

/// Silence with one short tone burst per second, for measuring delay.
fn click_track(samples: usize) -> Vec<f32> {
    (0..samples)
        .map(|n| {
            let at = n % RATE as usize;
            if (12_000..12_480).contains(&at) { (n as f32 * TAU / 48.0).sin() * 0.8 } else { 0.0 }
        })
        .collect()
}

/// The sample at which the first burst begins.
fn onset(samples: &[f32]) -> Option<usize> {
    samples.iter().position(|sample| sample.abs() > 0.25)
}

struct Source {
    broadcast: Broadcast,
    writer: TrackWriter,
    config: Arc<TrackConfig>,
    packets: Vec<Vec<u8>>,
    size: usize,
    delay: i64,
    discontinuity: DiscontinuitySeq,
    /// Clock drift of the timestamps against the sample count, in ppm.
    drift: i64,
}

fn source(codec: AudioTarget, seconds: usize) -> Source {
    let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
    let writer = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let mut encoder = Encoder::new(codec, 2, 128_000).unwrap();
    let size = encoder.frame_samples();
    let clicks = click_track(seconds * RATE as usize);
    let packets = clicks
        .chunks_exact(size)
        .filter_map(|block| encoder.encode(&[block.to_vec(), block.to_vec()]).unwrap())
        .collect();
    let config = Arc::new(TrackConfig {
        version: ConfigVersion(3),
        codec: encoder.codec().unwrap(),
        rate: ClockRate::OPUS,
        parts: PartPlan { target_ticks: 9_600, frame_ticks: size as u32 },
    });
    let delay = encoder.delay() as i64;
    let discontinuity = DiscontinuitySeq(0);
    Source { broadcast, writer, config, packets, size, delay, discontinuity, drift: 0 }
}

/// One second of headroom before the first sample.
const BASE: i64 = 48_000;

impl Source {
    fn begin_group(&mut self, seq: u64, packet: usize) {
        let start = MediaTime::new(self.at(packet), ClockRate::OPUS);
        self.writer
            .begin_group(GroupHeader {
                seq: GroupSeq(seq),
                epoch: Epoch(1),
                discontinuity: self.discontinuity,
                start,
                wall: WallTime(start.micros()),
                independent: true,
                expected_frames: None,
                target_duration_s: Some(2),
                config: Arc::clone(&self.config),
            })
            .unwrap();
    }

    fn at(&self, packet: usize) -> i64 {
        let samples = (packet * self.size) as i64;
        BASE + samples + samples * self.drift / 1_000_000 - self.delay
    }

    /// Writes all packets but those in `lost`, in groups of about two seconds.
    fn write(&mut self, lost: std::ops::Range<usize>) {
        let group = 2 * RATE as usize / self.size;
        for n in 0..self.packets.len() {
            if n % group == 0 {
                self.begin_group((n / group) as u64, n);
            }
            if lost.contains(&n) {
                continue;
            }
            self.append(n);
        }
    }

    fn append(&mut self, n: usize) {
        let pts = MediaTime::new(self.at(n), ClockRate::OPUS);
        let frame = Frame {
            pts,
            dts: pts,
            duration: MediaDuration::new(self.size as i64, ClockRate::OPUS),
            keyframe: true,
            capture: WallTime(0),
            payload: Bytes::from(self.packets[n % self.packets.len()].clone()),
        };
        self.writer.append(frame).unwrap();
    }
}

/// Decodes a whole track. Returns the position of its first sample, and the left channel.
fn decode(track: &Track) -> (i64, Vec<f32>) {
    let mut decoder = Decoder::new(&track.config().unwrap().codec).unwrap();
    let mut planes = vec![Vec::new(); decoder.channels];
    let mut first = None;
    for group in track.window().iter() {
        for n in 0..group.len() {
            let frame = group.frame(n).unwrap();
            first.get_or_insert(frame.pts.ticks());
            decoder.decode(&frame.payload, &mut planes).unwrap();
        }
    }
    (first.unwrap(), planes.swap_remove(0))
}

/// Marks the source's broadcast as published on this node.
fn published(source: &Source) -> OwnedTracks {
    let clock = (Clock::start(), Arc::new(PauseDetector::new(Duration::from_secs(1))));
    let output = TranscodedTracks::new(source.broadcast.clone(), clock, Vec::new());
    output.begin(Epoch(1));
    Arc::new(move |_| Some(output.clone()))
}

async fn bridged(source: &Source, target: AudioTarget) -> (Track, Option<Listening>) {
    let bridges = AudioBridges::new(Clock::start(), AudioOptions::default(), published(source));
    let wait = Duration::from_secs(10);
    let (track, listening) = bridges.track(&source.broadcast, target, wait).await.unwrap();
    let last = source.broadcast.track(&TrackName::audio()).unwrap().newest().unwrap().end();
    tokio::time::timeout(wait, async {
        while track.newest().is_none_or(|group| last.since(group.end()).micros() > 100_000) {
            tokio::task::yield_now().await;
        }
    })
    .await
    .expect("the bridge catches up");
    (track, listening)
}

#[tokio::test]
async fn transcoding_shifts_audio_by_at_most_five_milliseconds() {
    for (from, to) in [(AudioTarget::Aac, AudioTarget::Opus), (AudioTarget::Opus, AudioTarget::Aac)]
    {
        let mut source = source(from, 6);
        source.write(0..0);
        let (track, _listening) = bridged(&source, to).await;
        let (first, samples) = decode(&track);
        let actual = first + onset(&samples).unwrap() as i64;
        let wanted = BASE + 12_000;
        assert!(
            (actual - wanted).abs() <= 240,
            "{from:?} to {to:?}: {} samples off",
            actual - wanted
        );
    }
}

#[tokio::test]
async fn the_bridge_cuts_its_groups_where_the_source_did_under_the_same_numbers() {
    let mut source = source(AudioTarget::Opus, 7);
    source.write(0..0);
    let (track, _listening) = bridged(&source, AudioTarget::Aac).await;
    let from = source.broadcast.track(&TrackName::audio()).unwrap().window();
    let output = track.window();
    assert_eq!(output.len(), from.len());
    for (output, from) in output.iter().zip(from.iter()) {
        assert_eq!(output.seq(), from.seq());
        let apart = output.header().start.since(from.header().start).micros();
        assert!(apart.abs() <= 22_000, "{apart} µs apart");
        let wall = output.header().wall.micros_since(from.header().wall);
        assert!((wall - apart).abs() <= 1);
        assert_eq!(output.header().target_duration_s, Some(2));
        assert_eq!(output.header().config.version, ConfigVersion(3));
    }
}

#[tokio::test]
async fn lost_packets_become_silence_and_later_audio_stays_in_sync() {
    let mut source = source(AudioTarget::Opus, 6);
    // Lose 600 ms, including the first burst.
    source.write(5..35);
    let (track, _listening) = bridged(&source, AudioTarget::Aac).await;
    let (first, samples) = decode(&track);
    let second = (BASE + 48_000 - first) as usize;
    let actual = second + onset(&samples[second..]).unwrap();
    let wanted = second + 12_000;
    assert!(actual.abs_diff(wanted) <= 240, "{actual} for {wanted}");
}

#[tokio::test]
async fn a_filled_pause_stays_one_that_webrtc_leaves_out() {
    let mut source = source(AudioTarget::Aac, 4);
    let silence = filler::silence(&source.config.codec, 0).unwrap();
    source.packets[30..100].fill(silence.to_vec());
    source.write(0..0);
    let (track, _listening) = bridged(&source, AudioTarget::Opus).await;
    let (codec, window) = (track.config().unwrap().codec.clone(), track.window());
    let frames = window.iter().flat_map(|group| (0..group.len()).filter_map(|n| group.frame(n)));
    let fillers = frames.filter(|frame| filler::is_filler(&codec, &frame.payload)).count();
    assert!((68..=74).contains(&fillers), "{fillers} packets for 70 frames");
    let (first, samples) = decode(&track);
    let after = 2 * RATE as usize;
    let actual = first + (after + onset(&samples[after..]).unwrap()) as i64;
    assert!((actual - BASE - 108_000).abs() <= 240, "{actual}");
}

#[tokio::test]
async fn no_output_group_spans_a_source_discontinuity() {
    for lost in [35, 150] {
        let mut source = source(AudioTarget::Opus, 6);
        source.begin_group(0, 0);
        (0..25).for_each(|packet| source.append(packet));
        source.discontinuity = DiscontinuitySeq(1);
        source.begin_group(1, 25 + lost);
        (25 + lost..75 + lost).for_each(|packet| source.append(packet));
        let (track, _listening) = bridged(&source, AudioTarget::Aac).await;
        let output = track.window();
        let of = output.iter().map(|group| group.header().discontinuity.0).collect::<Vec<_>>();
        assert_eq!(of, [0, 1], "{lost}");
        let length = output[0].end().since(output[0].header().start).micros();
        assert!((400_000..=520_000).contains(&length), "{lost}: {length}");
    }
}

#[tokio::test]
async fn garbage_packets_do_not_stop_the_bridge() {
    let mut source = source(AudioTarget::Aac, 6);
    for n in (10..200).step_by(7) {
        source.packets[n] = vec![0xff; 50];
    }
    source.write(0..0);
    let (track, _listening) = bridged(&source, AudioTarget::Opus).await;
    let (_, samples) = decode(&track);
    assert!(onset(&samples).is_some());
}

#[tokio::test]
async fn no_bridge_starts_for_the_source_codec() {
    let mut source = source(AudioTarget::Opus, 1);
    source.write(0..0);
    let bridges = AudioBridges::new(Clock::start(), AudioOptions::default(), published(&source));
    let wait = Duration::from_secs(1);
    let (track, listening) =
        bridges.track(&source.broadcast, AudioTarget::Opus, wait).await.unwrap();
    assert_eq!(track.name(), &TrackName::audio());
    assert!(listening.is_none());
    assert_eq!(source.broadcast.tracks().len(), 1);
}

#[tokio::test]
async fn a_bridge_copies_until_a_publisher_has_another_codec_and_is_not_limited() {
    let mut show = source(AudioTarget::Aac, 4);
    show.write(0..0);
    let owned = published(&show);
    owned(&show.broadcast).unwrap().expect_other_codec(true);
    let options = AudioOptions { bridges_max: 0, ..AudioOptions::default() };
    let bridges = AudioBridges::new(Clock::start(), options, owned);
    let _listening = bridges.listen(&show.broadcast, AudioTarget::Aac).unwrap();

    let opus = source(AudioTarget::Opus, 2);
    show.config = Arc::new(TrackConfig { version: ConfigVersion(4), ..(*opus.config).clone() });
    (show.packets, show.size, show.discontinuity) = (opus.packets, opus.size, DiscontinuitySeq(1));
    show.begin_group(3, 210);
    (210..300).for_each(|packet| show.append(packet));
    let track = show.broadcast.track(&AudioTarget::Aac.track_name()).unwrap();
    let converted = async {
        while track.newest().is_none_or(|group| group.seq().0 < 3 || group.len() < 50) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), converted).await.unwrap();

    let [copied, sent] = [&track, &show.writer.track()].map(|track| {
        let group = Arc::clone(&track.window()[1]);
        let frames = (0..group.len()).map(|n| group.frame(n).unwrap().clone());
        frames.map(|frame| (frame.pts, frame.payload)).collect::<Vec<_>>()
    });
    assert_eq!(copied, sent);
    for config in track.window().iter().map(|group| &group.header().config) {
        assert_eq!((config.codec.name(), config.parts.target_ticks), ("aac", 6 * 1_024));
    }
}

#[tokio::test]
async fn a_new_owner_goes_on_with_a_track_that_has_the_source_s_codec() {
    let mut source = source(AudioTarget::Aac, 1);
    source.write(0..0);
    let name = AudioTarget::Aac.track_name();
    let inherited = source.broadcast.add_track(name, MediaKind::Audio).unwrap();
    let clock = (Clock::start(), Arc::new(PauseDetector::new(Duration::MAX)));
    let tracks = TranscodedTracks::new(source.broadcast.clone(), clock, vec![inherited]);
    let owned = Arc::new(move |_: &Broadcast| Some(tracks.clone()));
    let bridges = AudioBridges::new(Clock::start(), AudioOptions::default(), owned);
    assert!(bridges.listen(&source.broadcast, AudioTarget::Aac).is_some());
}

#[tokio::test]
async fn a_bridge_ends_after_its_last_listener_and_can_begin_again() {
    let mut source = source(AudioTarget::Opus, 4);
    source.write(0..0);
    let options = AudioOptions { linger: Duration::ZERO, ..AudioOptions::default() };
    let bridges = AudioBridges::new(Clock::start(), options, published(&source));
    let wait = Duration::from_secs(10);
    for round in 0..2 {
        let wanted = bridges.track(&source.broadcast, AudioTarget::Aac, wait).await.unwrap();
        assert_eq!(source.broadcast.tracks().len(), 2);
        drop(wanted);
        let name = AudioTarget::Aac.track_name();
        let mut watch = source.broadcast.watch();
        // Idleness is checked at group boundaries. Old groups are not transcoded again.
        let next = source.packets.len() + 50 * round;
        source.begin_group(1_000 + round as u64, next);
        (next..next + 50).for_each(|packet| source.append(packet));
        tokio::time::timeout(wait, async {
            while source.broadcast.track(&name).is_some() {
                watch.changed().await;
            }
        })
        .await
        .expect("the bridge ends");
    }
}

#[tokio::test]
#[allow(clippy::disallowed_methods, reason = "requests expire by the real clock")]
async fn only_the_owner_transcodes() {
    let mut opus = source(AudioTarget::Opus, 1);
    opus.write(0..0);
    let here = AudioBridges::new(Clock::start(), AudioOptions::default(), Arc::new(|_| None));
    let (broadcast, target) = (opus.broadcast.clone(), AudioTarget::Aac);
    let requests = || broadcast.rendition_requests(Instant::now());
    assert!(here.is_transcoded_remotely(&broadcast));
    assert!(requests().is_empty());
    assert!(here.listen(&broadcast, target).is_none());
    assert_eq!(requests()[0].name, target.track_name(), "it is requested from the owner");
    assert!(broadcast.track(&target.track_name()).is_none(), "no bridge was started");
    // A second set of bridges stands in for the owner and the link from it.
    let owner = AudioBridges::new(Clock::start(), AudioOptions::default(), published(&opus));
    let waiting = here.track(&broadcast, target, Duration::from_secs(5));
    let (found, _listening) = tokio::join!(waiting, async { owner.listen(&broadcast, target) });
    assert_eq!(*found.unwrap().0.name(), target.track_name());
}

#[tokio::test]
async fn a_local_bridge_runs_on_any_node_and_adds_nothing_to_the_stream() {
    let mut aac = source(AudioTarget::Aac, 2);
    aac.write(0..0);
    let (published, wait) = (aac.writer.track().clone(), Duration::from_secs(10));
    let relay = |bridges_max| {
        let options = AudioOptions { bridges_max, ..AudioOptions::default() };
        AudioBridges::new(Clock::start(), options, Arc::new(|_| None))
    };
    assert!(relay(0).local_opus(&aac.broadcast, &published, wait).await.is_none());
    let bridges = relay(1);
    let (first, _listening) = bridges.local_opus(&aac.broadcast, &published, wait).await.unwrap();
    let (second, _listening) = bridges.local_opus(&aac.broadcast, &published, wait).await.unwrap();
    assert!(first.is(&second) && has_codec(&first, AudioTarget::Opus));
    assert_eq!(aac.broadcast.tracks().len(), 1);

    let mut cursor = first.read(Start::Oldest);
    aac.writer.finish();
    let ended = async { while !matches!(cursor.next().await, Item::End) {} };
    tokio::time::timeout(wait, ended).await.expect("it ends with its source");
}

#[tokio::test]
async fn clock_drift_causes_no_gap_and_audio_stays_in_sync() {
    let mut source = source(AudioTarget::Opus, 12);
    // 24 ms in total, which a real clock drifts in a few minutes.
    source.drift = 2_000;
    // A continuous tone, so any silence is a gap.
    let mut encoder = Encoder::new(AudioTarget::Opus, 2, 128_000).unwrap();
    let tone: Vec<f32> = (0..12 * RATE).map(|n| (n as f32 * TAU / 48.0).sin() * 0.8).collect();
    let blocks = tone.chunks_exact(source.size);
    source.packets = blocks
        .filter_map(|block| encoder.encode(&[block.to_vec(), block.to_vec()]).unwrap())
        .collect();
    source.write(0..0);
    let (track, _listening) = bridged(&source, AudioTarget::Aac).await;
    let (_, samples) = decode(&track);
    let half = RATE as usize / 2;
    let actual = &samples[half..samples.len() - half];
    let quietest = actual.chunks(96).map(|part| part.iter().fold(0.0_f32, |a, b| a.max(b.abs())));
    let quietest = quietest.fold(f32::MAX, f32::min);
    assert!(quietest > 0.5, "it falls to {quietest}");
    let last = source.at(source.packets.len() - 1);
    let end = track.newest().unwrap().end().ticks();
    assert!((end - last).abs() < 4_096, "{end} for {last}");
}
