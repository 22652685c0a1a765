//! The node: binds all listeners and runs them.

#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

mod backend;
mod cluster;
mod drain;
mod join;
pub(crate) mod options;
mod record;
mod tls;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use arc_swap::ArcSwapOption;
use futures_util::future::OptionFuture;
use headwater_access::Access;
use headwater_cluster::cluster::{Cluster, Fault};
use headwater_context::Context;
use headwater_context::calls::Answerers;
use headwater_context::stream_rules::StreamRules;
use headwater_drm::ContentKeys;
use headwater_hls::packager::Packager;
use headwater_hls::packager::protection::Protector;
use headwater_hls::service::HlsService;
use headwater_http::health::Health;
use headwater_http::server::HttpServer;
use headwater_live::clock::Clock;
use headwater_live::listen::available;
use headwater_live::sessions::Sessions;
use headwater_live::streams::Streams;
use headwater_media::{Broadcast, tick};
use headwater_mesh::ownership::{Clustered, NewsQueue, StreamsHolder};
use headwater_mesh::{Bridge, BridgeParts};
use headwater_observe::{steering_offer, warn_of_little_memory};
use headwater_relay::pulls::Pulls;
use headwater_room::{Replica, Replicated, RoomService};
use headwater_rtmp::{RtmpDeps, RtmpOptions, RtmpServer};
use headwater_settings::Store;
use headwater_sfu::{Sfu, SfuError};
use headwater_srt::{SrtDeps, SrtServer};
use headwater_tls::HttpsClient;
use headwater_transcode::audio;
use headwater_transcode::audio::AudioBridges;
use headwater_transcode::video::{self, Thumbnails};
use headwater_webrtc::{WebRtcSection, WebRtcSessions};
pub(crate) use record::api_url;
pub use record::{Record, read_record};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::backend::{Calls, NodeBackend};
use self::drain::Running;
use self::tls::TlsListeners;
use crate::access::SharedAccess;
use crate::app::{Addresses, App, TlsAddresses};
use crate::bind_errors::BindErrors;
use crate::capabilities::Capabilities;
use crate::config::{Config, SCHEMAS};
use crate::http::{HlsAudio, Routes, Services, Site};
use crate::quorum::Quorum;
pub use crate::reload::Reloader;

/// Interval of stream expiry and metrics upkeep.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);
/// The same on a node without streams.
const EMPTY_SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long the samples of histograms wait to be counted, unless metrics are requested.
const METRICS_UPKEEP_INTERVAL: Duration = Duration::from_secs(2);

/// A node whose listeners are bound.
pub struct Node {
    app: Arc<App>,
    holder: StreamsHolder,
    /// Stream updates waiting to be proposed to the cluster.
    news: NewsQueue,
    http: Option<HttpServer>,
    rtmp: Option<RtmpServer>,
    srt: Option<SrtServer>,
    tls: TlsListeners,
    addresses: Addresses,
    context: Arc<Context>,
    services: Arc<Services>,
    rules: StreamRules,
}

