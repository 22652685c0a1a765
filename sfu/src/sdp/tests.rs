use super::*;

const MAX: usize = 64 << 10;

fn head() -> String {
    String::from(
        "v=0\r\no=- 1 2 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\na=group:BUNDLE 0 1\r\n\
         a=ice-ufrag:abcd\r\na=ice-pwd:0123456789012345678901\r\n\
         a=fingerprint:sha-256 00:11\r\na=setup:actpass\r\n",
    )
}

fn audio(direction: &str) -> String {
    format!(
        "m=audio 9 UDP/TLS/RTP/SAVPF 111\r\na=mid:0\r\na={direction}\r\n\
         a=rtpmap:111 opus/48000/2\r\na=candidate:1 1 udp 1 x.local 9 typ host\r\n"
    )
}

fn video(direction: &str, codec: &str) -> String {
    format!(
        "m=video 9 UDP/TLS/RTP/SAVPF 96\r\na=mid:1\r\na={direction}\r\na=rtpmap:96 {codec}/90000\r\n"
    )
}

#[test]
fn a_publishers_sendrecv_is_made_sendonly_and_candidates_are_left_out() {
    let text = head() + &audio("sendrecv") + &video("sendonly", "VP8");
    let mut offer = Offer::parse(&text, MAX).unwrap();
    plan_publisher(&mut offer).unwrap();
    let rendered = offer.render();
    assert_eq!(rendered.matches("a=sendonly").count(), 2, "{rendered}");
    assert!(!rendered.contains("candidate"), "{rendered}");
    assert!(rendered.contains("a=group:BUNDLE 0 1\r\n"));
}

#[test]
fn an_offer_without_a_usable_codec_is_not_acceptable() {
    let head = || head().replace("BUNDLE 0 1", "BUNDLE 0");
    for lines in [
        video("sendonly", "H265"),
        video("recvonly", "VP8"),
        audio("inactive"),
        video("sendonly", "VP8").replace("m=video 9", "m=video 0"),
    ] {
        let mut offer = Offer::parse(&(head() + &lines), MAX).unwrap();
        let refused = plan_publisher(&mut offer);
        assert!(matches!(refused, Err(SfuError::NotAcceptable(_))), "{lines}");
    }
}

#[test]
fn a_publisher_with_one_unsupported_m_line_is_refused() {
    let refused = |lines: String| match plan_publisher(&mut Offer::parse(&lines, MAX).unwrap()) {
        Err(SfuError::NotAcceptable(why)) => Some(why),
        _ => None,
    };
    let video_error = refused(head() + &audio("sendonly") + &video("sendonly", "H265")).unwrap();
    assert!(video_error.contains("m-line 1") && video_error.contains("H.264"), "{video_error}");
    let pcmu = audio("sendonly").replace("opus/48000/2", "PCMU/8000");
    let audio_error = refused(head() + &pcmu + &video("sendonly", "VP8")).unwrap();
    assert!(audio_error.contains("m-line 0") && audio_error.contains("Opus"), "{audio_error}");
    // The codecs of an m-line that does not send are irrelevant.
    assert_eq!(refused(head() + &audio("sendonly") + &video("recvonly", "H265")), None);
}

#[test]
fn bad_offers_are_refused_with_a_reason() {
    let good = head() + &audio("sendonly") + &video("sendonly", "VP8");
    let long_line = format!("a=x:{}\r\n", "y".repeat(5_000));
    for (name, text) in [
        ("empty", String::new()),
        ("not sdp", String::from("{\"sdp\": 1}")),
        ("no m-line", head()),
        ("no ice", good.replace("a=ice-ufrag:abcd\r\n", "")),
        ("short ufrag", good.replace("abcd", "abc")),
        ("short password", good.replace("0123456789012345678901", "x")),
        ("no fingerprint", good.replace("a=fingerprint", "a=print")),
        ("no bundle", good.replace("a=group:BUNDLE 0 1\r\n", "")),
        ("mid twice", good.replace("a=mid:1", "a=mid:0")),
        ("odd mid", good.replace("a=mid:1", "a=mid:%%%")),
        ("plain rtp", good.replace("UDP/TLS/RTP/SAVPF", "RTP/AVP")),
        ("text m-line", good.replace("m=audio", "m=text")),
        ("pt 200", good.replace("rtpmap:96", "rtpmap:200")),
        ("pt twice", good.replace("SAVPF 96", "SAVPF 96 96")),
        ("no equals", good.clone() + "nonsense\r\n"),
        ("long line", good.clone() + &long_line),
        ("many m-lines", good.clone() + &video("sendonly", "VP8").repeat(40)),
        ("many attributes", good.clone() + &"a=x\r\n".repeat(2_000)),
        ("too long", good.clone() + &"a=x\r\n".repeat(20_000)),
        ("nul", good.replace("abcd", "ab\0d")),
    ] {
        let result = Offer::parse(&text, MAX);
        assert!(matches!(result, Err(SfuError::MalformedSdp(_))), "{name}: {result:?}");
    }
    assert!(Offer::parse(&good, MAX).is_ok());
}

