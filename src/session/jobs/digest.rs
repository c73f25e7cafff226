//! The digest that shows whether a registration repeats the last one, and the checksum of its body.

use std::fmt;

use smallvec::SmallVec;
use twox_hash::xxhash3_128::Hasher;

use super::BODY_CRC32;
use crate::session::Env;
use crate::session::access::SIGNATURE;
use crate::settings::accounts::Role;
use crate::wire::header::ExtFields;
use crate::wire::pace::{Pace, SLICE_UNITS};
use crate::wire::register;

/// Larger bodies are digested as they arrive, and a job does the rest. This size takes about 100 µs.
pub(in crate::session) const DIGEST_AT_ONCE_BYTES: usize = 8 * SLICE_UNITS;
/// A unit of work is one byte for the lexer. Hashes and checksums are about sixteen times faster.
const DIGEST_BYTES_PER_UNIT: usize = 16;
/// A chunk stays in the L1 cache between its hash and its checksum.
const CHUNK_BYTES: usize = 16 * 1024;

/// The digest and the checksum of the first bytes of a body. The digest leaves `mappingDataVersion` out:
/// the NameServer does not read it, and Java brokers since 5.0 give it a new timestamp each time.
#[derive(Debug, Default)]
pub(crate) struct BodyDigest {
    hashed_bytes: usize,
    hash: u128,
    crc: u32,
}

impl BodyDigest {
    /// Hashes the new chunks of an incomplete frame, while they are still in the CPU's cache.
    pub(crate) fn advance(&mut self, received: &[u8], frame_bytes: usize, env: &Env<'_>) {
        // A signed request is verified first, and its digest then starts anew.
        if frame_bytes <= DIGEST_AT_ONCE_BYTES
            || env
                .snapshot
                .settings
                .require_signature
                .include(Role::Broker)
        {
            return;
        }
        if let [_, _, _, _, _, a, b, c, rest @ ..] = received
            && let Some(body) = rest.get(u32::from_be_bytes([0, *a, *b, *c]) as usize..)
        {
            self.add_whole_chunks(body, env.keys);
        }
    }

    fn add_whole_chunks(&mut self, body: &[u8], keys: &DigestKeys) {
        let end = body.len().min(self.hashed_bytes + DIGEST_AT_ONCE_BYTES);
        while self.hashed_bytes + CHUNK_BYTES <= end {
            self.add_chunk(body, keys);
        }
    }

    fn add_chunk(&mut self, body: &[u8], keys: &DigestKeys) {
        let rest = &body[self.hashed_bytes..];
        let chunk = &rest[..rest.len().min(CHUNK_BYTES)];
        let unread = (self.hashed_bytes == 0).then(|| register::unread_part(chunk));
        // The first chunk ends with the unread part, so the length of that part moves no later chunk.
        let (hashed, checked) = match unread.filter(|unread| !unread.is_empty()) {
            Some(unread) => (&chunk[..unread.start], &chunk[..unread.end]),
            None => (chunk, chunk),
        };
        self.hash = keys.chain(self.hash, hashed);
        let mut crc = crc32fast::Hasher::new_with_initial(self.crc);
        crc.update(checked);
        self.crc = crc.finalize();
        self.hashed_bytes += checked.len();
    }

    /// Returns the digest of the whole registration, and whether `body_crc32` is right: the CRC-32 of the
    /// body without its highest bit, or 0 if the sender has not computed one.
    pub(in crate::session) async fn finish(
        &mut self,
        keys: &DigestKeys,
        ext: u128,
        body: &[u8],
        body_crc32: i32,
        pace: &Pace,
    ) -> (u128, bool) {
        while self.hashed_bytes < body.len() {
            self.add_chunk(body, keys);
            pace.step(CHUNK_BYTES / DIGEST_BYTES_PER_UNIT).await;
        }
        let crc_matches = body_crc32 == 0 || self.crc & 0x7FFF_FFFF == body_crc32 as u32;
        (keys.chain(self.hash, &ext.to_le_bytes()), crc_matches)
    }
}

/// Keys for digests of registrations. Peers do not know them, so they cannot construct two
/// registrations with the same digest. The digest is a 128-bit XXH3 with its own seed and secret.
#[derive(Clone)]
pub struct DigestKeys {
    seed: u64,
    secret: [u8; SECRET_BYTES],
}

/// Shortest secret that XXH3 accepts.
const SECRET_BYTES: usize = 136;

impl fmt::Debug for DigestKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DigestKeys(secret)")
    }
}

