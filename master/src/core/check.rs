//! The invariants that hold between the owners of facts. Run after every input in tests and simulation.
//!
//! [`Agents::check`](super::agents::table::Agents::check) and
//! [`Frameworks::check`](super::frameworks::table::Frameworks::check) cover the tables themselves. Their
//! structure rules out other contradictions, which therefore need no check here: an agent that is recovered,
//! unreachable or gone and registered at the same time, or settings that differ from the registry's.

use protocol::{Resources, TaskState};

use super::agents::Agent;
use super::frameworks::{Framework, Recorded};
use super::limits::MAX_PENDING_SUBSCRIPTIONS;
use super::{Master, Timer};

impl Master {
    /// Panics if an invariant does not hold.
    pub(super) fn check_invariants(&self) {
        self.agents.check(&self.registry);
        for agent in self.agents().values() {
            self.check_resources(agent);
            self.check_agent(agent);
        }
        self.check_absent_agents();
        self.frameworks.check(&self.registry, MAX_PENDING_SUBSCRIPTIONS);
        for framework in self.frameworks().values() {
            self.check_framework(framework);
            self.check_connection(framework);
        }
        self.check_offers();
        self.check_gangs();
        self.allocator.check();
        self.hosts.check();
        self.permissions.policy().directory.teams.check();
    }

    fn check_resources(&self, agent: &Agent) {
        let id = &agent.id;
        let total = &agent.info.resources;
        let free = total.available_besides(&agent.used);
        let offered = &agent.offered;
        assert!(free.contains(offered), "agent {id}: offers {offered}, which is not free of {total}");
        let used_by = self.agents.used_on(&self.frameworks, id);
        let used: Resources = used_by.values().cloned().sum();
        assert_eq!(agent.used, used, "agent {id}: used resources differ from those of its tasks");
        let offers = || agent.offers.iter().map(|offer| &self.offers()[offer]);
        let offered: Resources = offers().map(|offer| &offer.resources).sum();
        assert_eq!(agent.offered, offered, "agent {id}: offered resources differ from those of its offers");
        let mut expected = used_by;
        for offer in offers() {
            let key = (offer.framework_id.clone(), offer.role.clone());
            *expected.entry(key).or_default() += &offer.resources;
        }
        expected.retain(|_, resources| !resources.is_empty());
        let mut allocated = self.allocator.allocated(id);
        allocated.retain(|_, resources| !resources.is_empty());
        assert_eq!(allocated, expected, "agent {id}: the allocator disagrees");
    }

    fn check_agent(&self, agent: &Agent) {
        let id = &agent.id;
        assert!(self.is_active(agent) || agent.offers.is_empty(), "agent {id}: offered but not active");
        for (framework_id, task_id) in &agent.tasks {
            let task = &self.frameworks()[framework_id].tasks[task_id].task;
            assert_eq!(task.agent_id, *id, "task {task_id} is on another agent");
        }
        let pinged = self.timers.is_set(&Timer::Ping(id.clone()));
        assert_eq!(pinged, !agent.leaving, "agent {id}: pinged unless it is leaving");
        let awaited = self.timers.is_set(&Timer::Reregister(id.clone()));
        let away = !agent.connected && !agent.leaving;
        assert_eq!(awaited, away, "agent {id}: has a timeout while it is disconnected");
        assert!(!self.agents.is_removed(id), "agent {id}: was removed and is back");
        assert!(!self.registry.gone.contains_key(id), "agent {id}: is gone and registered");
        assert!(!agent.leaving || self.agents.is_departing(id), "agent {id}: leaves for no reason");
        let down = !agent.leaving && self.is_down(&agent.info, &agent.pid);
        assert!(!down, "agent {id}: its machine is down");
        let draining = self.registry.drain(id).is_some();
        assert_eq!(draining, agent.draining_since.is_some(), "agent {id}: start of its drain");
        assert!(!self.misses_drained_agent(agent), "agent {id}: drained but not recorded as such");
    }

