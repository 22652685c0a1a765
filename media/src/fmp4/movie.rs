//! Writes segments as an ordinary MP4 file, in one pass: an `mdat` for each, and `moov` at the end.

use bytes::{BufMut, Bytes, BytesMut};

use super::boxes::PutBox;
use super::movie_index::{FILE_TYPE, MovieIndex};
use super::samples::Samples;
use crate::time::{ClockRate, MediaTime};

/// An MP4 file in the making. [`MovieIndex`] makes one that players can start before it is whole.
#[derive(Default)]
pub struct Movie {
    index: MovieIndex,
    tracks: usize,
    written: u64,
}

impl Movie {
    /// Adds a track with the sample entry of an init section, and returns its index.
    pub fn add_track(&mut self, init: Bytes, rate: ClockRate) -> usize {
        self.tracks += 1;
        self.index.add_track(init, rate, None)
    }

    /// Adds a segment whose times are `offset` ticks behind the movie's. Returns the file's next bytes.
    pub fn append(&mut self, track: usize, samples: Samples, offset: i64) -> Bytes {
        if track >= self.tracks {
            return Bytes::new();
        }
        let mut w = BytesMut::from(if self.written == 0 { FILE_TYPE } else { &[] });
        self.index.append(track, &samples.table(), offset, self.written + w.len() as u64 + 8);
        w.boxed(b"mdat", |w| samples.payloads().iter().for_each(|payload| w.put_slice(payload)));
        self.written += w.len() as u64;
        w.freeze()
    }

    /// The file's last bytes, for a movie that ends at `end`. `None` without samples, or if an init section is damaged.
    #[must_use]
    pub fn finish(self, end: MediaTime) -> Option<Bytes> {
        self.index.into_bytes(end)
    }
}
