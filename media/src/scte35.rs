//! SCTE-35 splice information: the cues that begin and end ad breaks.

use bytes::{BufMut as _, Bytes};
use crc::{CRC_32_MPEG_2, Crc};

use crate::codec::CodecError;
use crate::codec::bits::BitReader;

/// The first byte of every section.
pub const TABLE_ID: u8 = 0xfc;
const SPLICE_INSERT: u8 = 5;
const TIME_SIGNAL: u8 = 6;
const SEGMENTATION_DESCRIPTOR: u8 = 2;
/// Segmentation types that begin a break, an ad, a placement opportunity or an ad block. The next
/// number ends each.
const BREAK_STARTS: [u8; 7] = [0x22, 0x30, 0x32, 0x34, 0x36, 0x44, 0x46];
const TIME_MASK: u64 = (1 << 33) - 1;
const WHAT: &str = "SCTE-35 section";

static CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_MPEG_2);

/// What a cue does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CueKind {
    /// Begins a break, with its duration in microseconds if that is known.
    Out(Option<i64>),
    /// Ends it.
    In,
    /// Withdraws an announced break.
    Cancel,
}

/// One event of a section.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cue {
    /// The splice or segmentation event id.
    pub event: u32,
    /// What it does.
    pub kind: CueKind,
    /// When, as a 33-bit PTS; `None` for at once.
    pub pts: Option<u64>,
    /// The whole section.
    pub section: Bytes,
}

/// Why a section cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CueError {
    /// It is another table, or damaged.
    #[error("its table id, length or checksum is wrong")]
    Damaged,
    /// Its command is encrypted.
    #[error("it is encrypted")]
    Encrypted,
    /// It ends within a field.
    #[error("it ends early")]
    Truncated,
}

impl From<CodecError> for CueError {
    fn from(_: CodecError) -> Self {
        Self::Truncated
    }
}

/// The cues about ad breaks in the section at the start of `bytes`. Other commands have none.
///
/// # Errors
/// The section is damaged or encrypted.
pub fn parse(bytes: &[u8]) -> Result<Vec<Cue>, CueError> {
    Ok(parse_with_types(bytes)?.into_iter().map(|(cue, _)| cue).collect())
}

/// The segmentation type that begins what `event` in `section` begins or ends, such as an ad or a
/// placement opportunity. `None` for a `splice_insert`.
#[doc(hidden)]
#[must_use]
pub fn start_type(section: &[u8], event: u32) -> Option<u8> {
    parse_with_types(section).ok()?.into_iter().find(|(cue, _)| cue.event == event)?.1
}

/// An event's id, what it does, and its [`start_type`].
type Event = (u32, CueKind, Option<u8>);

fn parse_with_types(bytes: &[u8]) -> Result<Vec<(Cue, Option<u8>)>, CueError> {
    let [TABLE_ID, high, low, ..] = *bytes else { return Err(CueError::Damaged) };
    let section = bytes.get(..3 + usize::from(u16::from_be_bytes([high & 0x0f, low])));
    let section = section.filter(|it| CRC.checksum(it) == 0).ok_or(CueError::Damaged)?;
    let mut bits = BitReader::new(section, WHAT);
    bits.bits(32)?;
    if bits.flag()? {
        return Err(CueError::Encrypted);
    }
    bits.bits(6)?;
    let adjustment = wide(&mut bits, 33)?;
    // The control word, the tier, and a command length that old encoders leave unset.
    bits.bits(32)?;
    let (pts, events) = match bits.byte(8)? {
        SPLICE_INSERT => {
            splice_insert(&mut bits).map(|(pts, (event, kind))| (pts, vec![(event, kind, None)]))?
        }
        TIME_SIGNAL => {
            let pts = splice_time(&mut bits)?;
            let length = bits.bits(16)? as usize;
            let descriptors =
                section.get(bits.position() / 8..).and_then(|rest| rest.get(..length));
            (pts, segmentations(descriptors.ok_or(CueError::Truncated)?)?)
        }
        _ => return Ok(Vec::new()),
    };
    let (pts, section) =
        (pts.map(|pts| (pts + adjustment) & TIME_MASK), Bytes::copy_from_slice(section));
    Ok(events
        .into_iter()
        .map(|(event, kind, start)| (Cue { event, kind, pts, section: section.clone() }, start))
        .collect())
}

/// A number of more than 32 bits.
fn wide(bits: &mut BitReader<'_>, count: u32) -> Result<u64, CodecError> {
    Ok(u64::from(bits.bits(count - 32)?) << 32 | u64::from(bits.bits(32)?))
}

/// A duration in 90 kHz ticks as microseconds. Zero stands for unknown.
fn duration(ticks: u64) -> Option<i64> {
    (ticks > 0).then(|| (ticks * 100 / 9) as i64)
}

fn splice_time(bits: &mut BitReader<'_>) -> Result<Option<u64>, CodecError> {
    let is_specified = bits.flag()?;
    bits.bits(if is_specified { 6 } else { 7 })?;
    is_specified.then(|| wide(bits, 33)).transpose()
}

fn splice_insert(bits: &mut BitReader<'_>) -> Result<(Option<u64>, (u32, CueKind)), CodecError> {
    let event = bits.bits(32)?;
    if bits.byte(8)? & 0x80 != 0 {
        return Ok((None, (event, CueKind::Cancel)));
    }
    let flags = bits.byte(8)?;
    let [is_out, is_program, has_duration, is_immediate] =
        [0x80, 0x40, 0x20, 0x10].map(|bit| flags & bit != 0);
    let mut pts = None;
    for _ in 0..if is_program { 1 } else { bits.byte(8)? } {
        // A component's tag.
        bits.bits(if is_program { 0 } else { 8 })?;
        if !is_immediate {
            pts = pts.or(splice_time(bits)?);
        }
    }
    let length = if has_duration { duration(wide(bits, 40)? & TIME_MASK) } else { None };
    Ok((pts, (event, if is_out { CueKind::Out(length) } else { CueKind::In })))
}

