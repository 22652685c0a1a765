#![allow(clippy::disallowed_methods, reason = "tests begin at some time")]

use headwater_media::MediaKind;

use super::*;
use crate::route::Route;
use crate::testing::{TestPublisher, broadcast, contents, name};
use crate::wire::StartAt;

const PATIENCE: Duration = Duration::from_secs(2);
const FIRST: SourceId = SourceId(1);
const SECOND: SourceId = SourceId(2);
const THIRD: SourceId = SourceId(3);
const FOURTH: SourceId = SourceId(4);

/// A published stream and its intake on another node.
struct Fixture {
    publisher: TestPublisher,
    intake: Intake,
    now: Instant,
}

fn entry(id: u64, name: TrackName, kind: MediaKind) -> TrackEntry {
    TrackEntry { id, name, kind, finished: None }
}

fn video(id: u64) -> TrackEntry {
    entry(id, TrackName::video(), MediaKind::Video)
}

impl Fixture {
    fn new() -> Self {
        let publisher = TestPublisher::video(&broadcast("a"));
        let mut intake = Intake::new(name("a"), BusLimits::default(), PATIENCE);
        assert_eq!(intake.begin(FIRST), (Epoch(0), StartAt::Newest));
        intake.tracks(FIRST, Epoch(1), BroadcastState::Live, &[video(0)]);
        Self { publisher, intake, now: Instant::now() }
    }

    /// The owner has died with four of the ten frames of group 5 here; the next owner starts with
    /// group 22.
    fn without_owner() -> Self {
        let mut fixture = Self::new();
        fixture.publisher.whole_group(5, 10);
        fixture.publisher.epoch = 2;
        fixture.publisher.whole_group(22, 3);
        let mut ticket = fixture.go(FIRST, 0, 5, 0);
        fixture.take(&mut ticket, 4).unwrap();
        fixture.intake.stop(FIRST);
        fixture
    }

    fn admit_at(
        &mut self,
        source: SourceId,
        order: u64,
        seq: u64,
        first: u32,
        at: Instant,
    ) -> Admission {
        let group = self.publisher.track().group(GroupSeq(seq)).unwrap();
        self.intake.admit(source, (0, order), (group.header(), first), self.now, at)
    }

    fn admit(&mut self, source: SourceId, order: u64, seq: u64, first: u32) -> Admission {
        self.admit_at(source, order, seq, first, self.now)
    }

    fn go(&mut self, source: SourceId, order: u64, seq: u64, first: u32) -> Ticket {
        match self.admit(source, order, seq, first) {
            Admission::Go(ticket) => ticket,
            other => panic!("{other:?}"),
        }
    }

    /// Adds frames of the ticket's group up to `to`.
    fn take(&mut self, ticket: &mut Ticket, to: u32) -> Result<(), RefuseReason> {
        let group = self.publisher.track().group(ticket.seq).unwrap();
        while ticket.next < to {
            let frame = group.frame(ticket.next).unwrap().clone();
            self.intake.frame(ticket, frame)?;
        }
        Ok(())
    }

    fn here(&self) -> Vec<String> {
        let track = self.intake.broadcast().borrow().track(&TrackName::video()).unwrap();
        contents(&track)
    }

    fn refused(admission: Admission) -> RefuseReason {
        match admission {
            Admission::Refuse(reason) => reason,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn groups_are_taken_in_the_order_in_which_they_were_sent() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 3);
    fixture.publisher.whole_group(6, 3);
    assert!(
        matches!(fixture.admit(FIRST, 1, 6, 0), Admission::Wait(_)),
        "the first is not here yet"
    );
    let mut first = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut first, 2).unwrap();
    assert!(matches!(fixture.admit(FIRST, 1, 6, 0), Admission::Wait(_)), "the first is being read");
    fixture.take(&mut first, 3).unwrap();
    fixture.intake.group_end(&first, 3);
    let mut second = fixture.go(FIRST, 1, 6, 0);
    fixture.take(&mut second, 3).unwrap();
    fixture.intake.group_end(&second, 3);
    assert_eq!(fixture.here(), contents(&fixture.publisher.track()));
}

