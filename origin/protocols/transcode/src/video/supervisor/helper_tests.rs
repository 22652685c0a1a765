//! Renditions that other nodes transcode. Those are transcoders in this process, without a network.

use headwater_media::rendition::{REQUEST_LINGER, RenditionRequest};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::planning_tests::{Supervised, TIMEOUT, ladder, name};
use super::*;
use crate::video::VideoOptions;
use crate::video::capacity::Capacity;
use crate::video::helpers::{Job, Link, Piece};
use crate::video::tests::{GROUP_FRAMES, Source, shown, without_ffmpeg};

#[derive(Clone, Copy)]
enum Node {
    Works,
    DiesAfterFrames(u32),
    /// It gives so many frames, and then nothing.
    Hangs(u32),
    IsFull,
    HasAnotherEncoder,
}

/// The nodes' ids are their indexes.
struct Nodes {
    all: Vec<Node>,
    started: Mutex<Vec<u64>>,
}

impl Helpers for Nodes {
    fn choose(&self, _: &Need, avoided: &[u64]) -> Option<u64> {
        (0..self.all.len() as u64).find(|node| !avoided.contains(node))
    }

    fn start(&self, id: u64, job: Job) -> Link {
        self.started.lock().push(id);
        let node = self.all[id as usize];
        let renditions_max = usize::from(!matches!(node, Node::IsFull));
        let transcoder = Transcoder::new(VideoOptions { renditions_max, ..without_ffmpeg() });
        let ((source, sent), (answers, rendition)) = (mpsc::channel(4), mpsc::channel(4));
        tokio::spawn(async move {
            let (encoded, made) = mpsc::channel(4);
            let why = tokio::select! {
                biased;
                Err(why) = transcoder.work((job, Instant::now()), sent, encoded) => why,
                () = pass_on(node, made, &answers) => "it has died".to_owned(),
            };
            let _ = answers.send(Err(why)).await;
        });
        Link { source, rendition }
    }
}

async fn pass_on(
    node: Node,
    mut made: mpsc::Receiver<Piece>,
    owner: &mpsc::Sender<Result<Piece, String>>,
) {
    let mut frames = 0;
    while let Some(mut piece) = made.recv().await {
        match (node, &mut piece) {
            (Node::DiesAfterFrames(count), _) if frames == count => return,
            (Node::Hangs(count), _) if frames == count => return owner.closed().await,
            (Node::HasAnotherEncoder, Piece::Group(header, _)) => {
                if let Codec::H264(codec) = &mut Arc::make_mut(&mut header.config).codec {
                    codec.pps.clear();
                }
            }
            (_, Piece::Frame(_)) => frames += 1,
            _ => {}
        }
        if owner.send(Ok(piece)).await.is_err() {
            return;
        }
    }
}

/// A stream of two groups with a ladder of 72p, whose owner has `cores` and `[limits] renditions`.
fn start(all: &[Node], (cores, renditions_max): (f64, usize)) -> (Supervised, Arc<Nodes>) {
    let nodes = Arc::new(Nodes { all: all.to_vec(), started: Mutex::default() });
    let transcoder = Transcoder::new(VideoOptions { renditions_max, ..without_ffmpeg() });
    *transcoder.capacity.lock() = Capacity::new(cores);
    let mut source = Source::new();
    source.write_groups(1);
    let (broadcast, tracks) = (source.broadcast.clone(), source.tracks.clone());
    let supervisor = Supervisor::new(transcoder, broadcast, tracks, ladder(&["72p"], true));
    let mut stream =
        Supervised { source, supervisor: supervisor.with_helpers(Some(nodes.clone())) };
    stream.update(Instant::now());
    stream.source.write_groups(1);
    (stream, nodes)
}

/// Waits until the rendition has so many frames, and returns their numbers by group.
async fn until_frames(stream: &Supervised, count: u32) -> Vec<Vec<u32>> {
    let track = stream.source.broadcast.track(&name("72p")).unwrap();
    let mut cursor = track.read(headwater_media::Start::Oldest);
    while track.window().iter().map(|group| group.len()).sum::<u32>() < count {
        tokio::time::timeout(TIMEOUT, cursor.next()).await.expect("a frame");
    }
    assert!(track.window().iter().all(|group| !group.is_incomplete()));
    track.window().iter().map(|group| shown(group)).collect()
}

const BOTH_GROUPS: [[u32; 4]; 2] = [[0, 1, 2, 3], [4, 5, 6, 7]];