fn segmentations(mut descriptors: &[u8]) -> Result<Vec<Event>, CueError> {
    let mut events = Vec::new();
    while let [tag, length, rest @ ..] = descriptors {
        let (body, rest) =
            rest.split_at_checked(usize::from(*length)).ok_or(CueError::Truncated)?;
        descriptors = rest;
        if let (SEGMENTATION_DESCRIPTOR, Some(body)) = (*tag, body.strip_prefix(b"CUEI")) {
            events.extend(segmentation(&mut BitReader::new(body, WHAT))?);
        }
    }
    // They take effect together: ends first, and then a break before the ads within it.
    events.sort_by_key(|(_, kind, start)| match kind {
        CueKind::Out(_) => 1 + u8::from(matches!(start, Some(0x30 | 0x32))),
        CueKind::In | CueKind::Cancel => 0,
    });
    Ok(events)
}

fn segmentation(bits: &mut BitReader<'_>) -> Result<Option<Event>, CodecError> {
    let skip_bytes =
        |bits: &mut BitReader<'_>, count: u32| (0..count).try_for_each(|_| bits.bits(8).map(drop));
    let event = bits.bits(32)?;
    if bits.byte(8)? & 0x80 != 0 {
        return Ok(Some((event, CueKind::Cancel, None)));
    }
    let flags = bits.byte(8)?;
    if flags & 0x80 == 0 {
        let components = bits.bits(8)?;
        skip_bytes(bits, 6 * components)?;
    }
    let length = if flags & 0x40 != 0 { duration(wide(bits, 40)?) } else { None };
    let upid_bytes = bits.bits(16)? & 0xff;
    skip_bytes(bits, upid_bytes)?;
    Ok(match bits.byte(8)? {
        kind if BREAK_STARTS.contains(&kind) => Some((event, CueKind::Out(length), Some(kind))),
        kind if BREAK_STARTS.contains(&kind.wrapping_sub(1)) => {
            Some((event, CueKind::In, Some(kind - 1)))
        }
        _ => None,
    })
}

impl Cue {
    /// An immediate `splice_insert`.
    #[must_use]
    pub fn immediate(event: u32, kind: CueKind) -> Self {
        let mut command = event.to_be_bytes().to_vec();
        match kind {
            CueKind::Cancel => command.put_u8(0xff),
            CueKind::In => command.put_slice(&[0x7f, 0x5f, 0, 0, 0, 0]),
            CueKind::Out(None) => command.put_slice(&[0x7f, 0xdf, 0, 0, 0, 0]),
            CueKind::Out(Some(micros)) => {
                command.put_slice(&[0x7f, 0xff]);
                // With `auto_return`.
                command.put_uint(0xfe << 32 | (micros.unsigned_abs() / 100 * 9) & TIME_MASK, 5);
                command.put_u32(0);
            }
        }
        let length = command.len() as u8;
        let mut section = vec![
            TABLE_ID,
            0x30,
            17 + length,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            0xff,
            0xf0,
            length,
            SPLICE_INSERT,
        ];
        section.extend(command);
        section.put_u16(0);
        section.put_u32(CRC.checksum(&section));
        Self { event, kind, pts: None, section: section.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unhex(text: &str) -> Vec<u8> {
        (0..text.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
            .collect()
    }

    /// Sample messages 14.1 and 14.2 of ANSI/SCTE 35.
    const TIME_SIGNAL_SAMPLE: &str = "FC3034000000000000FFFFF00506FE72BD0050001E021C435545494800008E7FCF0001A599B00808000000002CA0A18A3402009AC9D17E";
    const INSERT_SAMPLE: &str = "FC302F000000000000FFFFF014054800008F7FEFFE7369C02EFE0052CCF500000000000A0008435545490000013562DBA30A";

    #[test]
    fn the_samples_of_the_standard_are_read() {
        let read = |text| {
            parse(&unhex(text))
                .unwrap()
                .iter()
                .map(|it| (it.event, it.kind, it.pts))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            read(TIME_SIGNAL_SAMPLE),
            [(0x4800_008e, CueKind::Out(Some(307_000_000)), Some(0x72bd_0050))]
        );
        assert_eq!(
            read(INSERT_SAMPLE),
            [(0x4800_008f, CueKind::Out(Some(60_293_566)), Some(0x7369_c02e))]
        );
    }

    #[test]
    fn written_cues_are_read_back() {
        for kind in
            [CueKind::Out(Some(30_000_000)), CueKind::Out(None), CueKind::In, CueKind::Cancel]
        {
            let cue = Cue::immediate(7, kind);
            assert_eq!(parse(&cue.section), Ok(vec![cue]));
        }
    }

    #[test]
    fn damage_is_an_error_and_never_a_panic() {
        for sample in [TIME_SIGNAL_SAMPLE, INSERT_SAMPLE].map(unhex) {
            for (at, value) in
                (0..sample.len() - 4).flat_map(|at| [0, 1, 0x7f, 0xfe].map(|it| (at, it)))
            {
                let mut changed = sample.clone();
                changed[at] = value;
                assert_eq!(parse(&changed).is_ok(), changed == sample);
                changed.truncate(sample.len() - 4);
                changed.put_u32(CRC.checksum(&changed));
                let _ = parse(&changed);
                assert!(parse(&sample[..at]).is_err());
            }
        }
    }
}
