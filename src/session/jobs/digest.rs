//! The digest that shows whether a registration repeats the last one, and the checksum of its body.

use std::fmt;

use crc32fast::Hasher as Crc;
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
/// A unit of work is one byte for the lexer. Hashes and checksums are about 32 times faster.
const BYTES_PER_UNIT: usize = 32;
const CHUNK_BYTES: usize = 16 * 1024;
pub(in crate::session) const NO_CHECKSUM: i32 = 0;
/// Java clears the highest bit of the CRC-32.
const CHECKSUM_MASK: u32 = 0x7FFF_FFFF;

/// The digest of the first bytes of a body. It leaves `mappingDataVersion` out: the NameServer does not read it, and
/// Java brokers since 5.0 give it a new timestamp each time.
#[derive(Debug, Default)]
pub(crate) struct BodyDigest {
    hashed_bytes: usize,
    hash: u128,
    /// The length of the head, which ends with the unread part. It is 0 without such a part.
    head_bytes: usize,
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
        let (hashed, passed_bytes) = match unread.filter(|unread| !unread.is_empty()) {
            Some(unread) => {
                self.head_bytes = unread.end;
                (&chunk[..unread.start], unread.end)
            }
            None => (chunk, chunk.len()),
        };
        self.hash = keys.chain(self.hash, hashed);
        self.hashed_bytes += passed_bytes;
    }

    /// Returns the digest of the whole registration. If two digests are equal, both checksums are right or both are
    /// wrong. So the repetition of an accepted registration needs no [`is_checksum_right`].
    pub(in crate::session) async fn finish(
        &mut self,
        keys: &DigestKeys,
        ext: u128,
        body: &[u8],
        body_crc32: i32,
        pace: &Pace,
    ) -> u128 {
        while self.hashed_bytes < body.len() {
            self.add_chunk(body, keys);
            pace.step(CHUNK_BYTES / BYTES_PER_UNIT).await;
        }
        let mut end = [0; 24];
        end[..16].copy_from_slice(&ext.to_le_bytes());
        end[16..].copy_from_slice(&self.claim_for_tail(body, body_crc32).to_le_bytes());
        keys.chain(self.hash, &end)
    }

    /// What `body_crc32` claims about the bytes after the head, or -1 for no claim. A CRC is linear: that of the body is
    /// the XOR of the tail's, and of a share that depends only on the head and on the tail's length.
    fn claim_for_tail(&self, body: &[u8], body_crc32: i32) -> i64 {
        if body_crc32 == NO_CHECKSUM {
            return -1;
        }
        let (head, tail) = body.split_at(self.head_bytes);
        let mut share = Crc::new();
        share.update(head);
        share.combine(&Crc::new_with_initial_len(0, tail.len() as u64));
        i64::from(body_crc32.cast_unsigned() ^ (share.finalize() & CHECKSUM_MASK))
    }
}

/// Whether `body_crc32` is right, or the sender has not computed it.
pub(super) async fn is_checksum_right(body: &[u8], body_crc32: i32, pace: &Pace) -> bool {
    if body_crc32 == NO_CHECKSUM {
        return true;
    }
    let mut crc = Crc::new();
    for chunk in body.chunks(CHUNK_BYTES) {
        crc.update(chunk);
        pace.step(chunk.len() / BYTES_PER_UNIT).await;
    }
    crc.finalize() & CHECKSUM_MASK == body_crc32.cast_unsigned()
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
            run_to_end(BodyDigest::default().finish(keys, 7, body, 0, &Pace::default()))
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
            let [right, wrong @ ..] = [crc, crc ^ 1, crc | i32::MIN, NO_CHECKSUM]
                .map(|crc| run_to_end(digest.finish(&keys, 7, &body, crc, &pace)));
            assert!(!wrong.contains(&right));
            right
        });
        assert_eq!(results, [results[0]; 5]);
    }

    #[test]
    fn damage_in_the_unread_part_changes_the_digest() {
        let head = r#"{"topicConfigSerializeWrapper":{"mappingDataVersion":{"timestamp":"#;
        let [whole, damaged] = [1, 2].map(|time| format!("{head}{time}}},\"x\":1}}}}"));
        let crc = crc32fast::hash(whole.as_bytes()) as i32 & 0x7FFF_FFFF;
        let (keys, pace) = (DigestKeys::new([1; 8]), Pace::default());
        let digest = |body: &str, crc| {
            run_to_end(BodyDigest::default().finish(&keys, 7, body.as_bytes(), crc, &pace))
        };
        assert_eq!(digest(&whole, NO_CHECKSUM), digest(&damaged, NO_CHECKSUM));
        assert_ne!(digest(&whole, crc), digest(&damaged, crc));
    }

    #[test]
    fn checksums_have_31_bits_and_0_is_none() {
        let matches = |body: &[u8], crc| run_to_end(is_checksum_right(body, crc, &Pace::default()));
        assert!(matches(b"123456789", 0xCBF4_3926_u32 as i32 & 0x7FFF_FFFF));
        assert!(!matches(b"123456789", 0xCBF4_3926_u32 as i32));
        assert!(matches(b"123456789", 0));
    }
}
