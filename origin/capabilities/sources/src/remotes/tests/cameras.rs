//! What cameras do, one test for each.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use headwater_context::Capability as _;
use headwater_media::{Frame, TrackName};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::Value;

use super::Puller;
use super::camera::{
    Camera, FRAME_TICKS, GOP, Listening, PPS, Packet, Request, SPS, VIDEO, number_of, payloads,
    slice,
};

const PATH: &str = "/hidden?channel=1";
const START_CODE: &[u8] = &[0, 0, 0, 1];
const AAC: &str = "m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/16000\r\na=fmtp:97 mode=AAC-hbr;config=1408;sizelength=13;indexlength=3\r\na=control:track2\r\n";
/// A frame of silence in mono.
const SILENCE: &[u8] = &[0x01, 0x18, 0x20, 0x07];

pub(super) async fn pull(camera: Camera) -> (Puller, Listening) {
    let listening = camera.listen().await;
    (Puller::start(&format!("rtsp://ann:hidden-word@{}{PATH}", listening.address)).await, listening)
}

/// Checks that the next frames are whole and consecutive.
pub(super) async fn expect_video(puller: &Puller, count: u32) -> Vec<Frame> {
    let frames = puller.frames(&TrackName::video(), count as usize).await;
    for (number, frame) in (number_of(&frames[0].payload)..).zip(&frames) {
        assert!(
            frame.payload.ends_with(&slice(number)),
            "frame {} where {number} is due",
            number_of(&frame.payload)
        );
        assert_eq!(frame.keyframe, number.is_multiple_of(GOP), "frame {number}");
    }
    frames
}

/// Checks that it plays evenly, on its first connection and without a problem. Returns its requests.
async fn plays(camera: Camera) -> Vec<Request> {
    plays_for(camera, 3 * GOP).await
}

async fn plays_for(camera: Camera, count: u32) -> Vec<Request> {
    let (puller, camera) = pull(camera).await;
    let frames = expect_video(&puller, count).await;
    let steps: Vec<_> =
        frames.windows(2).map(|pair| pair[1].pts.since(pair[0].pts).micros()).collect();
    assert!(steps.iter().all(|step| *step == 40_000), "{steps:?}");
    assert_eq!(puller.until(|_| true).await["problem"], Value::Null);
    let requests = camera.requests.lock().clone();
    assert_eq!(urls(&requests, "PLAY").len(), 1);
    requests
}

/// The URLs of the requests with a method, from their path on.
fn urls<'a>(requests: &'a [Request], method: &str) -> Vec<&'a str> {
    let of_method = requests.iter().filter(|request| request.method == method);
    of_method.map(|request| request.url.splitn(4, '/').nth(3).unwrap_or_default()).collect()
}

fn described(media: impl Into<Vec<u8>>) -> Camera {
    Camera { media: media.into(), ..Camera::default() }
}

fn answering(answer: fn(&Request, &mut String)) -> Camera {
    Camera { answer, ..Camera::default() }
}

fn sending(packets: fn(u32, &mut Vec<Packet>)) -> Camera {
    Camera { packets, ..Camera::default() }
}

/// Replaces a frame's packets.
fn repack(packets: &mut Vec<Packet>, payloads: Vec<Vec<u8>>) {
    let (model, count) = (packets[0].clone(), payloads.len());
    let packet = |(at, payload)| Packet { marker: at + 1 == count, payload, ..model.clone() };
    *packets = payloads.into_iter().enumerate().map(packet).collect();
}

/// Adds the audio that is due with a frame of video: `samples` a packet, at 16 kHz.
fn add_audio(
    number: u32,
    packets: &mut Vec<Packet>,
    (payload_type, samples): (u8, u32),
    payload: &[u8],
) {
    let due = |number: u32| (number * 640).div_ceil(samples);
    let packet = |at| Packet {
        channel: 2,
        payload_type,
        marker: true,
        timestamp: at * samples,
        ssrc: 2,
        payload: payload.into(),
    };
    packets.extend((due(number)..due(number + 1)).map(packet));
}

