//! Adding a way to authenticate takes nothing from another.

use super::services::Services;
use super::*;

const STREAM: &str = "shop/cam";
const CLUSTER_SECRET: &str = "the cluster's secret of thirty-two bytes";

#[derive(Clone, Copy, PartialEq, Debug)]
enum Way {
    OwnKey,
    ClusterKey,
    KeySet,
    Password,
    Webhook,
    OpenRule,
}

const WAYS: [Way; 6] =
    [Way::OwnKey, Way::ClusterKey, Way::KeySet, Way::Password, Way::Webhook, Way::OpenRule];

fn glob(text: &str) -> StreamGlob {
    StreamGlob::parse(text).unwrap()
}

fn user(streams: &str) -> User {
    let (publish, play) = (vec![glob(streams)], vec![glob(streams)]);
    User {
        name: "hall".into(),
        password: Secret("hidden".into()),
        publish,
        play,
        ..User::default()
    }
}

impl Way {
    fn add(self, settings: &mut Settings) {
        match self {
            Self::OwnKey => {
                settings.keys.push(Key::Secret(Secret(SECRET.into())));
                (settings.issuer, settings.audience) = (Some("shop".into()), Some("video".into()));
            }
            Self::ClusterKey => {
                settings.cluster_key = Some(Key::Secret(Secret(CLUSTER_SECRET.into())));
                settings.rules.push(Rule::new(glob("shop/**")));
            }
            Self::KeySet => {
                settings.jwks.push("keys".into());
                (settings.jwks_issuer, settings.jwks_audience) =
                    (Some("id".into()), Some("all".into()));
            }
            Self::Password => settings.users.push(user("shop/**")),
            Self::Webhook => settings.webhook = Some(Secret("hook".into())),
            Self::OpenRule => {
                let anyone = Some(Audience::Anyone);
                settings.rules.push(Rule {
                    play: anyone,
                    publish: anyone,
                    ..Rule::new(glob("free/**"))
                });
            }
        }
    }

    /// A stream, and the query that may use it.
    fn attempt(self, provider: &str) -> (&'static str, String) {
        let token = |key, iss: Option<&str>, aud: Option<&str>| {
            let claims = json!({ "play": [STREAM], "publish": [STREAM], "room": ["read"], "iss": iss, "aud": aud });
            (STREAM, format!("token={}", signed(key, claims)))
        };
        match self {
            Self::OwnKey => token(SECRET, Some("shop"), Some("video")),
            Self::ClusterKey => token(CLUSTER_SECRET, None, None),
            Self::KeySet => token(provider, Some("id"), Some("all")),
            Self::Password => (STREAM, "user=hall&pass=hidden".into()),
            Self::Webhook => (STREAM, "token=known-to-the-service".into()),
            Self::OpenRule => ("free/cam", String::new()),
        }
    }
}

#[tokio::test]
async fn each_way_works_beside_each_other_one_at_every_entry() {
    let (provider, public) = signing::new_key_pair().unwrap();
    let der = BASE64_STANDARD.decode(public.lines().nth(1).unwrap()).unwrap();
    let x = BASE64_URL_SAFE_NO_PAD.encode(&der[der.len() - 32..]);
    let key_set = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] });
    let webhook = |question: &Value| {
        Some((if question["token"] == "known-to-the-service" { 200 } else { 403 }, ""))
    };
    let entries = [
        (Action::Publish, Protocol::Rtmp),
        (Action::Publish, Protocol::Srt),
        (Action::Publish, Protocol::WebRtc),
        (Action::Play, Protocol::Srt),
        (Action::Play, Protocol::WebRtc),
        (Action::Play, Protocol::Hls),
        (Action::Play, Protocol::Room),
    ];
    for (way, other) in WAYS.into_iter().flat_map(|way| WAYS.map(|other| (way, other))) {
        let access = access(|settings| {
            settings.keys.clear();
            WAYS.into_iter().filter(|it| [way, other].contains(it)).for_each(|it| it.add(settings));
        });
        Services { key_set: key_set.clone(), webhook: Some(webhook), ..Services::default() }
            .serve(&access);
        let (stream, query) = way.attempt(&provider);
        for (action, protocol) in entries {
            let request = AccessRequest { protocol, ..request(action, stream, &query) };
            let refusal = access.authorize(&request).await.err().map(|it| it.to_string());
            assert_eq!(refusal, None, "{way:?} beside {other:?}: {action:?} by {protocol:?}");
        }
    }
}

/// A node with a user for `hall/**` and `shop/**`, and stream keys for `shop`.
fn with_keys_and_a_user(has_own_key: bool) -> Access {
    let access = access(|settings| {
        settings.keys.truncate(usize::from(has_own_key));
        Way::ClusterKey.add(settings);
        settings.users = vec![user("hall/**"), User { name: "shop".into(), ..user("shop/**") }];
    });
    access.set_key_applications(vec![glob("shop")]);
    access
}

fn is_asked(access: &Access, application: &str, query: &str) -> bool {
    access.rtmp_challenge_at(CLIENT.into(), application, query).is_some()
}

#[tokio::test]
async fn an_encoder_is_asked_to_log_in_where_it_can_have_no_stream_key() {
    let access = with_keys_and_a_user(false);
    assert_eq!(access.rtmp_challenge(CLIENT.into()), None);
    let asked = ["hall", "shop", "other"].map(|application| is_asked(&access, application, ""));
    assert_eq!(asked, [true, false, false]);
    assert!(is_asked(&access, "shop", "login"));
}

#[tokio::test]
async fn a_wrong_guess_is_corrected_at_the_next_attempt() {
    let access = with_keys_and_a_user(false);
    // It has a key from elsewhere, and gives up at the question.
    assert_eq!([(); 2].map(|()| is_asked(&access, "hall", "")), [true, false]);
    // It has only a password, and is refused without it.
    assert!(!is_asked(&access, "shop", "") && access.ask_rtmp_login_next(CLIENT.into(), "shop"));
    assert!(is_asked(&access, "shop", ""));
    assert!(!access.ask_rtmp_login_next(CLIENT.into(), "other"));
}

#[tokio::test]
async fn where_tokens_come_from_elsewhere_only_an_address_that_has_logged_in_is_asked() {
    let access = with_keys_and_a_user(true);
    assert!(!is_asked(&access, "hall", ""));
    assert!(is_asked(&access, "hall", "authmod=adobe&user=hall"));
    assert!(is_asked(&access, "hall", ""));
    assert_eq!(access.rtmp_challenge_at([203, 0, 113, 1].into(), "hall", ""), None);
}
