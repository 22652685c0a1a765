//! The requests of one HTTP source: redirects, cookies, its login and byte ranges.

use std::ops::Range;

use anyhow::{Context as _, anyhow, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::{Bytes, BytesMut};
use headwater_tls::{Fingerprint, HttpsClient};
use http::header::{ACCEPT, AUTHORIZATION, COOKIE, LOCATION, RANGE, SET_COOKIE};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::time::timeout;
use url::Url;

use super::playlist::Location;
use crate::remote_url::RemoteUrl;
use crate::remotes::{Denied, Remote, TIMEOUT, dial};

/// A day of segments of one second, with dates.
pub(super) const PLAYLIST_BYTES_MAX: usize = 16 << 20;
/// How messages name a file, which is no live stream.
pub(super) const FILE: &str = "the file";
const REDIRECTS_MAX: usize = 8;
const COOKIES_MAX: usize = 32;

/// The value of `Authorization` for a URL's user and password.
pub(in crate::remotes) fn basic_login(url: &RemoteUrl) -> Option<String> {
    let (user, password) = url.login()?;
    Some(format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
}

/// Puts a refusal of `what` into words.
pub(in crate::remotes) fn check_status(status: StatusCode, what: &str) -> anyhow::Result<()> {
    match status.as_u16() {
        200..300 => Ok(()),
        401 | 403 => bail!(Denied(format!(
            "the server refuses the credentials for {what}, or needs some ({status})"
        ))),
        404 | 410 if what == FILE => bail!("the server does not have it: check the URL ({status})"),
        404 | 410 => bail!(
            "the server does not have {what}: check the URL, and that the stream is live ({status})"
        ),
        _ => bail!("the server answers {status} for {what}"),
    }
}

struct Cookie {
    /// It is for this host, and those below it.
    domain: String,
    name: String,
    value: String,
}

fn is_within(host: &str, domain: &str) -> bool {
    host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[derive(Default)]
pub(super) struct Client {
    http: HttpsClient,
    /// With the URL whose host alone gets it.
    login: Option<(Url, String)>,
    cookies: Mutex<Vec<Cookie>>,
}

/// A response that is being read.
pub(super) struct Response {
    /// After redirects.
    pub(super) url: Url,
    /// What has arrived, and was not taken.
    pub(super) read: BytesMut,
    body: Incoming,
    is_partial: bool,
}

impl Response {
    /// Reads on; false at the end.
    pub(super) async fn more(&mut self) -> anyhow::Result<bool> {
        let frame = timeout(TIMEOUT, self.body.frame()).await;
        let frame =
            frame.map_err(|_| anyhow!("the server has stopped sending within a response"))?;
        let Some(frame) = frame.transpose()? else { return Ok(false) };
        self.read.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        Ok(true)
    }

    pub(super) async fn whole(mut self, bytes_max: usize) -> anyhow::Result<Bytes> {
        while self.more().await? {
            ensure!(
                self.read.len() <= bytes_max,
                "a response has more than {} MiB",
                bytes_max >> 20
            );
        }
        Ok(Vec::from(self.read).into_boxed_slice().into())
    }
}

impl Client {
    pub(super) async fn new(remote: &Remote) -> anyhow::Result<Self> {
        Self::for_url(&remote.url, remote.fingerprint).await
    }

    pub(super) async fn for_url(
        url: &RemoteUrl,
        fingerprint: Option<Fingerprint>,
    ) -> anyhow::Result<Self> {
        let login = basic_login(url).map(|login| (url.url().clone(), login));
        Ok(Self { http: dial::http_client(fingerprint).await?, login, cookies: Mutex::default() })
    }

    /// `what` names the resource in messages.
    pub(super) async fn open(
        &self,
        url: &Url,
        range: Option<&Range<u64>>,
        what: &str,
    ) -> anyhow::Result<Response> {
        let mut url = url.clone();
        for _ in 0..=REDIRECTS_MAX {
            ensure!(
                matches!(url.scheme(), "http" | "https"),
                "the address of {what} is not one of HTTP"
            );
            url.set_fragment(None);
            let request = self
                .request(&url, range)
                .map_err(|_| anyhow!("the address of {what} is no URL"))?;
            let response = timeout(TIMEOUT, self.http.open(request)).await;
            let (head, body) = response
                .map_err(|_| anyhow!("the server does not answer for {what}"))??
                .into_parts();
            self.keep_cookies(&url, &head.headers);
            let location = head.headers.get(LOCATION).filter(|_| head.status.is_redirection());
            match location
                .and_then(|location| url.join(&String::from_utf8_lossy(location.as_bytes())).ok())
            {
                Some(next) => url = next,
                None => {
                    check_status(head.status, what)?;
                    let is_partial = head.status == StatusCode::PARTIAL_CONTENT;
                    return Ok(Response { url, read: BytesMut::new(), body, is_partial });
                }
            }
        }
        bail!("the server redirects in a cycle")
    }

    /// The whole resource, or its range.
    pub(super) async fn get(
        &self,
        location: &Location,
        bytes_max: usize,
        what: &str,
    ) -> anyhow::Result<Bytes> {
        let response = self.open(&location.url, location.range.as_ref(), what).await?;
        let ignored = location.range.clone().filter(|_| !response.is_partial);
        let bytes = response.whole(bytes_max).await?;
        let Some(range) = ignored else { return Ok(bytes) };
        let part = bytes.get(range.start as usize..range.end as usize);
        part.map(Bytes::copy_from_slice)
            .with_context(|| format!("{what} is shorter than its byte range"))
    }

    pub(super) fn request(
        &self,
        url: &Url,
        range: Option<&Range<u64>>,
    ) -> http::Result<Request<Bytes>> {
        let mut request = Request::get(url.as_str()).header(ACCEPT, "*/*");
        let is_own = |own: &Url| {
            own.host() == url.host() && (own.scheme() == "http" || url.scheme() == "https")
        };
        if let Some((_, login)) = self.login.as_ref().filter(|(own, _)| is_own(own)) {
            request = request.header(AUTHORIZATION, login);
        }
        if let Some(range) = range {
            request = request
                .header(RANGE, format!("bytes={}-{}", range.start, range.end.saturating_sub(1)));
        }
        let (cookies, host) = (self.cookies.lock(), url.host_str().unwrap_or_default());
        let own = cookies.iter().filter(|cookie| is_within(host, &cookie.domain));
        let pairs: Vec<_> =
            own.map(|Cookie { name, value, .. }| format!("{name}={value}")).collect();
        if !pairs.is_empty() {
            request = request.header(COOKIE, pairs.join("; "));
        }
        request.body(Bytes::new())
    }

    pub(super) fn keep_cookies(&self, url: &Url, headers: &HeaderMap) {
        let (mut cookies, host) = (self.cookies.lock(), url.host_str().unwrap_or_default());
        for line in headers.get_all(SET_COOKIE).iter().filter_map(|line| line.to_str().ok()) {
            let mut fields = line.split(';').filter_map(|field| field.trim().split_once('='));
            let Some((name, value)) = fields.next() else { continue };
            let domain = fields.find(|(name, _)| name.eq_ignore_ascii_case("domain"));
            let domain = domain.map(|(_, domain)| domain.trim_start_matches('.'));
            let domain = domain.filter(|domain| is_within(host, domain)).unwrap_or(host);
            cookies.retain(|known| (known.name.as_str(), known.domain.as_str()) != (name, domain));
            if cookies.len() == COOKIES_MAX {
                cookies.remove(0);
            }
            cookies.push(Cookie { domain: domain.into(), name: name.into(), value: value.into() });
        }
    }
}
