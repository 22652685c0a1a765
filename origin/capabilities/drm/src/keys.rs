//! Content keys: from the cluster's secret, the configuration or a key server. A node without them asks an
//! origin that has them.

use crate::{cpix, key_ids, layouts, systems};
use headwater_context::Context;
use headwater_context::calls::CallKind;
use headwater_context::stream_rules::Rules;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use headwater_access::log_limit::LogLimit;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_hls::packager::protection::{Key, KeySource, Protector};
use headwater_media::fmp4::cenc::Encryption;
use headwater_media::fmp4::subsamples::Layout;
use headwater_media::{StreamName, WallTime};
use headwater_tls::HttpsClient;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};

use crate::config::{KeySupply, KeySystem};
use crate::enforce::{EndRequest, Packaged};
use crate::key_ids::{STREAM_BYTES, Style};
use crate::rules::{DrmRules, Protection, Terms};
use headwater_context::shared_map::Unreadable;

/// Keys that are kept. At the limit, all are fetched anew when needed.
const CACHED_MAX: usize = 10_000;
/// With this `rotate`, which no rule can have, a request's period is the start in a key id.
const BY_ID: Duration = Duration::from_millis(1);
/// Pause before asking for the style of key ids again when there is no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Attempts to get the next period's key in advance, spread over the current period.
const PREFETCH_ATTEMPTS: u32 = 4;
/// Keys on each side of the one that a licence is asked for: two minutes of the shortest periods.
const NEIGHBOURS_MAX: u64 = 24;
const NEIGHBOURS_TIMEOUT: Duration = Duration::from_secs(1);

const FOREIGN_KEY: &str = "this key was made by another cluster, whose key material this one does \
    not have: restore that cluster from its backup";
const OTHER_KEY: &str =
    "the origin's [[drm]] for this stream has another key: set the section alike on all origins";

/// A key that is wanted.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct KeyRequest {
    pub(crate) stream: StreamName,
    pub(crate) terms: Terms,
    pub(crate) period: u64,
    /// Whether only the key with exactly [`Self::key_id`] will do. Released nodes do not say.
    #[serde(default)]
    is_for_licence: bool,
}

impl KeyRequest {
    fn is_by_id(&self) -> bool {
        self.is_for_licence || self.terms.rotate == BY_ID
    }

    pub(crate) fn key_id(&self) -> [u8; 16] {
        let start = u128::from(self.period).wrapping_mul(self.terms.rotate.as_millis());
        let mut id = start.to_be_bytes();
        id[..STREAM_BYTES].copy_from_slice(&self.hash("id")[..STREAM_BYTES]);
        self.terms.key_id.unwrap_or(id)
    }

    /// The same for all periods, since init sections have it.
    pub(crate) fn constant_iv(&self) -> [u8; 16] {
        self.hash("iv")
    }

    fn hash(&self, purpose: &str) -> [u8; 16] {
        first_block(digest(&SHA256, format!("{purpose} {}", self.stream).as_bytes()).as_ref())
    }
}

fn first_block(bytes: &[u8]) -> [u8; 16] {
    bytes.first_chunk().copied().unwrap_or_default()
}

pub struct ContentKeys {
    pub(crate) rules: DrmRules,
    pub(crate) cluster: Cluster,
    client: cpix::Client,
    cache: Mutex<HashMap<KeyRequest, Arc<OnceCell<Arc<Key>>>>>,
    pub(crate) packaged: Packaged,
}

