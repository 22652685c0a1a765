//! Writes nested boxes into one buffer, and splits one into boxes (ISO/IEC 14496-12 §4.2).

use bytes::{BufMut, BytesMut};

/// Appends boxes to a buffer; each box's size is filled in after its body.
pub(super) trait PutBox {
    /// Writes a box around `body`. Callers keep bodies far below 4 GiB; a larger size would be
    /// written as 0, which readers reject.
    fn boxed(&mut self, fourcc: &[u8; 4], body: impl FnOnce(&mut Self));

    /// A full box: version and 24 bits of flags before the body.
    fn full(&mut self, fourcc: &[u8; 4], version: u8, flags: u32, body: impl FnOnce(&mut Self));

    fn put_zeros(&mut self, count: usize);
}

impl PutBox for BytesMut {
    fn boxed(&mut self, fourcc: &[u8; 4], body: impl FnOnce(&mut Self)) {
        let start = self.len();
        self.put_u32(0);
        self.put_slice(fourcc);
        body(self);
        let size = u32::try_from(self.len() - start).unwrap_or(0);
        if let Some(field) = self.get_mut(start..start + 4) {
            field.copy_from_slice(&size.to_be_bytes());
        }
    }

    fn full(&mut self, fourcc: &[u8; 4], version: u8, flags: u32, body: impl FnOnce(&mut Self)) {
        self.boxed(fourcc, |w| {
            w.put_u32(u32::from(version) << 24 | flags & 0x00ff_ffff);
            body(w);
        });
    }

    fn put_zeros(&mut self, count: usize) {
        self.put_bytes(0, count);
    }
}

/// The type and body of each box in `bytes`, up to the first that does not fit.
pub(super) fn children(mut bytes: &[u8]) -> impl Iterator<Item = (&[u8; 4], &[u8])> {
    std::iter::from_fn(move || {
        let size = u32::from_be_bytes(*bytes.first_chunk()?);
        let whole = bytes.split_off(..size as usize)?;
        whole.get(4..)?.split_first_chunk()
    })
}

/// The body of the first box at `path`.
pub(super) fn find<'a>(bytes: &'a [u8], path: &[&[u8; 4]]) -> Option<&'a [u8]> {
    path.iter().try_fold(bytes, |bytes, wanted| {
        children(bytes).find(|(kind, _)| kind == wanted).map(|it| it.1)
    })
}
