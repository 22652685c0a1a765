//! LL-HLS players over HTTPS that fetch every video part and never retry.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::until;
use headwater_tests::timing::percentile;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::access::https::Https;
use crate::access::support::{PLAYLIST, next_part, video_folder};

#[derive(Default)]
pub(crate) struct Players {
    tasks: JoinSet<anyhow::Result<()>>,
    /// Each player's count of parts.
    parts: Vec<Arc<AtomicUsize>>,
    /// The times between a player's consecutive parts.
    intervals: Arc<Mutex<Vec<Duration>>>,
}

impl Players {
    pub(crate) async fn add(&mut self, address: SocketAddr, root: &str, token: &str) {
        let mut https = Https::connect(address, root).await.unwrap();
        let folder = video_folder(&https.text(&format!("{PLAYLIST}?token={token}")).await.unwrap());
        let (parts, intervals) = (Arc::<AtomicUsize>::default(), Arc::clone(&self.intervals));
        self.parts.push(Arc::clone(&parts));
        self.tasks.spawn(async move {
            let mut last = None;
            loop {
                let playlist = https.text(&format!("{folder}index.m3u8")).await?;
                let part =
                    next_part(&playlist).ok_or_else(|| anyhow::anyhow!("no hint: {playlist}"))?;
                let response = https.get(&format!("{folder}{part}")).await?;
                anyhow::ensure!(response.status() == 200, "{part}: {response:?}");
                intervals.lock().extend(last.replace(Instant::now()).map(|last| last.elapsed()));
                parts.fetch_add(1, Ordering::Relaxed);
            }
        });
    }

    /// Waits until every player has got further parts, and asserts that none has failed.
    pub(crate) async fn assert_playing(&mut self) {
        let counts = || self.parts.iter().map(|parts| parts.load(Ordering::Relaxed));
        let before: Vec<_> = counts().collect();
        let advanced = until("every player gets parts", || async {
            counts().zip(&before).all(|(now, then)| now >= then + 3)
        })
        .await;
        let failed = self.tasks.try_join_next();
        assert!(failed.is_none(), "{failed:?}");
        advanced.unwrap();
    }

    /// Prints the intervals since the last report, and returns the longest.
    pub(crate) fn report(&self, when: &str) -> Duration {
        let intervals = std::mem::take(&mut *self.intervals.lock());
        let [p50, p99, max] = [50, 99, 100].map(|rank| percentile(&intervals, rank));
        println!(
            "{when}: {} parts, interval p50 {p50:.0?}, p99 {p99:.0?}, max {max:.0?}",
            intervals.len()
        );
        max
    }
}
