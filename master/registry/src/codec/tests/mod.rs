//! Tests of the codec.

mod newer;
mod recorded;
mod strategies;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use strategies::{an_operation, applied};

/// Uses the same cases in every run, unless PROPTEST_RNG_SEED sets another seed.
fn fixed_cases() -> ProptestConfig {
    let mut config = ProptestConfig::default();
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(7);
    }
    config.failure_persistence = None;
    config
}

proptest! {
    #![proptest_config(fixed_cases())]

    #[test]
    fn encoding_preserves_operations_and_states(operations in vec(an_operation(), 0..40)) {
        let bytes = encode_operations(&operations);
        let decoded = decode_operations(&bytes);
        prop_assert_eq!(decoded.as_ref(), Ok(&operations));
        let state = applied(&operations);
        prop_assert_eq!(decode_state(&encode_state(&state)), Ok(state));
    }

    /// The first replica applies operations directly. The second installs a snapshot midway and reads the
    /// rest from a log.
    #[test]
    fn replicas_converge_to_the_same_bytes(
        operations in vec(an_operation(), 0..40),
        midway in any::<prop::sample::Index>(),
    ) {
        let midway = if operations.is_empty() { 0 } else { midway.index(operations.len()) };
        let (before, after) = operations.split_at(midway);
        let mut other = decode_state(&encode_state(&applied(before))).unwrap();
        for operation in after {
            let entry = encode_operations(std::slice::from_ref(operation));
            for decoded in decode_operations(&entry).unwrap() {
                other.apply(&decoded);
            }
        }
        let state = applied(&operations);
        prop_assert_eq!(encode_state(&state), encode_state(&other));
        prop_assert_eq!(state, other);
    }

    #[test]
    fn random_bytes_do_not_panic(bytes in vec(any::<u8>(), 0..200)) {
        let _ = (decode_operations(&bytes), decode_state(&bytes));
    }

    /// Damaged encodings reach code that random bytes do not.
    #[test]
    fn damaged_encodings_do_not_panic(
        operations in vec(an_operation(), 1..10),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        end in any::<prop::sample::Index>(),
    ) {
        let damaged = |mut bytes: Vec<u8>| {
            for (at, byte) in &damage {
                let at = at.index(bytes.len());
                bytes[at] = *byte;
            }
            bytes.truncate(end.index(bytes.len()) + 1);
            bytes
        };
        let _ = decode_operations(&damaged(encode_operations(&operations)));
        let _ = decode_state(&damaged(encode_state(&applied(&operations))));
    }
}