/// Checks that it has video, and AAC at `rate`. Returns some of that.
async fn expect_audio(camera: Camera, rate: u32) -> Vec<Frame> {
    let (puller, _) = pull(camera).await;
    let frames = puller.frames(&TrackName::audio(), 20).await;
    let config = puller.broadcast().unwrap().track(&TrackName::audio()).unwrap().config().unwrap();
    assert_eq!((config.codec.name(), config.codec.audio().unwrap().0), ("aac", rate));
    expect_video(&puller, GOP).await;
    frames
}

#[tokio::test]
async fn a_camera_that_follows_the_standards_plays_and_gets_a_teardown() {
    let (puller, camera) = pull(Camera::default()).await;
    expect_video(&puller, 2 * GOP).await;
    puller.node.reload(&*puller.sources, "");
    puller.until(|_| !urls(&camera.requests.lock(), "TEARDOWN").is_empty()).await;
    assert!(camera.requests.lock().iter().all(|request| !request.url.contains("hidden-word")));
}

#[tokio::test]
async fn a_control_follows_a_base_with_a_query_and_doubles_no_slash() {
    let base = |request: &Request, head: &mut String| {
        *head += &format!("Content-Base: {}/\r\n", request.url)
    };
    let camera = Camera { answer: base, ..described(VIDEO.replace("track1", "/track1")) };
    assert_eq!(urls(&plays(camera).await, "SETUP"), ["hidden?channel=1/track1"]);
}

#[tokio::test]
async fn a_description_may_have_a_negative_port_and_binary_junk() {
    plays(described(
        [b"c=IN IP4 \xff\xfe\x01\r\n", VIDEO.replace("video 0", "video -1353744643").as_bytes()]
            .concat(),
    ))
    .await;
}

#[tokio::test]
async fn parameter_sets_may_be_only_in_the_description_and_have_start_codes() {
    let [sps, pps] = [SPS, PPS].map(|set| BASE64_STANDARD.encode([START_CODE, set].concat()));
    let media = VIDEO.replace("90000", "90000 ")
        + &format!("a=fmtp:96 sprop-parameter-sets={sps},{pps}\r\n");
    plays(Camera {
        packets: |number, packets| repack(packets, payloads(&slice(number))),
        ..described(media)
    })
    .await;
}

#[tokio::test]
async fn video_without_parameter_sets_says_so_and_does_not_blame_its_keyframes() {
    let (puller, _) =
        pull(sending(|number, packets| repack(packets, payloads(&slice(number))))).await;
    let source = puller.expect_problem("parameter sets").await;
    assert!(!source["problem"].as_str().unwrap().contains("interval"), "{source}");
}

#[tokio::test]
async fn a_payload_type_may_be_low_and_a_control_absolute() {
    let media =
        VIDEO.replace("96", "35").replace("track1", "rtsp://192.0.2.9/?inst=1&stream=video");
    let packets = |_, packets: &mut Vec<Packet>| {
        packets.iter_mut().for_each(|packet| packet.payload_type = 35)
    };
    assert_eq!(
        urls(&plays(Camera { packets, ..described(media) }).await, "SETUP"),
        ["?inst=1&stream=video"]
    );
}

#[tokio::test]
async fn a_backchannel_is_left_alone_unless_all_tracks_are_marked_so() {
    plays(described(format!("{VIDEO}a=sendonly\r\n"))).await;
    assert_eq!(
        urls(&plays(described(format!("{VIDEO}{AAC}a=sendonly\r\n"))).await, "SETUP").len(),
        1
    );
}

#[tokio::test]
async fn a_short_session_is_kept_alive_although_a_keep_alive_is_refused_with_an_old_number() {
    let camera = answering(|request, head| match request.method.as_str() {
        "SETUP" => *head = head.replace("timeout=60", "timeout=3"),
        "OPTIONS" => *head += "Public: DESCRIBE, GET_PARAMETER\r\n",
        "GET_PARAMETER" => *head = "400 Bad Request\r\nCSeq: 1\r\n".into(),
        _ => {}
    });
    let requests = plays_for(camera, 12 * GOP).await;
    assert!(
        urls(&requests, "GET_PARAMETER").len() == 1 && urls(&requests, "OPTIONS").len() > 1,
        "{requests:?}"
    );
}

