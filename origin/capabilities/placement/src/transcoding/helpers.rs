//! The owner's side: chooses a helper, and drives a job's stream to it.

use std::collections::HashMap;
use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::endpoint::NodeConnection;
use headwater_cluster::id::NodeId;
use headwater_context::Context;
use headwater_transcode::video::helpers::{Helpers, Job, Link, Need, Piece};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OnceCell, mpsc};
use tokio::time::timeout;

use super::wire::{Message, Reader, Writer};
use super::{BEAT_INTERVAL, PIECES_QUEUED, has_right};
use crate::peers::Peers;

/// A helper that sends nothing for so long, not even a beat, is taken for dead.
const SILENCE_MAX: Duration = BEAT_INTERVAL.saturating_mul(5);

/// All jobs at one helper share it, and it closes with the last.
type Connection = OnceCell<NodeConnection>;
type Answers = mpsc::Sender<Result<Piece, String>>;

pub(crate) struct RegionHelpers {
    cluster: Cluster,
    peers: Arc<Peers>,
    connections: Mutex<HashMap<NodeId, Weak<Connection>>>,
}

impl RegionHelpers {
    pub(crate) fn new(context: &Context, peers: &Arc<Peers>) -> Self {
        let (cluster, peers) = (context.cluster.clone(), Arc::clone(peers));
        Self { cluster, peers, connections: Mutex::default() }
    }

    fn connection_to(&self, node: NodeId) -> Arc<Connection> {
        let mut connections = self.connections.lock();
        connections.retain(|_, connection| connection.strong_count() > 0);
        let is_open = |it: &Arc<Connection>| it.get().is_none_or(|it| it.close_reason().is_none());
        let known = connections.get(&node).and_then(Weak::upgrade).filter(is_open);
        let connection = known.unwrap_or_default();
        connections.insert(node, Arc::downgrade(&connection));
        connection
    }
}

impl Helpers for RegionHelpers {
    /// A relay before an origin, and otherwise at random, since the reports are seconds old.
    fn choose(&self, need: &Need, avoided: &[u64]) -> Option<u64> {
        let view = self.cluster.view().borrow().clone();
        let home = &view.node(self.cluster.node())?.info.region;
        let offering = self.peers.offering(need).into_iter();
        let allowed = offering.filter(|id| !avoided.contains(&id.0) && has_right(&view, *id));
        let nodes = allowed.filter_map(|id| view.node(id));
        let nearby = nodes.filter(|it| it.state() == NodeState::Up && it.info.region == *home);
        let random = RandomState::new();
        let best =
            nearby.min_by_key(|it| (it.info.role == Role::Origin, random.hash_one(it.info.id.0)));
        best.map(|node| node.info.id.0)
    }

    fn start(&self, node: u64, job: Job) -> Link {
        let (source, to_send) = mpsc::channel(PIECES_QUEUED);
        let (answers, rendition) = mpsc::channel(PIECES_QUEUED);
        let (cluster, node) = (self.cluster.clone(), NodeId(node));
        let helper = Helper { cluster, node, connection: self.connection_to(node) };
        tokio::spawn(async move {
            tokio::select! {
                Err(error) = helper.drive(job, to_send, &answers) => {
                    // The rendition may have ended meanwhile.
                    let _ = answers.send(Err(format!("{error:#}"))).await;
                }
                () = answers.closed() => {}
            }
        });
        Link { source, rendition }
    }
}

struct Helper {
    cluster: Cluster,
    node: NodeId,
    connection: Arc<Connection>,
}

impl Helper {
    async fn drive(
        &self,
        job: Job,
        source: mpsc::Receiver<Piece>,
        answers: &Answers,
    ) -> anyhow::Result<Infallible> {
        let opening = async {
            let connect = || self.cluster.connect_transcode(self.node);
            anyhow::Ok(self.connection.get_or_try_init(connect).await?.open_bi().await?)
        };
        let (output, input) =
            timeout(SILENCE_MAX, opening).await.context("it does not answer")??;
        let sending = async {
            // The reader learns why the helper takes no more.
            let _ = send(Writer::new(output), job, source).await;
            std::future::pending().await
        };
        tokio::select! {
            never = sending => never,
            failure = self.receive(Reader::new(input), answers) => failure,
        }
    }

    async fn receive(
        &self,
        mut reader: Reader<impl AsyncRead + Unpin>,
        answers: &Answers,
    ) -> anyhow::Result<Infallible> {
        loop {
            let message = timeout(SILENCE_MAX, reader.read()).await.context("it is silent")??;
            ensure!(has_right(&self.cluster.view().borrow(), self.node), "it is no longer trusted");
            match message {
                Message::Piece(piece) => answers.send(Ok(piece)).await?,
                Message::Beat => {}
                Message::Stop(reason) => bail!(reason),
                Message::Job(_) => bail!("it has sent a job"),
            }
        }
    }
}

async fn send(
    mut writer: Writer<impl AsyncWrite + Unpin>,
    job: Job,
    mut source: mpsc::Receiver<Piece>,
) -> anyhow::Result<()> {
    writer.write(Message::Job(job)).await?;
    while let Some(piece) = source.recv().await {
        writer.write(Message::Piece(piece)).await?;
    }
    Ok(())
}
