//! Logging to standard error, as text or JSON.

use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::FmtSpan;

use crate::config::{Input, Log, LogFilter, LogFormat, Value as _};
#[doc(hidden)]
pub use crate::deprecated::logging::*;

/// Lines buffered for a slow log reader. Further lines are dropped, so that logging never blocks
/// the node.
const LINES_MAX: usize = 10_000;

/// Keeps the log writer running, and flushes it when dropped.
pub struct LogGuard {
    _worker: WorkerGuard,
}

/// Installs the global subscriber. `RUST_LOG` takes precedence over the configured filter.
///
/// # Errors
/// The filter is invalid, or a subscriber is already installed.
pub fn install(log: &Log) -> anyhow::Result<LogGuard> {
    let rust_log = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty());
    let is_filter = rust_log.as_deref().map(|text| LogFilter::read(Input::Text(text)).is_some());
    let filter = filter(&match rust_log.as_deref().filter(|_| is_filter == Some(true)) {
        Some(text) if applies_to_headwater(text) => text.to_owned(),
        Some(text) => format!("{},{text}", log.filter.0),
        None => log.filter.0.clone(),
    })?;
    let (writer, worker) = NonBlockingBuilder::default()
        .buffered_lines_limit(LINES_MAX)
        .lossy(true)
        .thread_name("log")
        .finish(std::io::stderr());
    let builder = tracing_subscriber::fmt()
        .with_writer(writer)
        // A closed standard error must not crash the node.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_span_events(FmtSpan::NONE);
    let installed = match log.format {
        LogFormat::Text => {
            let colours = std::io::IsTerminal::is_terminal(&std::io::stderr());
            builder.with_ansi(colours).try_init()
        }
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
    };
    installed.map_err(|error| anyhow::anyhow!("cannot set up logging: {error}"))?;
    if is_filter == Some(false) {
        let expected = LogFilter::allowed();
        tracing::warn!("ignoring RUST_LOG={}: expected {expected}", rust_log.unwrap_or_default());
    }
    Ok(LogGuard { _worker: worker })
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
