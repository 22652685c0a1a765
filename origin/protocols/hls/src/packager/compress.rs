//! Compresses playlists for HTTP, at most once per playlist and encoding.

use std::io::Write as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

/// A content coding.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Encoding {
    /// Uncompressed.
    Identity,
    /// RFC 1952.
    Gzip,
    /// RFC 7932.
    Brotli,
}

impl Encoding {
    /// Its name in `Content-Encoding`; none for identity.
    #[must_use]
    pub fn token(self) -> Option<&'static str> {
        match self {
            Self::Identity => None,
            Self::Gzip => Some("gzip"),
            Self::Brotli => Some("br"),
        }
    }
}

/// A playlist is a few KiB of repetitive text and lives for one part. Level 2 takes a third of
/// level 5's time for an eighth more bytes.
const BROTLI_QUALITY: i32 = 2;
const GZIP_LEVEL: u32 = 1;
/// 64 KiB, larger than any playlist. The encoder allocates the whole window.
const BROTLI_WINDOW_BITS: i32 = 16;

/// A text and its compressed forms, each computed on first use and then shared.
#[derive(Debug, Default)]
pub(super) struct Compressed {
    plain: OnceLock<Option<Bytes>>,
    gzip: OnceLock<Option<Bytes>>,
    brotli: OnceLock<Option<Bytes>>,
}

impl Compressed {
    /// Returns the text and its actual encoding, which is identity if compression fails. `make` is
    /// called once; if it returns `None`, so does this.
    pub(super) fn get(
        &self,
        encoding: Encoding,
        make: impl FnOnce() -> Option<String>,
    ) -> Option<(Bytes, Encoding)> {
        let plain = self.plain.get_or_init(|| make().map(Bytes::from)).clone()?;
        Some(self.packed(&plain, encoding))
    }

    fn packed(&self, plain: &Bytes, encoding: Encoding) -> (Bytes, Encoding) {
        let packed = match encoding {
            Encoding::Identity => None,
            Encoding::Gzip => self.gzip.get_or_init(|| gzip(plain)).clone(),
            Encoding::Brotli => self.brotli.get_or_init(|| brotli(plain)).clone(),
        };
        packed.map_or_else(|| (plain.clone(), Encoding::Identity), |packed| (packed, encoding))
    }
}

/// Caches the compressed forms of the most recent text.
#[derive(Debug, Default)]
pub(super) struct Latest(Mutex<Option<Arc<(Bytes, Compressed)>>>);

impl Latest {
    /// Returns `text` compressed, and its actual encoding.
    pub(super) fn get(&self, text: String, encoding: Encoding) -> (Bytes, Encoding) {
        let shared = {
            let mut latest = self.0.lock();
            match &*latest {
                Some(known) if known.0 == text => Arc::clone(known),
                _ => {
                    let fresh = Arc::new((Bytes::from(text), Compressed::default()));
                    Arc::clone(latest.insert(fresh))
                }
            }
        };
        let (plain, compressed) = &*shared;
        compressed.packed(plain, encoding)
    }
}

fn gzip(text: &[u8]) -> Option<Bytes> {
    let mut encoder =
        flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::new(GZIP_LEVEL));
    encoder.write_all(text).ok()?;
    encoder.finish().ok().map(Bytes::from)
}

fn brotli(mut text: &[u8]) -> Option<Bytes> {
    let params = brotli::enc::BrotliEncoderParams {
        quality: BROTLI_QUALITY,
        lgwin: BROTLI_WINDOW_BITS,
        size_hint: text.len(),
        ..Default::default()
    };
    let mut out = Vec::new();
    brotli::BrotliCompress(&mut text, &mut out, &params).ok()?;
    Some(out.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_compressed_once_until_another_replaces_it() {
        let latest = Latest::default();
        let get = |text: &str| latest.get(text.to_owned(), Encoding::Gzip);
        let (long, other) = ("a".repeat(1_000), "b".repeat(1_000));
        let first = get(&long);
        assert_eq!(first.1, Encoding::Gzip);
        assert_eq!(get(&long).0.as_ptr(), first.0.as_ptr(), "the same bytes");
        assert_ne!(get(&other).0, first.0);
        assert_eq!(get(&long), first);
        assert_eq!(latest.get(long.clone(), Encoding::Identity), (long.into(), Encoding::Identity));
    }
}
