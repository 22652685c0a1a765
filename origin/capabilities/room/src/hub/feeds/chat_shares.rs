//! While a room's chat is above its rate, each node passes on the same share of its texts and refuses
//! the rest itself. So neither the host nor the operator's filter gets the whole crowd's.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::hosting::Hosting;
use crate::host::Demand;
use crate::hub::calls::{Call, ask};
use crate::hub::{Node, count_refusal};
use crate::message::Denial;

const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Rooms in one report, which keeps it below the cluster's message limit.
const REPORT_ROOMS_MAX: usize = 2_000;

/// A room whose host has refused a text for its rate.
struct Limited {
    /// Texts since the last report.
    offered: u64,
    since: Instant,
    demand: Demand,
}

pub(crate) struct ChatShares {
    node: Arc<dyn Node>,
    hosting: Arc<Hosting>,
    rooms: Mutex<HashMap<StreamName, Limited>>,
    has_rooms: Notify,
}

impl ChatShares {
    pub(super) fn new(node: &Arc<dyn Node>, hosting: &Arc<Hosting>) -> Self {
        let (rooms, has_rooms) = Default::default();
        Self { node: Arc::clone(node), hosting: Arc::clone(hosting), rooms, has_rooms }
    }

    /// Draws whether a text goes on to its host.
    pub(crate) fn admit(&self, room: &StreamName) -> Result<(), Denial> {
        let mut rooms = self.rooms.lock();
        let Some(limited) = rooms.get_mut(room) else { return Ok(()) };
        limited.offered += 1;
        let draw = RandomState::new().hash_one(limited.offered) as f64 / u64::MAX as f64;
        if draw <= limited.demand.share() {
            return Ok(());
        }
        count_refusal("chat_rate");
        Err(Denial::ChatRate { wait_ms: limited.demand.wait_ms() })
    }

    /// The host has refused a text for the room's rate.
    pub(crate) fn note_refusal(&self, room: &StreamName) {
        count_refusal("chat_rate");
        let new = || Limited { offered: 1, since: Instant::now(), demand: Demand::default() };
        self.rooms.lock().entry(room.clone()).or_insert_with(new);
        self.has_rooms.notify_one();
    }

    /// Tells the hosts this node's demand, and learns that of all.
    pub(super) async fn run(&self) {
        loop {
            while self.rooms.lock().is_empty() {
                self.has_rooms.notified().await;
            }
            tokio::time::sleep(REPORT_INTERVAL).await;
            let mut by_host = BTreeMap::<_, Vec<_>>::new();
            for (room, per_second) in self.measure(Instant::now()) {
                by_host.entry(self.hosting.host_of(&room)).or_default().push((room, per_second));
            }
            let mut reports = Vec::new();
            for (host, rooms) in &by_host {
                reports
                    .extend(rooms.chunks(REPORT_ROOMS_MAX).map(|rooms| self.report(*host, rooms)));
            }
            join_all(reports).await;
        }
    }

    /// Each room's texts a second since the last report.
    fn measure(&self, now: Instant) -> Vec<(StreamName, u32)> {
        let measure = |(room, limited): (&StreamName, &mut Limited)| {
            let time = (now - std::mem::replace(&mut limited.since, now)).max(REPORT_INTERVAL / 2);
            let per_second = std::mem::take(&mut limited.offered) as f64 / time.as_secs_f64();
            (room.clone(), per_second.round() as u32)
        };
        self.rooms.lock().iter_mut().map(measure).collect()
    }

    /// Without an answer, a room is left to its host's limit.
    async fn report(&self, host: Option<u64>, rooms: &[(StreamName, u32)]) {
        let node = self.node.id();
        let demands = match host {
            Some(host) if host == node => self.hosting.hear_demand(node, rooms),
            Some(_) => {
                let call = Call::ChatDemand { node, rooms: rooms.to_vec() };
                ask(&*self.node, host, &call).await.unwrap_or_default()
            }
            None => Vec::new(),
        };
        let mut limited = self.rooms.lock();
        for (index, (room, _)) in rooms.iter().enumerate() {
            let demand = demands.get(index).filter(|demand: &&Demand| demand.exceeds_rate());
            match (limited.get_mut(room), demand) {
                (Some(known), Some(demand)) => known.demand = *demand,
                _ => drop(limited.remove(room)),
            }
        }
    }
}
