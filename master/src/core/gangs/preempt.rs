//! Preemption: an inverse offer with a deadline, then a kill. A task is spared as soon as no plan needs its resources.
//! The tasks of planning frameworks are killed at once instead, and have the time of the notice to end.

use std::collections::BTreeSet;
use std::time::Duration;

use libactor::Time;
use protocol::messages::Event;
use protocol::{AgentId, FrameworkId, InverseOffer, KillPolicy, Resources, TaskId, Unavailability, UnixTime};

use super::Gangs;
use super::ranking::Victims;
use crate::core::Master;
use crate::core::frameworks::table::Frameworks;
use crate::core::limits::PREEMPTION_KILL_GRACE;
use crate::core::turn::Turn;

/// An inverse offer for tasks of one framework on one agent.
#[derive(Debug)]
pub(super) struct PreemptionNotice {
    owner: (AgentId, FrameworkId),
    tasks: BTreeSet<TaskId>,
    deadline: Time,
}

impl Gangs {
    fn take_due_notices(&mut self, now: Time) -> Vec<PreemptionNotice> {
        let (due, later) =
            std::mem::take(&mut self.notices).into_iter().partition(|(_, notice)| notice.deadline <= now);
        self.notices = later;
        due.into_values().collect()
    }

    /// Removes the tasks from their notices that are no victims any more, and leaves only new ones in `victims`.
    fn spare_tasks(&mut self, frameworks: &mut Frameworks, turn: &mut Turn<'_>, victims: &mut Victims) {
        self.notices.retain(|id, PreemptionNotice { owner, tasks, .. }| {
            let Some(framework) = frameworks.get_mut(&owner.1) else { return false };
            let wanted = victims.0.entry(owner.clone()).or_default();
            tasks.retain(|task_id| {
                // The ID may belong to a newer task.
                let record =
                    framework.tasks.get_mut(task_id).filter(|one| one.preemption.as_ref() == Some(id));
                let Some(record) = record else { return false };
                let is_victim = wanted.remove(task_id);
                if !is_victim {
                    record.preemption = None;
                }
                is_victim
            });
            if tasks.is_empty() {
                framework.send(turn, Event::RescindInverseOffer(id.clone()));
            }
            !tasks.is_empty()
        });
    }
}

impl Master {
    /// Notifies the frameworks of new victims, spares former ones, and kills those whose deadline has passed.
    pub(super) fn preempt(&mut self, turn: &mut Turn<'_>, mut victims: Victims) {
        let Some(period) = self.config.preemption_notice else { return };
        self.gangs.spare_tasks(&mut self.frameworks, turn, &mut victims);
        self.notify_victims(turn, victims, period);
        let due = self.gangs.take_due_notices(turn.now);
        for PreemptionNotice { owner: (agent_id, framework_id), tasks, .. } in due {
            tracing::info!(%framework_id, %agent_id, tasks = tasks.len(), "tasks preempted");
            self.counters.add("tasks_preempted", tasks.len() as u64);
            for task_id in tasks {
                let framework = &self.frameworks()[&framework_id];
                let least = if framework.info.planning { period } else { PREEMPTION_KILL_GRACE };
                let own = framework.tasks.get(&task_id).and_then(|record| record.task.kill_policy);
                let grace_period = Some(own.unwrap_or_default().grace().max(least));
                self.kill_task(
                    turn,
                    &framework_id,
                    task_id,
                    Some(KillPolicy { grace_period, is_interruption: true }),
                );
            }
        }
    }

    fn notify_victims(&mut self, turn: &mut Turn<'_>, victims: Victims, period: Duration) {
        let deadline = turn.now + period;
        let unavailability = Unavailability { start: UnixTime(deadline.as_nanos()), duration: None };
        let mut offers = Vec::new();
        for (owner, tasks) in victims.0.into_iter().filter(|(_, tasks)| !tasks.is_empty()) {
            let (agent_id, framework_id) = owner.clone();
            let Some(framework) = self.frameworks.get_mut(&framework_id) else { continue };
            let id = self.offers.next_id(&self.info.id);
            let mut resources = Resources::new();
            for task_id in &tasks {
                if let Some(record) = framework.tasks.get_mut(task_id) {
                    record.preemption = Some(id.clone());
                    resources += &record.task.resources;
                }
            }
            if framework.info.planning {
                self.gangs.notices.insert(id, PreemptionNotice { owner, tasks, deadline: turn.now });
                continue;
            }
            self.gangs.notices.insert(id.clone(), PreemptionNotice { owner, tasks, deadline });
            offers.push(InverseOffer { id, framework_id, agent_id, unavailability, resources });
        }
        self.send_in_batches(turn, offers, |offer| &offer.framework_id, Event::InverseOffers);
    }
}
