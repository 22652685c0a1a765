//! Serves the built-in pages, which `build.rs` embeds from `origin/web`.

#[cfg(any(test, feature = "web-from-disk"))]
mod disk;
#[cfg(any(test, feature = "web-from-disk"))]
mod files;

use bytes::Bytes;
use http::header::{
    ACCEPT_ENCODING, ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_ENCODING,
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, REFERRER_POLICY, VARY,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, Response, StatusCode};

use crate::config::PageOrigin;

/// One embedded file.
#[derive(Debug)]
pub struct Asset {
    /// Path below `/assets/`, or the file name of a page.
    pub path: &'static str,
    /// The `Content-Type` to serve it with.
    pub content_type: &'static str,
    /// A strong entity tag derived from the content, including its quotes.
    pub etag: &'static str,
    /// The file.
    pub bytes: &'static [u8],
    /// The gzipped file, if it is large enough to benefit.
    pub gzip: Option<&'static [u8]>,
}

/// Empty with the feature `web-from-disk`.
static ASSETS: &[Asset] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// Pages load only from this node.
const POLICY: &str = "default-src 'self'; media-src 'self' blob:; worker-src 'self' blob:; \
                      img-src 'self' data: blob:; base-uri 'none'; frame-ancestors 'self'; \
                      form-action 'self'; object-src 'none'";

/// The library's files, which any site may load from `/sdk/`.
const LIBRARY: [&str; 5] =
    ["headwater.js", "sports.js", "vendors.js", "publisher.js", "headwater.d.ts"];

/// Pages that fail over to other nodes, and so must be allowed to connect to them.
const FAILOVER_PAGES: [&str; 10] = [
    "check.html",
    "match.html",
    "play.html",
    "stage.html",
    "publish.html",
    "auction.html",
    "watch.html",
    "clerk.html",
    "sale.html",
    "board.html",
];
const FAILOVER_POLICY: &str = "default-src 'self'; media-src 'self' blob: http: https:; \
                             connect-src 'self' http: https: ws: wss:; worker-src 'self' blob:; \
                             img-src 'self' data: http: https:; base-uri 'none'; frame-ancestors 'self'; \
                             form-action 'self'; object-src 'none'";

/// The embedded file for a request path: `/`, `/publish/{stream}`, `/play/{stream}`,
/// `/embed/{stream}`, `/check/{stream}`, `/examples/{page}/{stream}`, `/sdk/{file}` or
/// `/assets/{file}`. Stream names are not validated here.
pub fn find(path: &str) -> Option<&'static Asset> {
    let name = match path {
        "/" => "index.html",
        "/recordings" => "recordings.html",
        "/favicon.ico" => "img/logo.svg",
        _ => match path.trim_start_matches('/').split_once('/')? {
            ("publish", stream) if !stream.is_empty() => "publish.html",
            ("play", stream) if !stream.is_empty() => "play.html",
            ("embed", stream) if !stream.is_empty() => "embed.html",
            ("check", stream) if !stream.is_empty() => "check.html",
            ("examples", page) if page.starts_with("auction/") => "auction.html",
            ("examples", page) if page.starts_with("watch/") => "watch.html",
            ("examples", page) if page.starts_with("stage/") => "stage.html",
            ("examples", page) if page.starts_with("match/") => "match.html",
            ("sdk", file) if LIBRARY.contains(&file) => file,
            ("assets", file) if !file.ends_with(".html") => file,
            _ => return None,
        },
    };
    named(name)
}

fn named(name: &str) -> Option<&'static Asset> {
    #[cfg(feature = "web-from-disk")]
    if let Some(asset) = disk::load(name) {
        return Some(asset);
    }
    ASSETS.iter().find(|asset| asset.path == name)
}

/// The response for the page `clerk`, `sale` or `board`.
pub(crate) fn sale_page(page: &str, request: &HeaderMap) -> Option<Response<Bytes>> {
    let asset = named(&format!("{page}.html"))?;
    Some(respond(asset, request))
}

