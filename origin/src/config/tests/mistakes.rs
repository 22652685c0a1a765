//! Values that are valid, but probably not meant.

use crate::config::Config;

const SECRET: &str = "hidden-0123456789abcdef0123456789abcdef";

/// The warnings for `text`, in which `;` ends a line and `@` at its start stands for a good key.
fn warnings(text: &str) -> Vec<String> {
    let key = format!("[[auth.keys]];secret = '{SECRET}';");
    let text = text.strip_prefix('@').map_or(text.to_owned(), |rest| key + rest).replace(';', "\n");
    let config = Config::read(Some(("f", &text)), &[], []);
    config.unwrap_or_else(|errors| panic!("{text}\n{errors}")).warnings().to_vec()
}

/// Each text gets one warning, which starts with its key and contains its words.
fn assert_warned(cases: &[(&str, &str, &str)]) {
    for (text, key, says) in cases {
        let found = warnings(text);
        let is_expected = |warning: &String| warning.starts_with(key) && warning.contains(says);
        assert!(found.len() == 1 && is_expected(&found[0]), "{text} gives {found:?}");
        assert!(!found[0].contains("hidden"), "{found:?}");
    }
}

#[test]
fn a_bucket_that_would_be_a_folder_is_reported() {
    for to in [
        "s3:/bucket",
        "s3:bucket",
        "S3:/bucket",
        "s3//bucket",
        "s3:\\\\bucket",
        "gs:/bucket",
        "arn:aws:s3:::bucket",
        "nas:/recordings",
        "file:/recordings",
        "bucket.s3.amazonaws.com/a",
    ] {
        let text = format!("[[record]];streams = '**';to = '{to}'");
        assert_warned(&[(&text, "record.to (section 1)", "a folder on this machine")]);
    }
}

#[test]
fn mistakes_that_lose_recordings_are_reported() {
    let to = |rest: &str| format!("[[record]];streams = '**';to = {rest}");
    assert_warned(&[
        (&to("'s3://minio:9000/b'"), "record.to", "endpoint=URL"),
        (&to("'/tmp/a'"), "record.to", "reboot"),
        (&to("'file:///run/a'"), "record.to", "reboot"),
        (&to("'~/a'"), "record.to (line 3)", "home folder"),
        (&to("'s3://${BUCKET}'"), "record.to (line 3)", "variable"),
        (&to("'a';keep = '6m'"), "record.keep", "after 6 minutes"),
        (&to("'a';keep = '30s'"), "record.keep", "after 30 seconds"),
        (&to("'a';keep = '84m'"), "record.keep", "`m` is minutes"),
        (&to("'s3://b';options = ['access_key_id=hidden']"), "record.options", "give both"),
        (&to("'s3://b';options = ['endpoint=hidden:9000']"), "record.options", "http://"),
        (&to("'s3://b';options = ['region=a', 'region=b']"), "record.options", "twice"),
        (&to("'s3://b';options = ['region=']"), "record.options", "is empty"),
        (&to("'s3://b';options = ['region=$REGION']"), "record.options", "variable"),
        ("[recording];spool = '8MB'", "recording.spool", "segments are lost"),
        ("[recording];reserve = 0", "recording.reserve", "fill the disk"),
    ]);
}

#[test]
fn mistakes_in_access_are_reported() {
    let user = |rest: &str| format!("[[auth.users]];name = 'a';api = true;password = {rest}");
    let rule = |rest: &str| format!("[[auth.rules]];streams = '**';{rest}");
    let hook = "[[webhooks]];url = 'https://a.org/hidden';";
    assert_warned(&[
        ("[auth];jwks = 'https://a.org/hidden'", "auth.jwks", "cannot use the API"),
        ("[auth];jwks = 'http://a.org/hidden';audience = 'a'", "auth.jwks", "plain HTTP"),
        ("[auth];webhook = 'http://198.51.100.1/hidden'", "auth.webhook", "plain HTTP"),
        ("[auth];open = true;audience = 'a'", "auth.open", "protect nothing"),
        ("[auth];issuer = '{{ issuer }}'", "auth.issuer (line 2)", "template"),
        ("[auth];proxies = '0.0.0.0/0'", "auth.proxies", "every address"),
        ("[auth];proxies = '10.1.2.3/2'", "auth.proxies", "all of 0.0.0.0/2"),
        ("[auth];open = true;[ingest];policy = 'replace'", "ingest.policy", "take over"),
        ("@[rooms];guests = '**'", "rooms.guests", "any name"),
        ("@[srt];default_stream = 'cam'", "srt.default_stream", "refused"),
        ("[srt];passphrase = '${hidden_name}'", "srt.passphrase (line 2)", "literally"),
        ("[srt];passphrase = 'hidden words '", "srt.passphrase", "white space"),
        (&user("'$hidden_name'"), "auth.users.password (line 4)", "variable"),
        (&user("'hidden'"), "auth.users.password", "guessed"),
        (&user("'$2b$10$hidden'"), "auth.users.password", "hash"),
        (&user("'hidden words';networks = '10.0.0.1/8'"), "auth.users.networks", "all of"),
        ("[[auth.users]];name = 'a';password = 'hidden words'", "auth.users", "nothing"),
        (&user("'hidden words'").replace("'a'", "'any'"), "auth.users.name", "ordinary"),
        (&rule("publish = 'anyone'"), "auth.rules.publish", "any name"),
        (&rule("countries = 'uk';[auth];geo = 'a'"), "auth.rules.countries", "\"GB\""),
        (&format!("{hook}secret = 'hidden'"), "webhooks.secret", "guessed"),
        (&hook.replace("https", "http"), "webhooks.url", "plain HTTP"),
        (&hook.repeat(2), "webhooks (section 2)", "repeats"),
        ("[rooms];filter = 'http://a.org'", "rooms.filter", "plain HTTP"),
    ]);
}

