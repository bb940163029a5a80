//! Counts the causes that prevent offers, for the metrics. A sample costs the same in a cluster of any size.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use libactor::Time;
use protocol::{AgentId, FrameworkId, Resources};

use super::obstacle::OfferQuery;
use crate::core::Master;

const SAMPLED_FRAMEWORKS: usize = 16;
const SAMPLED_AGENTS: usize = 64;

/// The position at which the next sample continues.
#[derive(Debug, Default)]
pub(in crate::core) struct Sampler {
    last_framework: Option<FrameworkId>,
    last_agent: Option<AgentId>,
    samples: usize,
}

/// Returns up to `count` values after a key. Continues at the start of the map.
fn next_values<'a, K: Ord, V>(map: &'a BTreeMap<K, V>, last: Option<&K>, count: usize) -> Vec<&'a V> {
    let after = map.range::<K, _>((last.map_or(Unbounded, Excluded), Unbounded));
    after.chain(map).take(count.min(map.len())).map(|(_, value)| value).collect()
}

impl Master {
    /// Counts the obstacles between the next frameworks and the next agents.
    pub(in crate::core) fn sample_causes(&mut self, now: Time) {
        let Sampler { last_framework, last_agent, samples } = &self.sampler;
        let frameworks = next_values(self.frameworks(), last_framework.as_ref(), SAMPLED_FRAMEWORKS);
        let agents = next_values(self.agents(), last_agent.as_ref(), SAMPLED_AGENTS);
        let explainer = self.explainer();
        let mut causes = Vec::new();
        for framework in &frameworks {
            let roles = &framework.info.roles;
            let Some(role) = roles.iter().nth(samples % roles.len().max(1)) else { continue };
            let query = OfferQuery { now, framework, role, needed: &Resources::new() };
            match explainer.obstacle_in_framework(&query) {
                Some((obstacle, _)) => {
                    causes.extend(std::iter::repeat_n(obstacle.kind(), agents.len().max(1)))
                }
                None => causes
                    .extend(explainer.obstacles(&query, &agents).iter().map(|(obstacle, _)| obstacle.kind())),
            }
        }
        self.sampler = Sampler {
            last_framework: frameworks.last().map(|framework| framework.id.clone()),
            last_agent: agents.last().map(|agent| agent.id.clone()),
            samples: samples + 1,
        };
        causes.into_iter().for_each(|cause| self.counters.count_withheld(cause));
    }
}