impl ContentKeys {
    pub fn new(rules: Rules<Terms>, cluster: Cluster, client: HttpsClient) -> Arc<Self> {
        Arc::new(Self {
            rules: DrmRules(rules),
            cluster,
            client: cpix::Client::new(client),
            cache: Mutex::default(),
            packaged: Packaged::default(),
        })
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&self, context: &Context) {
        // At once: only a founder's first run knows that the cluster has issued no untagged id.
        let decide_style = async {
            while self.cluster.role() == Role::Origin
                && let Err(error) = Style::of(&self.cluster).await
            {
                if !error.is_temporary() {
                    return tracing::error!(%error, "this origin cannot make ClearKey keys");
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::join!(decide_style, self.enforce(context));
    }

    /// Whether the stream may be played only by protocols with DRM.
    pub fn requires_encryption(&self, stream: &StreamName) -> bool {
        self.rules.protection(stream).is_some_and(|(terms, _)| !terms.clear_webrtc)
    }

    /// For the packager.
    pub fn protector(self: &Arc<Self>) -> Protector {
        let keys = Arc::clone(self);
        Arc::new(move |stream| {
            let protection = keys.rules.protection_of(stream);
            keys.packaged.begin(stream, protection.clone());
            let terms = match protection {
                Protection::Clear => return None,
                Protection::Encrypted(terms) => terms,
                Protection::Unknown(unreadable) => return Some(Arc::new(NoKeys(unreadable))),
            };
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
        let (start, earliest) = match terms.key_id {
            Some(_) => (0, 0),
            None => (key_ids::start(id), key_ids::earliest(id)),
        };
        let rotate = terms.rotate.as_millis() as u64;
        // The owner's clock may be ahead.
        let is_allowed = terms.systems.contains(&KeySystem::ClearKey)
            && earliest <= (now.micros() as u64 / 1_000).saturating_add(rotate);
        if !start.is_multiple_of(rotate) {
            // A tagged id, or a recording from when `rotate` was another.
            terms.rotate = BY_ID;
        }
        let period = start.checked_div(terms.rotate.as_millis() as u64).unwrap_or(0);
        Some(KeyRequest { stream: stream.clone(), terms, period, is_for_licence: true })
            .filter(|candidate| is_allowed && candidate.key_id() == *id)
    }

    /// The keys of the periods around that of a rotating key, nearest first, as far as licences may have them.
    pub(crate) async fn neighbours(
        &self,
        stream: &StreamName,
        id: &[u8; 16],
        now: WallTime,
        is_allowed: impl Fn(&[u8; 16]) -> bool,
    ) -> Vec<Arc<Key>> {
        let rotating = self.rules.protection(stream).filter(|(terms, _)| !terms.rotate.is_zero());
        let Some((terms, _)) = rotating else { return Vec::new() };
        let own = key_ids::earliest(id).div_ceil(terms.rotate.as_millis().max(1) as u64);
        let (mut keys, deadline) = (Vec::new(), Instant::now() + NEIGHBOURS_TIMEOUT);
        for period in (1..=NEIGHBOURS_MAX).flat_map(|apart| [own.wrapping_sub(apart), own + apart])
        {
            let request = KeyRequest {
                stream: stream.clone(),
                terms: terms.clone(),
                period,
                is_for_licence: false,
            };
            if period > terms.period(now) + 1 || !is_allowed(&request.key_id()) {
                continue;
            }
            // `get` logs a failure, and a licence is of use without them.
            let Ok(Ok(key)) = timeout_at(deadline, self.get(&request)).await else { break };
            keys.push(key);
        }
        keys
    }

    /// Whether the period of a stream's key ended before `date`. A key that does not rotate never ends.
    pub(crate) fn ended_before(&self, stream: &StreamName, id: &[u8; 16], date: WallTime) -> bool {
        let Some((terms, _)) = self.rules.protection(stream) else { return true };
        let latest_end = |start: u64| start.saturating_add(terms.rotate.as_millis() as u64);
        let start = key_ids::latest(id).filter(|_| terms.key_id.is_none());
        start.is_some_and(|start| latest_end(start) <= date.micros().max(0) as u64 / 1_000)
    }

    /// Equal requests share one fetch. A failure is not kept.
    pub(crate) async fn get(&self, request: &KeyRequest) -> Result<Arc<Key>, String> {
        static FAILURES: LogLimit = LogLimit::new();
        // A licence has the key that the packager got from the key server.
        let rule = self.rules.own_drm(&request.stream);
        let is_fetched = rule.is_some_and(|rule| matches!(rule.keys, KeySupply::Cpix(_)));
        let is_for_licence = request.is_for_licence && !is_fetched;
        let cell = {
            let mut cache = self.cache.lock();
            if cache.len() >= CACHED_MAX {
                cache.clear();
            }
            Arc::clone(cache.entry(KeyRequest { is_for_licence, ..request.clone() }).or_default())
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
        let key = cell.get_or_try_init(fetch).await?;
        if request.is_by_id() && key.encryption.id != request.key_id() {
            return Err(OTHER_KEY.to_owned());
        }
        Ok(Arc::clone(key))
    }

    /// Drops the cached keys, whose source may have changed.
    pub(crate) fn forget(&self) {
        self.cache.lock().clear();
    }

    async fn fetch(&self, request: &KeyRequest) -> Result<Key, String> {
        let (rule, secret) =
            (self.rules.own_drm(&request.stream), self.cluster.origin_secret("drm"));
        let Some((rule, secret)) = rule.zip(secret) else { return self.ask_origins(request).await };
        let issued = match &rule.keys {
            KeySupply::Cpix(url) => self.client.fetch(url, &rule, request).await?,
            KeySupply::Static { id, key } => cpix::Issued::plain(*id, *key),
            KeySupply::Cluster => self.derive(&secret, request).await?,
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

    /// The key depends only on its id and on the key of the cluster's CA.
    async fn derive(&self, secret: &[u8], request: &KeyRequest) -> Result<cpix::Issued, String> {
        let style = Style::of(&self.cluster).await.map_err(|error| error.to_string())?;
        let (secret, wanted) = (hmac::Key::new(hmac::HMAC_SHA256, secret), request.key_id());
        let id = match request.is_by_id() {
            true if style.may_have_issued(&secret, wanted) => wanted,
            true => return Err(FOREIGN_KEY.to_owned()),
            false => style.issue(&secret, wanted),
        };
        Ok(cpix::Issued::plain(id, first_block(hmac::sign(&secret, &id).as_ref())))
    }

    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        node: NodeId,
        request: &impl Serialize,
    ) -> Result<T, String> {
        let json = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        let answer = self.cluster.call_node(node, CallKind::ContentKey.with_body(&json)).await?;
        serde_json::from_slice(&answer).map_err(|_| "an origin's answer is unreadable")?
    }

    async fn ask_origins(&self, request: &KeyRequest) -> Result<Key, String> {
        let view = self.cluster.view().borrow().clone();
        let is_up = |node: &NodeId| {
            *node != self.cluster.node()
                && view.node(*node).is_some_and(|record| record.state() != NodeState::Down)
        };
        let mut result = Err("no origin with this stream's [[drm]] is up".to_owned());
        for node in self
            .rules
            .protection(&request.stream)
            .into_iter()
            .flat_map(|(_, nodes)| nodes)
            .filter(is_up)
        {
            result = self.call(node, request).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Answers another node's call.
    pub(crate) async fn answer(&self, call: &[u8]) -> Vec<u8> {
        // The caller reports an empty answer as unreadable.
        if let Ok(request) = serde_json::from_slice::<EndRequest>(call) {
            return serde_json::to_vec(&self.end_broadcast(&request)).unwrap_or_default();
        }
        let key = match serde_json::from_slice::<KeyRequest>(call) {
            Ok(request) if self.rules.own_drm(&request.stream).is_some() => {
                self.get(&request).await
            }
            Ok(_) => Err("the origin has no [[drm]] for this stream".to_owned()),
            Err(_) => Err("the origin cannot read the request for a key: upgrade it".to_owned()),
        };
        serde_json::to_vec(&key.as_deref()).unwrap_or_default()
    }
}

/// Refuses a broadcast whose `[[drm]]` cannot be read.
#[derive(Debug)]
struct NoKeys(Unreadable);

impl KeySource for NoKeys {
    fn period(&self, _: WallTime) -> u64 {
        0
    }

    fn key(&self, _: u64) -> BoxFuture<'static, Result<Arc<Key>, String>> {
        std::future::ready(Err(self.0.to_string())).boxed()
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

    fn layout(&self, began: WallTime) -> Layout {
        layouts::of(&self.keys.cluster, began)
    }

    fn key(&self, period: u64) -> BoxFuture<'static, Result<Arc<Key>, String>> {
        let (keys, rotate) = (Arc::clone(&self.keys), self.terms.rotate);
        let request = KeyRequest {
            stream: self.stream.clone(),
            terms: self.terms.clone(),
            period,
            is_for_licence: false,
        };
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
