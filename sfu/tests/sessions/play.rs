//! Viewers on loopback sockets: frames written to the bus reach the player unchanged.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use crate::client::viewer::{FRAME, RECEIVE, broadcast, join, media, run_for};
use crate::client::{Client, TIMEOUT, session, sfu, stream, without_rtx};
use crate::source::{Source, aac, av1, h264, opus, vp8, vp9, wall_now};
use headwater_sfu::{CloseReason, PlayTracks, Sfu, SfuError};
use str0m::media::{Direction, KeyframeRequestKind, MediaData, MediaKind};
use str0m::{Event, RtcConfig};

#[tokio::test]
async fn every_codec_is_played_from_the_newest_keyframe_and_then_live() {
    let server = sfu(|_| {});
    for (n, codec) in [(1, h264(0)), (2, vp8()), (3, vp9()), (4, av1())] {
        let broadcast = broadcast();
        let mut video = Source::new(&broadcast, "video", codec);
        let mut audio = Source::new(&broadcast, "audio", opus());
        video.write(true);
        let mut expected = vec![video.write(true)];
        audio.write(true);
        for _ in 0..20 {
            expected.push(video.write(false));
            audio.write(false);
        }
        let (mut client, mids, answer) =
            join(&server, n, &RECEIVE, Some(video.track()), Some(audio.track()), RtcConfig::new())
                .await;
        assert!(answer.warnings.is_empty(), "{:?}", answer.warnings);
        let mut got = Vec::new();
        for i in 0..40 {
            expected.push(video.write(i == 20));
            audio.write(i == 20);
            run_for(&mut client, FRAME).await;
            got.extend(media(&mut client));
        }
        let end = Instant::now() + TIMEOUT;
        let videos = |got: &[MediaData]| got.iter().filter(|d| d.mid == mids[0]).count();
        while videos(&got) < expected.len() && Instant::now() < end {
            run_for(&mut client, FRAME).await;
            got.extend(media(&mut client));
        }
        let (video_got, audio_got): (Vec<_>, Vec<_>) =
            got.into_iter().partition(|data| data.mid == mids[0]);
        assert_eq!(video_got.len(), expected.len(), "codec {n}");
        for (i, (data, expected)) in video_got.iter().zip(&expected).enumerate() {
            assert_eq!(*data.data, **expected, "codec {n} frame {i}");
            assert!(data.contiguous, "codec {n} frame {i}");
        }
        assert!(video_got[0].is_keyframe(), "codec {n}");
        assert!(audio_got.len() >= 38, "{} audio packets", audio_got.len());
        // Backlog timestamps are compressed; live frames keep their spacing.
        let times: Vec<u64> = video_got.iter().map(|d| d.time.numer()).collect();
        assert!(times[20] - times[0] <= 20 * 91, "{times:?}");
        for pair in times[22..].windows(2) {
            assert!((1_790..=1_810).contains(&(pair[1] - pair[0])), "{times:?}");
        }
        video.writer.finish();
        audio.writer.finish();
        let reason = tokio::time::timeout(TIMEOUT, async {
            let mut closed = answer.closed;
            loop {
                run_for(&mut client, FRAME).await;
                if let Ok(reason) = closed.try_recv() {
                    break reason;
                }
            }
        })
        .await
        .unwrap();
        assert_eq!(reason, CloseReason::Ended);
        client
            .run_until("the close event", |c| c.events.iter().any(|e| matches!(e, Event::Closed)))
            .await;
    }
}

#[tokio::test]
async fn dropped_packets_are_retransmitted() {
    Box::pin(dropped_packets_are_recovered(RtcConfig::new())).await;
}

#[tokio::test]
async fn dropped_packets_are_retransmitted_to_a_viewer_without_rtx() {
    Box::pin(dropped_packets_are_recovered(without_rtx())).await;
}

async fn dropped_packets_are_recovered(config: RtcConfig) {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", h264(0));
    video.size = 8_000;
    video.write(true);
    let (mut client, mids, _) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, config).await;
    // Without RTX, str0m sends NACKs only if they are enabled explicitly.
    client
        .run_until("a stream", |c| c.rtc.direct_api().stream_rx_by_mid(mids[0], None).is_some())
        .await;
    client.rtc.direct_api().stream_rx_by_mid(mids[0], None).unwrap().suppress_nack(false);
    client.drop_every = 13;
    let (mut got, mut written) = (Vec::new(), 1);
    let end = Instant::now() + TIMEOUT;
    while got.len() < 151 && Instant::now() < end {
        // str0m gives up on a packet after 100 newer ones, so throttle for busy machines.
        if written < got.len() + 10 {
            video.write(false);
            written += 1;
        }
        if written > 151 {
            client.drop_every = 0;
        }
        run_for(&mut client, FRAME).await;
        got.extend(media(&mut client));
    }
    assert!(client.dropped > 50, "{} dropped", client.dropped);
    let gaps = got.iter().filter(|frame| !frame.contiguous).count();
    assert!(
        got.len() >= 151 && gaps == 0,
        "{} frames arrived, {gaps} of them after a gap",
        got.len()
    );
    let end = Instant::now() + TIMEOUT;
    while server.session(session(1)).unwrap().nacks == 0 {
        assert!(Instant::now() < end, "no NACK was counted");
        run_for(&mut client, FRAME).await;
    }
}