#[test]
fn the_wait_for_a_missing_group_is_limited() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 3);
    fixture.publisher.whole_group(6, 3);
    let mut first = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut first, 2).unwrap();
    let later = fixture.now + PATIENCE;
    assert!(matches!(fixture.admit(FIRST, 1, 6, 0), Admission::Wait(at) if at == later));
    let Admission::Go(mut second) = fixture.admit_at(FIRST, 1, 6, 0, later) else { panic!() };
    assert_eq!(fixture.take(&mut first, 3), Err(RefuseReason::Old));
    fixture.take(&mut second, 3).unwrap();
    let incomplete =
        fixture.here().into_iter().find(|line| line.ends_with("incomplete true")).unwrap();
    assert!(incomplete.starts_with("5 Some(2)"), "{incomplete}");
}

#[test]
fn an_abandoned_group_is_incomplete_and_the_next_one_must_be_independent() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 3);
    fixture.publisher.group(6, false);
    fixture.publisher.frames(2);
    fixture.publisher.whole_group(7, 2);
    let mut first = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut first, 1).unwrap();
    fixture.intake.broken(&first, Break::Reset);
    assert_eq!(Fixture::refused(fixture.admit(FIRST, 1, 6, 0)), RefuseReason::NotIndependent);
    fixture.go(FIRST, 2, 7, 0);
}

#[test]
fn a_stream_that_was_dropped_before_it_arrived_is_not_waited_for() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 1);
    fixture.publisher.whole_group(6, 1);
    assert!(matches!(fixture.admit(FIRST, 1, 6, 0), Admission::Wait(_)));
    fixture.intake.dropped(FIRST, 0, 0);
    fixture.go(FIRST, 1, 6, 0);
    assert_eq!(Fixture::refused(fixture.admit(FIRST, 0, 5, 0)), RefuseReason::Old);
}

#[test]
fn another_parent_continues_at_the_exact_frame() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 10);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 4).unwrap();
    fixture.intake.broken(&ticket, Break::Interrupted);
    let at = Position { track: TrackName::video(), epoch: Epoch(1), group: GroupSeq(5), frame: 4 };
    assert_eq!(fixture.intake.begin(SECOND), (Epoch(1), StartAt::Positions(vec![at])));
    assert_eq!(fixture.take(&mut ticket, 5), Err(RefuseReason::Replaced));
    fixture.intake.tracks(SECOND, Epoch(1), BroadcastState::Live, &[video(0)]);
    // It starts two frames early: those are ignored.
    let mut ticket = fixture.go(SECOND, 0, 5, 2);
    fixture.take(&mut ticket, 10).unwrap();
    fixture.intake.group_end(&ticket, 10);
    assert_eq!(fixture.here(), contents(&fixture.publisher.track()));
    let at = Position { track: TrackName::video(), epoch: Epoch(1), group: GroupSeq(6), frame: 0 };
    assert_eq!(fixture.intake.begin(FIRST).1, StartAt::Positions(vec![at]));
}

#[test]
fn a_parent_that_lacks_frames_in_between_leaves_the_group_incomplete() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 10);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 4).unwrap();
    fixture.intake.begin(SECOND);
    fixture.intake.tracks(SECOND, Epoch(1), BroadcastState::Live, &[video(0)]);
    assert_eq!(Fixture::refused(fixture.admit(SECOND, 0, 5, 6)), RefuseReason::Gap);
    assert_eq!(fixture.intake.in_flight(&TrackName::video()), None);
}

#[test]
fn a_lower_epoch_is_rejected_and_a_higher_one_adopted() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 4);
    let mut old = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut old, 2).unwrap();
    fixture.intake.fence(Epoch(2));
    assert_eq!(fixture.take(&mut old, 3), Err(RefuseReason::Fenced));
    fixture.publisher.whole_group(6, 4);
    assert_eq!(Fixture::refused(fixture.admit(FIRST, 1, 6, 0)), RefuseReason::Fenced);
    assert_eq!(fixture.intake.in_flight(&TrackName::video()), Some((GroupSeq(5), 2)), "still open");
    // A parent in the new epoch delivers the rest of the old group, then continues.
    assert_eq!(fixture.intake.begin(SECOND).0, Epoch(2));
    fixture.intake.tracks(SECOND, Epoch(2), BroadcastState::Live, &[video(0)]);
    let mut rest = fixture.go(SECOND, 0, 5, 2);
    fixture.take(&mut rest, 4).unwrap();
    fixture.intake.group_end(&rest, 4);
    fixture.publisher.epoch = 2;
    fixture.publisher.whole_group(9, 4);
    fixture.go(SECOND, 1, 9, 0);
    fixture.publisher.epoch = 1;
    fixture.publisher.whole_group(10, 4);
    fixture.intake.broken(&rest, Break::Interrupted);
    let third = fixture.intake.begin(THIRD);
    assert_eq!(third.0, Epoch(2));
    fixture.intake.tracks(THIRD, Epoch(1), BroadcastState::Live, &[video(0)]);
    assert!(matches!(fixture.admit(THIRD, 0, 10, 0), Admission::Wait(_)), "its list is ignored");
}

