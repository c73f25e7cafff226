//! Random numbers that depend on nothing but their seed.

/// SplitMix64: small, with an independent sequence for each pair of numbers.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// The sequence for this seed and purpose.
    pub fn new(seed: u64, purpose: u64) -> Self {
        let mut mixed = Self(seed.wrapping_mul(0xD134_2543_DE82_EF95) ^ purpose);
        mixed.next_u64();
        Self(mixed.next_u64() ^ purpose.rotate_left(32))
    }

    /// Without mixing, for a caller that derives the state itself.
    pub fn from_state(state: u64) -> Self {
        Self(state)
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// A number from 0 up to, but not including, `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next_u64() % end.max(1)
    }

    /// A number from `from` to `to`, both included.
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        from + self.below(to - from + 1)
    }

    /// True with this probability.
    pub fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}
