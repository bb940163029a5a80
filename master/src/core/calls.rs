//! Calls of schedulers.
//!
//! The native transport identifies the actor that sends a call: it must be subscribed as the framework that
//! it names. Over HTTP a client must know the ID of the [stream](Pid::stream) on which the framework is
//! subscribed, and receives a response. Both are handled in the same way from there on.

use access::Subject;
use libactor::Pid;
use protocol::FrameworkId;
use protocol::messages::{Call, SchedulerCall};
use protocol::wire::convert::{read_framework_labels, read_task_labels};

use super::limits::MAX_CALL_ITEMS;
use super::turn::Turn;
use super::{Master, RejectionKind, RequestId, Response};

/// Returns the length of the longest list whose entries each cause work or a reply. Reconciliations of tasks and gangs
/// have their own limits.
fn longest_list(call: &Call) -> usize {
    if let Call::Accept { offer_ids, operations, .. } = call {
        let items = operations.iter().map(|operation| operation.tasks().len().max(1)).sum();
        offer_ids.len().max(items)
    } else if let Call::Decline { offer_ids, .. }
    | Call::AcceptInverseOffers { inverse_offer_ids: offer_ids, .. }
    | Call::DeclineInverseOffers { inverse_offer_ids: offer_ids, .. } = call
    {
        offer_ids.len()
    } else if let Call::Revive { roles } | Call::Suppress { roles } = call {
        roles.len()
    } else if let Call::ReconcileOperations { operations } = call {
        operations.len()
    } else {
        0
    }
}

impl Master {
    /// Handles a call from the actor of a scheduler, or a subscription on a stream.
    pub(super) fn scheduler_call(
        &mut self,
        turn: &mut Turn<'_>,
        from: Pid,
        SchedulerCall { framework_id, call }: SchedulerCall,
    ) {
        if let Call::Subscribe { framework, suppressed_roles, offer_constraints } = call {
            let framework = read_framework_labels(framework);
            return self.subscribe(turn, from, framework_id, framework, suppressed_roles, offer_constraints);
        }
        let Some(id) = framework_id.filter(|id| self.frameworks.is_subscribed(id, &from)) else {
            tracing::warn!(%from, "ignoring a call from a scheduler that is not subscribed");
            self.counters.count("dropped_messages");
            return;
        };
        if let Err((_, reason)) = self.permissions.authorize_call(&self.frameworks, &mut turn.subject, &id) {
            tracing::warn!(%from, framework_id = %id, reason, "ignoring a call");
            self.counters.count("dropped_messages");
            return;
        }
        if let Some(call) = self.defer_behind_update(&turn.subject, &id, call) {
            self.call_without_response(turn, &id, call);
        }
    }

    /// Handles an authorized call from the actor of a scheduler.
    pub(super) fn call_without_response(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, call: Call) {
        if let Some(Response::Rejected(_, reason)) = self.call(turn, None, id.clone(), call) {
            tracing::warn!(framework_id = %id, reason, "call rejected");
            self.counters.count("dropped_messages");
        }
    }

    /// Handles a call over HTTP.
    pub(super) fn http_call(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        framework_id: FrameworkId,
        stream_id: Option<&str>,
        call: Call,
    ) {
        let response = match self.validate_stream(&mut turn.subject, &framework_id, stream_id) {
            Ok(()) => self.call(turn, Some(request_id), framework_id, call),
            Err((rejection, reason)) => Some(Response::Rejected(rejection, reason)),
        };
        if let Some(Response::Rejected(_, reason)) = &response {
            tracing::debug!(reason, "call rejected");
        }
        if let Some(response) = response {
            turn.respond(request_id, response);
        }
    }

