//! Content keys: from the cluster's secret, the configuration or a key server. A node without them asks an
//! origin that has them.

mod cpix;
mod systems;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use headwater_access::log_limit::LogLimit;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::NodeState;
use headwater_cluster::id::NodeId;
use headwater_hls::packager::protection::{Key, KeySource, Protector};
use headwater_media::fmp4::cenc::{Encryption, Scheme};
use headwater_media::{StreamName, WallTime};
use headwater_tls::HttpsClient;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;

use crate::config::{self, KeySupply, KeySystem};
use crate::stream_rules::StreamRules;

/// Precedes a call for a key.
pub(crate) const CALL_PREFIX: u8 = b'K';
/// Keys that are kept. At the limit, all are fetched anew when needed.
const CACHED_MAX: usize = 10_000;
/// A key id is this many bytes of its stream's hash, and then its period's start in milliseconds.
const STREAM_ID_BYTES: usize = 10;
/// Attempts to get the next period's key in advance, spread over the current period.
const PREFETCH_ATTEMPTS: u32 = 4;

/// What every node must know of a `[[drm]]`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct Terms {
    scheme: Scheme,
    systems: Vec<KeySystem>,
    rotate: Duration,
    /// The id of a static key.
    key_id: Option<[u8; 16]>,
    pub(crate) clear_webrtc: bool,
}

impl Terms {
    pub(crate) fn of(rule: &config::Drm) -> Self {
        let vendors = [KeySystem::Widevine, KeySystem::PlayReady, KeySystem::FairPlay];
        let systems = match (&rule.keys, rule.scheme) {
            _ if !rule.systems.is_empty() => &rule.systems[..],
            (KeySupply::Cpix(_), Scheme::Cbcs) => &vendors,
            (KeySupply::Cpix(_), Scheme::Cenc) => &vendors[..2],
            _ => &[KeySystem::ClearKey],
        };
        let key_id = if let KeySupply::Static { id, .. } = rule.keys { Some(id) } else { None };
        Self {
            scheme: rule.scheme,
            systems: systems.to_vec(),
            rotate: rule.rotate,
            key_id,
            clear_webrtc: rule.clear_webrtc,
        }
    }

    fn period(&self, date: WallTime) -> u64 {
        (date.micros().max(0) as u128).checked_div(self.rotate.as_micros()).unwrap_or(0) as u64
    }
}

/// A key that is wanted.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct KeyRequest {
    pub(crate) stream: StreamName,
    terms: Terms,
    period: u64,
}

impl KeyRequest {
    /// Whether its period ended before `date`. A key that does not rotate never ends.
    pub(crate) fn ended_before(&self, date: WallTime) -> bool {
        (1..self.terms.period(date)).contains(&self.period)
    }

    fn key_id(&self) -> [u8; 16] {
        let mut id = (u128::from(self.period) * self.terms.rotate.as_millis()).to_be_bytes();
        id[..STREAM_ID_BYTES].copy_from_slice(&self.hash("id")[..STREAM_ID_BYTES]);
        self.terms.key_id.unwrap_or(id)
    }

    /// The same for all periods, since init sections have it.
    fn constant_iv(&self) -> [u8; 16] {
        self.hash("iv")
    }

    fn hash(&self, purpose: &str) -> [u8; 16] {
        first_block(digest(&SHA256, format!("{purpose} {}", self.stream).as_bytes()).as_ref())
    }
}

fn first_block(bytes: &[u8]) -> [u8; 16] {
    bytes.first_chunk().copied().unwrap_or_default()
}

pub(crate) struct ContentKeys {
    rules: Arc<StreamRules>,
    cluster: Cluster,
    client: HttpsClient,
    cache: Mutex<HashMap<KeyRequest, Arc<OnceCell<Arc<Key>>>>>,
}

impl ContentKeys {
    pub(crate) fn new(rules: Arc<StreamRules>, cluster: Cluster, client: HttpsClient) -> Arc<Self> {
        Arc::new(Self { rules, cluster, client, cache: Mutex::default() })
    }

    /// For the packager.
    pub(crate) fn protector(self: &Arc<Self>) -> Protector {
        let keys = Arc::clone(self);
        Arc::new(move |stream| {
            let (terms, _) = keys.rules.protection(stream)?;
            let (keys, stream) = (Arc::clone(&keys), stream.clone());
            Some(Arc::new(StreamKeys { keys, stream, terms, prefetched: Mutex::default() }))
        })
    }

    /// The key of `stream` with this id, if ClearKey licences may have it at `now`.
    pub(crate) fn licensable(
        &self,
        stream: &StreamName,
        id: &[u8; 16],
        now: WallTime,
    ) -> Option<KeyRequest> {
        let (mut terms, _) = self.rules.protection(stream)?;
        let start =
            id[STREAM_ID_BYTES..].iter().fold(0, |start, byte| start << 8 | u64::from(*byte));
        let (start, rotate) =
            (if terms.key_id.is_some() { 0 } else { start }, terms.rotate.as_millis() as u64);
        // The owner's clock may be ahead.
        let is_allowed = terms.systems.contains(&KeySystem::ClearKey)
            && start <= (now.micros() as u64 / 1_000).saturating_add(rotate);
        if !start.is_multiple_of(rotate) {
            // A recording from when `rotate` was another.
            terms.rotate = Duration::from_millis(1);
        }
        let period = start.checked_div(terms.rotate.as_millis() as u64).unwrap_or(0);
        Some(KeyRequest { stream: stream.clone(), terms, period })
            .filter(|it| is_allowed && it.key_id() == *id)
    }