/// The response to a GET for `asset`; for HEAD, drop the body.
pub fn respond(asset: &'static Asset, request: &HeaderMap) -> Response<Bytes> {
    let accepts = |wanted: &str| {
        let values =
            request.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|coding| {
            let (name, parameters) = coding.split_once(';').unwrap_or((coding, ""));
            let refused = matches!(parameters.replace(' ', "").as_str(), "q=0" | "q=0.0");
            name.trim() == wanted && !refused
        })
    };
    let brotli = accepts("br").then(|| brotli_copy(asset)).flatten();
    let gzip = asset.gzip.filter(|_| accepts("gzip"));
    let compressed = brotli.map(|bytes| ("br", bytes)).or(gzip.map(|bytes| ("gzip", bytes)));
    let fresh = request.get(IF_NONE_MATCH).is_some_and(|tags| {
        let tags = tags.to_str().unwrap_or_default().split(',').map(str::trim);
        tags.into_iter().any(|tag| tag == "*" || tag.trim_start_matches("W/") == asset.etag)
    });
    let body = match compressed {
        _ if fresh => &[][..],
        Some((_, bytes)) => bytes,
        None => asset.bytes,
    };
    let mut response = Response::new(Bytes::from_static(body));
    if fresh {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let headers = response.headers_mut();
    for (name, value) in [
        (CONTENT_TYPE, asset.content_type),
        (ETAG, asset.etag),
        // Always revalidate, so that a cached page never outlives an upgrade.
        (CACHE_CONTROL, "no-cache"),
        (VARY, "accept-encoding"),
        (
            CONTENT_SECURITY_POLICY,
            if FAILOVER_PAGES.contains(&asset.path) { FAILOVER_POLICY } else { POLICY },
        ),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // A page's address may contain a token.
        (REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, http::HeaderValue::from_static(value));
    }
    if LIBRARY.contains(&asset.path) {
        // Browsers load another origin's modules only with CORS.
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, http::HeaderValue::from_static("*"));
    }
    if let Some((coding, _)) = compressed.filter(|_| !fresh) {
        headers.insert(CONTENT_ENCODING, http::HeaderValue::from_static(coding));
    }
    response
}

/// Only the player's script has one: every viewer waits for it before the first frame.
fn brotli_copy(asset: &Asset) -> Option<&'static [u8]> {
    if asset.path != "headwater.js" {
        return None;
    }
    named("headwater.js.br").map(|copy| copy.bytes)
}

