use super::*;
use crate::amf0;
use crate::testing::{ClientBytes, Responses};

/// A client, and a server that a test speaks for. Both sides' handshakes have the same length.
struct Bench {
    client: Client,
    server: ClientBytes,
    input: BytesMut,
    sent: Responses,
}

impl Bench {
    fn new(rest: &str, publishes: bool) -> Self {
        let client = Client::new(Address::new("rtmp://host".into(), rest, None), publishes);
        Self { client, server: ClientBytes::new(), input: BytesMut::new(), sent: Responses::new() }
    }

    fn events(&mut self) -> Result<Vec<ClientEvent>, ClientError> {
        self.input.extend_from_slice(&self.server.take());
        std::iter::from_fn(|| self.client.handle(&mut self.input).transpose()).collect()
    }

    fn say(
        &mut self,
        name: &str,
        transaction: f64,
        value: Value,
    ) -> Result<Vec<ClientEvent>, ClientError> {
        let mut payload = BytesMut::new();
        for value in [Value::text(name), Value::Number(transaction), Value::Null, value] {
            amf0::encode(&value, &mut payload);
        }
        self.server.message(kind::COMMAND_AMF0, 0, 0, &payload);
        self.events()
    }

    /// Answers up to the client's `play` or `publish`, and returns the text in that.
    fn open(&mut self, connected: Value) -> Vec<String> {
        self.say("_result", CONNECT, connected).unwrap();
        self.say("_result", CREATE_STREAM, Value::Number(1.0)).unwrap();
        let messages = self.sent.read(&self.client.take_output());
        let last = messages.iter().rfind(|message| message.kind == kind::COMMAND_AMF0).unwrap();
        amf0::decode_all(&last.payload)
            .unwrap()
            .iter()
            .filter_map(Value::as_str)
            .map(Into::into)
            .collect()
    }
}

fn status(level: &str, code: &str) -> Value {
    Value::object([("level", Value::text(level)), ("code", Value::text(code))])
}

#[test]
fn a_result_may_have_a_strict_array_and_a_key_keeps_its_query() {
    let mut bench = Bench::new("rtmp/FB-1?s_bl=1&a=Ab/cd", true);
    let connected = Value::object([
        ("data", Value::Array(vec![Value::text("4,8,0")])),
        ("fourCcList", Value::Array(vec![Value::text("hvc1")])),
    ]);
    assert_eq!(bench.open(connected), ["publish", "FB-1?s_bl=1&a=Ab/cd", "live"]);
    let events = bench.say("onStatus", 0.0, status("status", "NetStream.Publish.Start")).unwrap();
    assert!(matches!(events[..], [ClientEvent::Accepted]) && bench.client.offered() == ["hvc1"]);
}

#[test]
fn a_source_goes_on_after_its_timestamps_have_outgrown_24_bits() {
    let mut bench = Bench::new("live/cam", false);
    assert_eq!(bench.open(Value::Null), ["play", "cam"]);
    let stamps = [0x00ff_fff0, 0x00ff_ffff, 0x0100_0020];
    stamps.iter().for_each(|stamp| bench.server.message(kind::VIDEO, 1, *stamp, &[0x27; 1_000]));
    let seen: Vec<_> = bench
        .events()
        .unwrap()
        .into_iter()
        .map(|event| match event {
            ClientEvent::Media(Event::Video(stamp, body)) if body[..] == [0x27; 1_000] => stamp,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(seen, stamps);
}

#[test]
fn refusals_are_put_into_words() {
    for (code, words) in [
        ("NetStream.Publish.BadName", "refuses the stream key"),
        ("NetStream.Play.StreamNotFound", "no such stream"),
        ("NetStream.Publish.Denied", "refuses the credentials"),
    ] {
        let mut bench = Bench::new("live/cam", true);
        bench.open(Value::Null);
        let error = bench.say("onStatus", 0.0, status("error", code)).unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
    let rejected = Bench::new("live/cam", true).say(
        "_error",
        CONNECT,
        status("error", "NetConnection.Connect.Rejected"),
    );
    assert!(matches!(rejected, Err(ClientError::Rejected(_))));
}

#[test]
fn a_login_answers_the_challenge_once() {
    let mut address =
        Address::new("rtmp://host".into(), "live/cam", Some(("ann".into(), "word".into())));
    let challenge = "[ authmod=adobe ] : ?reason=needauth&user=ann&salt=s1&challenge=c1&opaque=o1";
    assert!(
        address.log_in("[ code=403 need auth; authmod=adobe ]", 1) && address.log_in(challenge, 1)
    );
    assert_eq!(
        address.app(),
        "live?authmod=adobe&user=ann&challenge=00000001&response=1QdHb/jCRDFqv58icfLrtQ==&opaque=o1"
    );
    assert!(!address.log_in(challenge, 2));
}

#[test]
fn keyframes_have_their_parameter_sets_once_those_have_changed() {
    use headwater_media::codec::{Resolution, h264::H264Config};
    use headwater_media::{ClockRate, MediaDuration, MediaTime, WallTime};

    let mut bench = Bench::new("live/cam", true);
    bench.open(Value::Null);
    let mut send = |pps: &'static [u8], keyframe: bool| {
        let codec = Codec::H264(H264Config {
            sps: vec![Bytes::from_static(b"\x67\x42\xc0\x1f")],
            pps: vec![Bytes::from_static(pps)],
            profile: 0x42,
            constraints: 0xc0,
            level: 31,
            resolution: Resolution { width: 16, height: 16 },
            frame_rate: None,
            reorder_frames: 0,
        });
        let time = MediaTime::new(0, ClockRate::VIDEO);
        let (duration, capture) = (MediaDuration::new(3_000, ClockRate::VIDEO), WallTime(0));
        let payload = Bytes::from_static(b"\0\0\0\x01\x65");
        bench
            .client
            .write(&Frame { pts: time, dts: time, duration, keyframe, capture, payload }, &codec);
        bench.sent.read(&bench.client.take_output()).pop().unwrap().payload.slice(5..)
    };
    assert_eq!(send(b"\x68\x01", true), &b"\0\0\0\x01\x65"[..]);
    assert_eq!(
        send(b"\x68\x02", true),
        &b"\0\0\0\x04\x67\x42\xc0\x1f\0\0\0\x02\x68\x02\0\0\0\x01\x65"[..]
    );
    assert_eq!(send(b"\x68\x02", false), &b"\0\0\0\x01\x65"[..]);
}
