//! Raises the limit on open files and divides it among all that clients can make the node open.

use headwater_config::Tree;
use headwater_http::server::SEGMENT_FILES_MAX;
use headwater_webrtc::WebRtcSection;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// File descriptors reserved for listeners, pollers, logging, the operator's connections and the
/// data folder. A node that cannot open its Raft log accepts no publishers.
const RESERVED: usize = 128;
/// Reserved for each WebRTC worker's sockets and poller.
const RESERVED_PER_WORKER: usize = 8;
/// One descriptor in this many is reserved for storage, webhooks, sources and ffmpeg.
const OUTGOING_DIVISOR: usize = 20;
/// Of the descriptors for clients, WebRTC over TCP gets at least one in this many, and files of
/// popular segments and RTMP at most one in this many.
const WEBRTC_DIVISOR: usize = 16;
const SEGMENT_FILES_DIVISOR: usize = 32;
const RTMP_DIVISOR: usize = 4;

/// The most descriptors that each use may hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Budget {
    /// HTTP and HTTPS connections, with those upgraded to WebSockets.
    pub(crate) http: usize,
    /// RTMP and RTMPS connections.
    pub(crate) rtmp: usize,
    /// TCP connections of all WebRTC workers.
    pub(crate) webrtc_tcp: usize,
    /// Of those, per worker, the ones that have not identified their session.
    pub(crate) webrtc_tcp_half_open: usize,
    /// Temporary files of popular segments.
    pub(crate) segment_files: usize,
}

impl Budget {
    /// As configured, capped by this process's limit on open files.
    pub(crate) fn of(config: &Tree) -> Self {
        let granted = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        Self::divide(config, usize::try_from(granted).unwrap_or(usize::MAX))
    }

    fn divide(config: &Tree, granted: usize) -> Self {
        let limits = &config.limits;
        let workers = if config.section::<WebRtcSection>().enabled {
            config.section::<WebRtcSection>().worker_count()
        } else {
            0
        };
        let reserved = RESERVED + workers * RESERVED_PER_WORKER + granted / OUTGOING_DIVISOR;
        let for_clients = granted.saturating_sub(reserved).max(granted / 4);
        let segment_files = SEGMENT_FILES_MAX.min(for_clients / SEGMENT_FILES_DIVISOR);
        // Encoders are few and matter most, so RTMP gets its part before HTTP.
        let has_rtmp = config.rtmp.enabled || config.rtmp_tls.enabled;
        let rtmp_most = if has_rtmp { for_clients / RTMP_DIVISOR } else { 0 };
        let rtmp = rtmp_most.min(limits.rtmp_connections as usize).max(1);
        let webrtc_least = if workers > 0 { for_clients / WEBRTC_DIVISOR } else { 0 };
        let left = for_clients.saturating_sub(segment_files + rtmp);
        let http = left.saturating_sub(webrtc_least).min(limits.http_connections as usize).max(1);
        let webrtc_tcp = left.saturating_sub(http);
        let half_open_most = webrtc_tcp / 2 / workers.max(1);
        let webrtc_tcp_half_open = half_open_most.min(limits.webrtc_tcp_half_open as usize).max(2);
        Self { http, rtmp, webrtc_tcp, webrtc_tcp_half_open, segment_files }
    }
}

/// Raises the soft limit to the hard limit, and warns if the configuration needs more.
pub(crate) fn raise(config: &Tree) {
    let limit = getrlimit(Resource::Nofile);
    let wanted = Budget::divide(config, usize::MAX);
    let connections = (wanted.http + wanted.rtmp + RESERVED) as u64;
    // `None` means unlimited, which macOS accepts only for the hard limit.
    let hard = limit.maximum.unwrap_or_else(|| limit.current.unwrap_or(0).max(2 * connections));
    if let Err(error) =
        setrlimit(Resource::Nofile, Rlimit { current: Some(hard), maximum: limit.maximum })
    {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
    let budget = Budget::of(config);
    if budget.http < wanted.http || budget.rtmp < wanted.rtmp {
        tracing::warn!(
            granted = getrlimit(Resource::Nofile).current,
            http_connections = budget.http,
            rtmp_connections = budget.rtmp,
            "the limit on open files is too low for [limits] http_connections and rtmp_connections, \
             so fewer connections are accepted: raise it (ulimit -Hn, LimitNOFILE=) or lower them"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SCHEMAS;

    fn divide(text: &str, granted: usize) -> Budget {
        Budget::divide(&Tree::parse(SCHEMAS, text).unwrap(), granted)
    }

    #[test]
    fn configured_limits_hold_where_descriptors_suffice() {
        for granted in [65_536, usize::MAX] {
            let budget = divide("[webrtc]\nworkers = 8", granted);
            assert_eq!((budget.http, budget.rtmp), (20_000, 1_000));
            assert_eq!((budget.webrtc_tcp_half_open, budget.segment_files), (128, 64));
            assert!(budget.webrtc_tcp >= 20_000, "{budget:?}");
        }
        let budget = divide("[limits]\nhttp_connections = 40\nrtmp_connections = 10", 1_024);
        assert_eq!((budget.http, budget.rtmp), (40, 10));
    }

    #[test]
    fn all_uses_together_leave_descriptors_for_the_node_itself() {
        for (granted, workers) in [(64, 1), (256, 2), (1_024, 2), (1_024, 64), (20_000, 16)] {
            let budget = divide(&format!("[webrtc]\nworkers = {workers}"), granted);
            let Budget { http, rtmp, webrtc_tcp, segment_files, .. } = budget;
            assert!(http > rtmp && rtmp > 0 && webrtc_tcp > 0, "{granted}: {budget:?}");
            let own = (RESERVED + workers * RESERVED_PER_WORKER).min(granted / 4 * 3);
            assert!(http + rtmp + webrtc_tcp + segment_files + own <= granted, "{budget:?}");
        }
    }

    #[test]
    fn http_gets_the_descriptors_of_disabled_listeners() {
        let alone = divide("[webrtc]\nenabled = false\n[rtmp]\nenabled = false", 1_024);
        assert!(alone.http > 800 && divide("", 1_024).http < 600, "{alone:?}");
    }
}
