//! Program tables: reassembles and checks sections, and parses PAT and PMT (ISO/IEC 13818-1
//! §2.4.4).

use crc::{CRC_32_MPEG_2, Crc};

use super::StreamFormat;

/// Longest section of a PAT or PMT, header and CRC included.
pub(super) const SECTION_BYTES_MAX: usize = 1_024;
/// Maximum programs read from a PAT.
pub(super) const PROGRAMS_MAX: usize = 64;
/// Maximum elementary streams read from a PMT.
pub(super) const STREAMS_MAX: usize = 32;

const TABLE_PAT: u8 = 0;
const TABLE_PMT: u8 = 2;
/// Pads a packet after its last section.
const TABLE_STUFFING: u8 = 0xff;

/// The checksum that ends a section.
pub(super) static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_MPEG_2);

/// Reassembles the sections of one PID, buffering at most one.
#[derive(Debug, Default)]
pub(super) struct SectionBuffer {
    bytes: Vec<u8>,
    collecting: bool,
}

impl SectionBuffer {
    /// Drops the partial section.
    pub(super) fn reset(&mut self) {
        self.bytes.clear();
        self.collecting = false;
    }

    /// Adds a packet's payload and passes each complete section to `section`, or `Err(())` for a
    /// damaged one.
    pub(super) fn push(
        &mut self,
        starts: bool,
        payload: &[u8],
        mut section: impl FnMut(Result<&[u8], ()>),
    ) {
        let mut rest = payload;
        if starts {
            let Some((&pointer, after)) = payload.split_first() else { return };
            let Some((tail, after)) = after.split_at_checked(usize::from(pointer)) else {
                self.reset();
                return section(Err(()));
            };
            if self.collecting {
                self.collect(tail, &mut section);
            }
            self.reset();
            self.collecting = true;
            rest = after;
        }
        while self.collecting && !rest.is_empty() {
            if self.bytes.is_empty() && rest.first() == Some(&TABLE_STUFFING) {
                self.collecting = false;
                break;
            }
            rest = self.collect(rest, &mut section);
        }
    }

    /// Consumes the bytes that the current section still needs and returns the rest.
    fn collect<'a>(
        &mut self,
        mut rest: &'a [u8],
        section: &mut impl FnMut(Result<&[u8], ()>),
    ) -> &'a [u8] {
        loop {
            let need = match self.bytes.as_slice() {
                [_, high, low, ..] => 3 + usize::from(u16::from_be_bytes([high & 0x0f, *low])),
                _ => 3,
            };
            if need > SECTION_BYTES_MAX {
                self.reset();
                section(Err(()));
                return &[];
            }
            if self.bytes.len() >= need && need > 3 {
                let valid = CRC.checksum(&self.bytes) == 0;
                section(if valid { Ok(&self.bytes) } else { Err(()) });
                self.bytes.clear();
                return rest;
            }
            if self.bytes.len() >= 3 && need == 3 {
                self.reset();
                section(Err(()));
                return &[];
            }
            let Some((taken, after)) =
                rest.split_at_checked((need - self.bytes.len()).min(rest.len()))
            else {
                return &[];
            };
            if taken.is_empty() {
                return &[];
            }
            self.bytes.extend_from_slice(taken);
            rest = after;
        }
    }
}

/// A program listed in the PAT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Program {
    pub(super) number: u16,
    pub(super) pmt_pid: u16,
}

/// One section of a PAT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pat {
    pub(super) programs: Vec<Program>,
    /// `section_number`.
    pub(super) section: u8,
    /// `last_section_number`.
    pub(super) last_section: u8,
}

/// An elementary stream listed in the PMT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Elementary {
    pub(super) pid: u16,
    pub(super) stream_type: u8,
    /// A supported format, or the name of an unsupported one.
    pub(super) format: Result<StreamFormat, &'static str>,
    /// ISO 639-2 code.
    pub(super) language: Option<[u8; 3]>,
}

/// A PMT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pmt {
    /// The PID that carried it.
    pub(super) pid: u16,
    pub(super) program: u16,
    pub(super) streams: Vec<Elementary>,
}

/// Splits a currently applicable section of `table` into its table id extension, its section number
/// and last section number, and the bytes between header and CRC.
fn body(section: &[u8], table: u8) -> Option<(u16, [u8; 2], &[u8])> {
    let [id, _, _, high, low, version, number, last, rest @ ..] = section else { return None };
    let current = version & 1 != 0;
    let body = rest.get(..rest.len().checked_sub(4)?)?;
    let extension = u16::from_be_bytes([*high, *low]);
    (*id == table && current).then_some((extension, [*number, *last], body))
}

/// Parses a CRC-checked PAT section; `None` if it is another table or not yet applicable.
pub(super) fn pat(section: &[u8]) -> Option<Pat> {
    let (_, [section, last_section], body) = body(section, TABLE_PAT)?;
    let (entries, _) = body.as_chunks::<4>();
    let programs = entries.iter().map(|[a, b, c, d]| Program {
        number: u16::from_be_bytes([*a, *b]),
        pmt_pid: u16::from_be_bytes([c & 0x1f, *d]),
    });
    // Program 0 names the network table.
    let programs = programs.filter(|program| program.number != 0).take(PROGRAMS_MAX).collect();
    Some(Pat { programs, section, last_section })
}

