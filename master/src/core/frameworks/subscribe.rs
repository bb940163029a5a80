//! Subscriptions, and how frameworks describe themselves afterwards.
//!
//! The registry records a description before it takes effect (`pending`), unless it holds the same one
//! already. Over HTTP each subscription is a [stream](Pid::stream) of its own, which receives a heartbeat at
//! once and then at regular intervals.

use std::collections::BTreeSet;

use libactor::Pid;
use protocol::messages::{AgentEvent, Event, FRAMEWORK_FAILED_OVER, FRAMEWORK_REMOVED};
use protocol::validate::Invalid;
use protocol::{FrameworkId, FrameworkInfo, OfferConstraints, Role};

use super::options::FrameworkOptions;
use super::{Framework, Recorded, validate};
use crate::core::limits::HEARTBEAT_INTERVAL;
use crate::core::turn::Turn;
use crate::core::{Change, Master, RejectionKind, RequestId, Response, Timer};
use allocator::FrameworkDemand;

impl Master {
    /// Handles a subscription, the first one or a later one. `claimed` is the framework ID outside of the
    /// description.
    pub(in crate::core) fn subscribe(
        &mut self,
        turn: &mut Turn<'_>,
        from: Pid,
        claimed: Option<FrameworkId>,
        mut info: FrameworkInfo,
        suppressed: BTreeSet<Role>,
        constraints: OfferConstraints,
    ) {
        let resubscribed = info.id.is_some();
        self.counters.count(if resubscribed {
            "messages_reregister_framework"
        } else {
            "messages_register_framework"
        });
        if info.roles.is_empty() {
            info.roles.insert(Role::default());
        }
        let id = self.validate_subscription(&from, claimed.as_ref(), &info);
        let options = || self.options(&info, suppressed, constraints);
        let (id, options) = match id.and_then(|id| Ok((id, options()?))) {
            Ok(valid) => valid,
            Err(reason) => return self.reject_subscription(turn, from, reason.0),
        };
        if let Err(reason) = self.permissions.authorize_subscription(self.quotas(), &turn.subject, &mut info)
        {
            return self.reject_subscription(turn, from, reason.0);
        }
        if let Err(reason) =
            self.permissions.check_role_count(&self.frameworks, &turn.subject, id.as_ref(), &info)
        {
            return self.reject_subscription(turn, from, reason.0);
        }
        if id.as_ref().is_none_or(|id| !self.frameworks.contains(id))
            && let Err(reason) = self.permissions.check_new_framework(&self.frameworks, &turn.subject, &info)
        {
            return self.reject_subscription(turn, from, reason.0);
        }
        let id = id.unwrap_or_else(|| self.frameworks.assign_id(&self.registry, &self.info.id));
        info.id = Some(id.clone());
        if let Err(reason) = self.keep_immutable_fields(&id, &mut info) {
            return self.reject_subscription(turn, from, reason.0);
        }
        let recorded =
            |framework: &Framework| framework.recorded == Recorded::Connected && framework.info == info;
        let pending = self.frameworks.pending.contains_key(&id);
        if !pending && self.frameworks.get(&id).is_some_and(recorded) {
            if !self.frameworks.is_subscribed(&id, &from) {
                turn.link(from.clone());
            }
            self.resubscribe(turn, &id, from, info, options, resubscribed);
        } else {
            self.start_subscription(turn, &id, from, info, options, resubscribed);
        }
    }

    fn options(
        &self,
        info: &FrameworkInfo,
        suppressed: BTreeSet<Role>,
        constraints: OfferConstraints,
    ) -> Result<FrameworkOptions, Invalid> {
        validate::listed_roles(info, &self.config.roles, self.permissions.policy())?;
        FrameworkOptions::new(info, suppressed, constraints, &self.config)
    }

    /// Checks a subscription. Returns the ID of the framework, or nothing if it needs a new one.
    ///
    /// # Errors
    /// The reason for the framework.
    fn validate_subscription(
        &self,
        from: &Pid,
        claimed: Option<&FrameworkId>,
        info: &FrameworkInfo,
    ) -> Result<Option<FrameworkId>, Invalid> {
        validate::subscription(claimed, info)?;
        if info.id.as_ref().is_some_and(|id| self.is_removed_framework(id)) {
            return Err(Invalid(FRAMEWORK_REMOVED.to_owned()));
        }
        let id = match (info.id.clone(), self.frameworks.of_scheduler(from).cloned()) {
            (Some(id), Some(other)) if id != other => {
                return Err(Invalid(format!("This scheduler is already subscribed as framework {other}")));
            }
            (Some(id), _) => Some(id),
            // The answer to its first call has not arrived: it is repeated.
            (None, other) => other,
        };
        let known = id.as_ref().is_some_and(|id| self.frameworks.contains(id));
        if !known && self.framework_limit_reached() {
            let count = self.frameworks.all().len();
            return Err(Invalid(format!("This master has {count} frameworks and takes no more")));
        }
        Ok(id)
    }

