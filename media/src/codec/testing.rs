//! Test helpers for the parsers: mutation of real headers and synthetic H.264.

/// A small deterministic generator (xorshift64).
pub(crate) struct XorShift(pub(crate) u64);

impl XorShift {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound.max(1) as u64) as usize
    }
}

/// Bytes from hex digits; spaces are ignored.
pub(crate) fn hex(digits: &str) -> Vec<u8> {
    let digits: Vec<u8> = digits.bytes().filter(|digit| !digit.is_ascii_whitespace()).collect();
    let pair = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.chunks(2).map(pair).collect()
}

/// Calls `parse` with `data` cut at every length, then with 20,000 seeded mutations of it (bits
/// flipped; bytes overwritten, removed or inserted; truncation). `parse` must not panic.
pub(crate) fn torture(data: &[u8], mut parse: impl FnMut(&[u8])) {
    for end in 0..data.len() {
        parse(&data[..end]);
    }
    let mut random = XorShift(0x9e37_79b9_7f4a_7c15);
    for _ in 0..20_000 {
        let mut bytes = data.to_vec();
        for _ in 0..=random.below(4) {
            if bytes.is_empty() {
                break;
            }
            let at = random.below(bytes.len());
            match random.below(6) {
                0 | 1 => bytes[at] ^= 1 << random.below(8),
                2 => bytes[at] = [0, 0xff, 0x80, 0x7f][random.below(4)],
                3 => drop(bytes.remove(at)),
                4 => bytes.insert(at, random.next() as u8),
                _ => bytes.truncate(at),
            }
        }
        parse(&bytes);
    }
}

/// Writes header fields in one expression.
#[derive(Clone, Default)]
pub(crate) struct BitWriter(super::bits::BitWriter);

impl BitWriter {
    pub(crate) fn bits(mut self, value: u32, count: usize) -> Self {
        self.0.bits(value, count as u32);
        self
    }

    /// An unsigned Exp-Golomb code.
    pub(crate) fn ue(mut self, value: u32) -> Self {
        self.0.ue(value);
        self
    }

    /// The bytes, with a stop bit.
    pub(crate) fn done(self) -> Vec<u8> {
        self.bits(1, 1).0.finish()
    }
}

/// H.264 parameter sets for a tiny frame, with 4-bit picture order counts.
pub(crate) fn h264_sets(is_interlaced: bool) -> [Vec<u8>; 2] {
    let sps = BitWriter::default().bits(0x67_4d_00_1e, 32).ue(0).ue(0).ue(0).ue(0).ue(1).bits(0, 1);
    let sps = sps.ue(0).ue(0).bits(u32::from(!is_interlaced), 1);
    let sps = if is_interlaced { sps.bits(0, 1) } else { sps };
    let pps = BitWriter::default().bits(0x68, 8).ue(0).ue(0).bits(0b11, 2);
    [sps.bits(0b100, 3).done(), pps.done()]
}

/// A slice for [`h264_sets`].
#[derive(Clone, Copy, Default)]
pub(crate) struct TestSlice {
    pub(crate) is_idr: bool,
    pub(crate) first_macroblock: u32,
    pub(crate) frame: u32,
    /// `Some` if interlaced; the inner value is set for a field and true for the bottom one.
    pub(crate) field: Option<Option<bool>>,
    pub(crate) order: u32,
}

impl TestSlice {
    pub(crate) fn write(self, payload: &[u8]) -> Vec<u8> {
        let kind = if self.is_idr { 0x65 } else { 0x41 };
        let head = BitWriter::default().bits(kind, 8).ue(self.first_macroblock);
        let mut head = head.ue(if self.is_idr { 7 } else { 5 }).ue(0).bits(self.frame % 16, 4);
        if let Some(field) = self.field {
            head = head.bits(u32::from(field.is_some()), 1);
            head = field.map_or(head.clone(), |bottom| head.bits(u32::from(bottom), 1));
        }
        if self.is_idr {
            head = head.ue(0);
        }
        [head.bits(self.order % 16, 4).done(), payload.to_vec()].concat()
    }
}
