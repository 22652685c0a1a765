//! Checksummed records, which detect accidental corruption.
//!
//! A record is the CRC-32C (RFC 3720, appendix B.4) of its key and data, followed by the data.
//! Including the key also detects a record that is stored under the wrong one.

use crc::{CRC_32_ISCSI, Crc, Table};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// With the larger table it takes a gigabyte in less than a second.
static CRC: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISCSI);
const SUM_BYTES: usize = 4;

fn sum(key: u64, bytes: &[u8]) -> u32 {
    let mut digest = CRC.digest();
    digest.update(&key.to_le_bytes());
    digest.update(bytes);
    digest.finalize()
}

/// Builds the record of `bytes` for `key`.
pub(super) fn seal(key: u64, bytes: &[u8]) -> Vec<u8> {
    seal_appended(key, |record| record.extend_from_slice(bytes))
}

/// Builds the record of what `append` adds to a buffer.
pub(super) fn seal_appended(key: u64, append: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut record = vec![0; SUM_BYTES];
    append(&mut record);
    let (stored, bytes) = record.split_at_mut(SUM_BYTES);
    stored.copy_from_slice(&sum(key, bytes).to_le_bytes());
    record
}

/// The data of the record for `key`, or `None` if it is corrupt.
pub(super) fn unseal(key: u64, record: &[u8]) -> Option<&[u8]> {
    let (stored, bytes) = record.split_first_chunk::<SUM_BYTES>()?;
    (u32::from_le_bytes(*stored) == sum(key, bytes)).then_some(bytes)
}

/// Builds the record of `value` for `key`.
pub(super) fn seal_value(key: u64, value: &impl Serialize) -> std::io::Result<Vec<u8>> {
    let bytes = postcard::to_vec(value).map_err(std::io::Error::other)?;
    Ok(seal(key, &bytes))
}

/// Decodes the value of the record for `key`.
pub fn unseal_value<T: DeserializeOwned>(key: u64, record: &[u8]) -> Result<T, String> {
    let bytes = unseal(key, record).ok_or("its checksum is wrong")?;
    postcard::from_bytes(bytes).map_err(|e| format!("it cannot be read: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_is_that_of_rfc_3720() {
        assert_eq!(CRC.checksum(&[0; 32]), 0x8a91_36aa);
        assert_eq!(CRC.checksum(b"123456789"), 0xe306_9283);
    }

    #[test]
    fn any_flipped_bit_or_wrong_key_is_detected() {
        let record = seal(7, b"some bytes");
        assert_eq!(unseal(7, &record), Some(&b"some bytes"[..]));
        assert_eq!(unseal(8, &record), None);
        for bit in 0..record.len() * 8 {
            let mut damaged = record.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(unseal(7, &damaged), None, "bit {bit}");
        }
        for len in 0..record.len() {
            assert_eq!(unseal(7, &record[..len]), None);
        }
    }
}