#[test]
fn only_listed_payload_types_are_kept_and_each_is_mapped_once() {
    let lines = video("sendonly", "VP8")
        + "a=rtpmap:9 VP8/1\r\na=fmtp:9 x=1\r\na=rtcp-fb:9 nack\r\na=rtcp-fb:* transport-cc\r\n\
           a=fmtp:96 max-fr=30\r\na=fmtp:96 max-fr=60\r\na=rtcp-fb:96 nack pli\r\n";
    let offer = Offer::parse(&(head() + &audio("sendonly") + &lines), MAX).unwrap().render();
    assert!(!offer.contains(":9 "), "{offer}");
    let once =
        ["rtpmap:96 VP8", "fmtp:96 max-fr=30;max-fr=60", "rtcp-fb:96 nack pli", "rtcp-fb:* tr"];
    for kept in once {
        assert_eq!(offer.matches(kept).count(), 1, "{kept}: {offer}");
    }
    assert_eq!(offer.matches("fmtp:").count(), 1, "{offer}");
    let twice = head() + &audio("sendonly") + &lines + "a=rtpmap:96 H264/90000\r\n";
    assert!(Offer::parse(&twice, MAX).unwrap_err().to_string().contains("mapped twice"));
}

#[test]
fn h264_is_played_unless_packetization_mode_1_is_excluded() {
    let line = video("recvonly", "H264");
    for (fmtp, expected) in [
        ("", true),
        ("a=fmtp:96 profile-level-id=42e01f\r\n", true),
        ("a=fmtp:96 profile-level-id=42e01f;packetization-mode=0\r\n", false),
        ("a=fmtp:9 packetization-mode=0\r\n", true),
        ("a=fmtp:96 profile-level-id=42e01f;packetization-mode=1\r\n", true),
    ] {
        let offer = Offer::parse(&(head() + &line + fmtp), MAX).unwrap();
        let mut line = offer.lines.into_iter().next().unwrap();
        assert!(line.codecs.h264);
        assert_eq!(line.codecs.h264_mode_1, expected, "{fmtp}");
        line.normalize_h264_modes();
        let params = line.attributes().filter(|it| it.starts_with("fmtp:96 "));
        let params: Vec<_> = params.map(|it| it.contains("packetization-mode=1")).collect();
        assert_eq!(params, [expected], "{fmtp}");
    }
}

#[test]
fn firefox_is_sent_h264_in_mode_1_and_av1_of_any_level() {
    // Firefox offers both H.264 modes, and signals mode 0 by omitting the parameter.
    let more = "a=fmtp:96 profile-level-id=42e01f;level-asymmetry-allowed=1;packetization-mode=1\r\n\
                a=rtpmap:97 H264/90000\r\na=fmtp:97 profile-level-id=42e01f;level-asymmetry-allowed=1\r\n\
                a=rtpmap:99 AV1/90000\r\na=fmtp:99 profile=0;level-idx=9;tier=0\r\n";
    let line = video("recvonly", "H264").replace("SAVPF 96", "SAVPF 96 97 99");
    let text = head() + &line + more;
    let offer = Offer::parse(&text, MAX).unwrap();
    let mut line = offer.lines.into_iter().next().unwrap();
    line.normalize_h264_modes();
    line.drop_av1_levels();
    let params: Vec<_> = line.attributes().filter(|it| it.starts_with("fmtp:9")).collect();
    assert!(params[0].ends_with("packetization-mode=1"), "{params:?}");
    assert_eq!(
        params[1..],
        ["fmtp:97 profile-level-id=42e01f;level-asymmetry-allowed=1", "fmtp:99 profile=0"]
    );
}