#[test]
fn an_epoch_known_to_only_one_parent_can_be_revoked() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(1, 4);
    fixture.publisher.whole_group(2, 4);
    let mut ticket = fixture.go(FIRST, 0, 1, 0);
    fixture.take(&mut ticket, 4).unwrap();
    fixture.intake.group_end(&ticket, 4);
    fixture.intake.begin(SECOND);
    fixture.intake.tracks(SECOND, Epoch(9), BroadcastState::Live, &[video(0)]);
    assert_eq!(fixture.intake.begin(THIRD).0, Epoch(9));
    fixture.intake.tracks(THIRD, Epoch(1), BroadcastState::Live, &[video(0)]);
    assert!(matches!(fixture.admit(THIRD, 0, 2, 0), Admission::Wait(_)), "its list does not count");
    fixture.intake.go_back(Epoch(1));
    assert_eq!(fixture.intake.begin(FOURTH).0, Epoch(1));
    fixture.intake.tracks(FOURTH, Epoch(1), BroadcastState::Live, &[video(0)]);
    fixture.go(FOURTH, 0, 2, 0);
}

#[test]
fn groups_sent_before_the_track_list_are_requested_again() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(1, 4);
    fixture.intake.begin(SECOND);
    fixture.intake.route(SECOND, Route::default());
    fixture.intake.tracks(SECOND, Epoch(1), BroadcastState::Live, &[video(0)]);
    let late = fixture.now + PATIENCE;
    assert!(matches!(fixture.admit(SECOND, 0, 1, 0), Admission::Wait(at) if at == late));
    let refused = Fixture::refused(fixture.admit_at(SECOND, 0, 1, 0, late));
    assert_eq!(refused, RefuseReason::UnknownTrack);
    assert!(!fixture.intake.wants_resume(SECOND), "it has nothing yet");
    fixture.intake.route(SECOND, Route::owner());
    fixture.intake.tracks(SECOND, Epoch(1), BroadcastState::Live, &[video(0)]);
    assert!(fixture.intake.wants_resume(SECOND));
    fixture.intake.begin(THIRD);
    assert!(!fixture.intake.wants_resume(THIRD));
}

#[test]
fn a_prepared_parent_takes_over_once_it_delivers_the_stream() {
    let mut fixture = Fixture::new();
    fixture.intake.route(FIRST, Route::owner());
    fixture.publisher.whole_group(1, 4);
    let mut old = fixture.go(FIRST, 0, 1, 0);
    fixture.take(&mut old, 2).unwrap();
    let (_, start) = fixture.intake.prepare(SECOND);
    assert!(matches!(&start, StartAt::Positions(at) if at[0].frame == 2));
    // It lacks the stream itself so far.
    fixture.intake.route(SECOND, Route::default());
    fixture.intake.tracks(SECOND, Epoch(1), BroadcastState::Live, &[]);
    assert!(matches!(fixture.admit(SECOND, 0, 1, 2), Admission::Wait(_)));
    fixture.take(&mut old, 3).unwrap();
    fixture.intake.route(SECOND, Route::owner());
    fixture.intake.tracks(SECOND, Epoch(1), BroadcastState::Live, &[video(0)]);
    assert_eq!(fixture.take(&mut old, 4), Err(RefuseReason::Replaced));
    let mut new = fixture.go(SECOND, 0, 1, 2);
    fixture.take(&mut new, 4).unwrap();
    fixture.intake.group_end(&new, 4);
    assert_eq!(fixture.here(), contents(&fixture.publisher.track()));
}

#[test]
fn a_prepared_parent_takes_over_at_once_when_the_old_one_is_lost() {
    let mut fixture = Fixture::new();
    fixture.intake.route(FIRST, Route::owner());
    fixture.intake.prepare(SECOND);
    fixture.intake.stop(FIRST);
    assert!(fixture.intake.follows(SECOND));
    fixture.intake.stop(SECOND);
    assert!(!fixture.intake.follows(SECOND));
}

