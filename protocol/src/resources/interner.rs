//! Lets equal sets of resources share their memory.

use super::Resources;

/// Number of sets that an interner remembers. A cluster has few kinds of agents, and equal tasks arrive together.
const CAPACITY: usize = 8;

/// The most recently used sets of resources. Shared sets need less memory, stay in the CPU's cache, and are compared by their
/// addresses.
#[derive(Debug, Default)]
pub struct Interner(Vec<Resources>);

impl Interner {
    /// Returns an equal set: a clone of a recent one, if there is one.
    pub fn intern(&mut self, resources: Resources) -> Resources {
        // Equal volumes can differ in their principals and paths.
        if resources.iter().any(|one| one.disk.is_some()) {
            return resources;
        }
        match self.0.iter().position(|recent| *recent == resources) {
            Some(at) => self.0[..=at].rotate_right(1),
            None => {
                self.0.truncate(CAPACITY - 1);
                self.0.insert(0, resources);
            }
        }
        self.0[0].clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_sets_are_shared_unless_they_have_volumes() {
        let mut interner = Interner::default();
        let mut intern = |text: &str| interner.intern(text.parse().unwrap());
        let first = intern("cpus:1");
        for mem in 1..100 {
            assert_eq!(intern(&format!("mem:{mem}")).to_string(), format!("mem:{mem}"));
            assert!(intern("cpus:1").0.is_clone_of(&first.0));
        }
        intern("disk(db)[a:here]:1");
        assert_eq!(intern("disk(db)[a:there]:1").to_string(), "disk(db)[a:there]:1");
        assert_eq!(interner.0.len(), CAPACITY);
    }
}