impl Node {
    /// Binds every enabled listener. Needs a tokio runtime.
    ///
    /// # Errors
    /// An address cannot be bound; the message names its configuration key.
    pub async fn bind(config: Config) -> anyhow::Result<Self> {
        crate::metrics::install();
        let tree = Arc::clone(config.tree());
        let settings = config.access_settings()?;
        let clock = Clock::start();
        let holder = StreamsHolder::default();
        let mut opening = options::cluster(&tree, Arc::new(holder.clone()))?;
        Box::pin(join::prepare(&tree.cluster, &mut opening)).await?;
        let hop = options::hop(&tree, opening.name.as_str());
        let replica = Arc::new(Replica::new(opening.data.join("rooms")));
        let cluster =
            cluster::open(&tree, opening, Arc::new(Replicated(Arc::clone(&replica)))).await?;
        let (ownership, news) = Clustered::new(cluster.clone());
        let pulls = Pulls::new(options::pulls(&tree));
        let ownership = Arc::new(ownership);
        let streams =
            Streams::new(clock, options::streams(&tree), ownership.clone(), pulls.clone());
        holder.set(streams.clone());
        let here = streams.clone();
        let local_source = Arc::new(move |broadcast: &Broadcast| here.transcoded_tracks(broadcast));
        let bridges = AudioBridges::new(clock, options::audio(&tree), local_source);
        let media = BridgeParts {
            clock,
            streams: streams.clone(),
            pulls,
            bridges: bridges.clone(),
            reconnect_window: tree.ingest.reconnect_window,
            tree: options::tree(&tree),
            hot: options::hot(&tree),
        };
        let bridge = Bridge::new(cluster.clone(), media, hop);
        ownership.set_bridge(&bridge);
        let mut access =
            Access::new(tree.auth.open).named(options::host_name()).of_node(cluster.node().0);
        if tree.http.enabled {
            access = access.at(tree.http.listen.ip());
        }
        let client = HttpsClient::default();
        let backend = Arc::new(NodeBackend::new(cluster.clone(), client.clone(), &tree));
        access.connect(backend.clone());
        let store = Store::new(cluster.clone(), SCHEMAS, Arc::clone(&tree));
        let in_force = store.take();
        let shared_access =
            SharedAccess::new(access.clone(), cluster.clone(), settings, in_force.access);
        let config = Arc::new(config);
        let (current, reloads) = watch::channel(in_force.tree);
        let mut rules = StreamRules::new(cluster.clone(), reloads.clone());
        let keys = ContentKeys::new(rules.share(), cluster.clone(), client.clone());
        let protected = Arc::clone(&keys);
        access.require_encryption(move |stream| protected.requires_encryption(stream));
        let app = Arc::new(App {
            cluster,
            quorum: Quorum::default(),
            bridge,
            access,
            clock,
            sessions: Sessions::new(clock, options::count(tree.limits.sessions)),
            streams,
            packager: Packager::new(options::packager(&tree))
                .with_protector(protector(&keys, &store)),
            bridges,
            sfu: ArcSwapOption::empty(),
            webrtc: WebRtcSessions::new(options::count(tree.limits.whep_waiting)),
            health: Health::default(),
            addresses: OnceLock::new(),
            started: clock.now(),
            config,
        });
        let mut errors = BindErrors::default();
        let http = errors.collect(tree.http.enabled.then(|| bind_http(&app)));
        let sfu =
            errors.collect(tree.section::<WebRtcSection>().enabled.then(|| bind_webrtc(&app)));
        let rtmp = OptionFuture::from(
            tree.rtmp.enabled.then(|| bind_rtmp(&app, "rtmp", tree.rtmp.listen)),
        )
        .await;
        let rtmp = errors.collect(rtmp);
        let srt = errors.collect(tree.srt.enabled.then(|| bind_srt(&app)));
        let tls = TlsListeners::bind(&app, backend.clone(), client.clone(), reloads.clone()).await;
        let tls = errors.collect(Some(tls));
        errors.check()?;
        let tls = tls.unwrap_or_default();
        let mut addresses = Addresses::default();
        if let Some(http) = &http {
            addresses.http = Some(http.address()?);
            app.health.expect("http");
        }
        if let Some(sfu) = sfu {
            addresses.webrtc = sfu.addresses();
            app.health.up("webrtc");
            app.sfu.store(Some(Arc::new(sfu)));
        }
        if let Some(rtmp) = &rtmp {
            addresses.rtmp = Some(rtmp.local_addr()?);
            app.health.expect("rtmp");
        }
        if let Some(srt) = &srt {
            addresses.srt = Some(srt.local_addr());
            app.health.expect("srt");
        }
        addresses.cluster = app.cluster.local_address();
        // Cannot fail: it is only set here.
        let _ = app.addresses.set(addresses.clone());
        let context = app.context(reloads, client);
        let capabilities = Capabilities::new(
            &app,
            &context,
            &mut rules,
            replica,
            keys,
            (Arc::clone(&store), &ownership),
        );
        let services = Arc::new(Services {
            reloader: Reloader::new(
                &app,
                current,
                Arc::clone(&shared_access),
                store,
                capabilities.all.clone(),
            ),
            capabilities,
            access: shared_access,
            removal: Default::default(),
            certificates: tls.certificates.clone(),
            thumbnails: Thumbnails::new(&options::video(app.config.tree())),
            addresses: TlsAddresses {
                https: tls.https.as_ref().map(HttpServer::address).transpose()?,
                rtmps: tls.rtmps.as_ref().map(RtmpServer::local_addr).transpose()?,
            },
        });
        services.reloader.probe_file(&tree).await?;
        Ok(Self { app, holder, news, http, rtmp, srt, tls, addresses, context, services, rules })
    }

    /// The bound addresses of HTTPS and RTMPS.
    #[must_use]
    pub fn tls_addresses(&self) -> TlsAddresses {
        self.services.addresses
    }

    /// Reloads the node's configuration while it runs.
    #[must_use]
    pub fn reloader(&self) -> Arc<Reloader> {
        Arc::clone(&self.services.reloader)
    }