/// The policy of `/embed/`, which the pages of `ancestors` may frame; all pages if there are none.
pub(crate) fn embedding_policy(ancestors: &[PageOrigin]) -> String {
    let listed: Vec<_> = ancestors.iter().map(PageOrigin::as_str).collect();
    let allowed = if listed.is_empty() {
        String::new()
    } else {
        format!("frame-ancestors 'self' {}; ", listed.join(" "))
    };
    FAILOVER_POLICY.replace("frame-ancestors 'self'; ", &allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pairs = pairs.iter().map(|(name, value)| {
            (http::HeaderName::from_static(name), http::HeaderValue::from_static(value))
        });
        pairs.collect()
    }

    #[test]
    fn each_route_finds_its_page() {
        for (path, name) in [
            ("/", "index.html"),
            ("/publish/auction/lot-7", "publish.html"),
            ("/play/demo", "play.html"),
            ("/embed/demo", "embed.html"),
            ("/check/auction/lot-7", "check.html"),
            ("/sdk/headwater.js", "headwater.js"),
            ("/sdk/publisher.js", "publisher.js"),
            ("/sdk/headwater.d.ts", "headwater.d.ts"),
            ("/examples/stage/show", "stage.html"),
            ("/assets/css/style.css", "css/style.css"),
            ("/assets/js/clockcode.js", "js/clockcode.js"),
            ("/favicon.ico", "img/logo.svg"),
        ] {
            assert_eq!(find(path).map(|asset| asset.path), Some(name), "{path}");
        }
    }

    #[test]
    fn what_is_not_embedded_is_not_found() {
        for path in [
            "",
            "/play",
            "/play/",
            "/publish/",
            "/index.html",
            "/assets/index.html",
            "/assets/..",
            "/assets/../Cargo.toml",
            "/assets/",
            "//",
            "/assets/css",
            "/sdk/play.html",
        ] {
            assert!(find(path).is_none(), "{path}");
        }
    }

    #[test]
    fn pages_refer_only_to_files_that_are_embedded() {
        for asset in ASSETS {
            let text = String::from_utf8_lossy(asset.bytes);
            for start in ["src=\"/assets/", "href=\"/assets/", "from '/assets/", "import '/assets/"]
            {
                for after in text.split(start).skip(1) {
                    let name = after.split(['"', '\'']).next().unwrap_or_default();
                    let found = find(&format!("/assets/{name}")).is_some();
                    assert!(found, "{} names {name}", asset.path);
                }
            }
        }
    }

    #[test]
    fn a_matching_etag_gets_304() {
        let page = find("/").expect("the overview is embedded");
        let full = respond(page, &headers(&[]));
        assert_eq!(full.status(), StatusCode::OK);
        assert_eq!(full.body().as_ref(), page.bytes);
        let again = respond(page, &headers(&[("if-none-match", page.etag)]));
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert!(again.body().is_empty());
        let stale = respond(page, &headers(&[("if-none-match", "\"other\"")]));
        assert_eq!(stale.status(), StatusCode::OK);
    }

    #[test]
    fn the_publish_and_play_pages_may_connect_to_other_nodes() {
        for (path, fails_over) in [("/", false), ("/publish/a", true), ("/play/a", true)] {
            let page = find(path).expect("the page is embedded");
            let policy = respond(page, &headers(&[])).headers()[CONTENT_SECURITY_POLICY].clone();
            let policy = policy.to_str().expect("the policy is text");
            assert_eq!(policy.contains("connect-src"), fails_over, "{path}");
            assert!(policy.starts_with("default-src 'self'"), "{path}");
        }
    }

    #[test]
    fn every_page_has_the_security_headers() {
        for path in ["/", "/publish/a", "/play/a"] {
            let response = respond(find(path).expect("the page is embedded"), &headers(&[]));
            assert_eq!(response.headers()[REFERRER_POLICY], "no-referrer", "{path}");
            let policy = response.headers()[CONTENT_SECURITY_POLICY].to_str().expect("it is text");
            assert!(policy.ends_with("; form-action 'self'; object-src 'none'"), "{path}");
        }
    }

    #[test]
    fn the_player_is_sent_as_brotli_where_that_is_accepted() {
        let script = find("/sdk/headwater.js").expect("the player is embedded");
        let gzip = script.gzip.expect("the player is large enough");
        let newer = respond(script, &headers(&[("accept-encoding", "gzip, deflate, br")]));
        assert_eq!(newer.headers()[CONTENT_ENCODING], "br");
        assert!(newer.body().len() < gzip.len());
        for accepted in ["gzip, deflate", "gzip, br;q=0"] {
            let older = respond(script, &headers(&[("accept-encoding", accepted)]));
            assert_eq!(older.headers()[CONTENT_ENCODING], "gzip", "{accepted}");
            assert_eq!(older.body().as_ref(), gzip, "{accepted}");
        }
    }

    #[test]
    fn gzip_is_used_where_it_is_accepted() {
        let page = find("/assets/css/style.css").expect("the style is embedded");
        let gzip = page.gzip.expect("the style is large enough");
        for (accepted, expected) in [
            ("gzip, br", gzip),
            ("br;q=1.0, gzip;q=0.8", gzip),
            ("identity", page.bytes),
            ("gzip; q=0", page.bytes),
            ("", page.bytes),
        ] {
            let response = respond(page, &headers(&[("accept-encoding", accepted)]));
            assert_eq!(response.body().as_ref(), expected, "{accepted}");
            let named = response.headers().contains_key(CONTENT_ENCODING);
            assert_eq!(named, expected == gzip, "{accepted}");
        }
    }
}
