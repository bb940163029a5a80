//! Permissions that depend on the state of the master. [`access::decide`] makes the decisions.
//!
//! A scheduler acts for the principal of its framework: the two are compared in every call. A scheduler without a principal is one
//! whom the operator has exempted from logins (`--authenticate_http_frameworks=false`). As in Mesos, it acts for the principal that
//! it names. So does an administrator, who could create a token for any principal.

use access::change::prohibition;
use access::{Action, ActionKind, Level, Requirement, Subject, decide};
use protocol::validate::Invalid;
use protocol::{FrameworkId, FrameworkInfo, Role};

use super::{Master, OperatorRequest, RejectionKind, Response};

/// Reason for an agent that may not register.
pub(super) const UNAUTHORIZED_AGENT: &str =
    "the ACL 'register_agents' of the master does not permit this agent to register";

impl Master {
    /// Checks that a subject may describe a framework like this, and fills in its principal if the description has none.
    ///
    /// # Errors
    /// The reason for the framework. Source of the sentences: Mesos.
    pub(super) fn authorize_subscription(
        &self,
        subject: &Subject,
        info: &mut FrameworkInfo,
    ) -> Result<(), Invalid> {
        subject.check_principal(info.principal.as_deref())?;
        if subject.level == Some(Level::Admin) {
            return Ok(());
        }
        if subject.principal.is_some() {
            info.principal.clone_from(&subject.principal);
        }
        let claimed = Subject { level: subject.level, principal: info.principal.clone() };
        let denied = |role: &Role| {
            let action = Action::on(ActionKind::RegisterFramework, role.as_str());
            !decide(&self.policy, &claimed, &action).allowed
        };
        if info.roles.iter().any(denied) {
            let id = info.id.as_ref().map_or("", FrameworkId::as_str);
            let roles: Vec<&str> = info.roles.iter().map(Role::as_str).collect();
            return Err(Invalid(format!(
                "Not authorized to register framework {id} with roles {{ {} }}",
                roles.join(", ")
            )));
        }
        Ok(())
    }

    /// Checks that a subject may act for a subscribed framework. From then on, it has the principal of the framework.
    ///
    /// # Errors
    /// The reason for the client. Source of the sentence about principals: Mesos.
    pub(super) fn authorize_call(
        &self,
        subject: &mut Subject,
        id: &FrameworkId,
    ) -> Result<(), (RejectionKind, String)> {
        let Some(framework) = self.frameworks.get(id) else { return Ok(()) };
        let owner = &framework.info.principal;
        subject.check_principal(owner.as_deref()).map_err(|reason| (RejectionKind::Invalid, reason.0))?;
        if subject.level == Some(Level::Admin) {
            return Ok(());
        }
        if subject.level < Some(Level::Framework) || (subject.principal.is_some() && owner.is_none()) {
            let reason = "403 Forbidden. This call needs a login with the principal of the framework, and at \
                          least the role framework";
            return Err((RejectionKind::Forbidden, reason.to_owned()));
        }
        if subject.principal.is_none() {
            subject.principal.clone_from(owner);
        }
        Ok(())
    }

    /// Checks that a subject may make a change.
    ///
    /// # Errors
    /// The response to the client.
    pub(super) fn authorize_operator(
        &self,
        subject: &Subject,
        request: &OperatorRequest,
    ) -> Result<(), Response> {
        let check = |action: Action<'_>| {
            let decision = decide(&self.policy, subject, &action);
            if decision.allowed {
                Ok(())
            } else {
                Err(Response::Rejected(RejectionKind::Forbidden, decision.rejection(subject)))
            }
        };
        match request {
            OperatorRequest::Teardown { framework_id } | OperatorRequest::KillTask { framework_id, .. } => {
                let framework = self.frameworks.get(framework_id);
                let object = framework.and_then(|framework| framework.info.principal.as_deref());
                check(Action { kind: ActionKind::TeardownFramework, object, team: None })
            }
            OperatorRequest::MarkAgentGone { .. } => check(Action::all(ActionKind::MarkAgentGone)),
            OperatorRequest::DrainAgent { drain, .. } => {
                check(Action::all(ActionKind::DrainAgent))?;
                if drain.mark_gone { check(Action::all(ActionKind::MarkAgentGone)) } else { Ok(()) }
            }
            OperatorRequest::DeactivateAgent { .. } => check(Action::all(ActionKind::DeactivateAgent)),
            OperatorRequest::ReactivateAgent { .. } => check(Action::all(ActionKind::ReactivateAgent)),
            OperatorRequest::UpdateSchedule { .. } => {
                check(Action::all(ActionKind::UpdateMaintenanceSchedule))
            }
            OperatorRequest::StartMaintenance { .. } => check(Action::all(ActionKind::StartMaintenance)),
            OperatorRequest::StopMaintenance { .. } => check(Action::all(ActionKind::StopMaintenance)),
            OperatorRequest::ChangeResources { agent_id, change } => {
                // Frameworks may only change what is offered to them. This request reaches the volumes of all roles.
                Requirement::Level(Level::Operator)
                    .check(&self.policy, subject)
                    .map_err(|reason| Response::Rejected(RejectionKind::Forbidden, reason.0))?;
                let existing = self.agents.get(agent_id).map(|agent| agent.info.resources.clone());
                let change =
                    super::operations::with_recorded_creators(change.clone(), &existing.unwrap_or_default());
                match prohibition(&self.policy, subject, &change) {
                    None => Ok(()),
                    Some(decision) => {
                        Err(Response::Rejected(RejectionKind::Forbidden, decision.rejection(subject)))
                    }
                }
            }
            OperatorRequest::ReplaceReservations { agent_id, steps } => steps.iter().try_for_each(|step| {
                let agent_id = agent_id.clone();
                let change = step.clone();
                self.authorize_operator(subject, &OperatorRequest::ChangeResources { agent_id, change })
            }),
            OperatorRequest::UpdateWeights { weights } => {
                if weights.is_empty() {
                    return check(Action::all(ActionKind::UpdateWeight));
                }
                let mut roles = weights.keys();
                roles.try_for_each(|role| check(Action::on(ActionKind::UpdateWeight, role.as_str())))
            }
            OperatorRequest::UpdateQuotas { quotas, .. } if quotas.is_empty() => {
                check(Action::all(ActionKind::UpdateQuota))
            }
            OperatorRequest::UpdateQuotas { quotas, .. } => {
                let mut roles = quotas.keys();
                roles.try_for_each(|role| check(Action::on(ActionKind::UpdateQuota, role.as_str())))
            }
        }
    }
}