#[test]
fn an_older_subscription_does_not_replace_a_newer_one() {
    let mut fixture = Fixture::new();
    fixture.intake.begin(THIRD);
    fixture.intake.begin(SECOND);
    assert!(fixture.intake.follows(THIRD));
    fixture.intake.stop(SECOND);
    assert!(fixture.intake.follows(THIRD));
}

#[test]
fn the_group_in_flight_ends_at_the_agreed_frame() {
    let track = TrackName::video();
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 10);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 4).unwrap();
    assert_eq!(fixture.intake.cut(&track, GroupSeq(6), 4), CutOutcome::NotOpen);
    assert_eq!(fixture.intake.cut(&track, GroupSeq(5), 6), CutOutcome::Missing(4));
    fixture.take(&mut ticket, 6).unwrap();
    assert_eq!(fixture.intake.in_flight(&track), None, "complete");
    assert_eq!(fixture.take(&mut ticket, 7), Err(RefuseReason::Old));

    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 10);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 4).unwrap();
    fixture.intake.stop(FIRST);
    let group = fixture.publisher.track().group(GroupSeq(5)).unwrap();
    assert_eq!(fixture.intake.cut(&track, GroupSeq(5), 6), CutOutcome::Missing(4));
    let frames = (3..6).map(|index| group.frame(index).unwrap().clone()).collect();
    fixture.intake.fetched(&track, GroupSeq(5), 3, frames).unwrap();
    assert!(fixture.here().last().unwrap().starts_with("5 Some(6) incomplete false"));

    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 10);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 4).unwrap();
    assert_eq!(fixture.intake.cut(&track, GroupSeq(5), 3), CutOutcome::Complete);
    assert!(
        fixture.here().last().unwrap().starts_with("5 Some(3) incomplete false"),
        "later frames are dropped"
    );
    assert_eq!(fixture.intake.cut(&track, GroupSeq(5), 2), CutOutcome::NotOpen);
    assert!(
        fixture.here().last().unwrap().starts_with("5 Some(2) incomplete false"),
        "it had ended too late"
    );
}

#[test]
fn a_new_owners_first_group_waits_for_the_rest_of_the_one_in_flight_but_not_for_long() {
    let track = TrackName::video();
    for rest_comes in [true, false] {
        let mut fixture = Fixture::without_owner();
        assert_eq!(fixture.intake.cut(&track, GroupSeq(5), 6), CutOutcome::Missing(4));
        fixture.intake.begin(SECOND);
        fixture.intake.tracks(SECOND, Epoch(2), BroadcastState::Live, &[video(0)]);
        let until = fixture.now + REST_TIMEOUT;
        assert!(matches!(fixture.admit(SECOND, 0, 22, 0), Admission::Wait(at) if at == until));
        if rest_comes {
            let group = fixture.publisher.track().group(GroupSeq(5)).unwrap();
            let frames = (4..6).map(|index| group.frame(index).unwrap().clone()).collect();
            fixture.intake.fetched(&track, GroupSeq(5), 4, frames).unwrap();
            fixture.go(SECOND, 0, 22, 0);
        } else {
            let late = fixture.admit_at(SECOND, 0, 22, 0, until);
            assert!(matches!(late, Admission::Go(_)), "{late:?}");
        }
        let of_five = fixture.here().into_iter().find(|line| line.starts_with("5 ")).unwrap();
        assert_eq!(of_five.contains("incomplete true"), !rest_comes, "{of_five}");
    }
}

#[test]
fn a_new_owner_known_only_to_a_parent_does_not_end_the_group_in_flight() {
    let track = TrackName::video();
    let mut fixture = Fixture::without_owner();
    fixture.intake.fence(Epoch(1));
    fixture.intake.begin(SECOND);
    fixture.intake.tracks(SECOND, Epoch(2), BroadcastState::Live, &[video(0)]);
    assert_eq!((fixture.intake.epoch(), fixture.intake.settled()), (Epoch(2), Epoch(1)));
    assert!(
        matches!(fixture.admit(SECOND, 0, 22, 0), Admission::Wait(_)),
        "the directory has not spoken"
    );
    assert_eq!(fixture.intake.cut(&track, GroupSeq(5), 4), CutOutcome::Complete);
    fixture.intake.fence(Epoch(2));
    assert_eq!(fixture.intake.settled(), Epoch(2));
    fixture.go(SECOND, 0, 22, 0);
    assert!(fixture.here().iter().any(|line| line.starts_with("5 Some(4) incomplete false")));
}

