//! Exact dominant shares.
//!
//! A share is a fraction of two integers divided by a weight. Shares are compared by cross-multiplication, which is exact,
//! and faster than one division of 128 bits.

use std::cmp::Ordering;

use protocol::DEFAULT_WEIGHT;

use super::vector::{Totals, USUAL_WIDTH, Vector, WIDTH};

/// The largest fraction of any resource that a client has, divided by its weight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    allocated: u64,
    total: u64,
    weight: u64,
}

impl Default for Share {
    fn default() -> Self {
        Self::zero(DEFAULT_WEIGHT)
    }
}

impl Share {
    /// Creates the share of a client that has nothing. A weight of zero counts as the smallest weight.
    pub(super) fn zero(weight: u64) -> Self {
        Self { allocated: 0, total: 1, weight: weight.max(1) }
    }

    pub(super) fn new(allocated: &Vector, totals: &Totals, weight: u64) -> Self {
        let mut share = Self::zero(weight);
        share.update(allocated, totals);
        share
    }

    pub(super) fn weight(&self) -> u64 {
        self.weight
    }

    /// Computes the largest fraction again. Source: Ghodsi et al., Dominant Resource Fairness, NSDI 2011.
    #[inline(always)]
    pub(super) fn update(&mut self, allocated: &Vector, totals: &Totals) {
        let fraction = |number: usize| (allocated.0[number], totals.sum.0[number]);
        let mut largest = if totals.sum.0[0] > 0 { fraction(0) } else { (0, 1) };
        for number in 1..USUAL_WIDTH {
            largest = larger(largest, fraction(number));
        }
        if totals.has_others {
            largest = (USUAL_WIDTH..WIDTH).map(fraction).fold(largest, larger);
        }
        (self.allocated, self.total) = largest;
    }

    /// Returns the share in millionths, rounded down.
    pub(super) fn millionths(&self) -> u64 {
        let scaled = u128::from(self.allocated) * u128::from(DEFAULT_WEIGHT) * 1_000_000;
        u64::try_from(scaled / (u128::from(self.total) * u128::from(self.weight))).unwrap_or(u64::MAX)
    }

    /// Compares two shares exactly.
    #[inline(always)]
    pub(super) fn compare(&self, other: &Share) -> Ordering {
        if (self.total, self.weight) == (other.total, other.weight) {
            return self.allocated.cmp(&other.allocated);
        }
        self.compare_fractions(other)
    }

    fn compare_fractions(&self, other: &Share) -> Ordering {
        if self.weight == other.weight {
            let cross = |one: &Share, other: &Share| u128::from(one.allocated) * u128::from(other.total);
            return cross(self, other).cmp(&cross(other, self));
        }
        let mine = product(self.allocated, other.total, other.weight);
        let theirs = product(other.allocated, self.total, self.weight);
        mine.cmp(&theirs)
    }
}

/// Returns the larger of two fractions, or the first one if the second has no denominator.
#[inline(always)]
fn larger(one: (u64, u64), other: (u64, u64)) -> (u64, u64) {
    let is_larger =
        other.1 > 0 && u128::from(other.0) * u128::from(one.1) > u128::from(one.0) * u128::from(other.1);
    if is_larger { other } else { one }
}

/// Returns the upper and lower 128 bits of the product.
fn product(a: u64, b: u64, c: u64) -> (u128, u128) {
    let ab = u128::from(a) * u128::from(b);
    let low = (ab & u128::from(u64::MAX)) * u128::from(c);
    let high = (ab >> 64) * u128::from(c);
    let (sum, carried) = low.overflowing_add(high << 64);
    ((high >> 64) + u128::from(carried), sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn share(allocated: u64, total: u64, weight: u64) -> Share {
        let mut part = Vector::default();
        let mut totals = Totals::default();
        part.0[0] = allocated;
        totals.replace(&Vector::default(), &Vector([total, 0, 0, 0, 0, 0, 0, 0]));
        Share::new(&part, &totals, weight)
    }

    #[test]
    fn shares_compare_exactly() {
        let max = u64::MAX;
        let cases = [
            ((1, 2, 1000), (1, 2, 1000), Ordering::Equal),
            ((1, 3, 1000), (2, 6, 1000), Ordering::Equal),
            ((2, 4, 2000), (1, 4, 1000), Ordering::Equal),
            ((2, 4, 1000), (2, 4, 2000), Ordering::Greater),
            ((0, 5, 1), (0, 7, 9), Ordering::Equal),
            ((max - 1, max, max), (max - 2, max - 1, max), Ordering::Greater),
            ((max - 2, max - 1, max), (max - 1, max, max), Ordering::Less),
            ((max, 1, 1), (max - 1, 1, 1), Ordering::Greater),
        ];
        for ((a, b, c), (d, e, f), expected) in cases {
            assert_eq!(share(a, b, c).compare(&share(d, e, f)), expected, "{a}/{b}/{c} {d}/{e}/{f}");
        }
    }

    #[test]
    fn largest_fraction_dominates() {
        let part = Vector([1, 50, 0, 9, 0, 0, 0, 0]);
        let mut totals = Totals::default();
        totals.replace(&Vector::default(), &Vector([10, 100, 5, 0, 0, 0, 0, 0]));
        let dominant = Share::new(&part, &totals, DEFAULT_WEIGHT);
        assert_eq!((dominant.allocated, dominant.total), (50, 100));
    }
}
