//! Selects the devices of a container: close to each other, and such that the remaining ones stay close to
//! each other too.

use std::cmp::Reverse;

/// Maximum number of combinations to compare exhaustively: 8 of 16 GPUs. Beyond it, devices are selected
/// greedily. Not in Mesos.
const MAX_COMBINATIONS: u64 = 13_000;

/// Rank of a selection, compared in this order: score of the container's devices, score of the remaining free
/// devices, lower positions.
type Rank = (u64, u64, Reverse<Vec<usize>>);

/// Selects `count` free devices for a container that may own some already. Devices are given by their
/// positions in the matrix of scores. Returns `None` if too few are free. The result is deterministic.
pub(super) fn select(
    scores: &[Vec<u32>],
    owned: &[usize],
    free: &[usize],
    count: usize,
) -> Option<Vec<usize>> {
    let mut free = free.to_vec();
    free.sort_unstable();
    if count >= free.len() {
        return (count == free.len()).then_some(free);
    }
    if combinations(free.len(), count) <= MAX_COMBINATIONS {
        select_exhaustively(scores, owned, &free, count)
    } else {
        select_greedily(scores, owned, &free, count)
    }
}

fn rank(scores: &[Vec<u32>], owned: &[usize], free: &[usize], selected: Vec<usize>) -> Rank {
    let own: Vec<usize> = owned.iter().chain(&selected).copied().collect();
    let rest: Vec<usize> = free.iter().filter(|position| !selected.contains(position)).copied().collect();
    (group_score(scores, &own), group_score(scores, &rest), Reverse(selected))
}

/// Returns the score of a group: the sum over its pairs.
fn group_score(scores: &[Vec<u32>], group: &[usize]) -> u64 {
    let pairs = group.iter().enumerate().flat_map(|(at, a)| group[at + 1..].iter().map(move |b| (*a, *b)));
    pairs.map(|(a, b)| u64::from(scores[a][b])).sum()
}

/// Compares all combinations.
fn select_exhaustively(
    scores: &[Vec<u32>],
    owned: &[usize],
    free: &[usize],
    count: usize,
) -> Option<Vec<usize>> {
    let mut at: Vec<usize> = (0..count).collect();
    let mut best: Option<Rank> = None;
    loop {
        let selected = at.iter().map(|at| free[*at]).collect();
        let one = rank(scores, owned, free, selected);
        best = best.max(Some(one));
        // Advances to the next combination: moves the last position that can move, and places the following
        // ones behind it.
        let Some(moving) = (0..count).rev().find(|position| at[*position] < free.len() - count + position)
        else {
            return best.map(|(_, _, Reverse(selected))| selected);
        };
        at[moving] += 1;
        for position in moving + 1..count {
            at[position] = at[position - 1] + 1;
        }
    }
}

/// Starts with each free device and repeatedly adds the closest one. Returns the best of these selections.
fn select_greedily(scores: &[Vec<u32>], owned: &[usize], free: &[usize], count: usize) -> Option<Vec<usize>> {
    let from = |first: usize| {
        let mut selected = vec![first];
        while selected.len() < count {
            let gain = |position: usize| -> u64 {
                owned.iter().chain(&selected).map(|own| u64::from(scores[*own][position])).sum()
            };
            let left = free.iter().filter(|position| !selected.contains(position));
            let next = left.max_by_key(|position| (gain(**position), Reverse(**position)))?;
            selected.push(*next);
        }
        selected.sort_unstable();
        Some(rank(scores, owned, free, selected))
    };
    let best = free.iter().filter_map(|first| from(*first)).max()?;
    Some(best.2.0)
}

/// Returns the number of combinations, or any number above `MAX_COMBINATIONS`.
fn combinations(total: usize, selected: usize) -> u64 {
    let mut count: u64 = 1;
    for step in 0..selected.min(total - selected) as u64 {
        count = count.saturating_mul(total as u64 - step) / (step + 1);
        if count > MAX_COMBINATIONS {
            break;
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Eight GPUs in four pairs with NVLink, two pairs at each of two CPUs.
    fn scores() -> Vec<Vec<u32>> {
        let score = |a: usize, b: usize| match (a / 2 == b / 2, a / 4 == b / 4) {
            (true, _) => 250,
            (false, true) => 30,
            (false, false) => 10,
        };
        (0..8).map(|a| (0..8).map(|b| score(a, b)).collect()).collect()
    }

    #[test]
    fn close_devices_are_selected_together() {
        let all: Vec<usize> = (0..8).collect();
        assert_eq!(select(&scores(), &[], &all, 2), Some(vec![0, 1]));
        assert_eq!(select(&scores(), &[], &all, 4), Some(vec![0, 1, 2, 3]));
        assert_eq!(select(&scores(), &[], &[1, 2, 4, 5, 7], 2), Some(vec![4, 5]));
        assert_eq!(select(&scores(), &[], &[1, 2, 5, 6, 7], 3), Some(vec![5, 6, 7]));
    }

    #[test]
    fn single_device_does_not_split_a_pair() {
        assert_eq!(select(&scores(), &[], &[0, 1, 3, 4, 5], 1), Some(vec![3]));
        assert_eq!(select(&scores(), &[], &[0, 1, 2, 3], 1), Some(vec![0]));
    }

    #[test]
    fn additional_device_is_close_to_the_owned_ones() {
        assert_eq!(select(&scores(), &[6], &[0, 1, 2, 7], 1), Some(vec![7]));
        assert_eq!(select(&scores(), &[5], &[0, 1, 6], 1), Some(vec![6]));
    }

    #[test]
    fn too_few_free_devices_select_none() {
        assert_eq!(select(&scores(), &[], &[3], 2), None);
        assert_eq!(select(&scores(), &[], &[3, 1], 2), Some(vec![1, 3]));
        assert_eq!(select(&scores(), &[], &[3], 0), Some(vec![]));
        assert_eq!(select(&[], &[], &[], 0), Some(vec![]));
    }

    #[test]
    fn selection_from_many_devices_is_fast() {
        let scores: Vec<Vec<u32>> =
            (0..56).map(|a| (0..56).map(|b| if a / 7 == b / 7 { 60 } else { 10 }).collect()).collect();
        let all: Vec<usize> = (0..56).collect();
        assert_eq!(select(&scores, &[], &all, 7), Some((0..7).collect()));
        assert_eq!(combinations(16, 8), 12_870);
        assert!(combinations(1000, 500) > MAX_COMBINATIONS);
    }
}
