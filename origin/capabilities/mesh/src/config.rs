//! `[relay]`.

use std::time::Duration;

use headwater_access::StreamGlob;
use headwater_config::{Findings, Schema, Tree, ms, secs, section};

section! {
    /// Streams that this node pulls from other nodes for its viewers.
    RelaySection ["relay"]
    as Relay {
        /// How long a stream is still pulled after ten seconds without viewers. HLS viewers take a
        /// few more seconds to time out, and each relay on the route adds its own linger. Longer
        /// lets the next viewer start at once and costs the stream's bitrate between nodes
        /// meanwhile.
        linger: Duration = secs(30), in (ms(0), secs(3_600));
        /// Nodes per region that pull a stream from its owner's region and pass it on to the rest.
        /// With two, one may fail; each further one spreads the load and costs the stream's bitrate
        /// between regions. A new cluster uses its first node's value; after that, change it with
        /// `headwater cluster set`.
        gateways: u32 = 2, in (1, 16);
        /// Maximum nodes that pull one stream from one node; further nodes go one level deeper.
        /// More makes trees flatter and costs the parent the stream's bitrate per child.
        /// Cluster-wide, like `gateways`.
        max_children: u32 = 32, in (3, 1_000);
        /// Patterns of streams to pull as soon as they are live, before they have a viewer here,
        /// such as "auction/*" (`*` does not match `/`, `**` does). Their first viewer starts at
        /// once, but they cost their bitrate all the time.
        hot: Vec<StreamGlob> = Vec::new();
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema { add, check, reloaded: &[] };

fn add(config: &mut Tree) {
    config.add_section(RelaySection::default());
}

fn check(config: &Tree, findings: &mut Findings) {
    findings.patterns("relay.hot", &config.section::<RelaySection>().hot);
}
