//! Reads the frames of one stream from NUT, as ffmpeg writes it (<https://ffmpeg.org/~michael/nut.txt>).
//!
//! Of ffmpeg's formats that have timestamps and carry raw video, only this one holds no frame back.

use std::io::{Error, Result};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt};

const FILE_ID: &[u8; 25] = b"nut/multimedia container\0";
/// The first byte of all start codes, and of no frame.
const START: u8 = b'N';
const MAIN_HEADER: u64 = 0x4e4d_7a56_1f5f_04ad;
const STREAM_HEADER: u64 = 0x4e53_1140_5bf2_f9db;
const SYNCPOINT: u64 = 0x4e4b_e4ad_eeca_4569;
/// A longer packet has a checksum after its length.
const SHORT_PACKET_MAX: u64 = 4_096;
/// More than a raw frame of 8K.
const BYTES_MAX: u64 = 64 << 20;

const FLAG_CODED_PTS: u64 = 8;
const FLAG_STREAM_ID: u64 = 16;
const FLAG_SIZE_MSB: u64 = 32;
const FLAG_CHECKSUM: u64 = 64;
const FLAG_RESERVED: u64 = 128;
const FLAG_HEADER_INDEX: u64 = 1_024;
const FLAG_MATCH_TIME: u64 = 2_048;
const FLAG_CODED: u64 = 4_096;

/// A frame, with its presentation time in seconds.
pub(super) struct Packet {
    pub(super) seconds: f64,
    pub(super) data: Bytes,
}

/// What a frame's first byte stands for.
#[derive(Clone, Copy, Default)]
struct FrameCode {
    flags: u64,
    pts_delta: i64,
    size_factor: u64,
    size: u64,
    reserved: u64,
    prefix: u64,
}

/// A NUT stream.
pub(super) struct NutReader<R> {
    input: R,
    has_begun: bool,
    codes: Vec<FrameCode>,
    /// First bytes that frames leave out, from number 1 on.
    prefixes: Vec<Vec<u8>>,
    tick_seconds: f64,
    /// Bits in a shortened timestamp.
    pts_bits: u32,
    last_pts: i64,
}

async fn number(input: &mut (impl AsyncRead + Unpin)) -> Result<u64> {
    let mut value = 0;
    loop {
        let byte = input.read_u8().await?;
        value = value << 7 | u64::from(byte & 0x7f);
        if byte < 0x80 {
            return Ok(value);
        }
    }
}

/// Appends `length` bytes to `data`.
async fn bytes(
    input: &mut (impl AsyncRead + Unpin),
    mut data: Vec<u8>,
    length: u64,
) -> Result<Vec<u8>> {
    if length > BYTES_MAX {
        return Err(Error::other("a NUT packet is too long"));
    }
    let end = data.len() + length as usize;
    data.reserve_exact(length as usize);
    let mut input = input.take(length);
    while data.len() < end {
        if input.read_buf(&mut data).await? == 0 {
            return Err(Error::new(std::io::ErrorKind::UnexpectedEof, "early eof"));
        }
    }
    Ok(data)
}

impl<R: AsyncRead + Unpin> NutReader<R> {
    pub(super) fn new(input: R) -> Self {
        let (codes, prefixes) = Default::default();
        Self {
            input,
            has_begun: false,
            codes,
            prefixes,
            tick_seconds: 0.0,
            pts_bits: 0,
            last_pts: 0,
        }
    }

    /// The next frame. The end of the input is an error too.
    pub(super) async fn next(&mut self) -> Result<Packet> {
        if !std::mem::replace(&mut self.has_begun, true)
            && bytes(&mut self.input, Vec::new(), FILE_ID.len() as u64).await? != FILE_ID
        {
            return Err(Error::other("the output is not NUT"));
        }
        loop {
            match self.input.read_u8().await? {
                START => self.header().await?,
                code => return self.frame(code).await,
            }
        }
    }

    async fn header(&mut self) -> Result<()> {
        let mut start_code = [START; 8];
        self.input.read_exact(&mut start_code[1..]).await?;
        let length = number(&mut self.input).await?;
        if length > SHORT_PACKET_MAX {
            self.input.read_u32().await?;
        }
        let body = bytes(&mut self.input, Vec::new(), length).await?;
        let body = &mut body.as_slice();
        match u64::from_be_bytes(start_code) {
            MAIN_HEADER => self.main_header(body).await?,
            STREAM_HEADER => {
                let (_id, _class, tag) =
                    (number(body).await?, number(body).await?, number(body).await?);
                bytes(body, Vec::new(), tag).await?;
                let _time_base = number(body).await?;
                self.pts_bits = number(body).await?.min(48) as u32;
            }
            SYNCPOINT => self.last_pts = number(body).await?.cast_signed(),
            _ => {}
        }
        Ok(())
    }

