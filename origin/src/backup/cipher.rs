//! Encrypts a backup with a passphrase.
//!
//! The file is [`ENCRYPTED`], 16 bytes of salt, and chunks of 64 KiB in AES-256-GCM; the last one is
//! shorter. The key is Argon2id of the passphrase. A nonce has the chunk's number and whether it is the
//! last, so chunks cannot be moved or dropped.

use std::io::{self, ErrorKind, Read, Write};

use argon2::{Algorithm, Argon2, Params, Version};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// What an encrypted backup begins with.
pub(crate) const ENCRYPTED: &[u8] = b"headwater encrypted backup 1\n";
const SALT_BYTES: usize = 16;
const CHUNK_BYTES: usize = 64 << 10;
const TAG_BYTES: usize = 16;
/// The second choice of RFC 9106, section 4.
const MEMORY_KIB: u32 = 64 << 10;
const PASSES: u32 = 3;
const LANES: u32 = 4;

fn key_of(passphrase: &[u8], salt: &[u8]) -> io::Result<LessSafeKey> {
    let failed = |error: argon2::Error| io::Error::other(format!("cannot derive a key: {error}"));
    let params = Params::new(MEMORY_KIB, PASSES, LANES, None).map_err(failed)?;
    let mut key = [0; 32];
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    argon2.hash_password_into(passphrase, salt, &mut key).map_err(failed)?;
    Ok(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).map_err(io::Error::other)?))
}

fn nonce(number: u64, is_last: bool) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..8].copy_from_slice(&number.to_be_bytes());
    nonce[NONCE_LEN - 1] = is_last.into();
    Nonce::assume_unique_for_key(nonce)
}

/// The result is complete only after [`Self::finish`].
pub(crate) struct Encrypting<W> {
    out: W,
    key: LessSafeKey,
    chunks: u64,
    chunk: Vec<u8>,
}

impl<W: Write> Encrypting<W> {
    pub(crate) fn new(mut out: W, passphrase: &[u8]) -> io::Result<Self> {
        let mut salt = [0; SALT_BYTES];
        aws_lc_rs::rand::fill(&mut salt).map_err(io::Error::other)?;
        out.write_all(&[ENCRYPTED, &salt].concat())?;
        Ok(Self { out, key: key_of(passphrase, &salt)?, chunks: 0, chunk: Vec::new() })
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.seal(true)
    }

    fn seal(&mut self, is_last: bool) -> io::Result<()> {
        let (nonce, mut chunk) = (nonce(self.chunks, is_last), std::mem::take(&mut self.chunk));
        self.key
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut chunk)
            .map_err(io::Error::other)?;
        self.chunks += 1;
        self.out.write_all(&chunk)
    }
}

impl<W: Write> Write for Encrypting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        if self.chunk.len() == CHUNK_BYTES {
            self.seal(false)?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

pub(crate) struct Decrypting<R> {
    input: R,
    key: LessSafeKey,
    chunks: u64,
    chunk: io::Cursor<Vec<u8>>,
    has_ended: bool,
}

impl<R: Read> Decrypting<R> {
    /// For what follows [`ENCRYPTED`]. Fails if the passphrase is wrong.
    pub(crate) fn new(mut input: R, passphrase: &[u8]) -> io::Result<Self> {
        let mut salt = [0; SALT_BYTES];
        input.read_exact(&mut salt)?;
        let key = key_of(passphrase, &salt)?;
        let mut this = Self { input, key, chunks: 0, chunk: Default::default(), has_ended: false };
        this.open_next()?;
        Ok(this)
    }

    fn open_next(&mut self) -> io::Result<()> {
        let (mut chunk, full) = (Vec::new(), CHUNK_BYTES + TAG_BYTES);
        self.input.by_ref().take(full as u64).read_to_end(&mut chunk)?;
        let is_last = chunk.len() < full;
        let opened = self.key.open_in_place(nonce(self.chunks, is_last), Aad::empty(), &mut chunk);
        let size = opened.map(|plain| plain.len()).map_err(|_| {
            let cause = match self.chunks {
                0 => "the passphrase is wrong, or the backup is damaged",
                _ => "the backup is damaged or cut short",
            };
            io::Error::new(ErrorKind::InvalidData, cause)
        })?;
        chunk.truncate(size);
        (self.chunk, self.chunks, self.has_ended) =
            (io::Cursor::new(chunk), self.chunks + 1, is_last);
        Ok(())
    }
}

impl<R: Read> Read for Decrypting<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 && !self.has_ended {
            self.open_next()?;
        }
        self.chunk.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decrypt(file: &[u8], passphrase: &str) -> Result<Vec<u8>, String> {
        let mut plain = Vec::new();
        let read = Decrypting::new(&file[ENCRYPTED.len()..], passphrase.as_bytes())
            .and_then(|mut input| input.read_to_end(&mut plain));
        read.map(|_| plain).map_err(|error| error.to_string())
    }

    #[test]
    fn only_the_whole_file_and_its_passphrase_give_the_content_back() {
        let (plain, mut file) = (b"secret, ".repeat(CHUNK_BYTES / 4), Vec::new());
        let mut out = Encrypting::new(&mut file, b"right").unwrap();
        out.write_all(&plain).unwrap();
        out.finish().unwrap();
        assert!(!file.windows(8).any(|window| window == b"secret, "));
        assert_eq!(decrypt(&file, "right"), Ok(plain));
        assert!(decrypt(&file, "wrong").unwrap_err().contains("passphrase"));
        let without_last_chunk = &file[..file.len() - TAG_BYTES];
        assert!(decrypt(without_last_chunk, "right").unwrap_err().contains("cut short"));
        file[CHUNK_BYTES + 100] ^= 1;
        assert!(decrypt(&file, "right").unwrap_err().contains("damaged"));
    }
}
