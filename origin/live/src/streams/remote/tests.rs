//! Pulled streams and changes of owner, on one node with a fake directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::limits::BusLimits;
use headwater_media::{
    ClockRate, Codec, ConfigVersion, DiscontinuitySeq, Frame, GroupHeader, MediaDuration,
    MediaKind, MediaTime, PartPlan, SessionId, TrackConfig,
};
use headwater_relay::pulls::{PullOptions, Pulls};
use tokio::sync::Semaphore;

use super::*;
use crate::clock::Clock;
use crate::ownership::{Ask, ClaimError, Granted, Ownership, Standalone};
use crate::sessions::{Role, SessionHandle, SessionInfo, Sessions};
use crate::streams::{Policy, PublishError, Standing, StreamsOptions};

/// A directory whose replies the test controls.
struct Said {
    grants: Arc<Standalone>,
    elsewhere: AtomicBool,
    over: AtomicBool,
    /// Claims are answered while it has permits.
    answers: Semaphore,
}

#[async_trait]
impl Ownership for Said {
    async fn claim(&self, ask: Ask) -> Result<Granted, ClaimError> {
        self.answers.acquire().await.unwrap().forget();
        self.grants.claim(ask).await
    }

    fn is_elsewhere(&self, _: &StreamName) -> bool {
        self.elsewhere.load(Ordering::Relaxed)
    }

    fn publisher_elsewhere(&self, _: &StreamName) -> Option<SessionId> {
        self.elsewhere.load(Ordering::Relaxed).then(|| SessionId::from_random([1; 16]))
    }

    fn is_over(&self, _: &StreamName, _: Epoch) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    async fn told(&self) {}

    fn tell(&self, news: News) {
        self.grants.tell(news);
    }
}

fn frame() -> Frame {
    let pts = MediaTime::new(0, ClockRate::OPUS);
    let (duration, payload) = (MediaDuration::new(960, ClockRate::OPUS), Bytes::from_static(b"f"));
    Frame { pts, dts: pts, duration, keyframe: true, capture: WallTime(0), payload }
}

fn header(seq: u64) -> GroupHeader {
    let opus = OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 };
    GroupHeader {
        seq: GroupSeq(seq),
        epoch: Epoch(1),
        discontinuity: DiscontinuitySeq(0),
        start: MediaTime::new(0, ClockRate::OPUS),
        wall: WallTime(0),
        independent: true,
        expected_frames: None,
        target_duration_s: None,
        config: Arc::new(TrackConfig {
            version: ConfigVersion(0),
            codec: Codec::Opus(opus),
            rate: ClockRate::OPUS,
            parts: PartPlan { target_ticks: 9_600, frame_ticks: 960 },
        }),
    }
}

struct Bed {
    streams: Streams,
    pulls: Pulls,
    said: Arc<Said>,
    sessions: Sessions,
    name: StreamName,
}

impl Bed {
    fn new(pulls: PullOptions) -> Self {
        Self::with(pulls, StreamsOptions::default())
    }

    fn with(pulls: PullOptions, options: StreamsOptions) -> Self {
        let (clock, pulls) = (Clock::start(), Pulls::new(pulls));
        let (elsewhere, over) = (AtomicBool::new(false), AtomicBool::new(false));
        let answers = Semaphore::new(100);
        let said = Arc::new(Said { grants: Standalone::new(), elsewhere, over, answers });
        let owning: Arc<dyn Ownership> = Arc::clone(&said) as _;
        let streams = Streams::new(clock, options, owning, pulls.clone());
        let name = StreamName::parse("cam").unwrap();
        Self { streams, pulls, said, sessions: Sessions::new(clock, 10), name }
    }

    fn session(&self) -> SessionHandle {
        let peer = "127.0.0.1:9".parse().unwrap();
        let (role, stream) = (Role::Publisher, self.name.clone());
        self.sessions.open(SessionInfo { role, protocol: "srt", stream, peer }).unwrap()
    }

    /// Simulates `micros` without a viewer of any pulled stream.
    fn unwatched(&self, micros: i64) {
        for taken in self.streams.shared.table.lock().taken.values_mut() {
            taken.watched = taken.watched.plus_micros(-micros);
        }
        self.streams.sweep_taken(|_| false);
    }

    fn viewers(&self) -> Option<usize> {
        self.pulls.list().first().map(|(_, viewers)| *viewers)
    }
}

