//! Options that a scheduler sends with each subscription. The registry does not have them: after a change of the
//! leading master, the scheduler sends them again.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::validate::Invalid;
use protocol::{FrameworkInfo, OfferConstraints, Role};

use super::{Framework, SchedulingLabels, validate};
use crate::core::MasterConfig;
use allocator::CompiledConstraints;

/// The offers that a framework wants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::core) struct FrameworkOptions {
    suppressed: BTreeSet<Role>,
    constraints: Arc<CompiledConstraints>,
    scheduling: SchedulingLabels,
}

impl FrameworkOptions {
    /// Validates the options of a framework.
    ///
    /// # Errors
    /// The reason for the framework.
    pub(super) fn new(
        info: &FrameworkInfo,
        suppressed: BTreeSet<Role>,
        constraints: OfferConstraints,
        config: &MasterConfig,
    ) -> Result<Self, Invalid> {
        validate::suppressed(info, &suppressed)?;
        let scheduling = SchedulingLabels::parse(info)?;
        let most = config.max_framework_priority;
        if scheduling.priority > most {
            return Err(Invalid(format!(
                "The label 'meseta.priority' exceeds the master's --max_framework_priority={most}"
            )));
        }
        let constraints =
            Arc::new(CompiledConstraints::new(constraints, &info.roles, &config.allocator.regex_limits)?);
        Ok(Self { suppressed, constraints, scheduling })
    }
}

impl Framework {
    pub(super) fn set_options(&mut self, options: FrameworkOptions) {
        let FrameworkOptions { suppressed, constraints, scheduling } = options;
        self.suppressed = suppressed;
        self.constraints = constraints;
        self.scheduling = scheduling;
    }

    /// Returns the size of the texts that the framework has sent about itself, in bytes.
    pub(super) fn text_bytes(&self) -> usize {
        self.info.text_bytes() + self.constraints.source().text_bytes()
    }
}
