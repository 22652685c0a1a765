//! Log lines on standard error, as text or JSON.
//!
//! Not here: what is logged (each part says its own, with the fields `stream`, `session`, `peer`).

use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::FmtSpan;

use crate::config::{Input, Log, LogFilter, LogFormat, Value as _};

/// Lines that wait for a reader of the log who is slow; further ones are lost. A log that nobody reads must not stop
/// the node.
const LINES_MAX: usize = 10_000;

/// Writes the log for as long as it is kept; when it goes, what waits is written first.
pub struct Written {
    _worker: WorkerGuard,
}

/// Installs the subscriber for the process. `RUST_LOG` goes before the configured filter.
///
/// # Errors
/// `RUST_LOG` is not a filter, or a subscriber is installed already.
pub fn install(log: &Log) -> anyhow::Result<Written> {
    let wished = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty());
    let is_filter = wished.as_deref().map(|text| LogFilter::read(Input::Text(text)).is_some());
    let filter = filter(&match wished.as_deref().filter(|_| is_filter == Some(true)) {
        Some(text) if speaks_of_us(text) => text.to_owned(),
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
        // A reader of the log that goes away must not take the node with it.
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
        tracing::warn!(
            "RUST_LOG={} is left aside: expected {expected}",
            wished.unwrap_or_default()
        );
    }
    Ok(Written { _worker: worker })
}

/// Whether a filter says what is logged of this program: one that was set for another silences it else.
fn speaks_of_us(filter: &str) -> bool {
    filter.split(',').any(|part| !part.contains('=') || part.trim().starts_with("headwater"))
}

/// A filter, to which openraft's own lines belong only if it names them: the library tells of each
/// heartbeat that a dead node misses, and the cluster says what matters of it.
fn filter(text: &str) -> anyhow::Result<EnvFilter> {
    let quiet = if text.contains("openraft") { "" } else { ",openraft=off" };
    Ok(EnvFilter::try_new(format!("{text}{quiet}"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_for_another_program_says_nothing_of_this_one() {
        assert!(speaks_of_us("debug,quinn=off") && speaks_of_us("headwater_sfu=trace"));
        assert!(!speaks_of_us("myapp=debug"));
    }
}