    /// Keeps the fields of a framework's description that cannot change, as Mesos does. If the framework is
    /// known from agents alone, only its principal is certain.
    fn keep_immutable_fields(&self, id: &FrameworkId, info: &mut FrameworkInfo) -> Result<(), Invalid> {
        let framework = self.frameworks.get(id);
        let pending = self.frameworks.pending.get(id).map(|pending| &*pending.info);
        let Some(current) = pending.or(framework.map(|framework| &framework.info)) else { return Ok(()) };
        if current.principal != info.principal {
            return Err(Invalid(validate::PRINCIPAL.to_owned()));
        }
        validate::same_team(current, info)?;
        if pending.is_some() || framework.is_some_and(|framework| framework.recorded != Recorded::Nothing) {
            info.user.clone_from(&current.user);
            info.checkpoint = current.checkpoint;
        }
        Ok(())
    }

    /// Reports whether this master has as many frameworks as it accepts.
    pub(in crate::core) fn framework_limit_reached(&self) -> bool {
        self.frameworks.is_full(self.config.bounds.frameworks)
    }

    /// Reports whether a framework was removed, so that its ID cannot subscribe again.
    pub(in crate::core) fn is_removed_framework(&self, id: &FrameworkId) -> bool {
        self.frameworks.is_removed(&self.registry, &self.info.id, id)
    }

    fn reject_subscription(&mut self, turn: &mut Turn<'_>, from: Pid, reason: String) {
        tracing::info!(%from, reason, "subscription rejected");
        self.counters.count("refused_subscriptions");
        turn.send_to_scheduler(from, Event::Error(reason));
    }

    /// Tells a scheduler why it is not, or no longer, subscribed as a framework.
    pub(in crate::core) fn reject_scheduler(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        to: &Pid,
        reason: &str,
    ) {
        let event = Event::Error(reason.to_owned());
        if let Some(framework) = self.frameworks.get_mut(id) {
            framework.counters.event(&event);
        }
        turn.send_to_scheduler(to.clone(), event);
    }

    /// Adds a framework that subscribes for the first time. Its scheduler is linked already.
    pub(super) fn add_subscribed_framework(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        from: Pid,
        info: FrameworkInfo,
        options: FrameworkOptions,
    ) {
        tracing::info!(framework_id = %id, name = info.name, pid = %from, "framework subscribed");
        let mut framework = Framework::new(id.clone(), info, &self.config);
        framework.recorded = Recorded::Connected;
        framework.pid = Some(from);
        framework.registered_at = Some(turn.now);
        framework.set_options(options);
        self.add_framework(framework);
        self.confirm_subscription(turn, id, false);
        turn.changed(Change::FrameworkAdded(id.clone()));
    }

    /// Adds a framework that has not subscribed with this master, because an agent runs its tasks.
    pub(in crate::core) fn add_discovered_framework(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        info: FrameworkInfo,
    ) {
        let info = FrameworkInfo { id: Some(id.clone()), ..info };
        let mut framework = Framework::new(id.clone(), info, &self.config);
        framework.recovered = true;
        if self.frameworks.pending.contains_key(id) {
            framework.recorded = Recorded::Connected;
        }
        self.add_framework(framework);
        turn.changed(Change::FrameworkAdded(id.clone()));
    }

    fn confirm_subscription(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, resubscribed: bool) {
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        framework.counters.subscribed();
        let event = Event::Subscribed { framework_id: id.clone(), master: self.info.clone(), resubscribed };
        framework.send(turn, event);
        if framework.pid.as_ref().is_some_and(|pid| pid.stream_id().is_some()) {
            self.heartbeat(turn, id);
        } else {
            self.timers.cancel(&Timer::Heartbeat(id.clone()));
        }
        self.pace.allocate_soon(&mut self.timers, turn.now);
    }

    /// Sends a heartbeat to a framework on a stream, and schedules the next one.
    pub(in crate::core) fn heartbeat(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) {
        if let Some(framework) = self.frameworks.get_mut(id)
            && framework.send(turn, Event::Heartbeat)
        {
            self.timers.set(Timer::Heartbeat(id.clone()), turn.now + HEARTBEAT_INTERVAL);
        }
    }

    /// Subscribes a known framework again, with its current description. Its scheduler is linked already.
    pub(super) fn resubscribe(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        from: Pid,
        info: FrameworkInfo,
        options: FrameworkOptions,
        resubscribed: bool,
    ) {
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        let failover = framework.pid.as_ref() != Some(&from);
        // An inactive framework loses its filters: they were those of the previous scheduler.
        self.allocator.update_framework(id, FrameworkDemand { active: false, ..framework.demand() });
        self.return_offers_of_framework(turn, id, !failover);
        if let Some(previous) = self.frameworks.connect(id, from.clone()) {
            self.reject_scheduler(turn, id, &previous, FRAMEWORK_FAILED_OVER);
            turn.unlink(previous);
        }
        self.timers.cancel(&Timer::Failover(id.clone()));
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        framework.recovered = false;
        framework.remove_at = None;
        match framework.registered_at {
            Some(_) => framework.reregistered_at = Some(turn.now),
            None => framework.registered_at = Some(turn.now),
        }
        tracing::info!(framework_id = %id, name = info.name, pid = %from, failover, "framework resubscribed");
        framework.info = info;
        framework.set_options(options);
        let demand = framework.demand();
        self.allocator.update_framework(id, demand);
        self.confirm_subscription(turn, id, resubscribed);
        turn.changed(Change::FrameworkUpdated(id.clone()));
        self.send_description_to_agents(turn, id);
    }

