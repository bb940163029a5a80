//! Limit on disconnected frameworks without tasks. Any client can leave some behind, with a failover timeout of its choice.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use protocol::{FrameworkId, Owner, TeamName};

use super::Framework;
use crate::core::Master;
use crate::core::limits::MAX_IDLE_DESCRIPTION_BYTES;
use crate::core::turn::Turn;

/// Part of the limit by which the idle frameworks can grow before they are counted again.
const UNCOUNTED_PART: usize = 4;

impl Master {
    /// Handles a framework that has disconnected. If the descriptions of the idle ones are too large together, removes those
    /// of the team with the most bytes first, and among them those that have been disconnected for the longest time.
    pub(super) fn limit_idle_frameworks(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) {
        let bytes = self.frameworks.get(id).map_or(0, |framework| framework.text_bytes());
        self.frameworks.uncounted_bytes += bytes;
        if self.frameworks.uncounted_bytes < MAX_IDLE_DESCRIPTION_BYTES / UNCOUNTED_PART {
            return;
        }
        self.frameworks.uncounted_bytes = 0;
        let is_idle = |framework: &&Framework| {
            framework.pid.is_none()
                && framework.tasks.is_empty()
                && framework.unreachable.is_empty()
                && !self.frameworks.contains_pending(&framework.id)
        };
        let idle = self.frameworks.all().values().filter(is_idle);
        let team = |framework: &Framework| Owner::of_framework(&framework.info).team;
        let mut team_bytes: BTreeMap<TeamName, usize> = BTreeMap::new();
        for framework in idle.clone() {
            *team_bytes.entry(team(framework)).or_default() += framework.text_bytes();
        }
        let mut idle: Vec<_> = idle
            .map(|framework| {
                let since = framework.disconnected_at.unwrap_or(self.started_at);
                let rank = (Reverse(team_bytes[&team(framework)]), since);
                (rank, framework.id.clone(), framework.text_bytes())
            })
            .collect();
        idle.sort_unstable();
        let mut total: usize = idle.iter().map(|(.., bytes)| bytes).sum();
        for (_, id, bytes) in idle {
            if total <= MAX_IDLE_DESCRIPTION_BYTES {
                return;
            }
            total -= bytes;
            tracing::warn!(framework_id = %id, "removing a disconnected framework without tasks: the descriptions of such frameworks are too large");
            self.remove_framework(turn, &id);
        }
    }
}
