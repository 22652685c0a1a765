//! Logging to standard error, as text or JSON.

use std::sync::OnceLock;

use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

use crate::config::{Input, Log, LogFilter, LogFormat, Value as _};
#[doc(hidden)]
pub use crate::deprecated::logging::*;

/// Lines buffered for a slow log reader. Further lines are dropped, so that logging never blocks
/// the node.
const LINES_MAX: usize = 10_000;

static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Keeps the log writer running, and flushes it when dropped.
pub struct LogGuard {
    _worker: WorkerGuard,
}

/// Installs the global subscriber. `RUST_LOG` takes precedence over the configured filter.
///
/// # Errors
/// The filter is invalid, or a subscriber is already installed.
pub fn install(log: &Log) -> anyhow::Result<LogGuard> {
    let (filter, handle) = reload::Layer::new(filter_for(log)?);
    let (writer, worker) = NonBlockingBuilder::default()
        .buffered_lines_limit(LINES_MAX)
        .lossy(true)
        .thread_name("log")
        .finish(std::io::stderr());
    // A closed standard error must not crash the node.
    let lines = fmt::layer().with_writer(writer).log_internal_errors(false);
    let registry = tracing_subscriber::registry().with(filter);
    let installed = match log.format {
        LogFormat::Text => {
            let colours = std::io::IsTerminal::is_terminal(&std::io::stderr());
            registry.with(lines.with_ansi(colours)).try_init()
        }
        LogFormat::Json => registry.with(lines.json().flatten_event(true)).try_init(),
    };
    installed.map_err(|error| anyhow::anyhow!("cannot set up logging: {error}"))?;
    FILTER.get_or_init(|| handle);
    if let Some(Err(text)) = rust_log() {
        tracing::warn!("ignoring RUST_LOG={text}: expected {}", LogFilter::allowed());
    }
    Ok(LogGuard { _worker: worker })
}

/// Replaces the filter, if [`install`] has set one.
pub(crate) fn set_filter(log: &Log) {
    if let Some(Err(error)) =
        FILTER.get().map(|handle| anyhow::Ok(handle.reload(filter_for(log)?)?))
    {
        tracing::warn!(%error, "cannot change the log's filter");
    }
}

/// The variable's text; as an error if it is no filter.
fn rust_log() -> Option<Result<String, String>> {
    let text = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty())?;
    Some(if LogFilter::read(Input::Text(&text)).is_some() { Ok(text) } else { Err(text) })
}

fn filter_for(log: &Log) -> anyhow::Result<EnvFilter> {
    filter(&match rust_log() {
        Some(Ok(text)) if applies_to_headwater(&text) => text,
        Some(Ok(text)) => format!("{},{text}", log.filter.0),
        _ => log.filter.0.clone(),
    })
}

/// Whether a filter covers this program. One meant for another program would silence it.
fn applies_to_headwater(filter: &str) -> bool {
    filter.split(',').any(|part| !part.contains('=') || part.trim().starts_with("headwater"))
}

/// Builds the filter. openraft is off unless named: it logs every heartbeat that a dead node
/// misses, and the cluster already logs what matters.
fn filter(text: &str) -> anyhow::Result<EnvFilter> {
    let quiet = if text.contains("openraft") { "" } else { ",openraft=off" };
    Ok(EnvFilter::try_new(format!("{text}{quiet}"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_another_program_does_not_apply() {
        assert!(
            applies_to_headwater("debug,quinn=off") && applies_to_headwater("headwater_sfu=trace")
        );
        assert!(!applies_to_headwater("myapp=debug"));
    }
}
