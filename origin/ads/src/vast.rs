//! Asks an ad server for linear ads (VAST 2 to 4).

use headwater_context::values::is_web_url;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use headwater_media::ad_break::Ad;
use headwater_tls::HttpsClient;
use http::Request;
use http::header::LOCATION;
use roxmltree::{Document, Node};

/// For a whole decision. Cues come about four seconds ahead.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Wrappers and redirects in a row, as VAST recommends.
const DEPTH_MAX: u32 = 5;
const ADS_MAX: usize = 12;
/// The events that the player library reports.
const EVENTS: [&str; 5] = ["start", "firstQuartile", "midpoint", "thirdQuartile", "complete"];
/// The MP4 file nearest to this height is chosen.
const HEIGHT: u32 = 720;

/// An `Ad` element: an ad, or a wrapper's trackers and the URL of more.
type Listed = (Ad, Option<String>);

/// The ads at `url`, in the order in which they play.
pub(crate) async fn fetch(client: &HttpsClient, url: &str) -> Result<Vec<Ad>, String> {
    let ads = tokio::time::timeout(TIMEOUT, follow(client, url, 0)).await;
    ads.map_err(|_| format!("no answer within {TIMEOUT:?}"))?
}

async fn follow(client: &HttpsClient, url: &str, depth: u32) -> Result<Vec<Ad>, String> {
    if depth > DEPTH_MAX {
        return Err(format!("more than {DEPTH_MAX} wrappers or redirects"));
    }
    let request = Request::get(url).body(Bytes::new()).map_err(|error| error.to_string())?;
    let response = client.send(request).await.map_err(|error| format!("{error:#}"))?;
    let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
    match (response.status(), location) {
        (status, Some(next)) if status.is_redirection() => {
            return Box::pin(follow(client, next, depth + 1)).await;
        }
        (status, _) if !status.is_success() => return Err(format!("status {status}")),
        _ if response.body().is_empty() => return Ok(Vec::new()),
        _ => {}
    }
    let mut listed = parse(&String::from_utf8_lossy(response.body()))?;
    // Only the first answer may branch, which bounds the number of requests.
    let mut wrappers = 0;
    listed.retain(|(_, next)| {
        wrappers += usize::from(next.is_some());
        depth == 0 || next.is_none() || wrappers == 1
    });
    let resolved = listed.into_iter().map(async |(ad, next)| {
        let Some(next) = next else { return Ok(vec![ad]) };
        let mut ads = Box::pin(follow(client, &next, depth + 1)).await?;
        ads.iter_mut().for_each(|inner| inner.trackers.extend(ad.trackers.clone()));
        Ok(ads)
    });
    let results: Vec<Result<Vec<Ad>, String>> = join_all(resolved).await;
    // One failed wrapper does not spoil the other ads.
    match results.iter().all(Result::is_err) {
        true => results.into_iter().next().unwrap_or(Ok(Vec::new())),
        false => Ok(results.into_iter().flatten().flatten().take(ADS_MAX).collect()),
    }
}

fn named<'a, 'b>(
    node: Node<'a, 'b>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'b>> + Clone {
    node.descendants().filter(move |element| element.tag_name().name() == name)
}

fn url_in(node: Node<'_, '_>) -> Option<String> {
    Some(node.text()?.trim()).filter(|url| is_web_url(url)).map(str::to_owned)
}

/// The ads of the pod, or else the first usable one.
fn parse(text: &str) -> Result<Vec<Listed>, &'static str> {
    let document = Document::parse(text.trim_start_matches('\u{feff}').trim_start())
        .map_err(|_| "the answer is not XML")?;
    if document.root_element().tag_name().name() != "VAST" {
        return Err("the answer is not VAST");
    }
    let sequence = |ad: &Node<'_, '_>| ad.attribute("sequence")?.trim().parse::<u32>().ok();
    let (mut pod, single): (Vec<_>, Vec<_>) =
        named(document.root(), "Ad").partition(|ad| sequence(ad).is_some());
    pod.sort_by_key(sequence);
    let count = if pod.is_empty() { 1 } else { ADS_MAX };
    let offered = if pod.is_empty() { single } else { pod };
    let usable: Vec<_> = offered.iter().copied().filter_map(listed).take(count).collect();
    if usable.is_empty() && !offered.is_empty() {
        return Err("no ad has a duration and an HLS or MP4 file");
    }
    Ok(usable)
}

