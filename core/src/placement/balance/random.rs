//! The seeded random numbers of a search.

/// The SplitMix64 generator.
pub(super) struct Random(pub(super) u64);

impl Random {
    #[inline]
    fn next(&mut self) -> u32 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        u32::try_from(mixed >> 32).unwrap_or_default()
    }

    #[inline]
    pub(super) fn pick(&mut self, items: &[usize]) -> usize {
        let index = (u64::from(self.next()) * u64::try_from(items.len()).unwrap_or_default()) >> 32;
        items[usize::try_from(index).unwrap_or_default()]
    }

    /// Returns the worsening that a temperature accepts this time.
    #[inline]
    pub(super) fn slack(&mut self, temperature: f64) -> f64 {
        -temperature * ((f64::from(self.next()) + 1.0) / 4_294_967_296.0).ln()
    }
}