#[test]
fn a_section_behind_a_wider_one_is_reported() {
    for (name, rest) in [
        ("auth.rules", ""),
        ("play.rules", ""),
        ("renditions", "ladder = '240p'"),
        ("drm", ""),
        ("ads", ""),
        ("record", "to = 'a'"),
    ] {
        let section = |pattern: &str| format!("[[{name}]];streams = '{pattern}';{rest};");
        for (wide, narrow) in [("**", "a/*"), ("a/**", "a/b/**"), ("a/*", "a/b")] {
            let key = format!("{name}.streams (section 2)");
            assert_warned(&[(&(section(wide) + &section(narrow)), &key, "never applies")]);
            assert_eq!(warnings(&(section(narrow) + &section(wide))), [""; 0]);
        }
    }
}

#[test]
fn patterns_in_the_syntax_of_other_programs_are_reported() {
    assert_warned(&[
        ("[[drm]];streams = '*'", "drm.streams", "with a slash"),
        ("[[ads]];streams = 'all_others'", "ads.streams", "of that name"),
        ("[relay];hot = 'live/.*'", "relay.hot", "regular expression"),
    ]);
}

#[test]
fn mistakes_in_media_are_reported() {
    let drm = |rest: &str| format!("[[drm]];streams = '**';{rest}");
    let ladder = "[[renditions]];streams = '**';ladder = ['240p', '480p'];[limits];";
    let push = "[[push]];streams = 'a';to = 'rtmp://a/hidden';";
    let pull = "[[pull]];stream = 'a';from = 'rtsp://a/hidden';";
    assert_warned(&[
        ("[media];max_group = '1s'", "ingest.keyframe_interval", "split"),
        ("[hls];part_target = '2s';[ingest];keyframe_interval = '1s'", "hls.part_target", "adds"),
        ("[media];window = '10s';[play];target_latency = '20s'", "play.target_latency", "window"),
        ("[limits];tracks = 1", "limits.tracks", "audio"),
        ("[[renditions]];streams = '**'", "renditions.ladder", "empty"),
        (&format!("{ladder}tracks = 3"), "renditions.ladder", "limits.tracks"),
        (&format!("{ladder}renditions = 1"), "renditions.ladder", "limits.renditions"),
        (&drm("keys = 'cpix:http://a.org/hidden'"), "drm.keys", "plain HTTP"),
        (&drm(&format!("keys = 'static:{0}:{0}'", "01".repeat(16))), "drm.keys", "guessed"),
        (&drm("headers = 'a: hidden'"), "drm.headers", "key server"),
        (
            &drm(
                "keys = 'cpix:https://a';aws_region = 'eu-west-1';headers = 'Authorization: hidden'",
            ),
            "drm.headers",
            "replaces",
        ),
        (&drm("keys = 'cpix:https://a';systems = ['widevine', 'clearkey']"), "drm.systems", "key"),
        (&drm("[auth];open = true"), "drm", "anyone"),
        (&format!("{pull}token = 'hidden'"), "pull.token", "WHEP"),
        (&format!("{pull}[cluster];role = 'relay'"), "pull", "relay"),
        (&format!("{push}token = 'hidden'"), "push.token", "WHIP"),
        (&push.replace("'a'", "'a/*'"), "push.to", "{stream}"),
        (&push.repeat(2), "push (section 2)", "repeats"),
    ]);
}

