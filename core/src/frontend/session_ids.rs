//! Generates unpredictable fetch session ids from a random stream of their own.

use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng, SeedableRng},
};

/// The broker's other random numbers come from stream 0.
const STREAM: u64 = 1;

#[derive(Debug)]
pub(crate) struct SessionIds(ChaCha12Rng);

impl SessionIds {
    pub(crate) fn new(seed: [u8; 32]) -> Self {
        let mut rng = ChaCha12Rng::from_seed(seed);
        rng.set_stream(STREAM);
        Self(rng)
    }

    /// The id may already be in use.
    pub(super) fn draw(&mut self) -> i32 {
        let mut bytes = [0; 4];
        self.0.fill_bytes(&mut bytes);
        i32::from_be_bytes(bytes)
    }
}