#[tokio::test]
async fn a_viewers_keyframe_request_reaches_the_track() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    video.write(true);
    let (mut client, mids, _) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, RtcConfig::new()).await;
    client.run_until("a frame", |c| !media(c).is_empty()).await;
    let mut requests = video.track().keyframe_requests();
    requests.mark_unchanged();
    let mut writer = client.rtc.writer(mids[0]).unwrap();
    writer.request_keyframe(None, KeyframeRequestKind::Pli).unwrap();
    client.run_until("the keyframe request", |_| requests.has_changed().unwrap()).await;
}

#[tokio::test]
async fn a_viewer_with_unanswered_keyframe_requests_gets_a_replay() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    video.write(true);
    let (mut client, mids, _) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, RtcConfig::new()).await;
    let mut got = Vec::new();
    let keyframes = |got: &[MediaData]| got.iter().filter(|frame| frame.is_keyframe()).count();
    let begun = Instant::now();
    while keyframes(&got) < 2 || got.last().is_none_or(MediaData::is_keyframe) {
        assert!(begun.elapsed() < Duration::from_secs(20), "{} frames", got.len());
        let mut writer = client.rtc.writer(mids[0]).unwrap();
        writer.request_keyframe(None, KeyframeRequestKind::Pli).unwrap();
        for _ in 0..10 {
            video.write(false);
            run_for(&mut client, FRAME).await;
            got.extend(media(&mut client));
        }
    }
    assert!(got.iter().all(|frame| frame.contiguous), "no frame is lost");
    let times: Vec<_> = got.iter().map(|frame| frame.time.numer()).collect();
    assert!(times.is_sorted_by(|one, next| one < next), "{times:?}");
}

#[tokio::test]
async fn what_cannot_be_served_is_answered_inactive_with_a_remedy() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut plain = Source::new(&broadcast, "video", h264(0));
    let mut reordered = Source::new(&broadcast, "b-frames", h264(2));
    let mut audio = Source::new(&broadcast, "audio", opus());
    let mut aac = Source::new(&broadcast, "audio-aac", aac());
    for source in [&mut plain, &mut reordered, &mut audio, &mut aac] {
        source.write(true);
    }
    let (plain, reordered, audio, aac) =
        (plain.track(), reordered.track(), audio.track(), aac.track());
    let three =
        [RECEIVE[1], RECEIVE[0], RECEIVE[0], (MediaKind::Audio, Direction::SendOnly), RECEIVE[1]];
    let only_vp8 = || RtcConfig::new().clear_codecs().enable_vp8(true).enable_opus(true, false);
    let cases = [
        (&RECEIVE[..], Some(&plain), Some(&audio), RtcConfig::new(), "ss", ""),
        (&three[..], Some(&plain), Some(&audio), RtcConfig::new(), "ssiii", ""),
        (&RECEIVE[..], Some(&reordered), Some(&audio), RtcConfig::new(), "is", "B-frames"),
        (&RECEIVE[..], Some(&plain), Some(&aac), RtcConfig::new(), "si", "AAC"),
        (&RECEIVE[..], Some(&plain), Some(&audio), only_vp8(), "is", "h264"),
        (&RECEIVE[..], Some(&plain), None, RtcConfig::new(), "si", "no audio"),
        (&RECEIVE[1..], Some(&plain), Some(&audio), RtcConfig::new(), "s", ""),
    ];
    for (n, (lines, video, audio, config, directions, warning)) in cases.into_iter().enumerate() {
        let (_client, _, answer) =
            join(&server, n as u8, lines, video.cloned(), audio.cloned(), config).await;
        let got: String = answer
            .sdp
            .lines()
            .filter_map(|line| match line {
                "a=sendonly" => Some('s'),
                "a=inactive" => Some('i'),
                "a=recvonly" | "a=sendrecv" => Some('?'),
                _ => None,
            })
            .collect();
        assert_eq!(got, directions, "case {n}: {}", answer.sdp);
        let warnings = answer.warnings.join("; ");
        assert!(
            warnings.contains(warning) && warning.is_empty() == warnings.is_empty(),
            "{n}: {warnings}"
        );
    }
    let mut client = Client::new(RtcConfig::new()).await;
    let (_, offer, _) = client.offer(&RECEIVE[..1]);
    let tracks = PlayTracks { video: Some(reordered), audio: Some(audio) };
    let none = server.play(&offer.to_sdp_string(), session(99), &stream(), tracks).await;
    assert!(matches!(none, Err(SfuError::NotAcceptable(why)) if why.contains("B-frames")));
}

