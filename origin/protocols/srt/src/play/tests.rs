use headwater_media::GroupHeader;
use headwater_media::PartPlan;
use headwater_media::bus::TrackWriter;
use headwater_media::codec::h264::H264Config;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::{Codec, Resolution};
use headwater_media::limits::BusLimits;
use headwater_media::{
    ClockRate, ConfigVersion, DiscontinuitySeq, Epoch, Frame, GroupSeq, MediaDuration, MediaTime,
    StreamName, TrackName, WallTime,
};

use super::*;

fn config() -> Arc<TrackConfig> {
    let opus = OpusConfig { channels: 2, pre_skip: 312, input_sample_rate: 48_000 };
    let rate = ClockRate::OPUS;
    let parts = PartPlan::for_cadence(960, 1, rate, Duration::from_millis(200));
    Arc::new(TrackConfig { version: ConfigVersion(0), codec: Codec::Opus(opus), rate, parts })
}

fn header(seq: u64) -> GroupHeader {
    GroupHeader {
        seq: GroupSeq(seq),
        epoch: Epoch(1),
        discontinuity: DiscontinuitySeq(0),
        start: MediaTime::new(0, ClockRate::OPUS),
        wall: WallTime(0),
        independent: true,
        expected_frames: None,
        target_duration_s: Some(2),
        config: config(),
    }
}

fn writer(broadcast: &Broadcast) -> TrackWriter {
    broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap()
}

fn broadcast() -> Broadcast {
    let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
    broadcast.set_state(BroadcastState::Live);
    broadcast
}

/// An empty group.
pub(super) fn group() -> Arc<Group> {
    let mut writer = writer(&broadcast());
    writer.begin_group(header(0)).unwrap();
    Arc::clone(writer.current().unwrap())
}

/// Counts the PATs sent.
fn tables(inbox: &mut mpsc::Receiver<Command>) -> usize {
    let mut tables = 0;
    while let Ok(Command::Send(_, messages)) = inbox.try_recv() {
        let packets = messages.iter().flat_map(|message| message.chunks(188));
        tables += packets.filter(|packet| packet[1] & 0x1f == 0 && packet[2] == 0).count();
    }
    tables
}

fn append(writer: &mut TrackWriter, number: i64) {
    let time = MediaTime::new(number * 960, ClockRate::OPUS);
    let frame = Frame {
        pts: time,
        dts: time,
        duration: MediaDuration::new(960, ClockRate::OPUS),
        keyframe: true,
        capture: WallTime(number * 20_000),
        payload: Bytes::from(vec![0xfc; 400]),
    };
    writer.append(frame).unwrap();
}

fn output(commands: mpsc::Sender<Command>) -> Output {
    Output {
        id: ConnId(1),
        commands,
        backlog: Arc::default(),
        backlog_max: 100,
        payload_size: 1_316,
        latency: Duration::ZERO,
        counters: Arc::default(),
    }
}

#[tokio::test]
async fn a_reader_gets_the_newest_group_onwards_then_the_end() {
    let broadcast = broadcast();
    let mut writer = writer(&broadcast);
    writer.begin_group(header(0)).unwrap();
    append(&mut writer, 0);
    writer.begin_group(header(1)).unwrap();
    append(&mut writer, 1);
    append(&mut writer, 2);
    let (commands, mut inbox) = mpsc::channel(100);
    let output = output(commands);
    let (counters, backlog) = (Arc::clone(&output.counters), Arc::clone(&output.backlog));
    let task = tokio::spawn(run(broadcast.clone(), output));
    let mut bytes = 0;
    let Some(Command::Send(id, messages)) = inbox.recv().await else { panic!() };
    assert_eq!(id, ConnId(1));
    for message in &messages {
        assert!(message.len() <= 1_316 && message.len() % 188 == 0);
        assert_eq!(message[0], 0x47);
        bytes += message.len();
    }
    // PAT and PMT, then three packets per 400-byte frame.
    assert_eq!(bytes, 188 * (2 + 3 + 3));
    append(&mut writer, 3);
    let Some(Command::Send(_, messages)) = inbox.recv().await else { panic!() };
    assert_eq!(messages.len(), 1);
    backlog.store(0, Ordering::Relaxed);
    writer.finish();
    let Some(Command::Close(_, why)) = inbox.recv().await else { panic!() };
    assert_eq!(why, "the stream ended");
    task.await.unwrap();
    assert_eq!(counters.frames_out.load(Ordering::Relaxed), 3);
}

