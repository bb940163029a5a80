//! Differences of resources for many equal agents.

use protocol::Resources;

/// The last difference of two sets of resources. Equal agents that lose equal parts share the result, instead of a copy each.
#[derive(Debug, Default)]
pub struct Remainder {
    operands: (Resources, Resources),
    rest: Resources,
}

impl Remainder {
    /// Subtracts a part from some resources, like `-=`.
    pub fn subtract(&mut self, resources: &mut Resources, part: &Resources) {
        // Equal volumes can differ in their principals and paths.
        let has_disks = || resources.iter().any(|one| one.disk.is_some());
        if (&*resources, part) != (&self.operands.0, &self.operands.1) || has_disks() {
            self.operands = (resources.clone(), part.clone());
            self.rest = resources.clone() - part.clone();
        }
        *resources = self.rest.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remainders_equal_the_differences() {
        let mut remainder = Remainder::default();
        for (all, part, rest) in [
            ("cpus:4", "cpus:1", "cpus:3"),
            ("cpus:4", "cpus:1", "cpus:3"),
            ("cpus:4", "cpus:2", "cpus:2"),
            ("cpus:5", "cpus:2", "cpus:3"),
            ("cpus:2;disk(db)[a:here]:1", "cpus:2", "disk(db)[a:here]:1"),
            ("cpus:2;disk(db)[a:there]:1", "cpus:2", "disk(db)[a:there]:1"),
        ] {
            let mut resources = all.parse().unwrap();
            remainder.subtract(&mut resources, &part.parse().unwrap());
            assert_eq!(resources.to_string(), rest);
        }
    }
}
