//! The helper's side: takes jobs from other nodes, and gives them up when this node drains.

use std::convert::Infallible;
use std::sync::Arc;

use anyhow::{bail, ensure};
use headwater_cluster::endpoint::Inbound;
use headwater_cluster::id::NodeId;
use headwater_context::Context;
use headwater_transcode::video::Transcoder;
use headwater_transcode::video::helpers::Piece;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::wire::{Message, Reader, Writer};
use super::{BEAT_INTERVAL, PIECES_QUEUED, has_right};

pub(crate) struct Jobs {
    context: Arc<Context>,
    pub(crate) transcoder: Arc<Transcoder>,
}

impl Jobs {
    pub(crate) fn new(context: &Arc<Context>, transcoder: &Arc<Transcoder>) -> Self {
        Self { context: Arc::clone(context), transcoder: Arc::clone(transcoder) }
    }

    /// Returns when the cluster's endpoint closes, or if there is none.
    pub(crate) async fn serve(self: &Arc<Self>) {
        let Some(mut queue) = self.context.cluster.take_transcode_connections() else { return };
        let mut owners = JoinSet::new();
        while let Some(inbound) = queue.recv().await {
            while owners.try_join_next().is_some() {}
            owners.spawn(Arc::clone(self).serve_owner(inbound));
        }
    }

    /// Each of the connection's streams is one job, so the endpoint's limit bounds them.
    async fn serve_owner(self: Arc<Self>, inbound: Inbound) {
        let Some(owner) = inbound.peer.as_ref().map(|peer| peer.node) else { return };
        let mut jobs = JoinSet::new();
        while let Ok((output, input)) = inbound.connection.accept_bi().await {
            while jobs.try_join_next().is_some() {}
            let this = Arc::clone(&self);
            jobs.spawn(async move { this.serve_job(owner, output, input).await });
        }
    }

    async fn serve_job(
        &self,
        owner: NodeId,
        output: impl AsyncWrite + Unpin,
        input: impl AsyncRead + Unpin,
    ) {
        let (rendition, encoded) = mpsc::channel(PIECES_QUEUED);
        let mut writer = Writer::new(output);
        // The writer is never cancelled within a message, or the reason could not follow.
        let (working, sending) = (
            self.work(owner, Reader::new(input), rendition),
            self.send(owner, &mut writer, encoded),
        );
        let (worked, sent) = tokio::join!(working, sending);
        if let Err(error) = sent.and(worked) {
            tracing::info!(%owner, reason = %error, "a job of transcoding has ended");
            // The owner may be gone.
            let _ = writer.write(Message::Stop(format!("{error:#}"))).await;
        }
    }

    fn check(&self, owner: NodeId) -> anyhow::Result<()> {
        ensure!(self.context.startup.transcode.for_others, "it lacks [transcode] for_others");
        ensure!(!self.context.is_draining(), "it drains");
        let view = self.context.cluster.view();
        ensure!(has_right(&view.borrow(), owner), "the stream's owner is not trusted");
        Ok(())
    }

    /// Ends when either the owner or [`Self::send`] does.
    async fn work(
        &self,
        owner: NodeId,
        mut reader: Reader<impl AsyncRead + Unpin>,
        rendition: mpsc::Sender<Piece>,
    ) -> anyhow::Result<()> {
        self.check(owner)?;
        let Message::Job(job) = reader.read().await? else { bail!("no job came first") };
        let (source, received) = mpsc::channel(PIECES_QUEUED);
        let job = (job, Instant::now().into_std());
        tokio::select! {
            biased;
            outcome = self.transcoder.work(job, received, rendition.clone()) => {
                outcome.map_err(anyhow::Error::msg)
            }
            Err(error) = receive(reader, &source) => Err(error.context("the owner has left")),
            () = rendition.closed() => Ok(()),
        }
    }

    async fn send(
        &self,
        owner: NodeId,
        writer: &mut Writer<impl AsyncWrite + Unpin>,
        mut encoded: mpsc::Receiver<Piece>,
    ) -> anyhow::Result<()> {
        loop {
            self.check(owner)?;
            let message = match timeout(BEAT_INTERVAL, encoded.recv()).await {
                Ok(Some(piece)) => Message::Piece(piece),
                Ok(None) => return Ok(()),
                Err(_) => Message::Beat,
            };
            writer.write(message).await?;
        }
    }
}

async fn receive(
    mut reader: Reader<impl AsyncRead + Unpin>,
    source: &mpsc::Sender<Piece>,
) -> anyhow::Result<Infallible> {
    loop {
        let Message::Piece(piece) = reader.read().await? else {
            bail!("that is no part of a source")
        };
        source.send(piece).await?;
    }
}
