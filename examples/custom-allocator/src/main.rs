//! The whole program `meseta`, with one more sorter and one more allocator.
//!
//! ```sh
//! cargo run -p meseta-custom-allocator -- master --work_dir=/tmp/master --framework_sorter=round_robin
//! cargo run -p meseta-custom-allocator -- master --work_dir=/tmp/master --allocator=batch
//! ```

use std::process::ExitCode;

use allocator::{
    Allocator, AllocatorConfig, AllocatorFactory, Hierarchical, PlacementPolicy, SortOrder, SortedClient,
    SorterKind,
};
use meseta::Plugins;

/// Gives each client the same number of offers, whatever it uses already.
#[derive(Debug)]
struct RoundRobin;

impl SortOrder for RoundRobin {
    fn name(&self) -> &str {
        "round_robin"
    }

    fn key(&self, client: &SortedClient<'_>) -> u32 {
        client.offers.try_into().unwrap_or(u32::MAX)
    }
}

/// Offers the fullest agents first, to all frameworks in turn. This factory configures the built-in allocator; it could return
/// any type that implements [`Allocator`].
#[derive(Debug)]
struct BatchAllocator;

impl AllocatorFactory for BatchAllocator {
    fn name(&self) -> &str {
        "batch"
    }

    fn create(&self, mut config: AllocatorConfig, seed: u64) -> Box<dyn Allocator> {
        config.role_sorter = SorterKind::Custom(&RoundRobin);
        config.framework_sorter = SorterKind::Custom(&RoundRobin);
        config.placement = Some(PlacementPolicy::Pack);
        Box::new(Hierarchical::new(config, seed))
    }
}

fn main() -> ExitCode {
    meseta::main(Plugins { allocators: &[&BatchAllocator], sorters: &[&RoundRobin] })
}