#[test]
fn a_track_that_returns_after_ending_is_played() {
    let broadcast = broadcast();
    let mut first = writer(&broadcast);
    let (commands, _inbox) = mpsc::channel(100);
    let output = output(commands);
    first.begin_group(header(0)).unwrap();
    append(&mut first, 0);
    let mut reader = Reader::new(choose(&broadcast), &output).unwrap();
    let read = |reader: &mut Reader<'_>| {
        reader.update_tracks(&broadcast, Instant::now()).unwrap();
        let now = Instant::now();
        reader.pull(now);
        reader.send_due(now).unwrap();
        output.counters.frames_out.load(Ordering::Relaxed)
    };
    assert_eq!(read(&mut reader), 1);
    first.finish();
    broadcast.remove_track(&TrackName::audio());
    assert_eq!(read(&mut reader), 1);
    let mut second = writer(&broadcast);
    second.begin_group(header(9)).unwrap();
    append(&mut second, 9);
    assert_eq!(read(&mut reader), 2);
    assert_eq!(reader.inputs.len(), 1, "the old index is reused");
}

#[test]
fn audio_carries_the_pcr_after_late_video_ends() {
    let broadcast = broadcast();
    let mut audio = writer(&broadcast);
    let (commands, mut inbox) = mpsc::channel(1_000);
    let output = output(commands);
    audio.begin_group(header(0)).unwrap();
    append(&mut audio, 0);
    let mut reader = Reader::new(choose(&broadcast), &output).unwrap();
    let mut video = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
    video.begin_group(header(0)).unwrap();
    append(&mut video, 0);
    reader.update_tracks(&broadcast, Instant::now()).unwrap();
    assert_eq!((reader.inputs.len(), reader.leader()), (2, 1));
    video.finish();
    let mut read = |reader: &mut Reader<'_>, numbers: std::ops::Range<i64>| {
        for number in numbers {
            append(&mut audio, number);
            let now = Instant::now();
            reader.pull(now);
            reader.send_due(now).unwrap();
        }
        tables(&mut inbox)
    };
    read(&mut reader, 1..10);
    let a_second = 10..60;
    assert!(read(&mut reader, a_second) > 1, "a player that joins now finds the program");
    reader.update_program().unwrap();
    read(&mut reader, 60..70);
    assert!(read(&mut reader, 70..120) > 1);
}

#[test]
fn a_reader_that_cannot_keep_up_skips_to_a_later_group() {
    let broadcast = broadcast();
    let mut writer = writer(&broadcast);
    let (commands, _inbox) = mpsc::channel(100);
    let output = output(commands);
    writer.begin_group(header(0)).unwrap();
    let mut reader = Reader::new(choose(&broadcast), &output).unwrap();
    let mut step = |reader: &mut Reader<'_>, backlog: usize, number: i64| {
        if number % 10 == 0 && number > 0 {
            writer.begin_group(header(number as u64)).unwrap();
        }
        append(&mut writer, number);
        output.backlog.store(backlog, Ordering::Relaxed);
        let now = Instant::now();
        reader.pull(now);
        reader.send_due(now).unwrap();
        output.counters.frames_out.load(Ordering::Relaxed)
    };
    for number in 0..5 {
        assert_eq!(step(&mut reader, 0, number), number as u64 + 1);
    }
    assert_eq!(step(&mut reader, 100, 5), 5);
    // The backlog is gone, but this is mid-group.
    assert_eq!(step(&mut reader, 0, 6), 5);
    for number in 7..10 {
        assert_eq!(step(&mut reader, 90, number), 5);
    }
    // The backlog is still too large at this group; it has cleared by the next.
    for number in 10..20 {
        assert_eq!(step(&mut reader, 90, number), 5);
    }
    assert_eq!(step(&mut reader, 10, 20), 6);
    assert_eq!(output.counters.frames_dropped.load(Ordering::Relaxed), 15);
}

/// A video layer with a frame every 100 ms, in groups of ten.
struct Layer {
    writer: TrackWriter,
    config: Arc<TrackConfig>,
}

