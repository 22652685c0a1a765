//! The encoding of planned renditions, of a child's requests for them, and of their players' hold-back.

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use headwater_media::codec::Resolution;
use headwater_media::rendition::RENDITIONS_MAX;
use headwater_media::{ConfigVersion, HoldBack, PlannedRendition, RenditionProblem, TrackName};

use super::control::track;
use super::input::put_len;
use super::{Input, WireError, put_text, put_uint};

/// A rendition that a child's viewers need.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WantedRendition {
    pub(crate) name: TrackName,
    /// The time since a viewer last needed it.
    pub(crate) age: Duration,
    pub(crate) backlog: Duration,
}

pub(super) fn put_planned(out: &mut BytesMut, renditions: &[PlannedRendition]) {
    put_len(out, renditions.len().min(RENDITIONS_MAX));
    for rendition in renditions.iter().take(RENDITIONS_MAX) {
        let Resolution { width, height } = rendition.resolution;
        put_text(out, rendition.name.as_str());
        for number in [width, height, rendition.bitrate, rendition.version.0] {
            put_uint(out, number.into());
        }
        out.put_u8(rendition.is_listed.into());
        out.put_u8(match rendition.problem {
            None => 0,
            Some(RenditionProblem::Overloaded) => 1,
            Some(RenditionProblem::NeedsFfmpeg) => 2,
            Some(_) => 3,
        });
    }
}

pub(super) fn read_planned(input: &mut Input<'_>) -> Result<Vec<PlannedRendition>, WireError> {
    input.list("renditions", RENDITIONS_MAX, |input| {
        Ok(PlannedRendition {
            name: track(input)?,
            resolution: Resolution { width: input.small("width")?, height: input.small("height")? },
            bitrate: input.small("bitrate")?,
            version: ConfigVersion(input.small("version")?),
            is_listed: input.flag("listed")?,
            problem: match input.byte()? {
                0 => None,
                1 => Some(RenditionProblem::Overloaded),
                2 => Some(RenditionProblem::NeedsFfmpeg),
                _ => Some(RenditionProblem::Failed),
            },
        })
    })
}

pub(super) fn put_hold_back(out: &mut BytesMut, hold_back: Option<HoldBack>) {
    out.put_u8(hold_back.is_some().into());
    if let Some(hold_back) = hold_back {
        put_uint(out, hold_back.part_micros().unsigned_abs());
        out.put_u8(hold_back.has_ladder().into());
    }
}

pub(super) fn read_hold_back(input: &mut Input<'_>) -> Result<Option<HoldBack>, WireError> {
    if !input.flag("hold-back")? {
        return Ok(None);
    }
    let part_micros: u32 = input.small("part target")?;
    Ok(Some(HoldBack::new(part_micros.into(), input.flag("ladder")?)))
}

pub(super) fn put_wanted(out: &mut BytesMut, wanted: &[WantedRendition]) {
    put_len(out, wanted.len());
    for rendition in wanted {
        put_text(out, rendition.name.as_str());
        for time in [rendition.age, rendition.backlog] {
            put_uint(out, u16::try_from(time.as_millis()).unwrap_or(u16::MAX).into());
        }
    }
}

pub(super) fn read_wanted(input: &mut Input<'_>) -> Result<Vec<WantedRendition>, WireError> {
    input.list("renditions", RENDITIONS_MAX, |input| {
        let name = track(input)?;
        let mut time = |what| input.small::<u16>(what).map(|ms| Duration::from_millis(ms.into()));
        Ok(WantedRendition { name, age: time("age")?, backlog: time("backlog")? })
    })
}