    /// Equal requests share one fetch. A failure is not kept.
    pub(crate) async fn get(&self, request: &KeyRequest) -> Result<Arc<Key>, String> {
        static FAILURES: LogLimit = LogLimit::new();
        let cell = {
            let mut cache = self.cache.lock();
            if cache.len() >= CACHED_MAX {
                cache.clear();
            }
            Arc::clone(cache.entry(request.clone()).or_default())
        };
        let fetch = async || {
            let key = self.fetch(request).await;
            metrics::counter!("headwater_drm_keys_total", "result" => if key.is_ok() { "ok" } else { "failed" }).increment(1);
            if let Err(why) = &key
                && FAILURES.may_log()
            {
                tracing::warn!(stream = %request.stream, why, "cannot get a content key");
            }
            key.map(Arc::new)
        };
        cell.get_or_try_init(fetch).await.cloned()
    }

    /// Drops the cached keys, whose source may have changed.
    pub(crate) fn forget(&self) {
        self.cache.lock().clear();
    }

    async fn fetch(&self, request: &KeyRequest) -> Result<Key, String> {
        let (rule, secret) =
            (self.rules.own_drm(&request.stream), self.cluster.origin_secret("drm"));
        let Some((rule, secret)) = rule.zip(secret) else { return self.ask_origins(request).await };
        let id = request.key_id();
        let issued = match &rule.keys {
            KeySupply::Cpix(url) => cpix::fetch(&self.client, url, &rule.headers, request).await?,
            KeySupply::Static { id, key } => cpix::Issued::plain(*id, *key),
            KeySupply::Cluster => cpix::Issued::plain(
                id,
                first_block(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), &id).as_ref()),
            ),
        };
        let Terms { scheme, systems, rotate, .. } = &request.terms;
        let signals: Vec<_> =
            systems.iter().map(|system| systems::signal(*system, *scheme, &issued)).collect();
        let encryption = Encryption {
            scheme: *scheme,
            id: issued.id,
            key: issued.key,
            iv: issued.iv.unwrap_or_else(|| request.constant_iv()),
            rotates: !rotate.is_zero(),
            pssh: signals.iter().flat_map(|signal| signal.pssh.clone()).collect(),
        };
        Ok(Key { encryption, signals })
    }

    async fn ask_origins(&self, request: &KeyRequest) -> Result<Key, String> {
        let view = self.cluster.view().borrow().clone();
        let is_up = |node: &NodeId| {
            *node != self.cluster.node()
                && view.node(*node).is_some_and(|it| it.state() != NodeState::Down)
        };
        let call =
            [vec![CALL_PREFIX], serde_json::to_vec(request).map_err(|it| it.to_string())?].concat();
        let mut result = Err("no origin with this stream's [[drm]] is up".to_owned());
        for node in self
            .rules
            .protection(&request.stream)
            .into_iter()
            .flat_map(|(_, nodes)| nodes)
            .filter(is_up)
        {
            let answer = self.cluster.call_node(node, call.clone()).await;
            result = answer.and_then(|json| {
                serde_json::from_slice(&json).map_err(|_| "an origin's answer is unreadable")?
            });
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Answers another node's call.
    pub(crate) async fn answer(&self, call: &[u8]) -> Vec<u8> {
        let key = match serde_json::from_slice::<KeyRequest>(call) {
            Ok(request) if self.rules.own_drm(&request.stream).is_some() => {
                self.get(&request).await
            }
            _ => Err("the origin has no [[drm]] for this stream".to_owned()),
        };
        // The caller reports an empty answer as unreadable.
        serde_json::to_vec(&key.as_deref()).unwrap_or_default()
    }
}

/// The keys of one broadcast.
struct StreamKeys {
    keys: Arc<ContentKeys>,
    stream: StreamName,
    terms: Terms,
    /// The newest period whose key is fetched in advance.
    prefetched: Mutex<u64>,
}

impl KeySource for StreamKeys {
    fn period(&self, date: WallTime) -> u64 {
        self.terms.period(date)
    }

    fn key(&self, period: u64) -> BoxFuture<'static, Result<Arc<Key>, String>> {
        let (keys, rotate) = (Arc::clone(&self.keys), self.terms.rotate);
        let request = KeyRequest { stream: self.stream.clone(), terms: self.terms.clone(), period };
        if !rotate.is_zero()
            && std::mem::replace(&mut *self.prefetched.lock(), period + 1) != period + 1
        {
            let (keys, next) =
                (Arc::clone(&keys), KeyRequest { period: period + 1, ..request.clone() });
            tokio::spawn(async move {
                for _ in 0..PREFETCH_ATTEMPTS {
                    if keys.get(&next).await.is_ok() {
                        return;
                    }
                    tokio::time::sleep(rotate / PREFETCH_ATTEMPTS).await;
                }
            });
        }
        async move { keys.get(&request).await }.boxed()
    }
}

impl std::fmt::Debug for StreamKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StreamKeys").field("stream", &self.stream).finish_non_exhaustive()
    }
}
