//! Shared helpers of the tests of this crate and of `meseta-wire`.

use proptest::test_runner::{Config, RngSeed};

/// Makes property tests use the same cases in every run, unless `PROPTEST_RNG_SEED` or `PROPTEST_CASES` is set.
pub(crate) fn fixed_cases() -> Config {
    let mut config = Config::default();
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(7);
    }
    config.failure_persistence = None;
    config
}
