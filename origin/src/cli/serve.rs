//! `headwater serve`: runs a node and handles signals.

use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::{ServeArgs, demo_ports};
use crate::config::{Config, DemoMatch, DemoSection};
use crate::demo::{self, DemoError, DemoOptions, game};
use crate::node::{Node, Reloader, api_url};
use crate::{fd_limit, logging};

/// Signals within this time of the first count as one.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(500);
const EMPTY_FILE: &str = "the configuration file is empty, as after a failed write. To remove all its \
    keys, users and rules, leave a comment in it";

/// Runs a node, with the test stream if `demo` is set. SIGTERM or SIGINT drains it; a second signal
/// exits immediately.
pub(super) fn serve(args: ServeArgs, demo: bool) -> anyhow::Result<()> {
    let mut config = args.config(&[])?;
    let _log = logging::install(&config.values().log)?;
    let moved_ports = if demo { demo_ports::avoid_taken(&config) } else { Vec::new() };
    if !moved_ports.is_empty() {
        config = args.config(&moved_ports)?;
    }
    fd_limit::raise(config.tree());
    let was_protected = AtomicBool::new(protects(&config));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(async {
        let mut signals = Signals::new()?;
        let node = tokio::select! {
            node = Box::pin(Node::bind(config)) => node?,
            // It may be waiting for its cluster.
            _ = signals.terminate.recv() => return Ok(()),
            _ = signals.interrupt.recv() => return Ok(()),
        };
        let reloader = node.reloader();
        reloader.load_with(move || {
            let config = args.config(&moved_ports)?;
            let is_protected = protects(&config);
            let loses_all = was_protected.load(Ordering::Relaxed) && !is_protected;
            anyhow::ensure!(!(loses_all && is_empty(args.config.as_deref())), EMPTY_FILE);
            was_protected.store(is_protected, Ordering::Relaxed);
            Ok(config)
        });
        let shutdown = CancellationToken::new();
        if demo {
            start_demo(&node, shutdown.clone());
        }
        let mut running = std::pin::pin!(node.run(shutdown.clone()));
        tokio::select! {
            ended = &mut running => return ended,
            name = signals.next(&reloader) => tracing::info!("{name}: draining; a second signal exits immediately"),
        }
        shutdown.cancel();
        // `timeout` and similar tools signal both the process and its group.
        let again = async {
            let rest = async {
                loop {
                    signals.next(&reloader).await;
                }
            };
            let _ = tokio::time::timeout(SIGNAL_DEBOUNCE, rest).await;
            signals.next(&reloader).await
        };
        tokio::select! {
            ended = running => ended,
            name = again => anyhow::bail!("second {name}: exiting without draining"),
        }
    });
    // Do not wait for tasks that outlived the drain.
    runtime.shutdown_background();
    result
}

/// Publishes the test stream and prints the addresses of its pages.
fn start_demo(node: &Node, shutdown: CancellationToken) {
    let app = node.app();
    let options = demo_options(&app.config.tree().section());
    let has_match = app.config.tree().section::<DemoMatch>().sports;
    match node.addresses().http {
        Some(http) => {
            if let Err(error) = super::print(&demo_pages(&api_url(http), &options, has_match)) {
                tracing::warn!(%error, "cannot print the demo's page");
            }
        }
        None => tracing::warn!("the demo has no player page: [http] enabled = false"),
    }
    if app.access.is_protected() {
        tracing::warn!(
            "access control is on, by the configuration or by settings in the data folder, so the \
             demo's pages may ask for a token. For a demo without those settings, add --data NEW-FOLDER"
        );
    }
    let sale = node.rooms().demo_sale(options.stream.clone());
    tokio::spawn(shutdown.clone().run_until_cancelled_owned(sale));
    let (streams, sessions, clock) = (app.streams.clone(), app.sessions.clone(), app.clock);
    if has_match {
        let angles = game::angles();
        node.rooms().open_to_guests(angles[0].clone());
        node.sports().add_demo(angles.into(), game::LANGUAGES.map(String::from).into());
        let running = game::run(streams.clone(), sessions.clone(), clock, shutdown.clone());
        tokio::spawn(log_end("the demo's match", running, shutdown.clone()));
    }
    tokio::spawn(log_end(
        "the demo",
        demo::run(options, streams, sessions, clock, shutdown.clone()),
        shutdown,
    ));
}

async fn log_end(
    what: &str,
    running: impl Future<Output = Result<(), DemoError>>,
    shutdown: CancellationToken,
) {
    match running.await {
        Ok(()) => tracing::info!("{what} has ended"),
        Err(_) if shutdown.is_cancelled() => tracing::info!("{what} has ended with the node"),
        Err(error) => tracing::error!(%error, "{what} has failed"),
    }
}

/// The first line is the player's address alone, for scripts.
fn demo_pages(base: &str, DemoOptions { stream, .. }: &DemoOptions, has_match: bool) -> String {
    let [main, _] = game::angles();
    let game = if has_match {
        format!("{base}/examples/match/{main}  a match, with angles and replays\n")
    } else {
        String::new()
    };
    format!(
        "{base}/play/{stream}\n\
         {base}/rooms/{stream}/-/sale   bid in the demo's sale\n\
         {base}/rooms/{stream}/-/clerk  run it as its clerk\n\
         {base}/rooms/{stream}/-/board  the screen in the saleroom\n{game}"
    )
}

fn demo_options(demo: &DemoSection) -> DemoOptions {
    let even = |pixels: u32| usize::try_from(pixels & !1).unwrap_or(usize::MAX);
    DemoOptions {
        stream: demo.stream.clone(),
        width: even(demo.width),
        height: even(demo.height),
        fps: demo.frame_rate,
        bitrate_bps: u32::try_from(demo.bitrate.0).unwrap_or(u32::MAX),
    }
}

/// Settings that cannot be read fail the start or the reload later.
fn protects(config: &Config) -> bool {
    config.tree().access_settings().is_ok_and(|settings| settings.is_protected())
}

fn is_empty(file: Option<&Path>) -> bool {
    file.and_then(|file| std::fs::read(file).ok()).is_some_and(|text| text.trim_ascii().is_empty())
}

struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    hangup: tokio::signal::unix::Signal,
    /// Log rotation sends these to other servers. Unhandled, they would kill the node.
    _user_defined: [tokio::signal::unix::Signal; 2],
    /// With a terminal, SIGHUP means that it closed; without one, that a reload is requested.
    has_terminal: bool,
}

impl Signals {
    fn new() -> anyhow::Result<Self> {
        let on = |kind| signal(kind).context("cannot listen for signals");
        Ok(Self {
            terminate: on(SignalKind::terminate())?,
            interrupt: on(SignalKind::interrupt())?,
            hangup: on(SignalKind::hangup())?,
            _user_defined: [on(SignalKind::user_defined1())?, on(SignalKind::user_defined2())?],
            has_terminal: std::io::stdin().is_terminal(),
        })
    }

    /// The next signal that stops the node.
    async fn next(&mut self, reloader: &Arc<Reloader>) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "SIGINT",
                _ = self.hangup.recv() => {}
            }
            if self.has_terminal {
                return "SIGHUP";
            }
            // It logs its result.
            tokio::spawn(Arc::clone(reloader).reload());
        }
    }
}