#[test]
fn a_fragment_needs_credentials_and_its_candidates_are_counted() {
    let good = "a=ice-ufrag:EsAw\r\na=ice-pwd:P2uYro0UCOQ4zxjKXaWCBui1\r\nm=audio 9 RTP/AVP 0\r\n\
                a=mid:0\r\na=candidate:1 1 udp 1 192.0.2.1 9 typ host\r\na=end-of-candidates\r\n";
    let fragment = Fragment::parse(good, MAX).unwrap();
    assert_eq!((fragment.ufrag.as_str(), fragment.candidates), ("EsAw", 1));
    for bad in [
        "",
        "nonsense",
        "a=ice-ufrag:EsAw\r\n",
        "a=ice-ufrag:E\r\na=ice-pwd:P2uYro0UCOQ4zxjKXaWCBui1\r\n",
        &(good.to_owned() + &"a=candidate:1\r\n".repeat(300)),
    ] {
        assert!(matches!(Fragment::parse(bad, MAX), Err(SfuError::MalformedFragment(_))), "{bad}");
    }
}

#[test]
fn the_restart_answer_has_credentials_and_the_first_lines_candidates() {
    let answer = "v=0\r\na=ice-lite\r\nm=audio 9 UDP/TLS/RTP/SAVPF 111\r\na=ice-ufrag:QQQQ\r\n\
                  a=ice-pwd:w\r\na=mid:0\r\na=candidate:7 1 udp 1 127.0.0.1 9 typ host\r\n\
                  m=video 9 UDP/TLS/RTP/SAVPF 96\r\na=candidate:8\r\n";
    let fragment = answer_fragment(answer);
    assert!(fragment.contains("a=ice-ufrag:QQQQ\r\n") && fragment.contains("candidate:7"));
    assert!(!fragment.contains("candidate:8") && !fragment.contains("rtpmap"));
}

#[test]
fn lines_outside_the_first_bundle_are_rejected() {
    let text = head().replace("BUNDLE 0 1", "BUNDLE 1") + &audio("sendonly");
    let mut offer = Offer::parse(&(text + &video("sendonly", "VP8")), MAX).unwrap();
    plan_publisher(&mut offer).unwrap();
    let rendered = offer.render();
    assert!(rendered.contains("a=group:BUNDLE 1\r\n"), "{rendered}");
    assert!(rendered.contains("m=audio 0 ") && rendered.contains("m=video 9 "), "{rendered}");
}

#[test]
fn a_single_line_that_was_not_bundled_is_not_bundled_in_the_answer() {
    let text = head().replace("a=group:BUNDLE 0 1\r\n", "") + &video("sendonly", "VP8");
    assert!(!Offer::parse(&text, MAX).unwrap().bundled);
    assert_eq!(unbundled("v=0\r\na=group:BUNDLE 0\r\nm=x\r\n"), "v=0\r\nm=x\r\n");
}

#[test]
fn all_tracks_of_a_viewer_belong_to_one_stream() {
    let offered = audio("recvonly") + "a=msid:theirs a\r\n" + &video("recvonly", "VP8");
    let rendered = Offer::parse(&(head() + &offered), MAX).unwrap().render();
    assert_eq!(rendered.matches("a=msid:headwater ").count(), 2, "{rendered}");
    assert!(!rendered.contains("theirs"), "{rendered}");
}

#[test]
fn an_answer_keeps_the_offered_mids() {
    let rename =
        |text: String| text.replace("mid:0", "mid:my-audio").replace("BUNDLE 0", "BUNDLE my-audio");
    let text = rename(head() + &audio("sendonly") + &video("sendonly", "VP8"));
    let offer = Offer::parse(&text, MAX).unwrap();
    let answer =
        "v=0\r\na=group:BUNDLE my_audio 1\r\nm=audio 9 X 1\r\na=mid:my_audio\r\na=mid:1\r\n";
    let expected = answer.replace("my_audio", "my-audio");
    assert_eq!(as_offered(answer, &offer.lines), expected);
    let twice = text.replace("mid:1", "mid:my_audio");
    assert!(Offer::parse(&twice, MAX).is_err(), "str0m normalizes both to the same MID");
}

#[test]
fn an_answers_accepted_lines_have_a_port() {
    let answer = "v=0\r\nm=audio 9 X 1\r\na=mid:0\r\nm=video 0 X 2\r\nm=video\r\n";
    assert_eq!(accepted(answer), [true, false, false]);
}

#[test]
fn a_restarts_answer_names_the_mid_before_its_candidates() {
    let answer = "v=0\r\nm=audio 9 UDP/TLS/RTP/SAVPF 111\r\na=candidate:7 1 udp\r\na=mid:0\r\n";
    let fragment = answer_fragment(answer);
    let position = |what: &str| fragment.find(what).unwrap();
    assert!(
        position("m=audio") < position("a=mid:0")
            && position("a=mid:0") < position("a=candidate:7")
    );
}

