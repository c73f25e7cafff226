//! Random numbers that are the same on every run. Each case has its own, so that it can be repeated
//! alone.

use testkit::rng::Rng;

pub(crate) struct Dice {
    rng: Rng,
    /// Names of known differences that the chosen values may show.
    pub(crate) notes: Vec<&'static str>,
}

impl Dice {
    pub(crate) fn new(seed: u64, case: u64) -> Self {
        let mut rng = Rng::from_state(seed.wrapping_mul(0x9e37_79b9).wrapping_add(case << 20));
        rng.next_u64();
        Self {
            rng,
            notes: Vec::new(),
        }
    }

    /// A number from 0 up to, but not including, `end`.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.rng.below(end as u64) as usize
    }

    /// Once in `n` times.
    pub(crate) fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    pub(crate) fn pick<'a, T: ?Sized>(&mut self, choices: &[&'a T]) -> &'a T {
        choices[self.below(choices.len())]
    }
}
