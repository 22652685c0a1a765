//! Common encryption (ISO/IEC 23001-7) of init sections and fragments.

use std::ops::Range;

use aes::Aes128;
use aes::cipher::{BlockModeEncrypt as _, KeyIvInit as _, StreamCipher as _};
use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::boxes::PutBox;
use super::{Fmp4Error, Fragment, entry, fragment, init};
use crate::codec::{Codec, MediaKind, nal};
use crate::frame::Frame;
use crate::track::TrackConfig;

const BLOCK: usize = 16;
/// The start of each slice stays clear. It covers the slice header, which hardware decoders need
/// before they decrypt.
const CLEAR_SLICE_BYTES: usize = 64;
/// `cbcs` video: one encrypted block, then nine clear ones.
const PATTERN: (u8, u8) = (1, 9);
const SENC_SUBSAMPLES: u32 = 2;
/// The first sample group description within a fragment.
const LOCAL_GROUP: u32 = 0x1_0001;

/// How samples are encrypted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Scheme {
    /// AES-CTR.
    Cenc,
    /// AES-CBC, for video with a pattern.
    Cbcs,
}

impl Scheme {
    /// Its four-character code.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cenc => "cenc",
            Self::Cbcs => "cbcs",
        }
    }
}

/// A content key and its use.
#[derive(Clone, Serialize, Deserialize)]
pub struct Encryption {
    /// The scheme.
    pub scheme: Scheme,
    /// The key's id.
    pub id: [u8; 16],
    /// The key.
    pub key: [u8; 16],
    /// The constant initialisation vector of `cbcs`.
    pub iv: [u8; 16],
    /// Whether other keys follow. Fragments then name their key, and init sections none.
    pub rotates: bool,
    /// The `pssh` boxes of all key systems.
    pub pssh: Vec<u8>,
}

impl std::fmt::Debug for Encryption {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Encryption").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Whether frames of `codec` can be encrypted.
#[must_use]
pub fn supports(codec: &Codec) -> bool {
    matches!(codec, Codec::H264(_) | Codec::H265(_) | Codec::Aac(_) | Codec::Opus(_))
}

/// A `pssh` box. With `key`, it lists that key id.
#[must_use]
pub fn pssh(system: &[u8; 16], key: Option<&[u8; 16]>, data: &[u8]) -> Vec<u8> {
    let mut w = BytesMut::new();
    w.full(b"pssh", key.is_some().into(), 0, |w| {
        w.put_slice(system);
        if let Some(id) = key {
            w.put_u32(1);
            w.put_slice(id);
        }
        w.put_u32(data.len() as u32);
        w.put_slice(data);
    });
    w.into()
}

impl Encryption {
    /// Like [`super::init_section`], for encrypted fragments.
    ///
    /// # Errors
    /// As there, or the codec cannot be encrypted.
    pub fn init_section(&self, config: &TrackConfig) -> Result<Bytes, Fmp4Error> {
        if !supports(&config.codec) {
            return Err(Fmp4Error::Encryption(config.codec.name()));
        }
        let (clear, kind) = (entry::sample_entry(&config.codec)?, config.codec.kind());
        let mut entry = BytesMut::new();
        entry.boxed(if kind == MediaKind::Video { b"encv" } else { b"enca" }, |w| {
            w.put_slice(&clear[8..]);
            w.boxed(b"sinf", |w| {
                w.boxed(b"frma", |w| w.put_slice(&clear[4..8]));
                w.full(b"schm", 0, 0, |w| {
                    w.put_slice(self.scheme.as_str().as_bytes());
                    w.put_u32(0x0001_0000);
                });
                let id = if self.rotates { [0; 16] } else { self.id };
                let version = u8::from(self.scheme == Scheme::Cbcs);
                w.boxed(b"schi", |w| {
                    w.full(b"tenc", version, 0, |w| w.put_slice(&self.describe(kind, &id)))
                });
            });
        });
        Ok(init::with_entry(config, &entry, if self.rotates { &[] } else { &self.pssh }))
    }

    /// The fields that `tenc` and a `seig` group share.
    fn describe(&self, kind: MediaKind, id: &[u8; 16]) -> Vec<u8> {
        match self.scheme {
            Scheme::Cenc => [&[0, 0, 1, 8], &id[..]].concat(),
            Scheme::Cbcs => {
                let pattern = if kind == MediaKind::Video { PATTERN.0 << 4 | PATTERN.1 } else { 0 };
                [&[0, pattern, 1, 0], &id[..], &[16], &self.iv].concat()
            }
        }
    }

    /// Like [`super::fragment`], encrypted. With `cenc`, the frames' initialisation vectors count up
    /// from `first_iv`. If keys rotate, a fragment that `names_key` has the `pssh` boxes.
    ///
    /// # Errors
    /// As there, or a frame does not consist of NAL units.
    pub fn fragment(
        &self,
        sequence_number: u32,
        frames: &[Frame],
        config: &TrackConfig,
        (first_iv, names_key): (u64, bool),
    ) -> Result<Fragment, Fmp4Error> {
        let mut run = fragment::run(frames, config)?;
        let mut data = run.payloads.concat();
        let (mut rest, mut infos) = (data.as_mut_slice(), Vec::new());
        for (index, sample) in (0..).zip(&run.samples) {
            let bytes = rest.split_off_mut(..sample.size as usize).ok_or(Fmp4Error::TooLarge)?;
            infos.push(self.encrypt(bytes, &config.codec, first_iv.wrapping_add(index))?);
        }
        run.payloads = vec![data.into()];
        let in_traf = self.sample_boxes(&infos, config.codec.kind(), run.moof_bytes());
        let pssh = if self.rotates && names_key { &self.pssh[..] } else { &[] };
        run.into_fragment(sequence_number, (&in_traf, pssh))
    }