#[tokio::test]
async fn a_viewer_who_comes_while_a_stream_lingers_keeps_it() {
    let bed = Bed::new(PullOptions::default());
    bed.said.elsewhere.store(true, Ordering::Relaxed);
    let broadcast = bed.streams.find(&bed.name).unwrap();
    assert_eq!(bed.viewers(), Some(1));
    bed.unwatched(UNWATCHED_MICROS);
    assert_eq!(bed.viewers(), Some(0), "it lingers");
    // Playlists are served from packaged data, without a call to `find`.
    bed.streams.sweep_taken(|_| true);
    assert_eq!(bed.viewers(), Some(1), "it is held for its viewer");
    assert!(bed.streams.get(&bed.name).unwrap().is(&broadcast));
    bed.unwatched(UNWATCHED_MICROS);
    assert!(bed.streams.find(&bed.name).unwrap().is(&broadcast));
    assert_eq!(bed.viewers(), Some(1), "and for who is about to watch it");
    bed.unwatched(UNWATCHED_MICROS);
    broadcast.set_state(BroadcastState::Ended);
    bed.streams.sweep_taken(|_| false);
    assert!(bed.streams.get(&bed.name).is_none(), "let go");
}

#[tokio::test]
async fn nobody_is_given_a_stream_that_is_over_when_its_publisher_begins_anew() {
    let bed = Bed::new(PullOptions::default());
    bed.said.elsewhere.store(true, Ordering::Relaxed);
    bed.streams.find(&bed.name).unwrap().set_state(BroadcastState::Ended);
    assert!(bed.streams.find(&bed.name).is_none(), "the new one is still on its way");
    bed.unwatched(UNWATCHED_MICROS);
    assert!(bed.streams.find(&bed.name).is_none(), "the old one lingers");
    assert_eq!(bed.viewers(), Some(1), "it is asked for");
}

#[tokio::test]
async fn a_publisher_goes_on_with_a_stream_that_lingers() {
    let bed = Bed::new(PullOptions::default());
    bed.said.elsewhere.store(true, Ordering::Relaxed);
    let broadcast = bed.streams.find(&bed.name).unwrap();
    bed.unwatched(UNWATCHED_MICROS);
    let session = bed.session();
    let _publisher = bed.streams.publish(&bed.name, &session).await.unwrap();
    assert!(bed.streams.get(&bed.name).unwrap().is(&broadcast), "who reads it reads on");
    assert_eq!(bed.viewers(), None, "nothing is taken from elsewhere any more");
}

#[tokio::test]
async fn a_grant_that_is_over_when_it_comes_begins_nothing() {
    let bed = Bed::new(PullOptions::default());
    let taken = bed.pulls.pull(&bed.name).unwrap();
    bed.pulls.fence(&bed.name, Epoch(7));
    let session = bed.session();
    let refused = bed.streams.publish(&bed.name, &session).await.unwrap_err();
    assert_eq!(refused, PublishError::Busy(bed.name.clone()), "a later owner is followed already");
    assert!(bed.streams.names().0.is_empty());
    assert_eq!((bed.viewers(), taken.epoch()), (Some(1), Epoch(7)), "and goes on to be");

    bed.said.over.store(true, Ordering::Relaxed);
    let (other, session) = (StreamName::parse("other").unwrap(), bed.session());
    assert!(bed.streams.publish(&other, &session).await.unwrap_err().is_busy());
    assert!(bed.streams.names().0.is_empty());
}

#[tokio::test]
async fn a_publisher_whose_stream_the_cluster_has_ended_must_begin_anew() {
    let bed = Bed::new(PullOptions::default());
    let session = bed.session();
    let mut publisher = bed.streams.publish(&bed.name, &session).await.unwrap();
    bed.streams.over(&bed.name, Epoch(0), &[]);
    assert_eq!(publisher.reason(), None, "an epoch before says nothing");
    bed.streams.over(&bed.name, Epoch(1), &[]);
    assert_eq!(publisher.reason(), Some(EndReason::Fenced));
    assert!(publisher.add_track(MediaKind::Video).is_err());
    assert_eq!(bed.streams.get(&bed.name).unwrap().state(), BroadcastState::Waiting);
}

