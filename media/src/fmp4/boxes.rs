//! Writes nested boxes into one buffer (ISO/IEC 14496-12 §4.2).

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
