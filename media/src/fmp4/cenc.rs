//! Common encryption (ISO/IEC 23001-7) of init sections and fragments.

use std::ops::Range;

use aes::Aes128;
use aes::cipher::{BlockModeEncrypt as _, KeyIvInit as _, StreamCipher as _};
use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::boxes::PutBox;
use super::subsamples::{Layout, ProtectedRanges, subsamples};
use super::{Fmp4Error, Fragment, entry, fragment, init};
use crate::codec::{Codec, MediaKind};
use crate::frame::Frame;
use crate::track::TrackConfig;

pub(super) const BLOCK: usize = 16;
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

/// The system's own data in a `pssh` box.
#[doc(hidden)]
#[must_use]
pub fn pssh_data(pssh: &[u8]) -> Option<&[u8]> {
    let number = |at: usize| Some(u32::from_be_bytes(*pssh.get(at..)?.first_chunk()?) as usize);
    let size_at = match pssh.get(8)? {
        0 => 28,
        _ => number(28)?.checked_mul(16)?.checked_add(32)?,
    };
    let size = number(size_at)?;
    pssh[size_at + 4..].get(..size)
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
        let protected = &mut ProtectedRanges::new(&config.codec, Layout::default());
        self.next_fragment(sequence_number, frames, config, (first_iv, names_key), protected)
    }

    /// Like [`Self::fragment`], for one of a group whose earlier frames `protected` has seen.
    #[doc(hidden)]
    pub fn next_fragment(
        &self,
        sequence_number: u32,
        frames: &[Frame],
        config: &TrackConfig,
        (first_iv, names_key): (u64, bool),
        protected: &mut ProtectedRanges,
    ) -> Result<Fragment, Fmp4Error> {
        let kind = config.codec.kind();
        if kind == MediaKind::Video && !supports(&config.codec) {
            return Err(Fmp4Error::Encryption(config.codec.name()));
        }
        let mut run = fragment::run(frames, config)?;
        let mut data = run.payloads.concat();
        let (mut rest, mut infos) = (data.as_mut_slice(), Vec::new());
        for (index, sample) in (0..).zip(&run.samples) {
            let bytes = rest.split_off_mut(..sample.size as usize).ok_or(Fmp4Error::TooLarge)?;
            let ranges = protected.of(bytes, self.scheme)?;
            infos.push(self.encrypt(bytes, (kind, &ranges), first_iv.wrapping_add(index))?);
        }
        run.payloads = vec![data.into()];
        let in_traf = self.sample_boxes(&infos, kind, run.moof_bytes());
        let pssh = if self.rotates && names_key { &self.pssh[..] } else { &[] };
        run.into_fragment(sequence_number, (&in_traf, pssh))
    }

    /// Encrypts a sample in place, and returns its entry in `senc`.
    fn encrypt(
        &self,
        sample: &mut [u8],
        (kind, ranges): (MediaKind, &[Range<usize>]),
        iv: u64,
    ) -> Result<Vec<u8>, Fmp4Error> {
        let is_video = kind == MediaKind::Video;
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
                for range in ranges {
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
            let subsamples = subsamples(ranges, sample.len());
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