impl DigestKeys {
    /// Makes a key from eight random numbers.
    pub fn new(words: [u64; 8]) -> Self {
        let mut secret = [0; SECRET_BYTES];
        for (at, place) in secret.chunks_mut(16).enumerate() {
            let mut input = [(at as u64).to_le_bytes(); 9];
            input[..8].copy_from_slice(&words.map(u64::to_le_bytes));
            let stretched =
                Hasher::oneshot_with_seed(words[at % 8], input.as_flattened()).to_le_bytes();
            place.copy_from_slice(&stretched[..place.len()]);
        }
        let seed = words[0] ^ words[7].rotate_left(32);
        Self { seed, secret }
    }

    /// Identifies this process, because each one has its own random keys. Too short to reveal them.
    pub(crate) fn fingerprint(&self) -> i64 {
        Hasher::oneshot(&self.secret) as i64
    }

    /// Digest of the ext fields, in their order. The checksum and the signature are left out: they
    /// change with the part of the body that nobody reads.
    pub(in crate::session) fn ext(&self, ext: &ExtFields<'_>) -> u128 {
        let is_kept = |key: &str| key != BODY_CRC32 && key != SIGNATURE;
        let fields = ext.fields.iter().filter(|(key, _)| is_kept(key));
        let mut text = SmallVec::<u8, 1024>::new();
        for part in fields.flat_map(|(key, value)| [key, value]) {
            text.extend(part.as_bytes());
            // No UTF-8 text has this byte.
            text.push(0xFF);
        }
        self.hash(&text)
    }

    /// Extends a digest by the bytes of `next`.
    fn chain(&self, digest: u128, next: &[u8]) -> u128 {
        let mut link = [0; 32];
        link[..16].copy_from_slice(&digest.to_le_bytes());
        link[16..].copy_from_slice(&self.hash(next).to_le_bytes());
        self.hash(&link)
    }

    fn hash(&self, bytes: &[u8]) -> u128 {
        Hasher::oneshot_with_seed_and_secret(self.seed, &self.secret, bytes)
            // Only a secret that is too short fails, and this one is not.
            .unwrap_or_else(|_| Hasher::oneshot_with_seed(self.seed, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::pace::run_to_end;

    #[test]
    fn digests_depend_on_the_key_and_on_every_byte() {
        let keys = DigestKeys::new([1, 2, 3, 4, 5, 6, 7, 8]);
        let other = DigestKeys::new([1, 2, 3, 4, 5, 6, 7, 9]);
        let digest = |keys: &DigestKeys, body: &[u8]| {
            run_to_end(BodyDigest::default().finish(keys, 7, body, 0, &Pace::default())).0
        };
        for len in [0, 1, 300, CHUNK_BYTES, 3 * CHUNK_BYTES + 5] {
            let body = vec![b'x'; len];
            let whole = digest(&keys, &body);
            assert_eq!(whole, digest(&keys, &body));
            assert_ne!(whole, digest(&other, &body));
            for at in [0, len / 2, len.saturating_sub(1)] {
                let mut changed = body.clone();
                if let Some(byte) = changed.get_mut(at) {
                    *byte = b'y';
                    assert_ne!(whole, digest(&keys, &changed), "{len} {at}");
                }
            }
            let longer = [&body[..], b"x"].concat();
            assert_ne!(whole, digest(&keys, &longer));
        }
    }

    #[test]
    fn digest_depends_neither_on_the_receives_nor_on_the_unread_part() {
        let (keys, pace) = (DigestKeys::new([1; 8]), Pace::default());
        let results = [1, 1000, CHUNK_BYTES, 50_000, 1_000_000].map(|step| {
            let head = r#"{"topicConfigSerializeWrapper":{"mappingDataVersion":{"timestamp":"#;
            let body = format!("{head}{step}}},{}", "0123456".repeat(10_000)).into_bytes();
            let mut digest = BodyDigest::default();
            for end in (0..body.len()).step_by(step) {
                digest.add_whole_chunks(&body[..end], &keys);
            }
            let crc = crc32fast::hash(&body) as i32 & 0x7FFF_FFFF;
            assert!(!run_to_end(digest.finish(&keys, 7, &body, crc ^ 1, &pace)).1);
            run_to_end(digest.finish(&keys, 7, &body, crc, &pace))
        });
        assert_eq!(results, [(results[0].0, true); 5]);
    }

    #[test]
    fn checksums_have_31_bits_and_0_is_none() {
        let keys = DigestKeys::new([1; 8]);
        let matches = |body: &[u8], crc| {
            run_to_end(BodyDigest::default().finish(&keys, 7, body, crc, &Pace::default())).1
        };
        assert!(matches(b"123456789", 0xCBF4_3926_u32 as i32 & 0x7FFF_FFFF));
        assert!(!matches(b"123456789", 0xCBF4_3926_u32 as i32));
        assert!(matches(b"123456789", 0));
    }
}