#[tokio::test]
async fn a_session_may_be_zero_and_the_server_may_ask_too() {
    let wire = |number, wire: &mut Vec<Vec<u8>>| {
        wire.extend((number == 3).then(|| b"OPTIONS * RTSP/1.0\r\nCSeq: 77\r\n\r\n".into()))
    };
    let requests =
        plays(Camera { wire, ..answering(|_, head| *head = head.replace("7;timeout=60", "0")) })
            .await;
    let has = |method, name, value| {
        requests.iter().any(|it| it.method == method && it.header(name) == value)
    };
    assert!(has("PLAY", "Session", "0") && has("RTSP/1.0", "CSeq", "77"), "{requests:?}");
}

#[tokio::test]
async fn a_response_may_have_a_line_of_one_space() {
    plays(answering(|_, head| *head += "RTP-Info: url=track1;seq=1\r\n \r\n")).await;
}

fn sha256(bytes: &[u8]) -> String {
    digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

#[tokio::test]
async fn digest_may_name_sha_256_in_quotes_and_is_preferred_to_basic() {
    let requests = plays(answering(|request, head| {
        let asked = sha256(format!("{}:{}", request.method, request.url).as_bytes());
        let right = sha256(format!("{}:abc:{asked}", sha256(b"ann:Camera:hidden-word")).as_bytes());
        if !request.header("Authorization").contains(&right) {
            *head = "401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"Camera\"\r\n\
                WWW-Authenticate: Digest realm=\"Camera\", nonce=\"abc\", algorithm=\"SHA-256\"\r\n"
                .into();
        }
    }))
    .await;
    assert!(requests.iter().all(|request| !request.header("Authorization").starts_with("Basic")));
}

#[tokio::test]
async fn a_redirect_is_followed_with_the_login() {
    let requests = plays(answering(|request, head| {
        if request.header("Authorization")
            != format!("Basic {}", BASE64_STANDARD.encode("ann:hidden-word"))
        {
            *head = "401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"Camera\"\r\n".into();
        } else if request.method == "DESCRIBE" && request.url.ends_with(PATH) {
            *head = format!("302 Found\r\nLocation: {}\r\n", request.url.replace(PATH, "/moved"));
        }
    }))
    .await;
    assert_eq!(urls(&requests, "PLAY"), ["moved"]);
}

#[tokio::test]
async fn a_camera_may_choose_other_channels_and_put_garbage_between_packets() {
    plays(Camera {
        answer: |_, head| *head = head.replace("interleaved=0-1", "interleaved=6-7"),
        packets: |_, packets| packets.iter_mut().for_each(|packet| packet.channel = 6),
        wire: |_, wire| wire.insert(1, b"\0\x01$\xffRT junk".into()),
        ..Camera::default()
    })
    .await;
}

#[tokio::test]
async fn the_packets_of_a_stale_session_are_kept_out() {
    plays(sending(|number, packets| {
        let stale = Packet {
            ssrc: 9,
            timestamp: number * FRAME_TICKS + 7_000_000,
            payload: slice(1),
            ..packets[0].clone()
        };
        packets.insert(1, Packet { marker: true, ..stale });
    }))
    .await;
}

#[tokio::test]
async fn a_new_ssrc_and_a_clock_that_jumps_lose_no_frame() {
    let (puller, _) = pull(sending(|number, packets| {
        for packet in packets {
            packet.ssrc = if number < 3 * GOP { 1 } else { 5 };
            let jump = [0, 900_000_000, 0, 3_000_000_000][(number as usize / 13).min(3)];
            packet.timestamp = packet.timestamp.wrapping_add(jump);
        }
    }))
    .await;
    let frames = expect_video(&puller, 6 * GOP).await;
    assert!(
        frames
            .is_sorted_by(|one, next| (1..10_000_000).contains(&next.pts.since(one.pts).micros()))
    );
}

#[tokio::test]
async fn a_whole_keyframe_may_come_as_the_fragments_of_its_sps() {
    plays(sending(|number, packets| {
        if number.is_multiple_of(GOP) {
            repack(packets, payloads(&[SPS, PPS, &slice(number)].join(START_CODE)));
        }
    }))
    .await;
}

#[tokio::test]
async fn parameter_sets_may_have_a_marker_and_another_frames_timestamp() {
    plays(sending(|_, packets| {
        for set in packets.iter_mut().filter(|packet| [SPS, PPS].contains(&&packet.payload[..])) {
            (set.marker, set.timestamp) = (true, set.timestamp.wrapping_sub(FRAME_TICKS));
        }
    }))
    .await;
}

#[tokio::test]
async fn a_fragment_may_be_both_first_and_last_and_markers_may_be_missing() {
    plays(sending(|number, packets| {
        if !number.is_multiple_of(GOP) {
            repack(packets, vec![[&[0x5c, 0xc1], &slice(number)[1..]].concat()]);
        }
        packets.iter_mut().for_each(|packet| packet.marker = false);
    }))
    .await;
}

#[tokio::test]
async fn udp_is_the_fall_back_and_its_packets_are_put_in_order() {
    plays(Camera {
        answer: |request, head| {
            if request.header("Transport").contains("TCP") {
                *head = "461 Unsupported Transport\r\n".into();
            }
        },
        wire: |number, wire| wire.rotate_right(usize::from(number > 0)),
        ..Camera::default()
    })
    .await;
}

#[tokio::test]
async fn a_frame_that_lacks_a_packet_is_dropped_and_the_loss_is_told() {
    let wire = |number, wire: &mut Vec<Vec<u8>>| drop((number == 2 * GOP).then(|| wire.remove(3)));
    let (puller, _) = pull(Camera { wire, ..Camera::default() }).await;
    for frame in puller.frames(&TrackName::video(), 40).await {
        assert!(frame.payload.ends_with(&slice(number_of(&frame.payload))));
    }
    puller.expect_problem("packets from the camera are lost").await;
}

#[tokio::test]
async fn aac_may_have_empty_frames() {
    let packets = |number, packets: &mut _| {
        add_audio(number, packets, (97, 1_024), &[&[0, 32, 0, 0, 0, 32], SILENCE].concat())
    };
    let frames =
        expect_audio(Camera { packets, ..described(format!("{VIDEO}{AAC}")) }, 16_000).await;
    assert!(frames.iter().all(|frame| frame.payload == SILENCE));
}

#[tokio::test]
async fn aac_may_be_described_without_its_configuration_or_with_a_wrong_one() {
    let packets = |number, packets: &mut _| {
        add_audio(number, packets, (97, 1_024), &[&[0, 16, 0, 32], SILENCE].concat())
    };
    for audio in
        [AAC.replace("1408", ""), AAC.replace("1408", "1190"), AAC.replace("a=fmtp", "a=other")]
    {
        let frames =
            expect_audio(Camera { packets, ..described(format!("{VIDEO}{audio}")) }, 16_000).await;
        assert!(frames.iter().all(|frame| frame.payload == SILENCE));
    }
}

#[tokio::test]
async fn h265_may_have_no_idr_frames_and_be_joined_between_keyframes() {
    /// Of x265, for 64 x 64 pixels.
    const SETS: [&[u8]; 3] = [
        b"\x40\x01\x0c\x01\xff\xff\x01\x60\x00\x00\x03\x00\x90\x00\x00\x03\x00\x00\x03\x00\x1e\x92\x80\x90",
        b"\x42\x01\x01\x01\x60\x00\x00\x03\x00\x90\x00\x00\x03\x00\x00\x03\x00\x1e\xa0\x20\
            \x81\x05\x96\x4a\x92\x4c\xaf\x01\x68\x08\x00\x00\x03\x00\x08\x00\x00\x03\x00\xc8\x40",
        b"\x44\x01\xc1\x72\xb4\x22\x40",
    ];
    let packets = |number: u32, packets: &mut Vec<Packet>| {
        let [cra, trailing] = [b"\x2a\x01\xac\x28", b"\x02\x01\xd0\x09"]
            .map(|header| [header, &slice(number)[4..60]].concat());
        let keyframe = SETS.iter().map(|set| set.to_vec()).chain([cra]).collect();
        repack(packets, if number % GOP == 5 { keyframe } else { vec![trailing] });
    };
    let (puller, _) = pull(Camera { packets, ..described(VIDEO.replace("H264", "H265")) }).await;
    let frames = puller.frames(&TrackName::video(), 2 * GOP as usize).await;
    assert!((0..).zip(frames).all(|(at, frame)| frame.keyframe == (at % GOP == 0)));
}

#[tokio::test]
async fn latm_may_have_a_configuration_that_ends_early_or_with_an_extension() {
    for config in ["40002810", "40002810adca00"] {
        let audio = "m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MP4A-LATM/16000\r\na=control:2\r\n";
        let media = format!("{VIDEO}{audio}a=fmtp:97 cpresent=0;config={config}\r\n");
        let packets = |number, packets: &mut _| {
            add_audio(number, packets, (97, 1_024), &[&[4], SILENCE].concat())
        };
        let frames = expect_audio(Camera { packets, ..described(media) }, 16_000).await;
        assert!(frames.iter().all(|frame| frame.payload == SILENCE));
    }
}

#[tokio::test]
async fn a_track_that_cannot_be_used_or_is_not_sent_costs_only_itself() {
    for (audio, words) in
        [(AAC.replace("MPEG4-GENERIC", "G726-32"), "it is G726-32"), (AAC.into(), "sends none")]
    {
        let (puller, _) =
            pull(described(format!("{VIDEO}{audio}m=application 0 RTP/AVP 107\r\n"))).await;
        expect_video(&puller, GOP).await;
        assert_eq!(puller.expect_problem(words).await["state"], "connected");
    }
}

#[tokio::test]
async fn a_camera_that_hangs_up_is_dialled_again_and_its_stream_goes_on() {
    let wire =
        |number, wire: &mut Vec<Vec<u8>>| wire.extend((number == 2 * GOP - 1).then(Vec::new));
    let (puller, camera) = pull(Camera { wire, ..Camera::default() }).await;
    let frames = puller.frames(&TrackName::video(), 3 * GOP as usize).await;
    assert!(frames.is_sorted_by(|one, next| one.dts.micros() < next.dts.micros()));
    assert!(urls(&camera.requests.lock(), "PLAY").len() > 1);
}

#[tokio::test]
async fn rtsps_trusts_a_self_signed_certificate_only_by_its_fingerprint() {
    let made = rcgen::generate_simple_self_signed(["camera".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap();
    let config =
        config.with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key).unwrap();
    let camera = Camera { tls: Some(Arc::new(config).into()), ..Camera::default() }.listen().await;
    let (from, fingerprint) =
        (format!("from = 'rtsps://{}/hidden'", camera.address), sha256(made.cert.der()));
    for wrong in [String::new(), format!("fingerprint = '{}'", sha256(b"another"))] {
        let puller = Puller::with(&format!("{from}\n{wrong}")).await;
        puller
            .until(|source| {
                source["problem"].as_str().is_some_and(|text| text.contains("fingerprint"))
            })
            .await;
    }
    assert!(camera.requests.lock().is_empty());
    expect_video(&Puller::with(&format!("{from}\nfingerprint = '{fingerprint}'")).await, GOP).await;
}

#[tokio::test]
async fn beyond_the_limit_an_unwatched_camera_keeps_one_keyframes_worth_and_a_watched_one_all() {
    let from = format!("from = 'rtsp://{}/main'", Camera::default().listen().await.address);
    let puller = Puller::with(&from).await;
    let video = || puller.broadcast()?.track(&TrackName::video());
    puller.until(|_| video().is_some_and(|video| video.window().len() > 2)).await;
    puller.node.reload(
        &*puller.sources,
        &format!("[limits]\nawake_sources = 0\n[[pull]]\nstream = 'cam'\n{from}"),
    );
    puller
        .until(|_| {
            video().is_some_and(|video| video.summaries().len() > 3 && video.window().len() == 1)
        })
        .await;
    expect_video(&puller, 7 * GOP).await;
    assert!(video().unwrap().window().len() > 1 && !puller.broadcast().unwrap().is_dormant());
    assert_eq!(puller.sources.warnings(&"cam".parse().unwrap()), [""; 0]);
}

#[tokio::test]
async fn damaged_packets_are_no_panic() {
    let wire = |number: u32, wire: &mut Vec<Vec<u8>>| {
        let mut state = number.wrapping_mul(2_654_435_761) | 1;
        let copies =
            std::iter::repeat_n(wire.clone(), if number < 4 * GOP { 200 } else { 0 }).flatten();
        let damaged = copies.map(|mut packet| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            // Not its timestamp: a source whose clock keeps jumping is ended.
            let at = [4, 5, 6, 7, 15, 16, 17, 18, 19, 20][(state >> 8) as usize % 10];
            packet[at] = (state >> 24) as u8;
            packet
        });
        wire.extend(damaged.collect::<Vec<_>>());
    };
    let packets = |number, packets: &mut _| {
        add_audio(number, packets, (97, 1_024), &[&[0, 16, 0, 32], SILENCE].concat())
    };
    let (puller, camera) =
        pull(Camera { wire, packets, ..described(format!("{VIDEO}{AAC}")) }).await;
    let newest = || puller.broadcast()?.track(&TrackName::video())?.newest();
    let is_whole = |frame: &Frame| frame.payload.ends_with(&slice(number_of(&frame.payload)));
    let is_past_damage = |frame: &Frame| is_whole(frame) && number_of(&frame.payload) > 6 * GOP;
    puller
        .until(|_| newest().is_some_and(|group| group.frame(0).is_some_and(is_past_damage)))
        .await;
    assert_eq!(urls(&camera.requests.lock(), "PLAY").len(), 1);
}

#[tokio::test]
async fn a_camera_is_asleep_from_its_start_and_is_no_problem() {
    let address = Camera::default().listen().await.address;
    let limits = "[limits]\nawake_sources = 0\nready_sources = 0";
    let puller = Puller::with(&format!("from = 'rtsp://{address}/main'\n{limits}")).await;
    let newest = || puller.broadcast()?.track(&TrackName::video())?.newest();
    puller.until(|source| newest().is_some() && source["problem"].is_null()).await;
    assert!(newest().unwrap().is_hollow());
    let source = puller.until(|source| source["activity"] == "asleep").await;
    assert!(source["sleep_reason"].as_str().unwrap().contains("ready_sources = 0"), "{source}");
    expect_video(&puller, 3 * GOP).await;
    puller.until(|source| source["activity"] == "awake").await;
}

#[tokio::test]
async fn a_camera_sleeps_only_while_it_does_not_fit_into_the_share_of_memory() {
    let from = format!("from = 'rtsp://{}/main'", Camera::default().listen().await.address);
    let puller = Puller::with(&format!("{from}\n[limits]\nawake_sources = 0")).await;
    let reload = |limits: &str| {
        let toml =
            format!("[[pull]]\nstream = 'cam'\n{from}\n[limits]\nawake_sources = 0\n{limits}");
        puller.node.reload(&*puller.sources, &toml);
    };
    let until = async |activity: &str| {
        let newest = || puller.broadcast()?.track(&TrackName::video())?.newest();
        let fits = || newest().is_some_and(|group| group.is_hollow() == (activity == "asleep"));
        puller.until(|source| source["activity"] == activity && fits()).await
    };
    assert_eq!(until("dormant").await["sleep_reason"], Value::Null);

    reload("dormant_memory_share = 0");
    let source = until("asleep").await;
    assert!(source["sleep_reason"].as_str().unwrap().contains("dormant_memory_share"), "{source}");
    assert_eq!(source["problem"], Value::Null);
    reload("");
    until("dormant").await;

    reload("dormant_memory_share = 0");
    until("asleep").await;
    reload("dormant_memory_share = 0\nready_sources = 1");
    until("dormant").await;
}