    pub(crate) fn rooms(&self) -> &RoomService {
        &self.services.capabilities.rooms
    }

    pub(crate) fn sports(&self) -> &headwater_sports::Sports {
        &self.services.capabilities.sports
    }

    /// The bound addresses.
    #[must_use]
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// The node's shared state, for in-process publishers and viewers.
    #[must_use]
    pub fn app(&self) -> &Arc<App> {
        &self.app
    }

    /// Serves until `shutdown`, then drains within `drain_timeout`.
    ///
    /// # Errors
    /// The data folder cannot be written.
    pub async fn run(self, shutdown: CancellationToken) -> anyhow::Result<()> {
        let Self { app, holder, news, http, rtmp, srt, tls, addresses, context, services, rules } =
            self;
        let tree = &*context.startup;
        log_startup(&app, &addresses, services.addresses);
        let (drain, force) = (CancellationToken::new(), CancellationToken::new());
        let tasks = TaskTracker::new();
        // Aborted when this function returns.
        let mut background = JoinSet::new();
        let data = &tree.general.data;
        let record = addresses.http.map(|http| record::write(data, http, &mut background));
        let record = record.transpose()?;
        let mut players = None;
        let capabilities = &services.capabilities;
        let mut answering = capabilities.all.clone();
        answering.push(Arc::new(Site::whole(&app, &context, &services)));
        let answerers = Arc::new(Answerers::new(&answering)?);
        let calls = Calls { capabilities: answerers, access: app.access.clone() };
        app.cluster.serve_calls(Arc::new(calls));
        if tree.cluster.ephemeral {
            background.spawn(fail_on_removal(app.cluster.clone(), app.health.clone()));
        }
        // Before any capability can publish.
        let (reloaded, video_options) =
            (Arc::downgrade(&context), options::video(app.config.tree()));
        let ladder_of = move |stream: &_| {
            let ladder =
                reloaded.upgrade().map(|context| options::ladder(&context.config(), stream));
            ladder.unwrap_or_default()
        };
        app.streams.use_video_transcoder(video::for_ingest(&video_options, ladder_of.clone()));
        for capability in &capabilities.all {
            background.spawn(Arc::clone(capability).run());
        }
        background.spawn(rules.run());
        background.spawn(Arc::clone(&services.access).run());
        background.spawn(app.access.clone().run());
        for renewal in tls.renewals {
            background.spawn(renewal);
        }
        background.spawn(sweep(Arc::clone(&app)));
        background.spawn(Clustered::run(app.cluster.clone(), app.streams.clone(), news));
        background.spawn(audio::resume_bridges(app.streams.clone(), app.bridges.clone()));
        background.spawn(video::follow_with(
            app.streams.clone(),
            capabilities.placement.transcoders(),
            ladder_of,
            context.reloads.clone(),
        ));
        if let Some(http) = http {
            let packager = app.packager.clone();
            let following = packager.clone();
            let (streams, until) = (app.streams.clone(), force.clone());
            background.spawn(async move { following.follow(streams, until).await });
            let demand = Arc::new(HlsAudio::new(app.streams.clone(), app.bridges.clone()));
            let reloads = context.reloads.clone();
            let hls = HlsService::new(packager, app.access.clone(), demand, options::hls(tree))
                .with_observer(capabilities.observer.requests())
                .with_steering(move || steering_offer(&reloads.borrow()))
                .with_placer(capabilities.placement.placer(), false);
            let listeners = [Some(&http), tls.https.as_ref()].into_iter().flatten();
            let listeners = listeners.map(HttpServer::occupancy).collect();
            capabilities.placement.watch_http(hls.sent_bytes(), listeners);
            players = Some(hls.clone());
            background.spawn(close_hls_on_removal(app.cluster.clone(), hls.clone()));
            let routes = Routes::of(Site::whole(&app, &context, &services), hls);
            let tls_routes = routes.clone().over_tls(capabilities.placement.placer());
            if let Some(https) = tls.https {
                let guest = capabilities.webrtc.share_tls_port(https.address()?.port());
                let https = https.with_guest(guest);
                let routes = Arc::new(tls_routes.clone().advertising_http3(tls.http3.is_some()));
                supervise(
                    &tasks,
                    &app.health,
                    &drain,
                    "https",
                    https.run(routes, drain.clone(), force.clone()),
                );
            }
            let routes = Arc::new(routes);
            if let Some(http3) = tls.http3 {
                let serving = http3.run(Arc::new(tls_routes), drain.clone(), force.clone());
                supervise(&tasks, &app.health, &drain, "http3", serving);
            }
            let serving = http.run(routes, drain.clone(), force.clone());
            supervise(&tasks, &app.health, &drain, "http", serving);
        }
        if let Some(rtmps) = tls.rtmps {
            supervise(&tasks, &app.health, &drain, "rtmps", rtmps.run(drain.clone()));
        }
        if let Some(rtmp) = rtmp {
            supervise(&tasks, &app.health, &drain, "rtmp", rtmp.run(drain.clone()));
        }
        if let Some(srt) = srt {
            let until = drain.clone();
            supervise(&tasks, &app.health, &drain, "srt", async move {
                if let Err(error) = srt.run(until).await {
                    tracing::error!(%error, "SRT ended");
                }
            });
        }
        shutdown.run_until_cancelled(report_panics(&mut background, &app.health)).await;
        context.closing.cancel();
        Running { app, holder, players, record, tasks, drain, force }.drain().await;
        for capability in &capabilities.all {
            capability.finish().await;
        }
        Ok(())
    }
}