/// Parses a CRC-checked PMT section; `None` if it is another table, not yet applicable, or has
/// inconsistent lengths.
pub(super) fn pmt(pid: u16, section: &[u8]) -> Option<Pmt> {
    let (program, _, body) = body(section, TABLE_PMT)?;
    let [_, _, high, low, rest @ ..] = body else { return None };
    let mut rest = rest.get(usize::from(u16::from_be_bytes([high & 0x0f, *low]))..)?;
    let mut streams: Vec<Elementary> = Vec::new();
    while let [stream_type, pid_high, pid_low, high, low, after @ ..] = rest {
        let length = usize::from(u16::from_be_bytes([high & 0x0f, *low]));
        let (descriptors, after) = after.split_at_checked(length)?;
        rest = after;
        let stream = u16::from_be_bytes([pid_high & 0x1f, *pid_low]);
        let known = streams.iter().any(|known| known.pid == stream);
        if streams.len() < STREAMS_MAX && !known {
            let descriptors = Descriptors(descriptors);
            let (language, stream_type) = (descriptors.language(), *stream_type);
            let format = format(stream_type, descriptors);
            streams.push(Elementary { pid: stream, stream_type, format, language });
        }
    }
    Some(Pmt { pid, program, streams })
}

/// The format of a stream type (ISO/IEC 13818-1 table 2-34, ATSC A/53, ETSI EN 300 468 Annex D).
fn format(stream_type: u8, descriptors: Descriptors<'_>) -> Result<StreamFormat, &'static str> {
    Err(match stream_type {
        0x1b => return Ok(StreamFormat::H264),
        0x24 => return Ok(StreamFormat::H265),
        0x0f => return Ok(StreamFormat::AacAdts),
        0x11 => return Ok(StreamFormat::AacLatm),
        0x03 | 0x04 => return Ok(StreamFormat::MpegAudio),
        0x81 | 0x84 | 0x87 => return Ok(StreamFormat::Ac3),
        0x06 => match descriptors.private() {
            Ok(format) => return Ok(format),
            Err(name) => name,
        },
        0x01 => "MPEG-1 video",
        0x02 => "MPEG-2 video",
        0x10 => "MPEG-4 part 2 video",
        0x1c => "raw MPEG-4 audio",
        0x20 => "H.264 multi-view",
        0x21 => "JPEG 2000",
        0x33 => "H.266",
        0x83 => "LPCM or TrueHD",
        0x82 | 0x85 | 0x8a => "DTS",
        0x05 | 0x15 => METADATA,
        0x86 => SCTE_35,
        0x80 | 0x88..=0xff => PRIVATE_DATA,
        _ => "unknown data",
    })
}

/// The name of a stream whose format the PMT does not tell.
pub(super) const PRIVATE_DATA: &str = "private data";

const METADATA: &str = "private sections or metadata";

/// Whether the stream called `name` is searched for ID3 and KLV.
pub fn may_be_metadata(name: &str) -> bool {
    [METADATA, PRIVATE_DATA].contains(&name)
}

/// The name of a stream of splice information.
pub const SCTE_35: &str = "SCTE-35";

/// Whether the unsupported stream called `name` is neither video nor audio.
pub(super) fn is_data(name: &str) -> bool {
    const DATA: [&str; 6] =
        [METADATA, SCTE_35, PRIVATE_DATA, "unknown data", "teletext", "DVB subtitles"];
    DATA.contains(&name)
}

/// The descriptors of an elementary stream.
struct Descriptors<'a>(&'a [u8]);

impl Descriptors<'_> {
    /// Tag and body of each descriptor.
    fn iter(&self) -> impl Iterator<Item = (u8, &[u8])> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let [tag, length, after @ ..] = rest else { return None };
            let (body, after) = after.split_at_checked(usize::from(*length))?;
            rest = after;
            Some((*tag, body))
        })
    }

    /// The first language of the ISO 639 descriptor (ISO/IEC 13818-1 §2.6.18).
    fn language(&self) -> Option<[u8; 3]> {
        let (_, body) = self.iter().find(|(tag, _)| *tag == 0x0a)?;
        body.first_chunk().copied()
    }

    /// Identifies private data: Opus (registration descriptor `Opus`, channels in extension
    /// descriptor 0x80), AC-3, or else the name of an unsupported format.
    fn private(&self) -> Result<StreamFormat, &'static str> {
        let (mut opus, mut channels, mut name) = (false, 2, PRIVATE_DATA);
        for (tag, body) in self.iter() {
            match (tag, body) {
                (0x05, [b'O', b'p', b'u', b's', ..]) => opus = true,
                (0x05, [b'A', b'V', b'0', b'1', ..]) => name = "AV1 with start codes",
                (0x05, [b'A', b'C', b'-', b'3', ..] | [b'E', b'A', b'C', b'3', ..])
                | (0x6a | 0x7a, _) => return Ok(StreamFormat::Ac3),
                (0x7f, [0x80, code, ..]) => channels = *code,
                (0x56, _) => name = "teletext",
                (0x59, _) => name = "DVB subtitles",
                _ => {}
            }
        }
        match channels {
            _ if !opus => Err(name),
            1 | 2 => Ok(StreamFormat::Opus { channels }),
            // 0 is dual mono; more channels need a mapping that no output supports.
            0 => Ok(StreamFormat::Opus { channels: 2 }),
            _ => Err("Opus with more than two channels"),
        }
    }
}
