//! Metrics of roles and quotas. Source of the names: Mesos.

use super::hierarchical::Hierarchical;
use super::limits::MAX_MEASURED_ROLES;

impl Hierarchical {
    /// Returns the gauges of roles and quotas, in millionths.
    pub(super) fn role_gauges(&self) -> Vec<(String, u64)> {
        let mut gauges = self.quotas.gauges(&self.names, |role| self.tree.allocated_below(role));
        for (slot, state) in self.roles.iter().take(MAX_MEASURED_ROLES) {
            let role = self.tree.name(slot);
            let filters: usize = state.sorter.iter().map(|(_, client)| client.filtered.len()).sum();
            gauges.push((format!("offer_filters/roles/{role}/active"), filters as u64 * 1_000_000));
            gauges.push((
                format!("roles/{role}/shares/dominant"),
                self.tree.share(slot, &self.totals).millionths(),
            ));
        }
        gauges
    }
}
