//! Raises the limit on open files and divides it among the listeners.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::RawConfig;

/// File descriptors reserved for listeners, pollers, logging and the data folder. A node that
/// cannot open its Raft log accepts no publishers.
const RESERVED: u64 = 128;
/// Share of the limit reserved for WebRTC over TCP and miscellaneous use.
const OTHERS_PERCENT: u64 = 10;

/// Maximum unidentified TCP connections per WebRTC worker: `configured`, capped so that all workers
/// together use half of [`OTHERS_PERCENT`].
pub(crate) fn half_open(configured: usize, workers: usize) -> usize {
    let Some(granted) = getrlimit(Resource::Nofile).current else { return configured };
    let all = usize::try_from(granted * OTHERS_PERCENT / 200).unwrap_or(usize::MAX);
    configured.min(all / workers.max(1)).max(2)
}

/// Maximum HTTP and RTMP connections: as configured, capped by the limit on open files.
pub(crate) fn connection_limits(values: &RawConfig) -> (usize, usize) {
    let limits = &values.limits;
    let (http, rtmp) = (u64::from(limits.http_connections), u64::from(limits.rtmp_connections));
    let (http, rtmp) = match getrlimit(Resource::Nofile).current {
        Some(granted) => share(http, rtmp, granted),
        None => (http, rtmp),
    };
    let count = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
    (count(http), count(rtmp))
}

fn share(http: u64, rtmp: u64, granted: u64) -> (u64, u64) {
    let left = (granted - granted * OTHERS_PERCENT / 100).saturating_sub(RESERVED).max(granted / 4);
    // Encoders are few and matter most, so RTMP gets its share first.
    let rtmp = rtmp.min(left / 4).max(1);
    (http.min(left - left.min(rtmp)).max(1), rtmp)
}

/// Raises the soft limit to the hard limit, and warns if the configuration needs more.
pub(crate) fn raise(values: &RawConfig) {
    let limit = getrlimit(Resource::Nofile);
    let limits = &values.limits;
    let wanted = RESERVED + u64::from(limits.http_connections) + u64::from(limits.rtmp_connections);
    // `None` means unlimited, which macOS accepts only for the hard limit.
    let hard = limit.maximum.unwrap_or_else(|| limit.current.unwrap_or(0).max(2 * wanted));
    let raised = Rlimit { current: Some(hard), maximum: limit.maximum };
    let granted = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => hard,
        Err(error) => {
            tracing::warn!(%error, "cannot raise the limit on open files");
            limit.current.unwrap_or(hard)
        }
    };
    if granted < wanted {
        tracing::warn!(
            granted,
            wanted,
            "the limit on open files is too low for [limits] http_connections and rtmp_connections, \
             so fewer connections are accepted: raise it (ulimit -Hn, LimitNOFILE=) or lower them"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_descriptors_for_the_node_itself() {
        assert_eq!(share(20_000, 1_000, 65_536), (20_000, 1_000));
        assert_eq!(share(40, 10, 1_024), (40, 10));
        for granted in [64, 256, 1_024, 20_000] {
            let (http, rtmp) = share(20_000, 1_000, granted);
            assert!(http > rtmp / 2 && rtmp > 0, "{granted}: {http}, {rtmp}");
            assert!(
                http + rtmp <= granted - (granted / 4).min(RESERVED),
                "{granted}: {http}, {rtmp}"
            );
        }
    }
}