#[test]
fn a_track_is_finished_when_all_its_streams_have_been_read() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 2);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 1).unwrap();
    let done = TrackEntry { finished: Some(1), ..video(0) };
    fixture.intake.tracks(FIRST, Epoch(1), BroadcastState::Ended, &[done]);
    assert_eq!(fixture.intake.ended_by(), None, "a frame is still to come");
    fixture.take(&mut ticket, 2).unwrap();
    fixture.intake.group_end(&ticket, 2);
    assert_eq!(fixture.intake.ended_by(), Some(FIRST));
    let before = fixture.intake.broadcast().borrow().clone();
    assert!(before.track(&TrackName::video()).unwrap().is_finished());
    // The stream starts again as another broadcast, with higher numbers.
    fixture.intake.begin(SECOND);
    fixture.intake.route(SECOND, Route::default());
    fixture.intake.tracks(SECOND, Epoch(2), BroadcastState::Live, &[]);
    let state = |fixture: &Fixture| fixture.intake.broadcast().borrow().state();
    assert_eq!(state(&fixture), BroadcastState::Ended, "the parent has not got it itself");
    fixture.intake.route(SECOND, Route::owner());
    fixture.intake.tracks(SECOND, Epoch(2), BroadcastState::Live, &[video(0)]);
    assert_eq!(state(&fixture), BroadcastState::Live);
    assert_eq!(before.state(), BroadcastState::Ended);
    fixture.publisher.epoch = 2;
    fixture.publisher.whole_group(6, 2);
    assert_eq!(Fixture::refused(fixture.admit(SECOND, 0, 5, 0)), RefuseReason::Old);
    fixture.go(SECOND, 1, 6, 0);
}

#[test]
fn a_stream_end_from_an_old_epoch_ends_only_the_subscription() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 2);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 2).unwrap();
    // It was published again at once, and the directory has announced it.
    fixture.intake.fence(Epoch(2));
    assert_eq!(fixture.intake.ended_by(), None);
    fixture.intake.tracks(FIRST, Epoch(1), BroadcastState::Ended, &[video(0)]);
    assert_eq!(fixture.intake.ended_by(), Some(FIRST));
    fixture.intake.group_end(&ticket, 2);
    fixture.intake.begin(SECOND);
    assert_ne!(fixture.intake.broadcast().borrow().state(), BroadcastState::Ended);
}

#[test]
fn an_ended_subscription_is_over_when_the_next_epoch_starts_before_its_last_frame() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 2);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 1).unwrap();
    let done = TrackEntry { finished: Some(1), ..video(0) };
    fixture.intake.tracks(FIRST, Epoch(1), BroadcastState::Ended, &[done]);
    assert_eq!(fixture.intake.ended_by(), None);
    fixture.intake.fence(Epoch(2));
    assert_eq!(fixture.intake.ended_by(), Some(FIRST));
    assert_eq!(fixture.take(&mut ticket, 2), Err(RefuseReason::Fenced));
    let broadcast = fixture.intake.broadcast().borrow().clone();
    assert_ne!(broadcast.state(), BroadcastState::Ended);
    assert!(!broadcast.track(&TrackName::video()).unwrap().is_finished(), "the next one goes on");
}

#[test]
fn a_parent_that_learns_the_new_epoch_is_subscribed_again_from_the_first_ignored_frame() {
    let mut fixture = Fixture::new();
    fixture.intake.route(FIRST, Route::owner());
    fixture.publisher.group(5, true);
    fixture.publisher.frames(4);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 2).unwrap();
    fixture.intake.fence(Epoch(2));
    assert!(!fixture.intake.delivers(FIRST));
    assert_eq!(fixture.take(&mut ticket, 3), Err(RefuseReason::Fenced));
    assert!(!fixture.intake.wants_resume(FIRST), "it knows no better yet");
    fixture.publisher.frames(1);
    fixture.publisher.writer.end_group();
    fixture.publisher.epoch = 2;
    fixture.publisher.whole_group(7, 2);
    // A group's head can also show the new epoch: the group in flight must not be aborted by it.
    assert_eq!(Fixture::refused(fixture.admit(FIRST, 1, 7, 0)), RefuseReason::Replaced);
    assert!(fixture.intake.wants_resume(FIRST) && fixture.intake.delivers(FIRST));
    let (epoch, start) = fixture.intake.begin(SECOND);
    let StartAt::Positions(at) = start else { panic!("{start:?}") };
    assert_eq!((epoch, at[0].group, at[0].frame), (Epoch(2), GroupSeq(5), 2));
    assert!(!fixture.intake.wants_resume(SECOND));
}