#[tokio::test]
async fn timestamps_keep_increasing_when_a_publisher_reconnects() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    video.write(true);
    let (mut client, _, _) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, RtcConfig::new()).await;
    let mut got = Vec::new();
    for i in 0..60 {
        if i == 30 {
            // The new publisher's clock has a different origin.
            run_for(&mut client, 10 * FRAME).await;
            video.discontinuity += 1;
            video.frames = 1_000_000;
            video.zero = wall_now() - 1_000_000 * 20_000;
            video.version += 1;
        }
        video.write(i == 30);
        run_for(&mut client, FRAME).await;
        got.extend(media(&mut client));
    }
    client
        .run_until("all frames", |c| {
            got.extend(media(c));
            got.len() == 61
        })
        .await;
    assert!(got.iter().all(|d| d.contiguous));
    let steps: Vec<u64> =
        got.windows(2).map(|pair| pair[1].time.numer() - pair[0].time.numer()).collect();
    assert!(steps.iter().all(|step| (1..90_000).contains(step)), "{steps:?}");
}

#[tokio::test]
async fn a_codec_that_was_not_negotiated_ends_the_session_with_a_reason() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    video.write(true);
    let config = RtcConfig::new().clear_codecs().enable_vp8(true);
    let (mut client, _, mut answer) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, config).await;
    client.run_until("a frame", |c| !media(c).is_empty()).await;
    video.codec = h264(0);
    video.version += 1;
    video.write(true);
    let mut reason = None;
    client
        .run_until("the end", |_| {
            reason = answer.closed.try_recv().ok();
            reason.is_some()
        })
        .await;
    assert!(matches!(reason, Some(CloseReason::Renegotiate(_))), "{reason:?}");
}

#[tokio::test]
async fn audio_that_changes_to_aac_makes_the_viewer_reconnect() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    let mut audio = Source::new(&broadcast, "audio", opus());
    video.write(true);
    audio.write(true);
    let (video_track, audio_track) = (Some(video.track()), Some(audio.track()));
    let (mut client, _, mut answer) =
        join(&server, 1, &RECEIVE, video_track, audio_track, RtcConfig::new()).await;
    client.run_until("a frame", |c| !media(c).is_empty()).await;
    audio.codec = aac();
    audio.version += 1;
    audio.write(true);
    let mut reason = None;
    client
        .run_until("the end", |_| {
            video.write(false);
            reason = answer.closed.try_recv().ok();
            reason.is_some()
        })
        .await;
    assert!(matches!(reason, Some(CloseReason::Renegotiate(_))), "{reason:?}");
}

#[tokio::test]
async fn video_and_audio_share_a_clock_in_sender_reports() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    let mut audio = Source::new(&broadcast, "audio", opus());
    video.write(true);
    audio.write(true);
    let (mut client, mids, _) =
        join(&server, 1, &RECEIVE, Some(video.track()), Some(audio.track()), RtcConfig::new())
            .await;
    let mut newest = [None, None];
    let end = Instant::now() + TIMEOUT;
    while newest.iter().any(Option::is_none) {
        assert!(Instant::now() < end, "no sender reports");
        let key = video.frames.is_multiple_of(50);
        video.write(key);
        audio.write(key);
        run_for(&mut client, FRAME).await;
        for data in media(&mut client) {
            let Some(info) = data.last_sender_info else { continue };
            let at = usize::from(data.mid == mids[1]);
            // This frame's capture time according to its track's sender report.
            let since = data.time.as_seconds() - info.rtp_time.as_seconds();
            let ntp = info.ntp_time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs_f64();
            let written = video.zero + (video.frames as i64 - 1) * 20_000;
            newest[at] = Some((ntp + since) * 1e6 - written as f64);
        }
    }
    let (v, a) = (newest[0].unwrap(), newest[1].unwrap());
    assert!((v - a).abs() < 30_000.0, "{} ms apart", (v - a) / 1e3);
    assert!(v.abs() < 100_000.0, "{} ms from the actual capture time", v / 1e3);
}

