//! Reads one answer of an ad server (VAST 2 to 4).

use headwater_context::xml::{self, named};
use headwater_media::ad_break::Ad;
use roxmltree::{Document, Node};
use url::Url;

use super::VastError;

pub(super) const ADS_MAX: usize = 24;
pub(super) const ERROR: &str = "error";
/// The `Tracking` events that the player library reports.
const EVENTS: [&str; 5] = ["start", "firstQuartile", "midpoint", "thirdQuartile", "complete"];
/// The MP4 file nearest to this height is chosen.
const HEIGHT: u32 = 720;

/// Events, each with a URL.
type Trackers = Vec<(String, String)>;

#[derive(Default)]
pub(super) struct Answer {
    /// In sequence.
    pub(super) pod: Vec<Offer>,
    /// Those without a place in a pod, of which one may play.
    pub(super) single: Vec<Offer>,
    /// For an answer without ads.
    pub(super) trackers: Trackers,
}

/// An `Ad` element.
pub(super) struct Offer {
    pub(super) trackers: Trackers,
    pub(super) content: Result<Content, VastError>,
}

pub(super) enum Content {
    Inline(Ad),
    /// With the URL of the next answer.
    Wrapper(String),
}

pub(super) fn parse(text: &str, base: &Url) -> Result<Answer, VastError> {
    if text.is_empty() {
        return Ok(Answer::default());
    }
    let document = Document::parse(text).map_err(|_| VastError::NotXml)?;
    let root = document.root_element();
    match root.tag_name().name() {
        "VAST" => {}
        "VideoAdServingTemplate" => return Err(VastError::Version),
        _ => return Err(VastError::NotVast),
    }
    let sequence = |ad: &Node<'_, '_>| ad.attribute("sequence")?.trim().parse::<u32>().ok();
    let ads = root.children().filter(|child| child.tag_name().name() == "Ad");
    let (mut pod, single): (Vec<_>, Vec<_>) = ads.partition(|ad| sequence(ad).is_some());
    pod.sort_by_key(sequence);
    let [pod, single] =
        [pod, single].map(|ads| ads.into_iter().take(ADS_MAX).map(|ad| offer(ad, base)).collect());
    Ok(Answer { pod, single, trackers: trackers(root.children(), base) })
}

/// An http or https URL. A whole one keeps its text, since it may be signed.
fn url_in(element: Node<'_, '_>, base: &Url) -> Option<String> {
    let text = xml::text(element);
    let is_whole = text.starts_with("https://") || text.starts_with("http://");
    if is_whole && !text.contains(char::is_control) {
        return Some(text);
    }
    let mut url = base.join(&text).ok().filter(|_| !text.is_empty() && !text.starts_with('#'))?;
    // The ad server's login must not reach viewers.
    url.set_password(None).and_then(|()| url.set_username("")).ok()?;
    matches!(url.scheme(), "http" | "https").then(|| url.into())
}

fn trackers<'a, 'b: 'a>(elements: impl Iterator<Item = Node<'a, 'b>>, base: &Url) -> Trackers {
    let tracker = |element: Node<'_, '_>| {
        let event = match element.tag_name().name() {
            "Impression" => "impression",
            "Error" => ERROR,
            "ClickTracking" => "click",
            "Tracking" => element.attribute("event").filter(|event| EVENTS.contains(event))?,
            _ => return None,
        };
        Some((event.to_owned(), url_in(element, base)?))
    };
    elements.filter_map(tracker).collect()
}

fn offer(ad: Node<'_, '_>, base: &Url) -> Offer {
    let own = ad.children().flat_map(|body| body.children());
    let mut linear: Vec<_> = named(ad, "Linear").collect();
    let content = match own.clone().find(|child| child.tag_name().name() == "VASTAdTagURI") {
        Some(next) => {
            url_in(next, base).map(Content::Wrapper).ok_or(VastError::Lacks("VASTAdTagURI"))
        }
        None => {
            // The first creative that can play, or else the first.
            linear.sort_by_cached_key(|creative| inline(*creative, base).is_err());
            linear.truncate(1);
            let chosen = linear.first().ok_or(VastError::NotLinear);
            chosen.and_then(|creative| inline(*creative, base)).map(Content::Inline)
        }
    };
    let of_creatives = linear.iter().flat_map(Node::children).flat_map(|list| list.children());
    Offer { trackers: trackers(own.chain(of_creatives), base), content }
}

fn inline(linear: Node<'_, '_>, base: &Url) -> Result<Ad, VastError> {
    let file = |kind: &str| {
        let is_of_kind = |file: &Node<'_, '_>| {
            file.attribute("type").is_some_and(|given| given.to_lowercase().contains(kind))
        };
        let with_distance = |file: Node<'_, '_>| {
            let height = file.attribute("height").and_then(|height| height.parse().ok());
            Some((HEIGHT.abs_diff(height.unwrap_or(0)), url_in(file, base)?))
        };
        let files = named(linear, "MediaFile").filter(is_of_kind).filter_map(with_distance);
        files.min_by_key(|(distance, _)| *distance).map(|(_, url)| url)
    };
    let mut ad = Ad::default();
    (ad.hls, ad.mp4) = (file("mpegurl"), file("video/mp4"));
    if ad.hls.is_none() && ad.mp4.is_none() {
        return Err(VastError::NoFile);
    }
    ad.link = named(linear, "ClickThrough").find_map(|link| url_in(link, base));
    let duration =
        named(linear, "Duration").find_map(|duration| milliseconds(&xml::text(duration)));
    ad.duration_ms = duration.ok_or(VastError::Lacks("Duration"))?;
    Ok(ad)
}

/// `HH:MM:SS` or `HH:MM:SS.mmm`, up to an hour.
fn milliseconds(text: &str) -> Option<u64> {
    let seconds =
        text.split(':').try_fold(0.0, |sum, part| Some(sum * 60.0 + part.parse::<f64>().ok()?))?;
    (0.1..=3_600.0).contains(&seconds).then(|| (seconds * 1e3).round() as u64)
}

/// Reads untrusted text as an ad server's answer, for fuzzing.
pub fn fuzz_target(text: &str) {
    drop(Url::parse("https://ads.example/vast").map(|base| parse(text, &base)));
}