    /// Encrypts a sample in place, and returns its entry in `senc`.
    fn encrypt(&self, sample: &mut [u8], codec: &Codec, iv: u64) -> Result<Vec<u8>, Fmp4Error> {
        let is_video = codec.kind() == MediaKind::Video;
        let ranges = match is_video {
            true => protected_ranges(sample, codec, self.scheme)?,
            false => std::iter::once(0..sample.len()).collect(),
        };
        let mut info = Vec::new();
        match self.scheme {
            Scheme::Cenc => {
                info.put_u64(iv);
                let counter = (u128::from(iv) << 64).to_be_bytes();
                let mut cipher = ctr::Ctr64BE::<Aes128>::new(&self.key.into(), &counter.into());
                ranges.iter().for_each(|range| cipher.apply_keystream(&mut sample[range.clone()]));
            }
            Scheme::Cbcs => {
                let step = if is_video { usize::from(PATTERN.0 + PATTERN.1) } else { 1 };
                for range in &ranges {
                    let mut cipher =
                        cbc::Encryptor::<Aes128>::new(&self.key.into(), &self.iv.into());
                    let (blocks, _) = sample[range.clone()].as_chunks_mut::<BLOCK>();
                    blocks
                        .iter_mut()
                        .step_by(step)
                        .for_each(|block| cipher.encrypt_block(block.into()));
                }
            }
        }
        if is_video {
            let subsamples = subsamples(&ranges, sample.len());
            info.put_u16(u16::try_from(subsamples.len()).map_err(|_| Fmp4Error::TooLarge)?);
            for (clear, protected) in subsamples {
                info.put_u16(clear);
                info.put_u32(protected);
            }
        }
        Ok(info)
    }

    /// The boxes that follow `trun`, which ends `offset` bytes into the `moof`.
    fn sample_boxes(&self, infos: &[Vec<u8>], kind: MediaKind, offset: usize) -> BytesMut {
        let (mut w, count) = (BytesMut::new(), infos.len() as u32);
        w.full(b"senc", 0, if kind == MediaKind::Video { SENC_SUBSAMPLES } else { 0 }, |w| {
            w.put_u32(count);
            infos.iter().for_each(|info| w.put_slice(info));
        });
        // `saiz` cannot describe a frame of over 40 slices. Players then rely on `senc`.
        let sizes = infos.iter().map(|info| u8::try_from(info.len()).ok().filter(|size| *size > 0));
        if let Some(sizes) = sizes.collect::<Option<Vec<_>>>() {
            w.full(b"saiz", 0, 0, |w| {
                w.put_u8(0);
                w.put_u32(count);
                w.put_slice(&sizes);
            });
            // One offset: that of the first entry in `senc`.
            w.full(b"saio", 0, 0, |w| {
                [1, offset as u32 + 16].into_iter().for_each(|it| w.put_u32(it))
            });
        }
        if self.rotates {
            let group = self.describe(kind, &self.id);
            w.full(b"sbgp", 0, 0, |w| {
                w.put_slice(b"seig");
                [1, count, LOCAL_GROUP].into_iter().for_each(|it| w.put_u32(it));
            });
            w.full(b"sgpd", 1, 0, |w| {
                w.put_slice(b"seig");
                [group.len() as u32, 1].into_iter().for_each(|it| w.put_u32(it));
                w.put_slice(&group);
            });
        }
        w
    }
}

/// The parts of a video sample to encrypt: its slices, without their starts.
fn protected_ranges(
    sample: &[u8],
    codec: &Codec,
    scheme: Scheme,
) -> Result<Vec<Range<usize>>, Fmp4Error> {
    let is_slice = |header: u8| match codec {
        Codec::H264(_) => Ok((1..=5).contains(&(header & 0x1f))),
        Codec::H265(_) => Ok(header >> 1 & 0x3f < 32),
        _ => Err(Fmp4Error::Encryption(codec.name())),
    };
    let mut ranges = Vec::new();
    for unit in nal::length_prefixed_ranges(sample, 4)? {
        let size = unit.len().saturating_sub(CLEAR_SLICE_BYTES);
        if size >= BLOCK && is_slice(sample[unit.start])? {
            // CMAF wants whole blocks with `cenc`.
            let size = if scheme == Scheme::Cenc { size - size % BLOCK } else { size };
            ranges.push(unit.end - size..unit.end);
        }
    }
    Ok(ranges)
}

/// Pairs of clear and protected byte counts that cover a sample of `size` bytes.
fn subsamples(protected: &[Range<usize>], size: usize) -> Vec<(u16, u32)> {
    let ends_clear = protected.last().is_none_or(|last| last.end < size);
    let (mut pairs, mut at) = (Vec::new(), 0);
    for range in protected.iter().cloned().chain(ends_clear.then_some(size..size)) {
        let mut clear = range.start - at;
        while clear > usize::from(u16::MAX) {
            pairs.push((u16::MAX, 0));
            clear -= usize::from(u16::MAX);
        }
        pairs.push((clear as u16, range.len() as u32));
        at = range.end;
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subsamples_cover_a_sample_whatever_is_clear() {
        assert_eq!(subsamples(&[], 10), [(10, 0)]);
        assert_eq!(subsamples(&[70..102, 200..300], 300), [(70, 32), (98, 100)]);
        assert_eq!(
            subsamples(&[70_000..70_016, 70_100..70_116], 70_120),
            [(65_535, 0), (4_465, 16), (84, 16), (4, 0)]
        );
    }
}