#[tokio::test]
async fn a_viewer_over_tcp_gets_every_frame() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", h264(0));
    video.write(true);
    let mut client = Client::tcp(RtcConfig::new(), server.addresses()[0]).await;
    let (_, offer, pending) = client.offer(&RECEIVE[..1]);
    let tracks = PlayTracks { video: Some(video.track()), audio: None };
    let answer = server.play(&offer.to_sdp_string(), session(1), &stream(), tracks).await.unwrap();
    client.answer(pending, &answer.sdp);
    client.run_until("connected", |c| c.rtc.is_connected()).await;
    let mut got = 0;
    for _ in 0..50 {
        video.write(false);
        run_for(&mut client, FRAME).await;
        got += media(&mut client).len();
    }
    client
        .run_until("all frames", |c| {
            got += media(c).len();
            got == 51
        })
        .await;
}

#[tokio::test]
async fn a_standby_gets_nothing_until_it_resumes_at_the_newest_keyframe() {
    let (server, broadcast) = (sfu(|_| {}), broadcast());
    let mut video = Source::new(&broadcast, "video", h264(0));
    let mut audio = Source::new(&broadcast, "audio", opus());
    let mut client = Client::new(RtcConfig::new()).await;
    let (_, offer, pending) = client.offer(&RECEIVE);
    let tracks = PlayTracks { video: Some(video.track()), audio: Some(audio.track()) };
    let answer = server.play(&offer.to_sdp_string(), session(1), &stream(), tracks).await.unwrap();
    server.set_standby(session(1), true);
    client.answer(pending, &answer.sdp);
    client.run_until("connected", |c| c.rtc.is_connected()).await;
    let mut written = Vec::new();
    for i in 0..20 {
        written.push(video.write(i % 10 == 0));
        audio.write(i % 10 == 0);
        run_for(&mut client, FRAME).await;
    }
    assert!(media(&mut client).is_empty());
    server.set_standby(session(1), false);
    video.write(false);
    let mut got = Vec::new();
    let has_backlog = |c: &mut Client| {
        got.extend(media(c));
        got.len() >= 11
    };
    client.run_until("the newest group", has_backlog).await;
    assert_eq!(*got[0].data, *written[10]);
}

/// A viewer that has received its first frame, and the source that feeds it.
async fn watching() -> (Sfu, Source, Client) {
    let server = sfu(|_| {});
    let mut video = Source::new(&broadcast(), "video", h264(0));
    video.write(true);
    let (mut client, _, _) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, RtcConfig::new()).await;
    client.run_until("a frame", |c| !media(c).is_empty()).await;
    (server, video, client)
}

#[tokio::test]
async fn a_viewer_whose_port_changes_is_followed_there() {
    let (_server, mut video, mut client) = watching().await;
    client.rebind().await;
    // The SFU follows the RTCP; ICE alone would keep the old address for 15 s.
    let end = Instant::now() + TIMEOUT / 2;
    let mut newest = None;
    // What was sent to the old port is lost, so a keyframe is needed.
    while newest.is_none() {
        assert!(Instant::now() < end, "nothing arrived at the new port");
        let key = video.frames.is_multiple_of(10);
        video.write(key);
        run_for(&mut client, FRAME).await;
        newest = media(&mut client).pop();
    }
}

#[tokio::test]
async fn no_media_is_sent_to_an_address_without_consent() {
    let (_server, mut video, mut client) = watching().await;
    let victim = Arc::new(tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap());
    client.spoofed_source = Some(Arc::clone(&victim));
    let (mut got, mut requested, mut datagram) = (0, false, [0; 2_048]);
    let end = Instant::now() + TIMEOUT;
    while !requested || got < 50 {
        assert!(
            Instant::now() < end,
            "{got} frames at the old address, consent check seen: {requested}"
        );
        video.write(video.frames.is_multiple_of(10));
        run_for(&mut client, FRAME).await;
        got += media(&mut client).len();
        while let Ok((length, _)) = victim.try_recv_from(&mut datagram) {
            assert!(datagram[0] < 4 && length < 200, "media was sent to the spoofed address");
            requested |= datagram[..2] == [0, 1];
        }
    }
}

#[tokio::test]
async fn the_handshake_does_not_wait_for_the_nomination() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", h264(0));
    video.write(true);
    let mut client = Client::new(RtcConfig::new()).await;
    client.withholds_nomination = true;
    let (_, offer, pending) = client.offer(&RECEIVE);
    let tracks = PlayTracks { video: Some(video.track()), audio: None };
    let answer = server.play(&offer.to_sdp_string(), session(1), &stream(), tracks).await.unwrap();
    client.answer(pending, &answer.sdp);
    client.run_until("a frame", |client| !media(client).is_empty()).await;
}

