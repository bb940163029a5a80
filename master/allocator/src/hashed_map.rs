//! The map for tables that are searched for every task or offer.

/// A hash map that keeps the machine deterministic: the order of its entries depends only on the insertions and removals, not on
/// the hashes. These have a random seed, because clients choose the keys.
pub type HashedMap<K, V> = indexmap::IndexMap<K, V, foldhash::fast::RandomState>;

pub use indexmap::map::Entry;
