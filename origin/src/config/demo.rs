//! `[demo]`.

use headwater_config::{BitRate, Schema, Tree, section};
use headwater_media::StreamName;

use crate::demo::DemoOptions;

section! {
    /// The test stream of `headwater demo`.
    DemoSection ["demo"]
    as Demo {
        /// The stream's name.
        stream: StreamName = DemoOptions::default().stream;
        /// Video width in pixels, an even number.
        width: u32 = 1_280, in (64, 3_840);
        /// Video height in pixels, an even number.
        height: u32 = 720, in (64, 2_160);
        /// Frame rate. Higher is smoother and uses more CPU.
        frame_rate: u32 = 30, in (1, 60);
        /// Video bitrate.
        bitrate: BitRate = BitRate(2_500_000), in (BitRate(100_000), BitRate::mbps(50));
    }
}

section! {
    /// The match of `headwater demo`.
    DemoMatch ["demo"] {
        /// Also publishes a match, as `match/main` and `match/goal`.
        sports: bool = true;
    }
}

pub(crate) const SCHEMA: Schema = Schema { add, check: |_, _| {}, reloaded: &[] };

fn add(config: &mut Tree) {
    config.add_section(DemoSection::default());
    config.add_section(DemoMatch::default());
}