/// A broadcast stays as it began, so a node that learns of a stream and its stored `drm` at once must
/// apply that first.
fn protector(keys: &Arc<ContentKeys>, store: &Arc<Store>) -> Protector {
    let (protect, store) = (keys.protector(), Arc::clone(store));
    Arc::new(move |stream| {
        store.settle();
        protect(stream)
    })
}

/// Sends HLS players to other nodes once this node is removed from its cluster and receives no more
/// media.
async fn close_hls_on_removal(cluster: Cluster, hls: HlsService) {
    let mut fault = cluster.fault();
    if fault.wait_for(|fault| *fault == Some(Fault::Removed)).await.is_ok() {
        hls.close();
    }
}

/// Has an ephemeral relay restarted once it is removed, so that it joins again.
async fn fail_on_removal(cluster: Cluster, health: Health) {
    if cluster.fault().wait_for(|fault| *fault == Some(Fault::Removed)).await.is_ok() {
        health.failed("cluster", "this relay was removed from its cluster: restart it");
    }
}

/// Marks the node as failed when one of its tasks panics. Never returns.
async fn report_panics(tasks: &mut JoinSet<()>, health: &Health) {
    while let Some(ended) = tasks.join_next().await {
        if let Err(error) = ended {
            tracing::error!(%error, "a part of the node has stopped: restart it");
            health.failed(
                "tasks",
                "a part of the node has stopped, and the log says why: restart it",
            );
        }
    }
    std::future::pending().await
}

/// Runs a listener, and marks it as failed if it ends before the drain.
fn supervise(
    tasks: &TaskTracker,
    health: &Health,
    drain: &CancellationToken,
    part: &'static str,
    serving: impl Future<Output = ()> + Send + 'static,
) {
    health.up(part);
    let (health, drain) = (health.clone(), drain.clone());
    let task = tokio::spawn(serving);
    tasks.spawn(async move {
        let ended = task.await;
        if !drain.is_cancelled() {
            let why = ended.err().map_or_else(|| "it ended".to_owned(), |error| error.to_string());
            tracing::error!(part, why, "a listener has failed");
            health.failed(part, why);
        }
    });
}

async fn sweep(app: Arc<App>) {
    let (mut changes, mut upkeep_at) = (app.streams.watch(), Instant::now());
    // A source may begin before the first tick, and must know that sweeps will come.
    app.streams.sweep();
    loop {
        changes.mark_unchanged();
        if app.streams.is_empty() {
            tokio::select! {
                () = tick::next(EMPTY_SWEEP_INTERVAL) => {}
                _ = changes.changed() => {}
            }
        } else {
            tick::next(SWEEP_INTERVAL).await;
        }
        if let Some(micros) = app.clock.follow_system() {
            let seconds = micros as f64 / 1e6;
            tracing::warn!(seconds, "the system clock was set: dates follow it from now on");
        }
        if app.sfu.load().as_ref().is_some_and(|sfu| sfu.has_failed()) {
            app.health.failed("webrtc", "a worker has ended: restart the node");
        }
        app.streams.sweep();
        let now = Instant::now();
        app.streams.sweep_pulled(|name| {
            app.sessions.viewers(name) > 0
                || app.packager.get(name).is_some_and(|stream| stream.viewers(now) > 0)
        });
        if now >= upkeep_at {
            upkeep_at = now + METRICS_UPKEEP_INTERVAL;
            crate::metrics::upkeep();
        }
    }
}

