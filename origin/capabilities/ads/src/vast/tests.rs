use super::*;
use crate::tests::{AdServer, inline, vast};

const FILE: &str = "https://a.test/1.m3u8";

fn wrapper(attributes: &str, next: &str) -> String {
    format!(
        "<Ad {attributes}><Wrapper><Error>/seen/wrapper?%5BERRORCODE%5D</Error><VASTAdTagURI>{next}</VASTAdTagURI>\
         <Creatives><Creative><Linear/></Creative><Creative><Linear><VideoClicks><ClickTracking>https://w.test/c\
         </ClickTracking></VideoClicks></Linear></Creative></Creatives></Wrapper></Ad>"
    )
}

impl AdServer {
    async fn decide(&self) -> Result<Vec<Ad>, VastError> {
        fetch(&HttpsClient::default(), &format!("{}/vast", self.url), WallTime(0), 70_000).await
    }

    async fn durations(&self) -> Vec<u64> {
        self.decide().await.unwrap().iter().map(|ad| ad.duration_ms).collect()
    }
}

#[tokio::test]
async fn a_pod_plays_in_sequence_without_what_does_not_fit() {
    let ads = [
        inline("sequence='3'", "00:01:00", FILE),
        inline("", "00:00:09", FILE),
        inline("sequence='2'", "00:01:06", FILE),
        inline("sequence='1'", "00:00:05.5", FILE),
    ];
    let mut server = AdServer::start([("/vast", vast(&ads))]).await;
    assert_eq!(server.durations().await, [5_500, 60_000]);
    assert_eq!(server.seen(1).await, ["inline?202"]);
}

#[tokio::test]
async fn relative_redirects_are_followed_and_an_ad_has_the_trackers_of_its_wrapper() {
    let pod = [wrapper("sequence='1'", "ad"), wrapper("sequence='2'", "ad")];
    let server = AdServer::start([
        ("/vast", "-> eu/first".into()),
        ("/eu/first", "-> second?a=1".into()),
        ("/eu/second", vast(&pod)),
        ("/eu/ad", vast(&[inline("", "00:00:05", FILE)])),
    ])
    .await;
    let [ad, _] = &server.decide().await.unwrap()[..] else { panic!("both wrappers give an ad") };
    let short =
        |(event, url): &(String, String)| format!("{event} {}", url.replace(&server.url, ""));
    let expected = [
        "error /seen/inline?[ERRORCODE]",
        "impression https://t.test/i?a&b",
        "click https://t.test/c",
        "error /seen/wrapper?%5BERRORCODE%5D",
        "click https://w.test/c",
    ];
    assert_eq!(ad.trackers.iter().map(short).collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn each_failure_is_reported_along_the_chain_with_its_code() {
    let ad = |duration, file| vast(&[inline("", duration, file)]);
    for (answer, code, reports) in [
        ("{}".into(), 100, 1),
        ("<html/>".into(), 101, 1),
        (ad("NaN", FILE), 101, 2),
        (ad("-5", FILE), 101, 2),
        ("<VideoAdServingTemplate/>".into(), 102, 1),
        (ad("00:00:05", FILE).replace("Linear", "NonLinear"), 201, 2),
        ("-> /missing".into(), 301, 1),
        ("-> /next".into(), 301, 1),
        (" ".repeat(DOCUMENT_BYTES_MAX + 1), 301, 1),
        (vast(&[wrapper("", "next")]), 302, 6),
        (vast(&vec![wrapper("sequence='1'", "next"); 9]), 302, REQUESTS_MAX),
        (String::new(), 303, 1),
        (vast(&["<Error>/seen/empty?[ERRORCODE]</Error>".into()]), 303, 2),
        (ad("00:00:05", "javascript:alert(1)"), 403, 2),
    ] {
        let mut server =
            AdServer::start([("/vast", vast(&[wrapper("", "next")])), ("/next", answer)]).await;
        assert_eq!(server.decide().await.unwrap_err().code(), code);
        let seen = server.seen(reports).await;
        assert!(seen.iter().all(|url| url.ends_with(&format!("?{code}"))), "{seen:?}");
    }
}

#[tokio::test]
async fn a_silent_wrapper_spoils_no_other_ad_and_a_failed_ad_gives_way_to_the_next() {
    let choice =
        vast(&[wrapper("", "missing"), inline("", "00:00:07", FILE), inline("", "00:00:08", FILE)]);
    let pod = vast(&[wrapper("sequence='1'", "silent"), wrapper("sequence='2'", "choice")]);
    let mut server = AdServer::start([("/vast", pod), ("/choice", choice)]).await;
    assert_eq!(server.durations().await, [7_000]);
    assert_eq!(server.seen(2).await, ["wrapper?301"; 2]);
}
