//! Fuzzes FLV's tags, as a server sends them by HTTP or by RTMP.
#![allow(clippy::unwrap_used, reason = "for tests")]

use std::sync::Arc;

use bytes::{BufMut as _, BytesMut};
use headwater_media::WallTime;
use headwater_media::codec::h264::H264Config;
use headwater_rtmp::FlvIngest;
use headwater_rtmp::amf0::{self, Value};
use headwater_rtmp::client::{Address, Client, ClientError, ClientEvent, FlvReader};

use crate::fuzz::Reader;
use crate::fuzz::samples::{AAC, h264, with_length};
use crate::fuzz::stream::count_frames;

/// An FLV file, or else what an RTMP server sends after its handshake.
pub const FLV: Reader = Reader { read, samples };

const AUDIO: u8 = 8;
const VIDEO: u8 = 9;
const DATA: u8 = 18;
const COMMAND: u8 = 20;
/// S1 and S2, which have no structure worth guessing.
const HANDSHAKE_BYTES: usize = 2 * 1_536;
const CHUNK_BYTES: usize = 128;

/// A tag's type, its time in milliseconds, and its body.
type Tag = (u8, u64, Vec<u8>);

fn read(bytes: &[u8]) -> usize {
    count_frames(|(publisher, session), now| {
        let mut ingest = FlvIngest::new(publisher, Arc::clone(session.counters()));
        if bytes.starts_with(b"FLV") {
            read_file(bytes, &mut ingest, now);
        } else {
            read_connection(bytes, &mut ingest, now);
        }
    })
}

fn read_file(bytes: &[u8], ingest: &mut FlvIngest, now: WallTime) {
    let mut reader = FlvReader::default();
    let mut input = BytesMut::from(bytes);
    while let Some(event) = reader.next(&mut input) {
        if ingest.handle(event, now).is_err() {
            return;
        }
        reader.pass_data(ingest, now);
    }
}

fn read_connection(bytes: &[u8], ingest: &mut FlvIngest, now: WallTime) {
    let login = Some(("user".into(), "password".into()));
    let mut address = Address::new("rtmp://server.example".into(), "live/key", login);
    let mut client = Client::new(address.clone(), false);
    let mut input = BytesMut::from(&[&[3][..], &[0; HANDSHAKE_BYTES], bytes].concat()[..]);
    loop {
        match client.handle(&mut input) {
            Ok(Some(ClientEvent::Media(event))) => {
                if ingest.handle(event, now).is_err() {
                    return;
                }
            }
            Ok(Some(_)) => {}
            Err(ClientError::Rejected(description)) => {
                address.log_in(&description, 0);
                return;
            }
            Ok(None) | Err(_) => return,
        }
        client.pass_data(ingest, now);
    }
}

fn samples() -> Vec<Vec<u8>> {
    let command = |name, transaction, result| {
        let values = [Value::text(name), Value::Number(transaction), Value::Null, result];
        (COMMAND, 0, encoded(&values))
    };
    let status = |key, text| Value::object([(key, Value::text(text))]);
    let opening = vec![
        command("_result", 1.0, status("code", "NetConnection.Connect.Success")),
        command("_result", 4.0, Value::Number(1.0)),
        command("onStatus", 0.0, status("code", "NetStream.Play.Start")),
    ];
    let challenge = "[ authmod=adobe ] : ?reason=needauth&salt=c2FsdA==&opaque=b3A=";
    let rejection = vec![command("_error", 1.0, status("description", challenge))];
    vec![as_file(&media()), as_chunks(&[opening, media(), rejection].concat())]
}

fn encoded(values: &[Value]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    values.iter().for_each(|value| amf0::encode(value, &mut bytes));
    bytes.into()
}

fn media() -> Vec<Tag> {
    let config = H264Config::from_parameter_sets(vec![h264::SPS.into()], vec![h264::PPS.into()]);
    let metadata = Value::object([("framerate", Value::Number(25.0))]);
    let mut tags = vec![
        (DATA, 0, encoded(&[Value::text("onMetaData"), metadata])),
        (VIDEO, 0, [&b"\x17\0\0\0\0"[..], &config.unwrap().to_avcc()].concat()),
        (AUDIO, 0, b"\xaf\0\x14\x08".into()),
        (VIDEO, 0, [&b"\x17\x01\0\0\0"[..], &with_length::<4>(h264::KEYFRAME)].concat()),
    ];
    for number in 1..4 {
        let video = [&b"\x27\x01\0\0\0"[..], &with_length::<4>(h264::DELTA_FRAME)].concat();
        tags.push((VIDEO, 40 * number, video));
        tags.push((AUDIO, 64 * number, [b"\xaf\x01", AAC].concat()));
    }
    tags
}

fn as_file(tags: &[Tag]) -> Vec<u8> {
    let mut file = b"FLV\x01\x05\0\0\0\x09\0\0\0\0".to_vec();
    for (kind, time, body) in tags {
        let start = file.len();
        file.put_u8(*kind);
        file.put_uint(body.len() as u64, 3);
        file.put_uint(*time, 3);
        // The time's high byte, and the stream's id.
        file.put_u32(0);
        file.put_slice(body);
        file.put_u32((file.len() - start) as u32);
    }
    file
}

fn as_chunks(tags: &[Tag]) -> Vec<u8> {
    const FIRST_CHUNK: u8 = 0x03;
    const FURTHER_CHUNK: u8 = 0xc3;
    let mut chunks = Vec::new();
    for (kind, time, body) in tags {
        chunks.put_u8(FIRST_CHUNK);
        chunks.put_uint(*time, 3);
        chunks.put_uint(body.len() as u64, 3);
        chunks.put_u8(*kind);
        chunks.put_u32_le(1);
        chunks.extend(Vec::from_iter(body.chunks(CHUNK_BYTES)).join(&FURTHER_CHUNK));
    }
    chunks
}