#[test]
fn tracks_are_added_and_removed_with_the_parents_list() {
    let mut fixture = Fixture::new();
    let audio = entry(1, TrackName::audio(), MediaKind::Audio);
    fixture.intake.tracks(FIRST, Epoch(1), BroadcastState::Live, &[video(0), audio.clone()]);
    let broadcast = fixture.intake.broadcast().borrow().clone();
    let names = || broadcast.tracks().iter().map(|t| t.name().to_string()).collect::<Vec<_>>();
    assert_eq!(names(), ["video", "audio"]);
    let old = broadcast.track(&TrackName::video()).unwrap();
    fixture.intake.tracks(FIRST, Epoch(1), BroadcastState::Live, std::slice::from_ref(&audio));
    assert_eq!(names(), ["audio"]);
    assert!(old.is_finished());
    fixture.intake.tracks(FIRST, Epoch(1), BroadcastState::Live, &[audio.clone(), video(2)]);
    assert_eq!(names(), ["audio", "video"]);
    // Another parent numbers the same tracks differently: they continue.
    fixture.intake.begin(SECOND);
    let again = [TrackEntry { id: 0, ..audio }, video(1)];
    let kept = broadcast.track(&TrackName::video()).unwrap();
    fixture.intake.tracks(SECOND, Epoch(1), BroadcastState::Live, &again);
    assert!(broadcast.track(&TrackName::video()).unwrap().is(&kept));
    assert!(!kept.is_finished());
}

#[test]
fn detaching_hands_over_the_writers_with_their_open_groups() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(5, 4);
    let mut ticket = fixture.go(FIRST, 0, 5, 0);
    fixture.take(&mut ticket, 3).unwrap();
    fixture.intake.route(FIRST, Route::owner());
    let route = Route { clock_micros: Some(7_000), ..Route::owner() };
    fixture.intake.clock(FIRST, &route);
    let track = fixture.intake.broadcast().borrow().tracks()[0].clone();
    assert_eq!(track.clock_ahead_micros(), 7_000);
    let (broadcast, mut writers) = fixture.intake.detach();
    assert_eq!(track.clock_ahead_micros(), 0, "its times are this node's own now");
    assert_eq!(writers[0].current().map(|group| group.len()), Some(3));
    assert_eq!(fixture.take(&mut ticket, 4), Err(RefuseReason::Replaced));
    writers[0].end_group();
    assert_eq!(broadcast.tracks().len(), 1);
    assert_eq!(broadcast.state(), BroadcastState::Live);
}

#[test]
fn a_returning_track_continues_above_its_old_numbers_and_a_new_one_starts_anywhere() {
    let mut fixture = Fixture::new();
    fixture.publisher.whole_group(7, 3);
    let mut ticket = fixture.go(FIRST, 0, 7, 0);
    fixture.take(&mut ticket, 3).unwrap();
    fixture.intake.group_end(&ticket, 3);
    let audio = entry(1, TrackName::audio(), MediaKind::Audio);
    fixture.intake.tracks(FIRST, Epoch(1), BroadcastState::Live, std::slice::from_ref(&audio));
    // Removed and added again: groups that it had are not added a second time.
    fixture.intake.tracks(FIRST, Epoch(1), BroadcastState::Live, &[audio, video(2)]);
    let group = fixture.publisher.track().group(GroupSeq(7)).unwrap();
    let again = fixture.intake.admit(FIRST, (2, 0), (group.header(), 0), fixture.now, fixture.now);
    assert_eq!(Fixture::refused(again), RefuseReason::Old);
    // The audio track is new: it may start with a group number that the video already had.
    let new_audio =
        fixture.intake.admit(FIRST, (1, 0), (group.header(), 0), fixture.now, fixture.now);
    assert!(matches!(new_audio, Admission::Go(_)), "{new_audio:?}");
}