#[tokio::test]
async fn a_handshake_from_an_address_without_a_check_nominates_nothing() {
    let server = sfu(|_| {});
    let mut video = Source::new(&broadcast(), "video", h264(0));
    video.write(true);
    let victim = Arc::new(tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let mut client = Client::new(RtcConfig::new()).await;
    client.spoofed_source = Some(Arc::clone(&victim));
    (client.spoofs_no_checks, client.withholds_nomination) = (true, true);
    let (_, offer, pending) = client.offer(&RECEIVE);
    let tracks = PlayTracks { video: Some(video.track()), audio: None };
    let answer = server.play(&offer.to_sdp_string(), session(1), &stream(), tracks).await.unwrap();
    client.answer(pending, &answer.sdp);
    run_for(&mut client, FRAME * 10).await;
    assert!(!client.connected);

    // The client repeats its handshake from its own address.
    client.spoofed_source = None;
    client.run_until("a frame", |client| !media(client).is_empty()).await;
    assert!(victim.try_recv_from(&mut [0; 2_048]).is_err(), "the spoofed address got a datagram");
}

#[tokio::test]
async fn tcp_connections_without_a_session_are_closed() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let server = sfu(|c| c.handshake_timeout = Duration::from_millis(300));
    for frame in [&b"\x00\x05hello"[..], b"\xff\xff", b"GET / HTTP/1.1\r\n\r\n", b"", b"\x00"] {
        let mut stream = tokio::net::TcpStream::connect(server.addresses()[0]).await.unwrap();
        stream.write_all(frame).await.unwrap();
        let closed = tokio::time::timeout(TIMEOUT, stream.read(&mut [0; 10])).await.unwrap();
        assert!(matches!(closed, Ok(0) | Err(_)), "{frame:?}");
    }
}

#[tokio::test]
async fn a_backlog_that_is_too_long_is_skipped_and_a_keyframe_requested() {
    let server = sfu(|c| c.viewer_queue_frames = 20);
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    let mut requests = video.track().keyframe_requests();
    video.write(true);
    for _ in 0..30 {
        video.write(false);
    }
    requests.mark_unchanged();
    let (mut client, _, _) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, RtcConfig::new()).await;
    client.run_until("the keyframe request", |_| requests.has_changed().unwrap()).await;
    for _ in 0..5 {
        video.write(false);
        run_for(&mut client, FRAME).await;
    }
    assert!(media(&mut client).is_empty());
    let expected = video.write(true);
    let mut got = Vec::new();
    client
        .run_until("the keyframe", |c| {
            got.extend(media(c));
            !got.is_empty()
        })
        .await;
    assert_eq!(*got[0].data, *expected);
}

#[tokio::test]
async fn a_silent_peer_times_out() {
    let server = sfu(|c| c.idle_timeout = Duration::from_millis(500));
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    video.write(true);
    let (_client, _, answer) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, RtcConfig::new()).await;
    let reason = tokio::time::timeout(TIMEOUT, answer.closed).await.unwrap().unwrap();
    assert_eq!(reason, CloseReason::IdleTimeout);
    assert!(server.stats().is_empty());
}

#[tokio::test]
async fn viewers_of_several_workers_see_the_same_stream() {
    let server = sfu(|c| c.workers = 2);
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp9());
    video.write(true);
    let mut clients = Vec::new();
    for n in 0..6 {
        let (client, _, _) =
            join(&server, n, &RECEIVE[..1], Some(video.track()), None, RtcConfig::new()).await;
        clients.push((client, Vec::new()));
    }
    let mut expected = Vec::new();
    for i in 0..40 {
        expected.push(video.write(i == 20));
        for (client, got) in &mut clients {
            run_for(client, Duration::from_millis(3)).await;
            got.extend(media(client));
        }
    }
    let workers: Vec<usize> = server.stats().iter().map(|s| s.worker).collect();
    assert!(workers.contains(&0) && workers.contains(&1), "{workers:?}");
    for (client, got) in &mut clients {
        client
            .run_until("all frames", |c| {
                got.extend(media(c));
                got.len() >= 41
            })
            .await;
        let tail: Vec<_> = got.iter().rev().take(40).rev().collect();
        assert!(tail.iter().zip(&expected).all(|(data, expected)| *data.data == **expected));
        assert!(got.iter().all(|data| data.contiguous));
    }
}