#[test]
fn mistakes_in_a_nodes_own_settings_are_reported() {
    let joins = format!("[cluster];join_secret = '{SECRET}';");
    let (public, acme) = ("[cluster];listen = '10.0.0.1:1';", "[http.tls.acme];domains = 'a.org';");
    let steering =
        "[steering];url = 'https://a';[[steering.pathways]];name = 'a';url = 'https://a'";
    assert_warned(&[
        ("data = '/tmp/a'", "data", "reboot"),
        ("data = '$STATE_DIRECTORY/a'", "data (line 1)", "variable"),
        ("[webrtc];listen = '[::1]:1';public_addresses = '192.0.2.1'", "webrtc.listen", "loopback"),
        (&format!("{public}http = 'http://localhost:1'"), "cluster.http", "loopback"),
        (&format!("{public}advertise = '0.0.0.0:1'"), "cluster.advertise", "cannot reach"),
        (&format!("{joins}relay_secret = '{SECRET}'"), "cluster.relay_secret", "two secrets"),
        (&format!("{joins}role = 'relay'"), "cluster.join_secret", "add origins"),
        (&format!("{joins}join_url = 'http://a.org'"), "cluster.join_url", "plain HTTP"),
        ("[cluster];first = 'a'", "cluster.first", "no effect"),
        ("[cluster];forget_relays_after = '10s'", "cluster.forget_relays_after", "restarts"),
        ("[cluster];election_max = '3s'", "cluster.propose_within", "election"),
        (&format!("{acme}directory = 'https://acme-staging.a/'"), "http.tls.acme", "staging"),
        (&format!("{acme}email = 'a'"), "http.tls.acme.email", "no e-mail"),
        ("[http.tls.acme];email = 'a@a.org'", "http.tls.acme.domains", "is empty"),
        ("[http.tls.acme];domains = 'a.local'", "http.tls.acme.domains", "public name"),
        ("[rooms];listeners = 50000", "rooms.listeners", "http_connections"),
        ("[limits];uplink_load = 80", "limits.uplink_load", "cluster.capacity"),
        ("[limits];client_requests = 5", "limits.client_requests", "player"),
        ("[limits];client_downloads = 50", "limits.client_downloads", "downloads"),
        ("[limits];publisher_bitrate = '100k'", "limits.publisher_bitrate", "disconnected"),
        ("[limits];playlist_memory = '256k'", "limits.playlist_memory", "short"),
        ("[auth];proxies = '::2';[limits];http_idle_timeout = '9s'", "limits.http_idle", "60 s"),
        ("[log];filter = 'headwater_sfu=debug'", "log.filter", "errors"),
        ("[log];filter = 'trace'", "log.filter", "slows"),
        ("[telemetry];headers = 'a: hidden'", "telemetry.headers", "telemetry.otlp"),
        ("[telemetry];headers = 'a: b';otlp = 'http://a.org'", "telemetry.otlp", "plain HTTP"),
        ("[telemetry];otlp = 'http://a:4317'", "telemetry.otlp", "gRPC"),
        (&format!("{steering};weight = 0"), "steering.pathways", "weight"),
    ]);
}

#[test]
fn sound_configurations_get_no_warning() {
    for text in [
        "@[auth];jwks = 'https://a.org/keys';audience = 'a';proxies = ['10.0.0.0/8', '::2']",
        "[auth];webhook = 'http://auth.svc:9000';[rooms];filter = 'http://10.0.0.1'",
        "[auth];open = true;[rooms];guests = '**'",
        "@[srt];default_stream = 'cam';[[auth.rules]];streams = 'cam';publish = 'anyone'",
        "[[record]];streams = '**';to = 's3://bucket/a:b';keep = '6 months'",
        "[[record]];streams = ['*', '*/*'];to = './s3:a';keep = '90min'",
        "[[record]];streams = '**';to = 's3/recordings';keep = '0s'",
        "[[renditions]];streams = 'a';[[renditions]];streams = '**';ladder = '240p'",
        "[[push]];streams = '**';to = 'https://a.org/whip/{stream}';token = 'a'",
        "[limits];uplink_load = 80;[cluster];capacity = '1G'",
        "[limits];http_connections = 100;downloads = 1",
        "[log];filter = 'warn,headwater_sfu=trace'",
    ] {
        assert_eq!(warnings(text), [""; 0], "{text}");
    }
}

#[test]
fn an_empty_variable_that_turns_a_secret_off_is_reported() {
    let variable = ("HEADWATER_SRT__PASSPHRASE".to_owned(), String::new());
    let config = Config::read(None, &[], [variable]).unwrap();
    let expected = "srt.passphrase (HEADWATER_SRT__PASSPHRASE): is empty";
    assert!(config.warnings()[0].starts_with(expected), "{:?}", config.warnings());
}

#[test]
fn a_placeholder_that_a_variable_overrides_is_not_reported() {
    let text = "[srt]\npassphrase = '${PASSPHRASE}'\n[[auth.keys]]\nsecret = '<a secret>'";
    let variables = [
        ("HEADWATER_SRT__PASSPHRASE".to_owned(), SECRET.to_owned()),
        ("HEADWATER_AUTH__KEYS".to_owned(), format!("[{{ secret = '{SECRET}' }}]")),
    ];
    let config = Config::read(Some(("f", text)), &[], variables).unwrap();
    assert_eq!(config.warnings(), [""; 0]);
}
