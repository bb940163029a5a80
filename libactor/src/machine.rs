//! State machines: components that make all decisions without side effects.
//!
//! A machine cannot wait, read a clock, generate random numbers or access a file. The [shell](crate::shell)
//! feeds it from an actor's mailbox and executes its outputs. Tests feed it from scripts, and the simulator
//! runs a whole cluster of machines from one seed.
//!
//! A machine has its own timers, and reports only when the next one is due. Timers as outputs and inputs would need
//! cancellation on both sides.

use std::time::Duration;

use crate::Time;

/// A state machine.
pub trait Machine {
    /// Events and requests.
    type Input;
    /// Commands, executed in order.
    type Output;

    /// Handles an input and appends the resulting outputs.
    fn handle(&mut self, now: Time, input: Self::Input, out: &mut Vec<Self::Output>);

    /// Returns the time at which [`Machine::tick`] must be called, or `None` if there is nothing to do before
    /// the next input. Called after every input.
    fn deadline(&self) -> Option<Time>;

    /// Handles everything that is due at `now`. Called at or after [`Machine::deadline`]; earlier calls have
    /// no effect.
    fn tick(&mut self, now: Time, out: &mut Vec<Self::Output>);

    /// Panics if an invariant is violated. Called after every input in tests and simulation.
    fn check(&self) {}
}

/// Random number generator of a machine, seeded from outside (SplitMix64, Steele, Lea and Flood 2014). Not
/// suitable for secrets.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator. The same seed produces the same sequence.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next 64 bits.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns the next 128 bits.
    pub fn next_u128(&mut self) -> u128 {
        (u128::from(self.next_u64()) << 64) | u128::from(self.next_u64())
    }

    /// Returns a number below `bound`, which must not be zero. The bias is below 2^-32 for bounds below 2^32.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "the bound must not be zero");
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns true with a probability of `thousandths` / 1000.
    pub fn chance(&mut self, thousandths: u64) -> bool {
        self.below(1000) < thousandths
    }

    /// Returns one of some items, unless there are none.
    pub fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| items[self.below(items.len() as u64) as usize].clone())
    }

    /// Returns a whole number of milliseconds from zero up to and including `max_millis`.
    pub fn delay(&mut self, max_millis: u64) -> Duration {
        Duration::from_millis(self.below(max_millis.saturating_add(1)))
    }

    /// Shuffles a slice (Fisher and Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            let other = self.below(last as u64 + 1) as usize;
            items.swap(last, other);
        }
    }
}
