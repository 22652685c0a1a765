//! Puts a storage's failures into words.

use std::error::Error;

const MESSAGE_CHARS_MAX: usize = 400;

/// Signs in the client's text, most of them S3's error codes, and what they mean.
const CAUSES: [(&str, &str); 9] = [
    ("NoSuchBucket", "the bucket does not exist: create it"),
    ("InvalidAccessKeyId", "the storage does not know the access_key_id"),
    ("SignatureDoesNotMatch", "the storage refuses the secret_access_key"),
    ("RequestTimeTooSkewed", "this machine's clock is too far from the storage's"),
    ("ExpiredToken", "the storage's session token has expired"),
    (
        "AccessDenied",
        "these credentials may not use the bucket: allow them to list, get, put and delete",
    ),
    ("XMinioStorageFull", "the storage is full"),
    ("PermanentRedirect", WRONG_REGION),
    ("incorrectly configured region", WRONG_REGION),
];
/// The same for failures before any answer of a storage.
const NETWORK_CAUSES: [(&str, &str); 9] = [
    ("Connection refused", "nothing listens at the storage's address (Connection refused)"),
    ("dns error", "the storage's host name has no address"),
    ("unreachable", "there is no route to the storage"),
    ("timed out", NO_ANSWER),
    ("corrupt message", "the storage does not speak TLS at this port: check the endpoint's scheme"),
    (
        "invalid peer certificate",
        "the storage's certificate is not trusted by this machine, or is for another name",
    ),
    ("HTTP request to an HTTPS", "the storage needs TLS: start the endpoint with https://"),
    ("<html", NO_STORAGE),
    ("<HTML", NO_STORAGE),
];
const PROXY_VARIABLES: [&str; 6] =
    ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"];
pub(crate) const NO_ANSWER: &str = "the storage does not answer";
const NO_STORAGE: &str =
    "the endpoint answers with a web page: check its port, and any proxy before it";
const WRONG_REGION: &str =
    "the bucket is in another region: name that in `options`, as in \"region=eu-west-1\"";

/// The result has no credentials.
pub(super) fn in_words(error: &object_store::Error) -> String {
    let text = error.to_string();
    let region = text
        .split_once("<Region>")
        .and_then(|(_, rest)| rest.split_once('<'))
        .map(|(region, _)| region);
    if let Some(region) = region.filter(|region| {
        text.contains("AuthorizationHeaderMalformed") && (1..64).contains(&region.len())
    }) {
        return format!(
            "the bucket is in the region {region}: put \"region={region}\" in `options`"
        );
    }
    if let Some((sign, cause)) = CAUSES.iter().find(|(sign, _)| text.contains(sign)) {
        return if sign.contains(' ') { (*cause).into() } else { format!("{cause} ({sign})") };
    }
    let chain: String = std::iter::successors(Some(error as &dyn Error), |error| (*error).source())
        .map(ToString::to_string)
        .collect();
    if let Some((_, cause)) = NETWORK_CAUSES.iter().find(|(sign, _)| chain.contains(sign)) {
        let proxy = PROXY_VARIABLES.iter().find(|name| std::env::var_os(name).is_some());
        return match proxy {
            Some(name) => format!(
                "{cause}. Its requests go through the proxy in {name}, unless NO_PROXY names it"
            ),
            None => (*cause).into(),
        };
    }
    // A URL's query may have a signature.
    let words = text
        .split_whitespace()
        .map(|word| word.split_once('?').filter(|it| it.0.contains("://")).map_or(word, |it| it.0));
    words.collect::<Vec<_>>().join(" ").chars().take(MESSAGE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse as _;
    use http::StatusCode;

    use crate::Archive;

    /// What the operator is told of a bucket that gives this answer.
    async fn told(status: StatusCode, body: &'static str) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let bucket = axum::Router::new().fallback(async move || (status, body).into_response());
        tokio::spawn(axum::serve(listener, bucket).into_future());
        told_of(&endpoint).await
    }

    async fn told_of(endpoint: &str) -> String {
        let options = [
            ("endpoint", endpoint),
            ("access_key_id", "AKIAEXAMPLE"),
            ("secret_access_key", "secret"),
        ];
        let archive =
            Archive::open("s3://shows", &options.map(|(name, value)| (name.into(), value.into())))
                .unwrap();
        archive.streams().await.unwrap_err().to_string()
    }

    #[tokio::test]
    async fn an_endpoint_that_is_no_storage_is_named() {
        let unused = tokio::net::TcpSocket::new_v4().unwrap();
        unused.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = unused.local_addr().unwrap();
        assert!(told_of(&format!("http://{address}")).await.starts_with("nothing listens"));
        tokio::spawn(axum::serve(unused.listen(8).unwrap(), axum::Router::new()).into_future());
        assert!(told_of(&format!("https://{address}")).await.contains("does not speak TLS"));
        assert!(told(StatusCode::NOT_FOUND, "<html>Welcome</html>").await.contains("a web page"));
    }

    #[tokio::test]
    async fn a_wrong_region_is_asked_for_and_refused_keys_are_not_repeated() {
        let malformed =
            "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-2</Region></Error>";
        assert!(told(StatusCode::BAD_REQUEST, malformed).await.contains("\"region=eu-west-2\""));
        assert!(told(StatusCode::MOVED_PERMANENTLY, "").await.contains("another region"));
        let unknown = "<Error><Code>InvalidAccessKeyId</Code><AWSAccessKeyId>AKIAEXAMPLE</AWSAccessKeyId></Error>";
        assert_eq!(
            told(StatusCode::FORBIDDEN, unknown).await,
            "the storage does not know the access_key_id (InvalidAccessKeyId)"
        );
    }
}
