//! Names the content steering server in multivariant playlists and manifests.

use std::fmt::Write as _;

/// A steering server and its pathways.
pub struct SteeringOffer {
    url: String,
    pathways: Vec<(String, String)>,
}

impl SteeringOffer {
    /// The pathway of the host that served the playlist or the manifest.
    pub const OWN: &str = "own";

    /// `pathways` are names and origins; DASH players begin with the first. No text may need escaping in XML or in quotes.
    #[must_use]
    pub fn new(url: &str, pathways: Vec<(String, String)>) -> Self {
        Self { url: url.to_owned(), pathways }
    }

    /// The server adds the other pathways, as clones.
    pub(super) fn add_to_playlist(&self, playlist: &str) -> String {
        let (url, own) = (&self.url, Self::OWN);
        let variant = format!("#EXT-X-STREAM-INF:PATHWAY-ID=\"{own}\",");
        playlist.replace("#EXT-X-STREAM-INF:", &variant)
            + &format!("#EXT-X-CONTENT-STEERING:SERVER-URI=\"{url}\",PATHWAY-ID=\"{own}\"\n")
    }

    pub(super) fn add_to_manifest(&self, manifest: &str, folder: &str) -> String {
        let (url, first) = (&self.url, self.pathways.first().map_or(Self::OWN, |(name, _)| name));
        let mut bases = String::new();
        // dash.js ignores what follows a relative address.
        for (name, origin) in
            self.pathways.iter().map(|(name, origin)| (&**name, &**origin)).chain([(Self::OWN, "")])
        {
            let _ = writeln!(
                bases,
                "  <BaseURL serviceLocation=\"{name}\">{origin}/hls/{folder}</BaseURL>"
            );
        }
        let server = format!(
            "  <ContentSteering defaultServiceLocation=\"{first}\">{url}?for=dash</ContentSteering>\n</MPD>"
        );
        manifest
            .replace(&format!("  <BaseURL>/hls/{folder}</BaseURL>\n"), &bases)
            .replace("</MPD>", &server)
    }
}
