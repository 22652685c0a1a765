//! Keys, tokens, and nodes with a configuration file.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use headwater_access::signing;
use headwater_tests::cluster::member::{Member, Trio, until};
use headwater_tests::cluster::{Clip, claims};
use headwater_tests::conformance::client::Response;
use headwater_tests::node::free_at;
use headwater_tests::program::Program;
use http::Request;
use serde_json::{Value, json};

pub(crate) const STREAM: &str = "paid/cam";
pub(crate) const PLAYLIST: &str = "/hls/paid/cam/index.m3u8";

/// A key that signs tokens.
pub(crate) struct Key {
    pub(crate) private: String,
    /// Its section of the configuration file.
    pub(crate) config: String,
}

impl Key {
    pub(crate) fn eddsa() -> Self {
        let (private, public) = signing::new_key_pair().unwrap();
        Self { private, config: format!("[[auth.keys]]\npublic = \"\"\"{public}\"\"\"\n") }
    }

    pub(crate) fn hs256() -> Self {
        let private = signing::random_text(32).unwrap();
        Self { config: format!("[[auth.keys]]\nsecret = '{private}'\n"), private }
    }

    /// A token that lasts an hour, unless `claims` has `exp`.
    pub(crate) fn sign(&self, mut claims: Value) -> String {
        claims.as_object_mut().unwrap().entry("exp").or_insert(json!(now() + 3_600));
        signing::sign(&self.private, &claims).unwrap()
    }

    pub(crate) fn viewer(&self, id: &str) -> String {
        self.sign(json!({ "play": [STREAM], "sub": id, "jti": id }))
    }
}

pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

/// Up to three nodes, none started yet.
pub(crate) fn nodes(name: &str) -> Trio {
    let settings = [
        // No secret may appear at any level.
        ("LOG__FILTER", "info,headwater=debug"),
        // A busy machine must not cause elections: sessions are not counted during one.
        ("CLUSTER__ELECTION_MIN", "2s"),
        ("CLUSTER__ELECTION_MAX", "3s"),
        ("CLUSTER__SUSPECT_AFTER", "5s"),
        ("CLUSTER__PROPOSE_WITHIN", "10s"),
    ];
    Trio::new(&format!("access-{name}"), &settings).unwrap()
}

/// Starts the first node with this configuration.
pub(crate) async fn start(nodes: &mut Trio, config: &str) {
    nodes.members[0].configure(config).unwrap();
    nodes.members[0].restart().await.unwrap();
}

/// Joins the node at `index` as a relay.
pub(crate) async fn add_relay(nodes: &mut Trio, index: usize, config: &str) {
    nodes.members[index].configure(&format!("[cluster]\nrole = 'relay'\n{config}")).unwrap();
    nodes.join(index, 0).await.unwrap();
}

/// A free port at the address of the node at `index`.
pub(crate) fn free_address(index: u8) -> SocketAddr {
    let ip = Ipv4Addr::new(127, 0, 0, index + 1);
    (ip, free_at(ip, 1).unwrap()).into()
}

/// Publishes [`STREAM`] until the result is dropped.
pub(crate) async fn publish(node: &Member, key: &Key) -> (Clip, Program) {
    let (clip, token) = (Clip::create().await.unwrap(), key.sign(json!({ "publish": [STREAM] })));
    let encoder = clip.publish(&node.rtmp_url(&format!("{STREAM}?token={token}"))).unwrap();
    wait_for_playlist(node, &key.viewer("first")).await;
    (clip, encoder)
}

/// The multivariant playlist, once the node serves it.
pub(crate) async fn wait_for_playlist(node: &Member, token: &str) -> String {
    let path = format!("{PLAYLIST}?token={token}");
    until("the node serves the stream", || async { get(node, &path).await.status == 200 })
        .await
        .unwrap();
    get(node, &path).await.text().unwrap().to_owned()
}

/// The folder of the video rendition that a multivariant playlist lists.
pub(crate) fn video_folder(playlist: &str) -> String {
    let uri = playlist.lines().find(|line| line.starts_with("-/")).unwrap();
    format!("/hls/{STREAM}/{}", uri.strip_suffix("index.m3u8").unwrap())
}

/// The part that a media playlist announces.
pub(crate) fn next_part(playlist: &str) -> Option<&str> {
    let hint = playlist.lines().find(|line| line.starts_with("#EXT-X-PRELOAD-HINT:TYPE=PART"))?;
    hint.split('"').nth(1)
}

pub(crate) async fn get(node: &Member, path: &str) -> Response {
    node.client().get(path).await.unwrap()
}

/// Offers to play by WHEP, without ever connecting.
pub(crate) async fn offer_to_play(node: &Member, query: &str) -> Response {
    let request =
        Request::post(format!("/whep/{STREAM}?{query}")).header("content-type", "application/sdp");
    node.client().send(request, play_offer()).await.unwrap()
}

pub(crate) fn play_offer() -> Bytes {
    let h264 = "H264/90000\r\na=fmtp:96 packetization-mode=1;profile-level-id=42e01f";
    claims::offer().replace("sendonly", "recvonly").replace("VP8/90000", h264).into()
}

pub(crate) fn json_of(response: &Response) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_default()
}

/// The sum of the metric's lines that start like `name`.
pub(crate) async fn metric(node: &Member, name: &str) -> f64 {
    let response = get(node, "/metrics").await;
    let lines = response.text().unwrap().lines().filter(|line| line.starts_with(name));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

/// Runs a command of `headwater` that must succeed.
pub(crate) async fn run(node: &Member, arguments: &str) {
    let output = node.command(arguments).await.unwrap();
    assert!(output.status.success(), "{}", output.err);
}

/// Asserts that the node's log, metrics and API show none of `secrets`.
pub(crate) async fn assert_hidden(node: &Member, secrets: &[&str]) {
    let mut shown = node.log();
    for path in
        ["/metrics", "/api/v1/node", "/api/v1/sessions", "/api/v1/streams", "/api/v1/cluster"]
    {
        shown += get(node, path).await.text().unwrap();
    }
    for secret in secrets {
        assert_eq!(shown.lines().find(|line| line.contains(secret)), None);
    }
}