    /// Checks that every agent that is absent is waited for, but not forever.
    fn check_absent_agents(&self) {
        for (id, _) in self.recovered_agents() {
            let timeout =
                self.timers.is_set(&Timer::Recovery) || self.timers.is_set(&Timer::Return(id.clone()));
            let changing = self.agents.is_returning(id)
                || self.agents.is_departing(id)
                || self.agents.removal_queue().waiting().contains(id);
            assert!(timeout || changing || self.agents.resigned, "agent {id}: is waited for forever");
        }
        for id in self.agents.removal_queue().waiting() {
            let present = self.agents.get(id).is_some_and(|agent| !agent.leaving);
            let recovered = self.agents.is_recovered(&self.registry, id);
            assert!(present || recovered, "agent {id}: is queued but cannot become unreachable");
        }
        let timeout = self.timers.is_set(&Timer::Removal);
        assert_eq!(timeout, !self.agents.removal_queue().is_empty(), "queued agents have a timer");
        assert!(self.timers.is_set(&Timer::RegistryGc), "garbage collection has a timer");
        let drains = self.registry.admitted.iter().map(|(id, agent)| (id, &agent.settings.drain));
        let absent = self.registry.unreachable.iter().map(|(id, agent)| (id, &agent.settings.drain));
        for (id, drain) in drains.chain(absent) {
            let finished = drain.as_ref().is_some_and(|drain| drain.drained && drain.mark_gone);
            let changing = self.agents.is_departing(id) || self.agents.is_drain_unchecked(id);
            assert!(!finished || changing, "agent {id}: drained but not marked gone");
        }
    }

    fn check_framework(&self, framework: &Framework) {
        let id = &framework.id;
        assert!(
            framework.pid.is_some() || framework.offers.is_empty(),
            "framework {id}: has offers but no scheduler"
        );
        for (task_id, record) in &framework.tasks {
            let agent = &self.agents()[&record.task.agent_id];
            let key = (id.clone(), task_id.clone());
            assert!(agent.tasks.contains(&key), "task {task_id} is not listed by its agent");
            assert!(!framework.unreachable.contains_key(task_id), "task {task_id} is in two tables");
        }
        for offer in &framework.offers {
            assert_eq!(self.offers()[offer].framework_id, *id, "offer {offer} is another framework's");
        }
        for state in TaskState::ALL {
            let live = framework.tasks.values().filter(|record| record.task.state == state).count();
            let name = format!("tasks/active/{}", state.name().to_ascii_lowercase());
            let counted = framework.counters.named().find(|(counter, _)| *counter == name);
            let counted = counted.map_or(live as u64, |(_, counted)| counted);
            assert_eq!(counted, live as u64, "framework {id}: counter of tasks in {state}");
        }
    }

    fn check_connection(&self, framework: &Framework) {
        let id = &framework.id;
        let heartbeats = self.timers.is_set(&Timer::Heartbeat(id.clone()));
        let stream = framework.pid.as_ref().is_some_and(|pid| pid.stream_id().is_some());
        assert_eq!(heartbeats, stream, "framework {id}: receives heartbeats on a stream");
        let expected = self.frameworks.expects_scheduler(id);
        let timeout = self.timers.is_set(&Timer::Failover(id.clone()));
        let away = framework.remove_at.is_some() && !expected;
        assert_eq!(timeout, away, "framework {id}: has a timeout while it is disconnected");
        assert!(
            framework.pid.is_none() || framework.remove_at.is_none(),
            "framework {id}: is connected and has a timeout"
        );
        let pending = self.frameworks.is_pending(id);
        let consistent = match framework.recorded {
            Recorded::Nothing => framework.recovered && !pending,
            Recorded::Connected => framework.pid.is_some() || framework.recovered || pending,
            Recorded::Disconnected => framework.pid.is_none(),
        };
        assert!(consistent, "framework {id}: the registry will hold it as {:?}", framework.recorded);
    }

    fn check_offers(&self) {
        for (id, offer) in self.offers() {
            assert!(self.frameworks()[&offer.framework_id].offers.contains(id), "offer {id}: framework");
            assert!(self.agents()[&offer.agent_id].offers.contains(id), "offer {id}: agent");
        }
        let by_framework: usize = self.frameworks().values().map(|framework| framework.offers.len()).sum();
        let by_agent: usize = self.agents().values().map(|agent| agent.offers.len()).sum();
        let count = self.offers().len();
        assert_eq!((by_framework, by_agent), (count, count), "offers that do not exist are listed");
    }
}