#[tokio::test]
async fn a_publisher_ends_where_a_later_owner_began_that_is_gone_itself() {
    let bed = Bed::new(PullOptions::default());
    let session = bed.session();
    let publisher = bed.streams.publish(&bed.name, &session).await.unwrap();
    let broadcast = bed.streams.get(&bed.name).unwrap();
    let name = TrackName::parse("audio-aac").unwrap();
    let writer = bed.streams.made_of(&broadcast).unwrap().open(&name).unwrap();
    writer.begin_group(header(0)).unwrap();
    writer.append(frame()).unwrap();
    writer.append(frame()).unwrap();
    let cut = Cut { track: name.clone(), group: GroupSeq(0), frames: 1 };
    bed.streams.over(&bed.name, Epoch(2), &[cut]);
    assert_eq!(publisher.reason(), Some(EndReason::Fenced));
    let group = broadcast.track(&name).unwrap().newest().unwrap();
    assert_eq!((group.final_len(), group.is_incomplete()), (Some(1), false), "as all others have it");
}

#[tokio::test]
async fn a_stream_that_nobody_watches_makes_room_for_one_that_is_asked_for() {
    let bed = Bed::new(PullOptions { streams_max: 1, ..PullOptions::default() });
    bed.said.elsewhere.store(true, Ordering::Relaxed);
    let other = StreamName::parse("other").unwrap();
    assert!(bed.streams.find(&bed.name).is_some());
    assert!(bed.streams.find(&other).is_none(), "somebody may watch the first");
    let table = &bed.streams.shared.table;
    let taken = |it: &mut Taken| it.watched = it.watched.plus_micros(-WATCHED_MICROS);
    table.lock().taken.values_mut().for_each(taken);
    assert!(bed.streams.find(&other).is_some());
    assert_eq!(bed.pulls.list(), [(other, 1)]);
}

#[tokio::test]
async fn a_stream_that_cannot_be_followed_to_its_new_owner_ends() {
    let bed = Bed::new(PullOptions { streams_max: 0, ..PullOptions::default() });
    let session = bed.session();
    let _publisher = bed.streams.publish(&bed.name, &session).await.unwrap();
    let broadcast = bed.streams.get(&bed.name).unwrap();
    assert!(bed.streams.turn_round(&bed.name, Epoch(2), &[]));
    assert_eq!(broadcast.state(), BroadcastState::Ended, "nobody waits for what cannot come");
}

#[tokio::test]
async fn sound_that_is_made_here_ends_with_what_was_published_and_goes_on_elsewhere() {
    let bed = Bed::new(PullOptions::default());
    let session = bed.session();
    let _publisher = bed.streams.publish(&bed.name, &session).await.unwrap();
    let broadcast = bed.streams.get(&bed.name).unwrap();
    let name = TrackName::parse("audio-aac").unwrap();
    let writer = bed.streams.made_of(&broadcast).unwrap().open(&name).unwrap();
    writer.begin_group(header(0)).unwrap();
    writer.append(frame()).unwrap();
    let track = broadcast.track(&name).unwrap();

    let stopped = bed.streams.fence(&bed.name, Epoch(1)).unwrap();
    let told: Vec<_> = stopped.tracks.iter().map(|one| (one.track.clone(), one.frames)).collect();
    assert_eq!((stopped.fenced, told), (true, vec![(name.clone(), 1)]));
    // Frames transcoded after the fence are ignored.
    writer.append(frame()).unwrap();
    let group = track.newest().unwrap();
    assert_eq!((group.len(), group.final_len()), (1, None), "the claim says where it ends");

    let cut = Cut { track: name.clone(), group: GroupSeq(0), frames: 1 };
    assert!(bed.streams.turn_round(&bed.name, Epoch(2), &[cut]));
    assert_eq!((group.final_len(), group.is_incomplete()), (Some(1), false));
    assert!(writer.is_over(), "the new owner makes it");
    assert!(broadcast.track(&name).unwrap().is(&track) && !track.is_finished(), "heard on");
}