#[test]
fn a_publishers_h264_profiles_are_normalized_for_str0m() {
    let named = |offered: &str| {
        let more = format!("a=fmtp:96 {offered}\r\n");
        let mut offer = Offer::parse(&(head() + &video("sendonly", "H264") + &more), MAX).unwrap();
        plan_publisher(&mut offer).unwrap();
        let params = offer.lines[0].attributes().find_map(|it| it.strip_prefix("fmtp:96 "));
        params.unwrap().to_owned()
    };
    let known = "profile-level-id=42e01f;packetization-mode=1";
    assert_eq!(named(known), known);
    // As offered by ffmpeg, cameras and Safari.
    assert_eq!(
        named("packetization-mode=1;profile-level-id=422001f"),
        "packetization-mode=1;profile-level-id=42e01f"
    );
    for high in ["profile-level-id=640028", "packetization-mode=0;profile-level-id=64001f"] {
        assert_eq!(named(high), high);
    }
    assert_eq!(
        named("profile-level-id=640c1f;packetization-mode=1"),
        "profile-level-id=64001f;packetization-mode=1"
    );
    assert_eq!(
        named("profile-level-id=64003c;packetization-mode=1"),
        "profile-level-id=64001f;packetization-mode=1"
    );
}

#[test]
fn packets_without_ssrc_and_mid_are_identified_by_their_payload_type_or_refused() {
    let of = |text: &str| {
        let mut offer = Offer::parse(&(head() + text), MAX).unwrap();
        plan_publisher(&mut offer).map(|()| offer)
    };
    let distinct =
        video("sendonly", "H264") + &audio("sendonly").replace("opus/48000/2", "OPUS/48000");
    let offer = of(&distinct).unwrap();
    let mid = |payload_type| offer.line_by_payload_type(payload_type).map(|line| &*line.mid);
    assert_eq!((mid(96), mid(111), mid(97)), (Some("1"), Some("0"), None));

    let ambiguous = distinct.replace("111", "96");
    let refused = of(&ambiguous).unwrap_err().to_string();
    assert!(refused.contains("share a payload type"), "{refused}");
    let named = of(&(ambiguous + "a=ssrc:1 cname:x\r\n")).unwrap();
    assert!(named.line_by_payload_type(96).is_none());
}

#[test]
fn m_lines_keep_their_protocol_names_and_only_unknown_ones_are_rejected() {
    let other = |protocol: &str| {
        let text = head()
            + &video("sendonly", "VP8")
            + &audio("sendonly").replace("UDP/TLS/RTP/SAVPF", protocol);
        Offer::parse(&text, MAX).unwrap()
    };
    let offer = other("UDP/TLS/RTP/SAVP");
    assert!(offer.lines.iter().all(|line| !line.rejected));
    let answer = "m=video 9 UDP/TLS/RTP/SAVPF 96\r\nm=audio 9 UDP/TLS/RTP/SAVPF 111\r\n";
    let expected = "m=video 9 UDP/TLS/RTP/SAVPF 96\r\nm=audio 9 UDP/TLS/RTP/SAVP 111\r\n";
    assert_eq!(as_offered(answer, &offer.lines), expected);
    assert!(offer.render().contains("m=audio 9 UDP/TLS/RTP/SAVPF"));
    let rejected: Vec<_> = other("RTP/AVP").lines.iter().map(|line| line.rejected).collect();
    assert_eq!(rejected, [false, true]);
}

#[test]
fn candidates_move_to_the_first_accepted_section() {
    let section =
        |port: u16, rest: &str| format!("m=video {port} UDP/TLS/RTP/SAVPF 96\r\na=mid:x\r\n{rest}");
    let candidates = "a=candidate:1 1 udp 1 192.0.2.1 9 typ host\r\na=end-of-candidates\r\n";
    let answer = |ports: [u16; 3], with: usize| -> String {
        let sections = ports.iter().enumerate();
        let sections =
            sections.map(|(n, port)| section(*port, if n == with { candidates } else { "" }));
        "v=0\r\na=ice-ufrag:u\r\na=ice-pwd:p\r\n".to_owned() + &sections.collect::<String>()
    };
    for (ports, open) in [([9, 0, 9], 0), ([0, 9, 9], 1), ([0, 0, 9], 2), ([0, 0, 0], 0)] {
        assert_eq!(move_candidates(&answer(ports, 0)), answer(ports, open), "{ports:?}");
    }
    let fragment = answer_fragment(&answer([0, 9, 9], 1));
    assert!(fragment.contains("m=video 9 ") && fragment.contains("192.0.2.1"), "{fragment}");
}
