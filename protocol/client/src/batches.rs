//! Divides a list among requests of limited size.

/// Returns the first items that fit into one request, and at least one. `size` returns the bytes of an item.
pub(crate) fn next_batch<T>(
    items: &[T],
    max_count: usize,
    max_bytes: usize,
    size: impl Fn(&T) -> usize,
) -> &[T] {
    let mut bytes = 0;
    let fitting = items.iter().take(max_count).take_while(|item| {
        bytes += size(item);
        bytes <= max_bytes
    });
    &items[..fitting.count().max(1).min(items.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_ends_at_either_limit_and_is_never_empty() {
        let names = ["aaaa", "b", "c", "d"].map(String::from);
        for (max_count, max_bytes, expected) in [(9, 9, 4), (2, 9, 2), (9, 6, 3), (9, 1, 1)] {
            assert_eq!(next_batch(&names, max_count, max_bytes, String::len).len(), expected);
        }
    }
}