#[tokio::test]
async fn what_ended_with_a_publisher_that_left_can_still_turn_out_shorter() {
    let bed = Bed::new(PullOptions::default());
    let session = bed.session();
    let publisher = bed.streams.publish(&bed.name, &session).await.unwrap();
    let broadcast = bed.streams.get(&bed.name).unwrap();
    let name = TrackName::parse("audio-aac").unwrap();
    let writer = bed.streams.made_of(&broadcast).unwrap().open(&name).unwrap();
    writer.begin_group(header(0)).unwrap();
    (0..2).for_each(|_| writer.append(frame()).unwrap());
    let group = broadcast.track(&name).unwrap().newest().unwrap();

    drop(publisher);
    assert_eq!(group.final_len(), Some(2), "nobody has said anything else");
    let cut = Cut { track: name, group: GroupSeq(0), frames: 1 };
    assert!(bed.streams.turn_round(&bed.name, Epoch(2), &[cut]));
    assert_eq!((group.final_len(), group.is_incomplete()), (Some(1), false));
}

#[tokio::test]
async fn sound_that_another_node_has_made_is_made_here_when_the_stream_comes() {
    let bed = Bed::new(PullOptions::default());
    let name = TrackName::parse("audio-aac").unwrap();
    let there = Broadcast::new(bed.name.clone(), BusLimits::default());
    let mut writer = there.add_track(name.clone(), MediaKind::Audio).unwrap();
    writer.begin_group(header(7)).unwrap();
    writer.append(frame()).unwrap();
    let _pull = bed.pulls.attach(&there, vec![writer]).unwrap();
    let track = there.track(&name).unwrap();

    let session = bed.session();
    let _publisher = bed.streams.publish(&bed.name, &session).await.unwrap();
    let left = bed.streams.left_to_make();
    let (broadcast, made, left) = left.first().unwrap();
    assert!(broadcast.is(&there) && *left == name);
    assert!(track.newest().unwrap().is_incomplete(), "the cluster has not said where it ends");
    let writer = made.open(&name).unwrap();
    assert!(bed.streams.left_to_make().is_empty(), "it has its maker");
    assert!(!writer.wants(&header(7)) && writer.wants(&header(8)));
    writer.begin_group(header(8)).unwrap();
    assert_eq!(track.newest().unwrap().seq(), GroupSeq(8), "one track over both owners");
}

#[tokio::test]
async fn claims_that_are_answered_at_once_do_not_overfill_the_node() {
    let options = StreamsOptions { streams_max: 1, ..StreamsOptions::default() };
    let bed = Bed::with(PullOptions::default(), options);
    bed.said.answers.forget_permits(100);
    let names = ["a", "b"].map(|name| StreamName::parse(name).unwrap());
    let publishing = names.clone().map(|name| {
        let (streams, session) = (bed.streams.clone(), bed.session());
        tokio::spawn(async move { streams.publish(&name, &session).await })
    });
    tokio::task::yield_now().await;
    bed.said.answers.add_permits(2);
    let [a, b] = publishing;
    let (a, b) = (a.await.unwrap(), b.await.unwrap());
    assert!(a.is_ok());
    assert_eq!(b.unwrap_err(), PublishError::TooManyStreams(1));
    assert_eq!(bed.said.grants.has_publisher(&names[1]), Some(false), "given back");
}

#[tokio::test]
async fn a_stream_that_is_granted_to_a_client_that_has_gone_is_given_back() {
    let bed = Bed::new(PullOptions::default());
    bed.said.answers.forget_permits(100);
    let gone = bed.session();
    tokio::select! {
        biased;
        _ = bed.streams.publish(&bed.name, &gone) => panic!("nobody has answered yet"),
        () = tokio::task::yield_now() => {}
    }
    bed.said.answers.add_permits(2);
    while bed.said.grants.has_publisher(&bed.name) != Some(false) {
        tokio::task::yield_now().await;
    }
    let next = bed.session();
    assert!(bed.streams.publish(&bed.name, &next).await.is_ok(), "at once, by any policy");
}

#[tokio::test]
async fn a_publisher_elsewhere_gives_way_where_the_policy_says_so() {
    for (policy, standing) in
        [(Policy::Reject, Standing::Free), (Policy::Replace, Standing::GivesWay)]
    {
        let options = StreamsOptions { policy, ..StreamsOptions::default() };
        let bed = Bed::with(PullOptions::default(), options);
        assert_eq!(bed.streams.may_publish(&bed.name), Ok(Standing::Free), "nobody publishes it");
        bed.said.elsewhere.store(true, Ordering::Relaxed);
        assert_eq!(bed.streams.may_publish(&bed.name), Ok(standing));
    }
}
