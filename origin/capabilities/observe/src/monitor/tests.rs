use headwater_context::meeting::StartObserver as _;
use headwater_media::codec::Resolution;
use headwater_media::codec::h264::H264Config;
use headwater_media::limits::BusLimits;
use headwater_media::{
    Broadcast, ClockRate, Codec, ConfigVersion, DiscontinuitySeq, Epoch, Frame, GroupHeader,
    GroupSeq, MediaDuration, MediaKind, MediaTime, PartPlan, TrackConfig, TrackName, WallTime,
};

use super::*;
use crate::tests::service::Service;
use crate::tests::{Observed, name, skip};

const FROZEN: &str = "headwater_publisher_problem{kind=\"frozen\",stream=\"cam\"}";

fn check_times(observed: &Observed, count: usize) {
    (0..count).for_each(|_| observed.observer.monitor.check_publishers());
}

/// The problems of a publisher of 360p at one frame a second, in groups of these lengths.
async fn problems_of(groups: &[i64], frame_bytes: usize) -> Vec<&'static str> {
    let codec = Codec::H264(H264Config {
        sps: Vec::new(),
        pps: Vec::new(),
        profile: 66,
        constraints: 0,
        level: 31,
        resolution: Resolution { width: 640, height: 360 },
        frame_rate: None,
        reorder_frames: 0,
    });
    let rate = ClockRate::VIDEO;
    let parts = PartPlan { target_ticks: 90_000, frame_ticks: 90_000 };
    let config = Arc::new(TrackConfig { version: ConfigVersion(0), codec, rate, parts });
    let broadcast = Broadcast::new(name("cam"), BusLimits::default());
    let mut writer = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
    let observed = Observed::new("").await;
    let session = SessionId::from_random([1; 16]);
    let mut health = PublisherHealth::default();
    let indexes = groups.iter().flat_map(|length| 0..*length);
    for (second, index) in (0..).zip(indexes) {
        let pts = MediaTime::new(second * 90_000, rate);
        let keyframe = index == 0;
        if keyframe {
            let header = GroupHeader {
                seq: GroupSeq(second.cast_unsigned()),
                epoch: Epoch(1),
                discontinuity: DiscontinuitySeq(0),
                start: pts,
                wall: WallTime(0),
                independent: true,
                expected_frames: None,
                target_duration_s: None,
                config: Arc::clone(&config),
            };
            writer.begin_group(header).unwrap();
        }
        let duration = MediaDuration::new(90_000, rate);
        let payload = vec![0; frame_bytes].into();
        let frame = Frame { pts, dts: pts, duration, keyframe, capture: WallTime(0), payload };
        writer.append(frame).unwrap();
        let sample =
            sample::take(&observed.node.context, &observed.probes.sfu, session, &broadcast);
        health.check(sample, &[]);
    }
    problem_kinds(health.problem_bits())
}

#[tokio::test]
async fn rare_keyframes_and_an_excessive_bitrate_are_found_on_the_bus() {
    assert_eq!(problems_of(&[2, 2, 2, 2], 100_000).await, [""; 0]);
    assert_eq!(problems_of(&[2, 2, 2, 2], 1_500_000).await, ["bitrate"]);
    assert_eq!(problems_of(&[8, 4], 100).await, ["keyframe-interval"]);
    assert_eq!(problems_of(&[2, 8], 100).await, ["keyframe-interval"], "before the next keyframe");
}

#[tokio::test]
async fn a_silent_publisher_shows_in_its_health_the_metrics_and_a_webhook() {
    let mut service = Service::start().await;
    let toml = format!("[[webhooks]]\nurl = '{}'\nevents = ['publisher.unhealthy']", service.url);
    let observed = Observed::new(&toml).await;
    let _publisher = observed.node.publish("cam").await;
    check_times(&observed, 1);
    assert_eq!(observed.metric(FROZEN), Some(0.0));
    check_times(&observed, 10);
    assert_eq!(observed.metric(FROZEN), Some(1.0));
    let health = observed.observer.health_of(&name("cam")).unwrap();
    let problem = json!({ "kind": "frozen", "message": health.messages().next().unwrap() });
    assert_eq!(service.next().await.json()["problem"], problem);
}

#[tokio::test]
async fn a_publishers_problems_are_not_its_successors_and_its_series_end_with_it() {
    let observed = Observed::new("").await;
    let first = observed.node.publish("cam").await;
    check_times(&observed, 10);
    drop(first);
    observed.node.context.streams.flush_updates().await;
    let second = observed.node.publish("cam").await;
    check_times(&observed, 1);
    assert_eq!(observed.metric(FROZEN), Some(0.0));
    drop(second);
    check_times(&observed, 1);
    assert_eq!(observed.metric(FROZEN), None);
}

#[test]
fn an_encoders_warning_is_reported_once() {
    let mut health = PublisherHealth::default();
    let warnings = ["it sends no audio".to_owned()];
    assert_eq!(health.check(Default::default(), &warnings).len(), 1);
    assert_eq!(health.check(Default::default(), &warnings), []);
    assert_eq!(problem_kinds(health.problem_bits()), ["encoder"]);
}

#[tokio::test]
async fn viewers_are_refused_only_while_the_uplink_is_above_a_limit_that_is_set() {
    let observed = Observed::serving("[cluster]\ncapacity = '80Mbps'").await;
    tokio::time::pause();
    for (limit, megabits, is_full) in [(0, 80, false), (50, 48, true), (50, 32, false)] {
        observed.node.reload(&*observed.observer, &format!("[limits]\nuplink_load = {limit}"));
        observed.tree.0.lock().sent_bytes_per_s = megabits * 125_000;
        for _ in 0..3 {
            skip(IDLE_INTERVAL).await;
        }
        assert_eq!(observed.observer.is_uplink_full(), is_full, "{megabits} Mb/s, {limit} %");
    }
}

#[tokio::test]
async fn the_load_is_that_of_the_fullest_resource() {
    let observed = Observed::new("[limits]\nsessions = 1\n[cluster]\ncapacity = '8Mbps'").await;
    let _publisher = observed.node.publish("cam").await;
    observed.tree.0.lock().cpu_permille = 250;
    observed.tree.0.lock().sent_bytes_per_s = 1_500_000;
    let load = json!(Load::of(&observed.node.context, &observed.probes));
    let shares = ["cpu", "sessions", "uplink", "highest"].map(|resource| &load[resource]);
    assert_eq!(shares, [0.25, 1.0, 1.5, 1.5]);
}
