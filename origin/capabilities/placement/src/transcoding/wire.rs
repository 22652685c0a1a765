//! A job's messages, as specified in `docs/wire.md`: a kind, a length, and a body.

use anyhow::{Context as _, bail, ensure};
use bytes::{BufMut as _, BytesMut};
use headwater_context::gather;
use headwater_media::limits::BusLimits;
use headwater_relay::wire::{
    FRAME_HEAD_BYTES_MAX, FrameCoder, GroupDecoder, GroupEvent, GroupHead, StreamKind,
    encode_group_head,
};
use headwater_transcode::video::helpers::{Job, Piece};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const JOB: u8 = 1;
const GROUP: u8 = 2;
const FRAME: u8 = 3;
const KEYFRAME_REQUEST: u8 = 4;
const BEAT: u8 = 5;
const STOP: u8 = 6;

#[derive(Debug)]
pub(super) enum Message {
    /// The owner's first.
    Job(Job),
    Piece(Piece),
    /// The helper lives.
    Beat,
    /// The helper's last, with the reason.
    Stop(String),
}

pub(super) struct Writer<W> {
    output: W,
    coder: Option<FrameCoder>,
}

impl<W: AsyncWrite + Unpin> Writer<W> {
    pub(super) fn new(output: W) -> Self {
        Self { output, coder: None }
    }

    pub(super) async fn write(&mut self, message: Message) -> anyhow::Result<()> {
        let mut body = BytesMut::new();
        let kind = match message {
            Message::Job(job) => {
                body.put_slice(&gather::encode(&job));
                JOB
            }
            Message::Piece(Piece::Group(header, first_frame)) => {
                self.coder = Some(FrameCoder::new(&header));
                let head = GroupHead { kind: StreamKind::Fetch { id: 0 }, header, first_frame };
                body.put_slice(&encode_group_head(&head)?);
                GROUP
            }
            Message::Piece(Piece::Frame(frame)) => {
                self.coder.as_mut().context("a frame without a group")?.encode(&frame, &mut body);
                body.put_slice(&frame.payload);
                FRAME
            }
            Message::Piece(Piece::KeyframeRequest) => KEYFRAME_REQUEST,
            Message::Beat => BEAT,
            Message::Stop(reason) => {
                body.put_slice(reason.as_bytes());
                STOP
            }
        };
        let length = u32::try_from(body.len())?.to_be_bytes();
        self.output.write_all(&[&[kind][..], &length].concat()).await?;
        Ok(self.output.write_all(&body).await?)
    }
}

pub(super) struct Reader<R> {
    input: R,
    decoder: Option<GroupDecoder>,
}

impl<R: AsyncRead + Unpin> Reader<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, decoder: None }
    }

    /// After an error, or if it is cancelled, nothing more can be read.
    pub(super) async fn read(&mut self) -> anyhow::Result<Message> {
        let frame_bytes = BusLimits::default().frame_bytes;
        let kind = self.input.read_u8().await?;
        let length = self.input.read_u32().await? as usize;
        ensure!(length <= frame_bytes + FRAME_HEAD_BYTES_MAX, "a message of {length} bytes");
        let mut body = vec![0; length];
        self.input.read_exact(&mut body).await?;
        let decoder = match kind {
            JOB => return Ok(Message::Job(gather::decode(&body)?)),
            KEYFRAME_REQUEST => return Ok(Message::Piece(Piece::KeyframeRequest)),
            BEAT => return Ok(Message::Beat),
            STOP => return Ok(Message::Stop(String::from_utf8_lossy(&body).into_owned())),
            GROUP => self.decoder.insert(GroupDecoder::new(frame_bytes)),
            FRAME => self.decoder.as_mut().context("a frame without a group")?,
            other => bail!("a message of the unknown kind {other}"),
        };
        decoder.feed(body.into());
        let piece = match (decoder.poll()?, decoder.poll()?) {
            (Some(GroupEvent::Head(head)), None) => Piece::Group(head.header, head.first_frame),
            (Some(GroupEvent::Frame(frame)), None) => Piece::Frame(frame),
            _ => bail!("a message that is not one head or frame"),
        };
        Ok(Message::Piece(piece))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bytes_that_break_the_protocol_are_an_error() {
        let cases: [(&[u8], &str); 6] = [
            (&[9, 0, 0, 0, 0], "unknown kind 9"),
            (&[FRAME, 255, 255, 255, 255], "a message of 4294967295 bytes"),
            (&[FRAME, 0, 0, 0, 1, 0], "without a group"),
            (&[GROUP, 0, 0, 0, 1, 50], "not one head or frame"),
            (&[GROUP, 0, 0, 0, 2, 1, 9], "stream kind"),
            (&[STOP, 0, 0, 0, 2, b'a'], "eof"),
        ];
        for (bytes, words) in cases {
            let error = Reader::new(bytes).read().await.unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }

    #[tokio::test]
    async fn a_helpers_beat_and_reason_arrive() {
        let mut writer = Writer::new(Vec::new());
        writer.write(Message::Beat).await.unwrap();
        writer.write(Message::Stop("it drains".into())).await.unwrap();
        let mut reader = Reader::new(&writer.output[..]);
        assert!(matches!(reader.read().await, Ok(Message::Beat)));
        assert!(matches!(reader.read().await, Ok(Message::Stop(reason)) if reason == "it drains"));
    }
}