    /// Checks that a framework is subscribed on this stream. Source of the order and the sentences: Mesos
    /// 1.11.
    fn validate_stream(
        &self,
        subject: &mut Subject,
        id: &FrameworkId,
        stream_id: Option<&str>,
    ) -> Result<(), (RejectionKind, String)> {
        let reject = |rejection, reason: &str| Err((rejection, reason.to_owned()));
        let Some(framework) = self.frameworks.get(id) else {
            return reject(RejectionKind::Invalid, "Framework cannot be found");
        };
        self.permissions.authorize_call(&self.frameworks, subject, id)?;
        let Some(pid) = &framework.pid else {
            return reject(RejectionKind::Forbidden, "Framework is not subscribed");
        };
        let Some(current) = pid.stream_id() else {
            return reject(RejectionKind::Forbidden, "Framework is not connected via HTTP");
        };
        let Some(stream_id) = stream_id else {
            let reason = "All non-subscribe calls should include the 'Mesos-Stream-Id' header";
            return reject(RejectionKind::Invalid, reason);
        };
        if stream_id != current {
            let reason = format!(
                "The stream ID '{stream_id}' included in this request didn't match the stream ID currently \
                 associated with framework ID {id}"
            );
            return reject(RejectionKind::Invalid, &reason);
        }
        Ok(())
    }

    /// Handles a call of a subscribed framework. Returns the response, unless it follows later.
    fn call(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: Option<RequestId>,
        id: FrameworkId,
        call: Call,
    ) -> Option<Response> {
        if let Some(framework) = self.frameworks.get_mut(&id) {
            framework.counters.call(&call);
        }
        if longest_list(&call) > MAX_CALL_ITEMS {
            let reason =
                format!("A list in a call can have at most {MAX_CALL_ITEMS} entries; split the call");
            return Some(Response::Rejected(RejectionKind::Invalid, reason));
        }
        match call {
            Call::Subscribe { .. } => {
                let reason = "A subscription needs a stream of its own".to_owned();
                return Some(Response::Rejected(RejectionKind::Invalid, reason));
            }
            Call::UpdateFramework { framework, suppressed_roles, offer_constraints } => {
                return self.update_framework(
                    turn,
                    request_id,
                    &id,
                    read_framework_labels(framework),
                    suppressed_roles,
                    offer_constraints,
                );
            }
            Call::Teardown => self.teardown(turn, &id),
            Call::Accept { offer_ids, mut operations, filters } => {
                // Native drivers and hooks can set labels too, so these are read only here.
                operations.iter_mut().for_each(read_task_labels);
                self.accept(turn, &id, &offer_ids, operations, filters);
            }
            Call::Decline { offer_ids, filters } => self.decline(turn, &id, &offer_ids, filters),
            Call::AcceptInverseOffers { inverse_offer_ids, filters } => {
                self.answer_inverse_offers(turn, &id, &inverse_offer_ids, filters, true)
            }
            Call::DeclineInverseOffers { inverse_offer_ids, filters } => {
                self.answer_inverse_offers(turn, &id, &inverse_offer_ids, filters, false)
            }
            Call::Revive { roles } => self.revive(turn, &id, &roles),
            Call::Suppress { roles } => self.suppress(turn, &id, &roles),
            Call::Kill { task_id, agent_id, kill_policy } => {
                self.kill(turn, &id, task_id, agent_id, kill_policy);
            }
            Call::Shutdown { executor_id, agent_id } => {
                self.shutdown_executor(turn, id, &agent_id, executor_id);
            }
            Call::Acknowledge { agent_id, task_id, uuid } => {
                self.acknowledge(turn, &id, &agent_id, task_id, uuid);
            }
            Call::Reconcile { tasks } => self.reconcile(turn, &id, tasks),
            Call::Message { agent_id, executor_id, data } => {
                if !self.admit_message(turn, &id, data.len() + executor_id.as_str().len()) {
                    let reason =
                        "The frameworks of the team send too many messages; try again later".to_owned();
                    return Some(Response::Rejected(RejectionKind::Forbidden, reason));
                }
                let Some(event) = self.event_for_message(&turn.subject, id, &agent_id, executor_id, data)
                else {
                    let reason =
                        "This executor ID is reserved for valid orders of the scheduler of jobs".to_owned();
                    return Some(Response::Rejected(RejectionKind::Forbidden, reason));
                };
                self.framework_message(turn, &agent_id, event);
            }
            Call::ReconcileOperations { operations } => self.reconcile_operations(turn, &id, operations),
            Call::AcknowledgeOperation { agent_id, uuid, operation_id } => {
                self.acknowledge_operation(turn, &id, &agent_id, &operation_id, uuid);
            }
            Call::Request { requests } => return Some(self.request_resources(turn, &id, requests)),
        }
        Some(Response::Accepted)
    }
}
