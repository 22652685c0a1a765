//! What the viewers of recordings share on a node, and how much of it one client gets.

use headwater_http::Problem;
use headwater_http::errors;
use std::time::Duration;

use headwater_access::shares::{Allowance, Claim, ClientId, Exceeded, Quota, Turn, Turns};
use http::StatusCode;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::layouts::Layouts;
use super::problems;
use crate::download::MayKeep;

/// Requests that read from storage at once.
const READS_MAX: usize = 128;
/// One client's segments and playlists that are being read or sent.
const CLIENT_READS_MAX: usize = 32;
/// Maximum wait for a read or for memory.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_SECONDS: u32 = 10;

/// The use of the node's limits.
pub(super) struct Limits {
    downloads: Quota,
    memory: Quota,
    reads: Semaphore,
    client_reads: Turns,
    pub(super) layouts: Layouts,
}

/// `[limits] playlist_memory`: a quarter for caches, and the rest for requests.
#[derive(Clone, Copy)]
pub(super) struct Memory(pub(super) u64);

impl Memory {
    fn for_caches(self) -> u64 {
        self.0 / 4
    }

    pub(super) fn for_layouts(self) -> u64 {
        self.for_caches() / 4
    }

    pub(super) fn for_indexes(self) -> u64 {
        self.for_caches() - self.for_layouts()
    }

    pub(super) fn for_requests(self) -> Allowance {
        Allowance { total: self.0 - self.for_caches(), share: self.0 / 2 }
    }

    /// Lets `claim` hold `bytes`. It does not wait, since those that it would wait for may too.
    pub(super) fn resize(self, claim: &mut Claim, bytes: u64) -> Result<(), Problem> {
        if bytes > self.for_requests().share {
            return Err(problems::too_long(None));
        }
        claim.resize(bytes, self.for_requests()).map_err(out_of_memory)
    }
}

impl Limits {
    pub(super) fn new() -> Self {
        Self {
            downloads: Quota::default(),
            memory: Quota::default(),
            reads: Semaphore::new(READS_MAX),
            client_reads: Turns::new(CLIENT_READS_MAX),
            layouts: Layouts::default(),
        }
    }

    /// The slot of an MP4 file, for which it waits at most `patience`.
    pub(super) async fn download(
        &self,
        client: ClientId,
        slots: Allowance,
        patience: Duration,
    ) -> Result<Claim, Problem> {
        self.downloads.take_within(client, 1, slots, patience).await.map_err(|exceeded| {
            match exceeded {
                Exceeded::Share => over_share(
                    "client_downloads",
                    "this subject or address is downloading too many MP4 files ([limits] \
                 client_downloads): let one finish",
                ),
                Exceeded::Total => over_total(
                    "downloads",
                    "too many MP4 files are being downloaded ([limits] downloads): try again later",
                ),
            }
        })
    }

    /// A turn of the client. Keep it until the response is sent, since that holds its bytes.
    pub(super) async fn turn(&self, client: ClientId) -> Result<Turn, Problem> {
        timeout(WAIT_TIMEOUT, self.client_reads.wait(client)).await.map_err(|_| {
            over_share(
                "client_reads",
                "this subject or address has too many requests for recordings pending: read their \
                 responses; behind a proxy, set [auth] proxies",
            )
        })
    }

    /// A slot to read from storage, for a request that has its client's turn.
    pub(super) async fn read(&self, _: &Turn) -> Result<SemaphorePermit<'_>, Problem> {
        let slot = timeout(WAIT_TIMEOUT, self.reads.acquire()).await;
        slot.ok().and_then(Result::ok).ok_or_else(|| {
            over_total("reads", "too many recordings are being read from storage: try again later")
        })
    }

    /// Memory for a timeline and its playlist.
    pub(super) async fn memory(
        &self,
        client: ClientId,
        bytes: u64,
        memory: Memory,
    ) -> Result<Claim, Problem> {
        let claim = self.memory.take_within(client, bytes, memory.for_requests(), WAIT_TIMEOUT);
        claim.await.map_err(out_of_memory)
    }

    /// Memory that a download can do without. It gets none that would leave less than half free.
    pub(super) fn spare_memory(
        &self,
        client: ClientId,
        memory: Memory,
    ) -> Result<impl MayKeep + use<>, Problem> {
        let Allowance { total, share } = memory.for_requests();
        let half = Allowance { total: total / 2, share: share / 2 };
        let mut claim = self.memory.take(client, 0, half).map_err(out_of_memory)?;
        Ok(move |bytes| claim.resize(bytes, half).is_ok())
    }
}

fn out_of_memory(exceeded: Exceeded) -> Problem {
    match exceeded {
        Exceeded::Share => over_share(
            "client_playlist_memory",
            "this subject or address has too many long playlists pending ([limits] \
             playlist_memory): read them, or ask for shorter ones",
        ),
        Exceeded::Total => over_total(
            "playlist_memory",
            "too many long playlists are pending ([limits] playlist_memory): try again later, or \
             ask for a shorter one",
        ),
    }
}

fn over_share(limit: &'static str, detail: &str) -> Problem {
    count(limit);
    Problem::new(StatusCode::TOO_MANY_REQUESTS, "too-many-requests", "Too many requests", detail)
        .retry_after(RETRY_SECONDS)
}

fn over_total(limit: &'static str, detail: &str) -> Problem {
    count(limit);
    errors::limit_reached(detail, RETRY_SECONDS)
}

fn count(limit: &'static str) {
    metrics::counter!("headwater_access_limited_total", "limit" => limit).increment(1);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(number: usize) -> ClientId {
        ClientId::Subject(number as u64)
    }

    fn status<T>(result: Result<T, Problem>) -> u16 {
        result.err().map_or(200, |problem| problem.status().as_u16())
    }

    #[tokio::test(start_paused = true)]
    async fn one_client_gets_a_quarter_of_the_reads() {
        let (limits, mut held) = (Limits::new(), Vec::new());
        for number in 0..READS_MAX / CLIENT_READS_MAX {
            for _ in 0..CLIENT_READS_MAX {
                let turn = limits.turn(client(number)).await.unwrap();
                held.push((limits.read(&turn).await.unwrap(), turn));
            }
            assert_eq!(status(limits.turn(client(number)).await), 429);
        }
        let turn = limits.turn(client(9)).await.unwrap();
        assert_eq!(status(limits.read(&turn).await), 503);
        held.pop();
        assert_eq!(status(limits.read(&turn).await), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn one_client_gets_half_of_the_memory() {
        let (limits, memory) = (Limits::new(), Memory(100));
        let _half = limits.memory(client(1), 50, memory).await.unwrap();
        assert_eq!(status(limits.memory(client(1), 1, memory).await), 429);
        let mut rest = limits.memory(client(2), 25, memory).await.unwrap();
        assert_eq!(status(limits.memory(client(3), 1, memory).await), 503);
        assert_eq!(status(memory.resize(&mut rest, 26)), 503);
        assert_eq!(status(memory.resize(&mut rest, 51)), 422, "it would never fit");
    }
}