    /// Handles a new description without a subscription. Returns the response, unless the registry has to
    /// commit the description first. Source of the sentences: Mesos.
    pub(in crate::core) fn update_framework(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: Option<RequestId>,
        id: &FrameworkId,
        mut info: FrameworkInfo,
        suppressed: BTreeSet<Role>,
        constraints: OfferConstraints,
    ) -> Option<Response> {
        let reject = |reason: String| Some(Response::Rejected(RejectionKind::Invalid, reason));
        let Some(framework) = self.frameworks.get(id) else {
            return reject("Framework cannot be found".to_owned());
        };
        if info.roles.is_empty() {
            info.roles.insert(Role::default());
        }
        if info.id.get_or_insert_with(|| id.clone()) != id {
            return reject("'framework_id' differs from 'update_framework.framework_info.id'".to_owned());
        }
        if let Err(reason) = protocol::validate::framework(&info) {
            return reject(format!("Supplied FrameworkInfo is not valid: {reason}"));
        }
        if let Err(reason) = self.permissions.authorize_subscription(self.quotas(), &turn.subject, &mut info)
        {
            return Some(Response::Rejected(RejectionKind::Forbidden, reason.0));
        }
        if let Err(reason) =
            self.permissions.check_role_count(&self.frameworks, &turn.subject, Some(id), &info)
        {
            return Some(Response::Rejected(RejectionKind::Forbidden, reason.0));
        }
        let pending = self.frameworks.pending.get(id).map(|pending| &*pending.info);
        if let Err(reason) = validate::update(pending.unwrap_or(&framework.info), &info) {
            return reject(format!("FrameworkInfo update is not valid: {reason}"));
        }
        let options = match self.options(&info, suppressed, constraints) {
            Ok(options) => options,
            Err(reason) => return reject(format!("'UpdateFramework' call is not valid: {reason}")),
        };
        if pending.is_none() && framework.info == info {
            self.describe(turn, id, info, Some(options));
            return Some(Response::Done);
        }
        self.start_update(turn, request_id, id, info, options)
    }

    /// Applies a new description. Offers to roles that the framework leaves are rescinded; its tasks in them
    /// continue.
    pub(super) fn describe(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        info: FrameworkInfo,
        options: Option<FrameworkOptions>,
    ) {
        let Some(framework) = self.frameworks.get_mut(id) else { return };
        tracing::info!(framework_id = %id, name = info.name, "framework updated");
        let changed = framework.info != info;
        if framework.info.failover_timeout != info.failover_timeout
            && let Some(since) = framework.disconnected_at
            && let Some(remove_at) = &mut framework.remove_at
        {
            // A time before the start of this master is that of another clock.
            *remove_at = since.clamp(self.started_at, turn.now) + info.failover_timeout;
        }
        let known_to_agents = framework.info_for_agents();
        framework.info = info.clone();
        let concerns_agents = framework.info_for_agents() != known_to_agents;
        match options {
            Some(options) => framework.set_options(options),
            None => framework.suppressed.retain(|role| info.roles.contains(role)),
        }
        let demand = framework.demand();
        let offers = framework.offers.iter().filter(|offer_id| {
            let offer = self.offers.get(offer_id);
            offer.is_some_and(|offer| !info.roles.contains(&offer.role))
        });
        let void: Vec<_> = offers.cloned().collect();
        for offer_id in void {
            self.rescind(turn, &offer_id);
        }
        self.review_gangs(turn, id);
        self.allocator.update_framework(id, demand);
        self.pace.allocate_soon(&mut self.timers, turn.now);
        self.start_failover_timer(id);
        if changed {
            turn.changed(Change::FrameworkUpdated(id.clone()));
            if concerns_agents {
                self.send_description_to_agents(turn, id);
            }
        } else {
            turn.changed(Change::FrameworkState(id.clone()));
        }
    }

    /// Sends the description of a framework to the agents that work for it. Their executors learn that it is
    /// connected.
    fn send_description_to_agents(&self, turn: &mut Turn<'_>, id: &FrameworkId) {
        let Some(info) = self.frameworks.get(id).map(Framework::info_for_agents) else { return };
        let agents = self.agents.registered().values();
        for agent in agents.filter(|agent| agent.connected && agent.works_for(id)) {
            turn.send_to_agent(agent.pid.clone(), AgentEvent::UpdateFramework { framework: info.clone() });
        }
    }
}