fn listed(element: Node<'_, '_>) -> Option<Listed> {
    let mut ad = Ad::default();
    let impressions = named(element, "Impression")
        .filter_map(|impression| Some(("impression", url_in(impression)?)));
    let linear = named(element, "Linear").next();
    let tracking = linear.into_iter().flat_map(|linear| named(linear, "Tracking"));
    let tracking = tracking.filter_map(|tracker| {
        Some((tracker.attribute("event").filter(|event| EVENTS.contains(event))?, url_in(tracker)?))
    });
    ad.trackers = impressions.chain(tracking).map(|(event, url)| (event.to_owned(), url)).collect();
    if let Some(next) = named(element, "VASTAdTagURI").next() {
        return Some((ad, Some(url_in(next)?)));
    }
    let linear = linear?;
    let files = |kind: &'static str| {
        named(linear, "MediaFile").filter(move |file| {
            file.attribute("type")
                .is_some_and(|media_type| media_type.to_lowercase().contains(kind))
        })
    };
    let distance = |file: &Node<'_, '_>| {
        file.attribute("height")
            .and_then(|height| height.parse().ok())
            .unwrap_or(0u32)
            .abs_diff(HEIGHT)
    };
    ad.hls = files("mpegurl").find_map(url_in);
    ad.mp4 = files("video/mp4").min_by_key(distance).and_then(url_in);
    ad.link = named(linear, "ClickThrough").find_map(url_in);
    ad.duration_ms = milliseconds(named(linear, "Duration").next()?.text()?)?;
    (ad.hls.is_some() || ad.mp4.is_some()).then_some((ad, None))
}

/// `HH:MM:SS` or `HH:MM:SS.mmm`, up to an hour.
fn milliseconds(text: &str) -> Option<u64> {
    let seconds = text
        .trim()
        .split(':')
        .try_fold(0.0, |sum, part| Some(sum * 60.0 + part.parse::<f64>().ok()?))?;
    (0.1..=3_600.0).contains(&seconds).then(|| (seconds * 1e3).round() as u64)
}

/// Reads untrusted text as an ad server's answer, for fuzzing.
pub fn fuzz_target(text: &str) {
    drop(parse(text));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inline(attributes: &str, duration: &str, file: &str) -> String {
        format!(
            "<Ad {attributes}><InLine><Impression> <![CDATA[ https://t.test/i?a&b ]]> </Impression><Creatives><Creative><Linear>\
             <Duration>{duration}</Duration><TrackingEvents><Tracking event=\"mute\">https://t.test/m</Tracking></TrackingEvents>\
             <MediaFiles><MediaFile type=\"application/x-mpegURL\">{file}</MediaFile></MediaFiles></Linear></Creative></Creatives></InLine></Ad>"
        )
    }

    #[test]
    fn a_pod_is_read_in_sequence_and_nonsense_is_refused() {
        let vast = |ads: &[String]| {
            parse(&format!(
                "\u{feff}\n<VAST xmlns=\"http://www.iab.com/VAST\">{}</VAST>",
                ads.concat()
            ))
        };
        let good = "https://a.test/1.m3u8";
        let ads = vast(&[
            inline("sequence='2'", "00:01:00", good),
            inline("", "00:00:09", good),
            inline("sequence='1'", "00:00:05.5", good),
        ])
        .unwrap();
        assert_eq!(ads.iter().map(|(ad, _)| ad.duration_ms).collect::<Vec<_>>(), [5_500, 60_000]);
        assert_eq!(
            ads[0].0.trackers,
            [("impression".to_owned(), "https://t.test/i?a&b".to_owned())]
        );
        assert_eq!(vast(&[]), Ok(Vec::new()));
        for (duration, file) in [("NaN", good), ("-5", good), ("00:00:05", "javascript:alert(1)")] {
            assert!(vast(&[inline("", duration, file)]).is_err(), "{duration} {file}");
        }
        assert!(parse("<html/>").is_err() && parse("{}").is_err());
    }
}
