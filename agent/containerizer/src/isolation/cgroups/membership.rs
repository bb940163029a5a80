//! `cgroups/hugetlb` and `cgroups/net_prio`: give each container a cgroup, which the operator's tools can read and
//! configure. As in Mesos, the agent sets no limit.

use std::sync::Arc;

use protocol::ContainerId;
use serde_json::Value;

use super::controller::ControllerCgroups;
use super::hierarchy::Controller;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{Isolator, IsolatorContext, NewContainer};
use crate::plan::LaunchPlan;

/// Places containers in the hierarchy of one controller.
pub(crate) struct MembershipIsolator {
    cgroups: ControllerCgroups,
}

impl MembershipIsolator {
    pub(crate) fn hugetlb(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = ControllerCgroups::new(Controller::Hugetlb, context)?;
        Ok(Arc::new(Self { cgroups }))
    }

    pub(crate) fn net_prio(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = ControllerCgroups::new(Controller::NetPrio, context)?;
        Ok(Arc::new(Self { cgroups }))
    }
}

impl Isolator for MembershipIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        self.cgroups.create(&container.spec.container_id, plan)?;
        Ok(Value::Null)
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        self.cgroups.remove(container_id)
    }
}
