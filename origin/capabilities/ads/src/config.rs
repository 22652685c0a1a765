//! `[[ads]]`.

use headwater_access::StreamGlob;
use headwater_config::{
    Findings, HttpUrl, List, Schema, Selection, Traits, Tree, require_streams, section,
};

section! {
    /// Ads in a stream's breaks; repeat the section for more. The first whose pattern matches a stream
    /// applies. Set it alike on all origins.
    Ads ["ads"] {
        /// One or more patterns of stream names. The player library plays ads only in these.
        streams: Vec<StreamGlob> = Vec::new();
        /// URL of a VAST ad server, which is asked once for each break. It may contain [STREAM],
        /// [BREAKMAXDURATION], [CACHEBUSTING] and [TIMESTAMP].
        vast: Option<HttpUrl> = None;
        /// URL of an image or an MP4 file that the player library shows while there is no publisher.
        slate: Option<HttpUrl> = None;
    }
}

impl List for Ads {
    const TRAITS: Traits = Traits::ORDERED;

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }

    fn for_relays(&self) -> Option<Self> {
        Some(Self { vast: None, ..self.clone() })
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema { add, check, reloaded: &[] };

fn add(config: &mut Tree) {
    config.add_list(Vec::<Ads>::new());
}

fn check(config: &Tree, findings: &mut Findings) {
    findings.first_match("ads.streams", config.list::<Ads>(), |ads| &ads.streams);
}
