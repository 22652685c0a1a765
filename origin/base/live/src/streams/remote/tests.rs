//! Pulled streams and changes of owner, on one node with a fake directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::limits::BusLimits;
use headwater_media::{
    ClockRate, Codec, ConfigVersion, DiscontinuitySeq, Frame, GroupHeader, MediaDuration,
    MediaKind, MediaTime, PartPlan, SessionId, TrackConfig, TrackName,
};
use headwater_relay::pulls::{PullOptions, Pulls};
use tokio::sync::Semaphore;

use super::*;
use crate::clock::Clock;
use crate::ownership::{ClaimError, Granted, Ownership, PublishRequest, Standalone};
use crate::sessions::{Role, SessionHandle, SessionInfo, Sessions};
use crate::streams::{Admission, Policy, PublishError, StreamsOptions};

/// A directory whose replies the test controls.
struct FakeDirectory {
    grants: Arc<Standalone>,
    elsewhere: AtomicBool,
    over: AtomicBool,
    /// Claims are answered while it has permits.
    answers: Semaphore,
}

#[async_trait]
impl Ownership for FakeDirectory {
    async fn claim(&self, request: PublishRequest) -> Result<Granted, ClaimError> {
        self.answers.acquire().await.unwrap().forget();
        self.grants.claim(request).await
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

    fn tell(&self, update: OwnerUpdate) {
        self.grants.tell(update);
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

struct Rig {
    streams: Streams,
    pulls: Pulls,
    directory: Arc<FakeDirectory>,
    sessions: Sessions,
    name: StreamName,
}

impl Rig {
    fn new(pulls: PullOptions) -> Self {
        Self::with(pulls, StreamsOptions::default())
    }

    fn with(pulls: PullOptions, options: StreamsOptions) -> Self {
        let (clock, pulls) = (Clock::start(), Pulls::new(pulls));
        let (elsewhere, over) = (AtomicBool::new(false), AtomicBool::new(false));
        let answers = Semaphore::new(100);
        let directory =
            Arc::new(FakeDirectory { grants: Standalone::new(), elsewhere, over, answers });
        let owning: Arc<dyn Ownership> = Arc::clone(&directory) as _;
        let streams = Streams::new(clock, options, owning, pulls.clone());
        let name = StreamName::parse("cam").unwrap();
        Self { streams, pulls, directory, sessions: Sessions::new(clock, 10), name }
    }

    fn session(&self) -> SessionHandle {
        let peer = "127.0.0.1:9".parse().unwrap();
        let (role, stream) = (Role::Publisher, self.name.clone());
        self.sessions.open(SessionInfo { role, protocol: "srt", stream, peer }).unwrap()
    }

    /// Moves the start and the last viewer of every pulled stream `micros` into the past.
    fn age(&self, micros: i64) {
        for mut stream in self.streams.shared.table.streams.iter_mut() {
            if let Stream::Pulled(pulled) = stream.value_mut() {
                pulled.since = pulled.since.plus_micros(-micros);
                pulled.watched = pulled.watched.plus_micros(-micros);
            }
        }
    }

    /// Sweeps after `micros` without viewers.
    fn unwatched(&self, micros: i64) {
        self.age(micros);
        self.streams.sweep_pulled(|_| false);
    }

    fn viewers(&self) -> Option<usize> {
        self.pulls.list().first().map(|(_, viewers)| *viewers)
    }
}

#[tokio::test]
async fn a_pull_is_new_only_at_first() {
    let rig = Rig::new(PullOptions::default());
    rig.directory.elsewhere.store(true, Ordering::Relaxed);
    assert!(!rig.streams.is_newly_pulled(&rig.name));
    rig.streams.find(&rig.name).unwrap();
    assert!(rig.streams.is_newly_pulled(&rig.name));
    rig.age(NEW_FOR_MICROS);
    rig.streams.find(&rig.name).unwrap();
    assert!(!rig.streams.is_newly_pulled(&rig.name), "a further viewer does not make it new");
}

#[tokio::test]
async fn a_new_viewer_keeps_a_lingering_stream() {
    let rig = Rig::new(PullOptions::default());
    rig.directory.elsewhere.store(true, Ordering::Relaxed);
    let broadcast = rig.streams.find(&rig.name).unwrap();
    assert_eq!(rig.viewers(), Some(1));
    rig.unwatched(RELEASE_AFTER_MICROS);
    assert_eq!(rig.viewers(), Some(0), "it lingers");
    // Playlists are served from packaged data, without a call to `find`.
    rig.streams.sweep_pulled(|_| true);
    assert_eq!(rig.viewers(), Some(1), "pulled for its viewer");
    assert!(rig.streams.get(&rig.name).unwrap().is(&broadcast));
    rig.unwatched(RELEASE_AFTER_MICROS);
    assert!(rig.streams.find(&rig.name).unwrap().is(&broadcast));
    assert_eq!(rig.viewers(), Some(1), "pulled for a new viewer");
    rig.unwatched(RELEASE_AFTER_MICROS);
    broadcast.set_state(BroadcastState::Ended);
    rig.streams.sweep_pulled(|_| false);
    assert!(rig.streams.get(&rig.name).is_none(), "released");
}

#[tokio::test]
async fn an_ended_broadcast_is_not_returned_when_its_publisher_restarts() {
    let rig = Rig::new(PullOptions::default());
    rig.directory.elsewhere.store(true, Ordering::Relaxed);
    rig.streams.find(&rig.name).unwrap().set_state(BroadcastState::Ended);
    assert!(rig.streams.find(&rig.name).is_none(), "the new broadcast has not arrived");
    rig.unwatched(RELEASE_AFTER_MICROS);
    assert!(rig.streams.find(&rig.name).is_none(), "the old one lingers");
    assert_eq!(rig.viewers(), Some(1), "it is pulled again");
}

#[tokio::test]
async fn a_publisher_continues_a_lingering_stream() {
    let rig = Rig::new(PullOptions::default());
    rig.directory.elsewhere.store(true, Ordering::Relaxed);
    let broadcast = rig.streams.find(&rig.name).unwrap();
    rig.unwatched(RELEASE_AFTER_MICROS);
    let session = rig.session();
    let _publisher = rig.streams.publish(&rig.name, &session).await.unwrap();
    assert!(rig.streams.get(&rig.name).unwrap().is(&broadcast), "readers keep their broadcast");
    assert_eq!(rig.viewers(), None, "no longer pulled");
}

#[tokio::test]
async fn a_superseded_grant_starts_nothing() {
    let rig = Rig::new(PullOptions::default());
    let pull = rig.pulls.pull(&rig.name).unwrap();
    rig.pulls.fence(&rig.name, Epoch(7));
    let session = rig.session();
    let refused = rig.streams.publish(&rig.name, &session).await.unwrap_err();
    assert_eq!(refused, PublishError::Busy(rig.name.clone()), "a later owner is followed already");
    assert!(rig.streams.names().0.is_empty());
    assert_eq!((rig.viewers(), pull.epoch()), (Some(1), Epoch(7)), "the pull is unaffected");

    rig.directory.over.store(true, Ordering::Relaxed);
    let (other, session) = (StreamName::parse("other").unwrap(), rig.session());
    assert!(rig.streams.publish(&other, &session).await.unwrap_err().is_busy());
    assert!(rig.streams.names().0.is_empty());
}

#[tokio::test]
async fn a_publisher_is_fenced_when_the_cluster_ends_its_stream() {
    let rig = Rig::new(PullOptions::default());
    let session = rig.session();
    let mut publisher = rig.streams.publish(&rig.name, &session).await.unwrap();
    rig.streams.ended_by_cluster(&rig.name, Epoch(0), &[]);
    assert_eq!(publisher.reason(), None, "an earlier epoch is ignored");
    rig.streams.ended_by_cluster(&rig.name, Epoch(1), &[]);
    assert_eq!(publisher.reason(), Some(EndReason::Fenced));
    assert!(publisher.add_track(MediaKind::Video).is_err());
    assert_eq!(rig.streams.get(&rig.name).unwrap().state(), BroadcastState::Waiting);
}

#[tokio::test]
async fn groups_end_at_the_cut_of_a_later_owner_that_has_also_left() {
    let rig = Rig::new(PullOptions::default());
    let session = rig.session();
    let publisher = rig.streams.publish(&rig.name, &session).await.unwrap();
    let broadcast = rig.streams.get(&rig.name).unwrap();
    let name = TrackName::parse("audio-aac").unwrap();
    let writer = rig.streams.transcoded_tracks(&broadcast).unwrap().open(&name).unwrap();
    writer.begin_group(header(0)).unwrap();
    writer.append(frame()).unwrap();
    writer.append(frame()).unwrap();
    let cut = Cut { track: name.clone(), group: GroupSeq(0), frames: 1 };
    rig.streams.ended_by_cluster(&rig.name, Epoch(2), &[cut]);
    assert_eq!(publisher.reason(), Some(EndReason::Fenced));
    let group = broadcast.track(&name).unwrap().newest().unwrap();
    assert_eq!(
        (group.final_len(), group.is_incomplete()),
        (Some(1), false),
        "same as on other nodes"
    );
}

#[tokio::test]
async fn an_unwatched_stream_is_evicted_for_a_requested_one() {
    let rig = Rig::new(PullOptions { streams_max: 1, ..PullOptions::default() });
    rig.directory.elsewhere.store(true, Ordering::Relaxed);
    let other = StreamName::parse("other").unwrap();
    assert!(rig.streams.find(&rig.name).is_some());
    assert!(rig.streams.find(&other).is_none(), "the first may still have a viewer");
    rig.age(EVICTABLE_AFTER_MICROS);
    assert!(rig.streams.find(&other).is_some());
    assert_eq!(rig.pulls.list(), [(other, 1)]);
}

#[tokio::test]
async fn a_stream_that_cannot_be_followed_to_its_new_owner_ends() {
    let rig = Rig::new(PullOptions { streams_max: 0, ..PullOptions::default() });
    let session = rig.session();
    let _publisher = rig.streams.publish(&rig.name, &session).await.unwrap();
    let broadcast = rig.streams.get(&rig.name).unwrap();
    assert!(rig.streams.follow_new_owner(&rig.name, Epoch(2), &[]));
    assert_eq!(broadcast.state(), BroadcastState::Ended, "viewers must not keep waiting");
    assert_eq!(rig.streams.shared.table.used_slots(), 0);
}

#[tokio::test]
async fn transcoded_audio_is_cut_and_handed_over_like_published_tracks() {
    let rig = Rig::new(PullOptions::default());
    let session = rig.session();
    let _publisher = rig.streams.publish(&rig.name, &session).await.unwrap();
    let broadcast = rig.streams.get(&rig.name).unwrap();
    let name = TrackName::parse("audio-aac").unwrap();
    let writer = rig.streams.transcoded_tracks(&broadcast).unwrap().open(&name).unwrap();
    writer.begin_group(header(0)).unwrap();
    writer.append(frame()).unwrap();
    let track = broadcast.track(&name).unwrap();

    let stopped = rig.streams.fence(&rig.name, Epoch(1)).unwrap();
    let reported: Vec<_> =
        stopped.tracks.iter().map(|one| (one.track.clone(), one.frames)).collect();
    assert_eq!((stopped.fenced, reported), (true, vec![(name.clone(), 1)]));
    // Frames transcoded after the fence are ignored.
    writer.append(frame()).unwrap();
    let group = track.newest().unwrap();
    assert_eq!((group.len(), group.final_len()), (1, None), "the claim says where it ends");

    let cut = Cut { track: name.clone(), group: GroupSeq(0), frames: 1 };
    assert!(rig.streams.follow_new_owner(&rig.name, Epoch(2), &[cut]));
    assert_eq!((group.final_len(), group.is_incomplete()), (Some(1), false));
    assert!(writer.is_closed(), "the new owner transcodes it");
    assert!(
        broadcast.track(&name).unwrap().is(&track) && !track.is_finished(),
        "the track continues"
    );
}

#[tokio::test]
async fn a_cut_shortens_a_group_that_has_already_ended() {
    let rig = Rig::new(PullOptions::default());
    let session = rig.session();
    let publisher = rig.streams.publish(&rig.name, &session).await.unwrap();
    let broadcast = rig.streams.get(&rig.name).unwrap();
    let name = TrackName::parse("audio-aac").unwrap();
    let writer = rig.streams.transcoded_tracks(&broadcast).unwrap().open(&name).unwrap();
    writer.begin_group(header(0)).unwrap();
    (0..2).for_each(|_| writer.append(frame()).unwrap());
    let group = broadcast.track(&name).unwrap().newest().unwrap();

    drop(publisher);
    assert_eq!(group.final_len(), Some(2), "no cut is known yet");
    let cut = Cut { track: name, group: GroupSeq(0), frames: 1 };
    assert!(rig.streams.follow_new_owner(&rig.name, Epoch(2), &[cut]));
    assert_eq!((group.final_len(), group.is_incomplete()), (Some(1), false));
}

#[tokio::test]
async fn a_new_owner_resumes_transcoded_audio() {
    let rig = Rig::new(PullOptions::default());
    let name = TrackName::parse("audio-aac").unwrap();
    let there = Broadcast::new(rig.name.clone(), BusLimits::default());
    let mut writer = there.add_track(name.clone(), MediaKind::Audio).unwrap();
    writer.begin_group(header(7)).unwrap();
    writer.append(frame()).unwrap();
    let _pull = rig.pulls.attach(&there, vec![writer]).unwrap();
    let track = there.track(&name).unwrap();

    let session = rig.session();
    let _publisher = rig.streams.publish(&rig.name, &session).await.unwrap();
    let pending = rig.streams.pending_transcodes();
    let (broadcast, transcoded, pending) = pending.first().unwrap();
    assert!(broadcast.is(&there) && *pending == name);
    assert!(track.newest().unwrap().is_incomplete(), "the cluster has not said where it ends");
    let writer = transcoded.open(&name).unwrap();
    assert!(rig.streams.pending_transcodes().is_empty(), "transcoding has resumed");
    assert!(!writer.wants(&header(7)) && writer.wants(&header(8)));
    writer.begin_group(header(8)).unwrap();
    assert_eq!(track.newest().unwrap().seq(), GroupSeq(8), "one track over both owners");
}

#[tokio::test]
async fn concurrent_claims_do_not_exceed_the_stream_limit() {
    let options = StreamsOptions { streams_max: 1, ..StreamsOptions::default() };
    let rig = Rig::with(PullOptions::default(), options);
    rig.directory.answers.forget_permits(100);
    let names = ["a", "b"].map(|name| StreamName::parse(name).unwrap());
    let publishing = names.clone().map(|name| {
        let (streams, session) = (rig.streams.clone(), rig.session());
        tokio::spawn(async move { streams.publish(&name, &session).await })
    });
    tokio::task::yield_now().await;
    rig.directory.answers.add_permits(2);
    let [a, b] = publishing;
    let (a, b) = (a.await.unwrap(), b.await.unwrap());
    assert!(a.is_ok());
    assert_eq!(b.unwrap_err(), PublishError::TooManyStreams(1));
    assert_eq!(rig.directory.grants.has_publisher(&names[1]), Some(false), "the grant is released");
}

#[tokio::test]
async fn a_grant_is_released_if_its_client_has_disconnected() {
    let rig = Rig::new(PullOptions::default());
    rig.directory.answers.forget_permits(100);
    let gone = rig.session();
    tokio::select! {
        biased;
        _ = rig.streams.publish(&rig.name, &gone) => panic!("the claim is still pending"),
        () = tokio::task::yield_now() => {}
    }
    rig.directory.answers.add_permits(2);
    while rig.directory.grants.has_publisher(&rig.name) != Some(false) {
        tokio::task::yield_now().await;
    }
    let next = rig.session();
    assert!(rig.streams.publish(&rig.name, &next).await.is_ok(), "at once, by any policy");
}

#[tokio::test]
async fn a_remote_publisher_is_replaced_under_the_replace_policy() {
    for (policy, admission) in
        [(Policy::Reject, Admission::Free), (Policy::Replace, Admission::GivesWay)]
    {
        let options = StreamsOptions { policy, ..StreamsOptions::default() };
        let rig = Rig::with(PullOptions::default(), options);
        assert_eq!(rig.streams.may_publish(&rig.name), Ok(Admission::Free), "it has no publisher");
        rig.directory.elsewhere.store(true, Ordering::Relaxed);
        assert_eq!(rig.streams.may_publish(&rig.name), Ok(admission));
    }
}