impl Layer {
    fn new(broadcast: &Broadcast, name: &str, height: u32) -> Self {
        let name = TrackName::parse(name).unwrap();
        let codec = Codec::H264(H264Config {
            sps: vec![Bytes::from_static(&[0x67])],
            pps: vec![Bytes::from_static(&[0x68])],
            profile: 66,
            constraints: 0xc0,
            level: 31,
            resolution: Resolution { width: height * 16 / 9, height },
            frame_rate: None,
            reorder_frames: 0,
        });
        let writer = broadcast.add_track(name, MediaKind::Video).unwrap();
        Self { writer, config: Arc::new(TrackConfig { codec, ..(*config()).clone() }) }
    }

    fn append(&mut self, number: i64) {
        let time = MediaTime::new(number * 4_800, ClockRate::OPUS);
        if number % 10 == 0 {
            let config = Arc::clone(&self.config);
            let seq = GroupSeq(number as u64 / 10);
            self.writer.begin_group(GroupHeader { seq, start: time, config, ..header(0) }).unwrap();
        }
        let frame = Frame {
            pts: time,
            dts: time,
            duration: MediaDuration::new(4_800, ClockRate::OPUS),
            keyframe: number % 10 == 0,
            capture: WallTime(number * 100_000),
            payload: Bytes::from_static(&[0, 0, 0, 2, 0x65, 1]),
        };
        self.writer.append(frame).unwrap();
    }
}

/// Plays while the 720p track pauses and the track `name` continues. Returns each track switch with
/// its frame number, and the total of frames sent.
fn play_with_pause(name: &str) -> (Vec<(i64, String)>, u64) {
    let broadcast = broadcast();
    let mut large = Layer::new(&broadcast, "video", 720);
    let mut small = Layer::new(&broadcast, name, 360);
    let (commands, _inbox) = mpsc::channel(1_000);
    let output = output(commands);
    large.append(0);
    small.append(0);
    let mut reader = Reader::new(choose(&broadcast), &output).unwrap();
    let (mut read, start) = (Vec::new(), Instant::now());
    for number in 1..110 {
        small.append(number);
        if !(20..50).contains(&number) {
            large.append(number);
        }
        if number % 10 == 5 {
            reader
                .update_tracks(&broadcast, start + Duration::from_millis(number as u64 * 100))
                .unwrap();
        }
        reader.pull(Instant::now());
        reader.send_due(Instant::now()).unwrap();
        output.backlog.store(0, Ordering::Relaxed);
        let now = reader.inputs.iter().find(|input| !input.ended).unwrap().track.name().to_string();
        if read.last().is_none_or(|(_, last)| *last != now) {
            read.push((number, now));
        }
    }
    (read, output.counters.frames_out.load(Ordering::Relaxed))
}

#[test]
fn playback_returns_to_the_largest_layer_when_it_resumes() {
    let name = |name: &str| name.to_owned();
    let (read, out) = play_with_pause("video-360p");
    assert_eq!(read, [(1, name("video")), (45, name("video-360p")), (80, name("video"))]);
    assert_eq!(out, 90, "every frame once, except the two groups before the switch");
}

#[test]
fn playback_switches_to_another_camera_and_stays_there() {
    let (read, _) = play_with_pause("video-2");
    assert_eq!(read, [(1, "video".to_owned()), (45, "video-2".to_owned())]);
}

#[test]
fn audio_continues_while_the_camera_is_off() {
    let broadcast = broadcast();
    let mut video = Layer::new(&broadcast, "video", 720);
    let mut audio = writer(&broadcast);
    let (commands, mut inbox) = mpsc::channel(10_000);
    let output = Output { backlog_max: 10_000, ..output(commands) };
    (0..10).for_each(|number| video.append(number));
    for number in 0..300 {
        if number % 100 == 0 {
            audio.begin_group(header(number as u64 / 100)).unwrap();
        }
        append(&mut audio, number);
    }
    let mut reader = Reader::new(choose(&broadcast), &output).unwrap();
    let mut read = |reader: &mut Reader<'_>| {
        reader.pull(Instant::now());
        // Late enough that no audio still waits for video.
        reader.send_due(Instant::now() + Duration::from_secs(10)).unwrap();
        tables(&mut inbox)
    };
    read(&mut reader);
    let out = output.counters.frames_out.load(Ordering::Relaxed);
    assert_eq!(out, 10 + 100, "the last video group and the newest audio group");
    let table_count: usize = (300..350)
        .map(|number| {
            append(&mut audio, number);
            read(&mut reader)
        })
        .sum();
    assert!(table_count > 1, "a player that joins now finds the program");
}
