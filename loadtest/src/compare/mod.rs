//! Runs two servers in turn (A B A B) and reports the ratios of their CPU, memory and latency.

mod binaries;
mod daemon;
mod figures;
mod janus;
mod nginx;
pub mod node;
mod playlist;
mod rounds;
mod send_baseline;
mod whep;

use clap::Subcommand;

pub use binaries::Binaries;
pub use figures::{Comparison, Figure, Limit, Spread};
pub use janus::AgainstJanus;
pub use playlist::AgainstNginx;
pub use rounds::Rounds;
pub(crate) use whep::AgainstWhep;

/// What to compare.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Live playlists of a node, and a static file of the same size from nginx
    Nginx(AgainstNginx),
    /// One stream to WebRTC viewers, from a node and from Janus
    Janus(Box<AgainstJanus>),
    /// Two builds of the node under the same load
    Headwater(Box<Binaries>),
}

/// Compares two servers; returns early, without figures, when `stop` resolves.
///
/// # Errors
/// A server cannot be started or does not serve.
pub async fn run(command: &Command, stop: impl Future<Output = ()>) -> anyhow::Result<Comparison> {
    let compared = async {
        match command {
            Command::Nginx(options) => playlist::run(options).await,
            Command::Janus(options) => janus::run(options).await,
            Command::Headwater(options) => binaries::run(options).await,
        }
    };
    unless_stopped(compared, stop).await
}

pub(crate) async fn unless_stopped(
    compared: impl Future<Output = anyhow::Result<Comparison>>,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<Comparison> {
    tokio::select! {
        compared = compared => compared,
        () = stop => Err(anyhow::anyhow!("stopped before there were figures")),
    }
}
