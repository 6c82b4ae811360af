//! Generates record timestamps and pseudorandom test data.

use std::time::UNIX_EPOCH;

/// The wall-clock time as a record timestamp.
pub fn now_ms() -> i64 {
    let elapsed = UNIX_EPOCH.elapsed().expect("the clock is past 1970");
    i64::try_from(elapsed.as_millis()).expect("a timestamp")
}

/// A seeded pseudorandom generator.
#[derive(Debug)]
pub struct Rng(pub u64);

impl Rng {
    pub fn roll(&mut self) -> u64 {
        // SplitMix64.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