fn bind_webrtc(app: &App) -> anyhow::Result<Sfu> {
    let listen = app.config.tree().section::<WebRtcSection>().listen;
    let load_max = app.config.tree().limits.webrtc_load;
    let tcp = options::webrtc_tcp(app);
    let started = Sfu::start(options::sfu(app.config.tree())).inspect(|sfu| {
        sfu.limit_load(load_max);
        sfu.limit_tcp(move |peer| tcp.admit(peer));
    });
    started.map_err(|error| match error {
        // A worker's port may differ from the configured one.
        SfuError::Bind { address, source } => {
            anyhow::Error::new(source).context(cannot_listen("webrtc", address))
        }
        other => anyhow::Error::new(other).context(cannot_listen("webrtc", listen)),
    })
}

fn bind_http(app: &App) -> anyhow::Result<HttpServer> {
    let options = options::http(app.config.tree());
    let http = HttpServer::bind(options).with_context(|| cannot_listen("http", options.listen))?;
    Ok(http.with_limits(options::http_limits(app)))
}

async fn bind_rtmp(app: &App, section: &str, listen: SocketAddr) -> anyhow::Result<RtmpServer> {
    let listen = available(listen);
    let options = RtmpOptions { listen, ..options::rtmp(app.config.tree()) };
    let deps = RtmpDeps {
        access: Arc::new(app.access.clone()),
        sessions: app.sessions.clone(),
        streams: app.streams.clone(),
        clock: app.clock,
    };
    RtmpServer::bind(options, deps).await.with_context(|| cannot_listen(section, listen))
}

fn bind_srt(app: &App) -> anyhow::Result<SrtServer> {
    let options = options::srt(app.config.tree());
    let listen = options.listen;
    let deps = SrtDeps {
        clock: app.clock,
        access: app.access.clone(),
        sessions: app.sessions.clone(),
        streams: app.streams.clone(),
    };
    let server = SrtServer::bind(options, deps).with_context(|| cannot_listen("srt", listen))?;
    Ok(server.with_recoder(audio::aac_recoder))
}

fn cannot_listen(section: &str, address: SocketAddr) -> String {
    format!("cannot listen on {address} ([{section}] listen)")
}

/// Logs the configuration warnings and the bound addresses.
fn log_startup(app: &App, addresses: &Addresses, tls: TlsAddresses) {
    for warning in app.config.warnings() {
        tracing::warn!("{warning}");
    }
    warn_of_little_memory();
    if app.access.is_protected() {
        // `SharedAccess` has logged what is open to whom.
    } else if app.access.is_open() {
        tracing::warn!(
            "OPEN TO EVERYBODY: [auth] open = true lets any address publish, play and use the API"
        );
    } else if app.config.tree().cluster.join.is_some()
        || app.config.tree().cluster.join_url.is_some()
    {
        tracing::info!(
            "only this machine may publish and play, unless the cluster's access settings allow others"
        );
    } else {
        // Without `--api`, the command would change another node on the usual port.
        let api = addresses.http.map(api_url).filter(|url| url != "http://127.0.0.1:8080");
        let api = api.map(|url| format!(" --api {url}")).unwrap_or_default();
        tracing::warn!(
            "OPEN ON LOOPBACK ONLY: publishing, playing and the API are refused from other \
             machines. To use the console from another one, make the first admin with `headwater \
             settings set auth.users ops name=ops password=… admin=true{api}`. To let anybody publish \
             and play, set [auth] open = true"
        );
    }
    if let Some(http) = addresses.http {
        tracing::info!(address = %http, page = %api_url(http), "http");
    }
    if let Some(address) = tls.https {
        tracing::info!(%address, "https");
    }
    if let Some(address) = tls.rtmps {
        tracing::info!(%address, "rtmps");
    }
    for address in &addresses.webrtc {
        tracing::info!(%address, "webrtc");
    }
    if let Some(address) = addresses.srt {
        tracing::info!(%address, "srt");
    }
    if let Some(address) = addresses.rtmp {
        tracing::info!(%address, "rtmp");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_task_that_panics_fails_the_probes_and_one_that_ends_does_not() {
        let (mut tasks, health) = (JoinSet::new(), Health::default());
        for panics in [false, true] {
            tasks.spawn(async move { assert!(!panics) });
            let watched = tokio::time::timeout(SWEEP_INTERVAL, report_panics(&mut tasks, &health));
            assert!(watched.await.is_err());
            assert_eq!([health.alive().is_ok(), health.ready().is_ok()], [!panics; 2]);
        }
    }
}