    async fn main_header(&mut self, body: &mut &[u8]) -> Result<()> {
        let (version, streams) = (number(body).await?, number(body).await?);
        let (_distance, time_bases) = (number(body).await?, number(body).await?);
        if (version, streams, time_bases) != (3, 1, 1) {
            return Err(Error::other("expected NUT version 3 with one stream"));
        }
        self.tick_seconds = number(body).await? as f64 / number(body).await? as f64;
        self.codes.clear();
        let mut code = FrameCode { size_factor: 1, ..FrameCode::default() };
        while self.codes.len() < 256 {
            (code.flags, code.size, code.reserved) = (number(body).await?, 0, 0);
            let mut count = None;
            for field in 0..number(body).await? {
                let value = number(body).await?;
                match field {
                    0 if value % 2 == 1 => {
                        code.pts_delta = (value / 2).cast_signed().saturating_add(1)
                    }
                    0 => code.pts_delta = -(value / 2).cast_signed(),
                    1 => code.size_factor = value,
                    3 => code.size = value,
                    4 => code.reserved = value,
                    5 => count = Some(value),
                    7 => code.prefix = value,
                    _ => {}
                }
            }
            for step in 0..count.unwrap_or(code.size_factor.saturating_sub(code.size)).min(256) {
                if self.codes.len() == usize::from(START) {
                    self.codes.push(FrameCode::default());
                }
                self.codes.push(FrameCode { size: code.size.saturating_add(step), ..code });
            }
        }
        self.prefixes.clear();
        for _ in 0..number(body).await? {
            let length = number(body).await?;
            self.prefixes.push(bytes(body, Vec::new(), length).await?);
        }
        Ok(())
    }

    async fn frame(&mut self, code: u8) -> Result<Packet> {
        let code = self.codes.get(usize::from(code));
        let mut code = *code.ok_or_else(|| Error::other("a NUT frame precedes the header"))?;
        code.flags ^= self.field(code.flags & FLAG_CODED).await?.unwrap_or(0);
        let flags = code.flags;
        self.field(flags & FLAG_STREAM_ID).await?;
        let whole = 1_i64 << self.pts_bits;
        self.last_pts = match self.field(flags & FLAG_CODED_PTS).await?.map(u64::cast_signed) {
            None => self.last_pts.wrapping_add(code.pts_delta),
            Some(pts) if pts >= whole => pts - whole,
            Some(low_bits) => {
                let lowest = self.last_pts.wrapping_sub((whole - 1) / 2);
                lowest.wrapping_add(low_bits.wrapping_sub(lowest) & (whole - 1))
            }
        };
        let high = self.field(flags & FLAG_SIZE_MSB).await?.unwrap_or(0);
        let size = high.saturating_mul(code.size_factor).saturating_add(code.size);
        self.field(flags & FLAG_MATCH_TIME).await?;
        let prefix = self.field(flags & FLAG_HEADER_INDEX).await?.unwrap_or(code.prefix);
        for _ in 0..self.field(flags & FLAG_RESERVED).await?.unwrap_or(code.reserved) {
            number(&mut self.input).await?;
        }
        if flags & FLAG_CHECKSUM != 0 {
            self.input.read_u32().await?;
        }
        let prefix = prefix.checked_sub(1).filter(|_| size <= SHORT_PACKET_MAX);
        let prefix =
            prefix.and_then(|at| self.prefixes.get(at as usize)).cloned().unwrap_or_default();
        let rest = size.saturating_sub(prefix.len() as u64);
        let data = bytes(&mut self.input, prefix, rest).await?.into();
        Ok(Packet { seconds: self.last_pts as f64 * self.tick_seconds, data })
    }

    /// A number of the frame's header, which is present if its `flag` is set.
    async fn field(&mut self, flag: u64) -> Result<Option<u64>> {
        Ok(if flag == 0 { None } else { Some(number(&mut self.input).await?) })
    }
}
