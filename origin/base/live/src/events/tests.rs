use headwater_media::MediaKind;
use headwater_media::event::{Content, Event, Events, FRAME_BYTES_MAX, Format};

use super::*;

const ZERO: WallTime = WallTime(1_800_000_000_000_000);

/// Times are milliseconds on the timeline.
#[derive(Default)]
struct Rig {
    schedule: Schedule,
    lanes: [Lane; 2],
    limits: EventLimits,
    now: i64,
}

fn date(time: i64) -> WallTime {
    ZERO.plus_micros(time * 1_000)
}

fn plain(data: impl ToString) -> Content {
    Content::new("play", Format::Json, data.to_string())
}

fn state(track: &str, data: impl ToString) -> Content {
    Content { is_state: true, track: track.into(), ..plain(data) }
}

impl Rig {
    fn post(&mut self, content: Content, time: i64) -> Result<EventReceipt, EventRefusal> {
        let now = date(self.now);
        self.schedule.post(
            (content, When::Date(date(time)), Source::Api),
            &self.limits,
            (Some(now), now),
        )
    }

    /// Every second begins with a keyframe.
    fn events(&mut self, lane: usize, time: i64) -> Events {
        self.now = self.now.max(time);
        let frame = Carrier {
            kind: MediaKind::Video,
            time: time * 1_000,
            zero: ZERO,
            is_entry: time % 1_000 == 0,
        };
        self.schedule.attach(&mut self.lanes[lane], frame)
    }

    /// Each event as `PAYLOAD@DUE`, a repeat with `*`.
    fn frame(&mut self, lane: usize, time: i64) -> String {
        let describe = |event: &Event| {
            let mark = if event.is_repeat { "*" } else { "" };
            format!(
                "{}{mark}@{}",
                String::from_utf8_lossy(&event.content.payload),
                event.due / 1_000
            )
        };
        self.events(lane, time).iter().map(describe).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn each_layer_gets_an_event_once_on_its_first_frame_at_or_after_it() {
    let mut rig = Rig::default();
    for (data, time) in [(3, 81), (2, 80), (1, 50)] {
        assert!(!rig.post(plain(data), time).unwrap().late);
    }
    for lane in 0..2 {
        assert_eq!(
            [40, 80, 120, 160].map(|time| rig.frame(lane, time)),
            ["", "1@50 2@80", "3@81", ""]
        );
    }
}

#[test]
fn with_b_frames_an_event_comes_before_its_frame_and_keeps_its_time() {
    let mut rig = Rig::default();
    rig.post(plain(1), 80).unwrap();
    assert_eq!([160, 80].map(|time| rig.frame(0, time)), ["1@80", ""]);
    rig.post(plain(2), 150).unwrap();
    assert_eq!(rig.frame(0, 120), "2@150");
}

#[test]
fn a_late_event_goes_with_the_next_frame_and_does_not_replace_newer_state() {
    let mut rig = Rig { now: 9_500, ..Rig::default() };
    assert!(rig.post(state("score", 2), 9_400).unwrap().late);
    assert_eq!(rig.frame(0, 9_540), "2@9400");
    rig.post(state("score", 1), 3_000).unwrap();
    let [late] = &rig.events(0, 9_580)[..] else { panic!() };
    assert_eq!((late.at, late.due, late.content.is_state), (date(3_000), 9_580_000, false));
    assert_eq!(rig.frame(0, 10_000), "2*@10000");
}

#[test]
fn keyframes_repeat_state_until_it_is_cleared_and_captions_until_they_end() {
    let mut rig = Rig::default();
    let id = rig.post(state("score", 1), 1_000).unwrap().id;
    rig.post(Content::caption("en", "Goal"), -900).unwrap();
    rig.post(state("score", "null"), 4_500).unwrap();
    let frames = [40, 1_000, 2_000].map(|time| rig.frame(0, time));
    assert_eq!(frames, ["Goal@40", "Goal*@40 1@1000", "1*@2000 Goal*@40"]);
    let group = rig.events(0, 3_000);
    assert_eq!(group[0].id, id);
    assert_eq!([4_000, 4_520, 5_000].map(|time| rig.frame(0, time)), ["1*@4000", "null@4500", ""]);

    let mut successor = Rig::default();
    successor.schedule.inherit(group.to_vec());
    assert_eq!(successor.frame(0, 7_000), "1*@7000");
}

#[test]
fn every_limit_refuses_with_its_cause() {
    let mut rig = Rig::default();
    let text = |bytes: usize| format!("\"{}\"", "x".repeat(bytes - 2));
    assert_eq!(
        rig.post(plain(text(8_193)), 0),
        Err(EventRefusal::TooLarge { size: 8_193, limit: 8_192 })
    );
    let wrong = [
        (plain("{"), 0),
        (state("", 1), 0),
        (state("a\0", 1), 0),
        (plain(1), 3_600_000),
        (Content::caption("en", " "), 0),
    ];
    for (content, time) in wrong {
        assert!(matches!(rig.post(content, time), Err(EventRefusal::Invalid(_))));
    }
    (0..7).for_each(|track| assert!(rig.post(state(&track.to_string(), text(8_192)), 0).is_ok()));
    assert_eq!(rig.post(state("7", text(8_192)), 0), Err(EventRefusal::TooMuchState));
    assert!(rig.post(state("6", text(8_192)), 0).is_ok());
    let refusal = (0..100).find_map(|_| rig.post(plain(text(8_192)), 0).err());
    assert_eq!(refusal, Some(EventRefusal::TooFast));
    let of_publisher = (plain(text(8_192)), When::NextFrame, Source::Publisher);
    assert!(rig.schedule.post(of_publisher, &rig.limits, (None, ZERO)).is_ok());
    (rig.now, rig.limits.waiting) = (60_000, 50);
    assert_eq!(rig.post(plain(1), 0), Err(EventRefusal::TooManyWaiting(50)));
}

#[test]
fn a_burst_is_spread_over_frames_in_order_and_none_is_lost() {
    let mut rig = Rig::default();
    let posted: Vec<_> = (0..1_000).map(|number| rig.post(plain(number), 10).unwrap().id).collect();
    for lane in 0..2 {
        let frames: Vec<_> = (1..20).map(|frame| rig.events(lane, frame * 40)).collect();
        assert!(frames.iter().all(|events| events.cost() < FRAME_BYTES_MAX / 4));
        assert!(frames.iter().flat_map(|events| events.iter().map(|event| &event.id)).eq(&posted));
    }
}
