//! The top-level keys and `[log]`.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::{LogFilter, LogFormat, ms, secs, section};

section! {
    /// General settings.
    GeneralSection [""]
    as General {
        /// Folder for the node's state. It also records the running node's API address, so that
        /// commands given the same folder find the node.
        data: PathBuf = PathBuf::from("./headwater-data");
        /// IP address of every listener whose own `listen` is not set; ports are unchanged. Lets
        /// several nodes run on one machine (127.0.0.1, 127.0.0.2 ...). Empty: each listener's
        /// default.
        bind: Option<IpAddr> = None;
        /// Maximum time to shut down after SIGTERM or SIGINT. Longer lets more requests finish. A
        /// second signal exits immediately.
        drain_timeout: Duration = secs(10), in (ms(0), secs(3_600));
    }
}

section! {
    /// Logging to standard error.
    LogSection ["log"]
    as Log {
        /// "text" for people, "json" for machines.
        format: LogFormat = LogFormat::Text;
        /// Log filter in the syntax of RUST_LOG; that variable takes precedence if set.
        filter: LogFilter = LogFilter("info".into());
    }
}