#[tokio::test]
async fn a_rendition_goes_to_a_helper_only_if_its_owner_lacks_the_cores_or_is_at_its_limit() {
    for (owner, started) in [((1.0, 1), &[][..]), ((0.0, 1), &[0]), ((1.0, 0), &[0])] {
        let (stream, nodes) = start(&[Node::Works], owner);
        assert_eq!(until_frames(&stream, 8).await, BOTH_GROUPS);
        assert_eq!(*nodes.started.lock(), started);
        assert!(stream.plan("72p").is_offered());
    }
}

#[tokio::test]
async fn after_a_helpers_death_the_next_or_the_owner_goes_on_with_the_next_frame() {
    for frames in [0, 2, GROUP_FRAMES, 5] {
        let dies = Node::DiesAfterFrames(frames);
        for all in [&[dies, Node::Works][..], &[dies]] {
            let (mut stream, nodes) = start(all, (0.0, 1));
            stream.join_thread().await;
            assert_eq!(until_frames(&stream, 8).await, BOTH_GROUPS, "after {frames}");
            assert_eq!(nodes.started.lock().len(), all.len());
        }
    }
}

#[tokio::test]
async fn a_helper_that_is_full_or_encodes_otherwise_is_passed_over() {
    let all = [Node::DiesAfterFrames(2), Node::IsFull, Node::HasAnotherEncoder, Node::Works];
    let (mut stream, nodes) = start(&all, (0.0, 0));
    for _ in 0..3 {
        stream.join_thread().await;
    }
    assert_eq!(until_frames(&stream, 8).await, BOTH_GROUPS);
    assert_eq!(*nodes.started.lock(), [0, 1, 2, 3]);
}

#[tokio::test]
async fn a_rendition_that_no_helper_can_begin_does_not_go_round_them_all() {
    let (mut stream, nodes) = start(&[Node::DiesAfterFrames(0); 10], (0.0, 0));
    for _ in 0..FRUITLESS_PLACES_MAX {
        stream.join_thread().await;
    }
    stream.update(Instant::now());
    assert_eq!(stream.plan("72p").problem, Some(RenditionProblem::Failed));
    assert_eq!(*nodes.started.lock(), [0, 1, 2]);
}

#[tokio::test]
async fn a_rendition_that_falls_behind_at_a_helper_moves_on() {
    let (mut stream, nodes) = start(&[Node::Hangs(1), Node::Works], (0.0, 0));
    until_frames(&stream, 1).await;
    stream.source.write_groups(4);
    let now = Instant::now();
    stream.update(now);
    stream.update(now + PATIENCE);
    stream.join_thread().await;
    let numbers: Vec<u32> = (0..6 * GROUP_FRAMES).collect();
    assert_eq!(until_frames(&stream, 6 * GROUP_FRAMES).await.concat(), numbers);
    assert_eq!(*nodes.started.lock(), [0, 1]);
}

#[tokio::test]
async fn a_rendition_without_a_place_is_unmet_demand_until_a_helper_has_room() {
    let (mut stream, _) = start(&[Node::DiesAfterFrames(1)], (0.0, 0));
    let transcoder = Arc::clone(&stream.supervisor.transcoder);
    stream.join_thread().await;
    stream.update(Instant::now());
    assert_eq!(stream.plan("72p").problem, Some(RenditionProblem::Overloaded));
    assert!(!stream.is_running("72p") && transcoder.unmet_cores() > 0.0);

    let all = vec![Node::IsFull, Node::Works];
    stream.supervisor.placing.helpers = Some(Arc::new(Nodes { all, started: Mutex::default() }));
    stream.update(Instant::now());
    assert!(stream.plan("72p").is_offered() && stream.is_running("72p"));
    assert!(transcoder.unmet_cores() <= 0.0);
}

#[tokio::test]
async fn a_helpers_rendition_without_viewers_ends_with_a_complete_group() {
    let (mut stream, _) = start(&[Node::Works], (0.0, 0));
    until_frames(&stream, 8).await;
    let track = stream.source.broadcast.track(&name("72p")).unwrap();
    stream.supervisor.ladder.always = false;
    let now = Instant::now();
    let request = RenditionRequest { name: name("72p"), at: now, backlog: Duration::ZERO };
    stream.source.broadcast.request_rendition(request);
    stream.update(now + 2 * REQUEST_LINGER);
    stream.source.write_groups(1);
    stream.join_thread().await;
    assert!(!stream.is_running("72p"));
    let last = track.newest().unwrap();
    assert_eq!((last.seq(), last.is_incomplete()), (GroupSeq(1), false));
}
