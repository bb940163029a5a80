//! The machine that gives the tasks of a pool to the workers of a script.
//!
//! ```text
//!              a task is launched            its run is ready          that run starts no further call
//!   waiting ──────────────────────► placed ──────────────────► connected ───────────────────────────────► lost
//!      ▲                              │
//!      └──── the launch has failed ───┘
//! ```
//!
//! A worker lives as long as one task. The scheduler replaces that task, and the script's next worker gets the replacement.

use std::collections::{BTreeMap, BTreeSet};

use protocol::TaskId;

use super::commands::{LossCause, RelayPlace, ScriptEvent, WorkerId, WorkerLoss};
use crate::core::{TaskUse, TaskUses};
use crate::limits::MAX_FAILED_STARTS;

#[derive(Default)]
struct WorkerSeat {
    rank: Option<u32>,
    task: Option<TaskId>,
    /// The latest report about its connection.
    is_connected: Option<bool>,
    failed_launches: u32,
    is_lost: bool,
}

struct WorkerTask {
    index: u32,
    host: String,
    /// The positions in the task that workers have taken.
    taken: BTreeSet<u32>,
    is_released: bool,
    /// Whether the task has ended. The reason follows with its last output.
    is_over: bool,
    end: Option<TaskEnding>,
}

impl WorkerTask {
    fn is_usable(&self) -> bool {
        !self.is_released && !self.is_over && self.end.is_none()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct TaskEnding {
    pub(crate) loss: WorkerLoss,
    pub(crate) has_failed: bool,
}

pub(super) struct WorkerRoster {
    name: String,
    /// Number of workers in each task.
    processes: u32,
    is_gang: bool,
    workers: BTreeMap<WorkerId, WorkerSeat>,
    tasks: BTreeMap<TaskId, WorkerTask>,
    /// The tasks that the supervisor must still give up.
    unwanted: Vec<TaskId>,
    /// The fate of workers without a task, once the job can start no further task.
    end: Option<WorkerLoss>,
    /// Whether no further report about a task will arrive.
    is_over: bool,
}

impl WorkerRoster {
    pub(super) fn new(name: String, processes: u32, is_gang: bool) -> Self {
        Self {
            name,
            processes: processes.max(1),
            is_gang,
            workers: BTreeMap::new(),
            tasks: BTreeMap::new(),
            unwanted: Vec::new(),
            end: None,
            is_over: false,
        }
    }

    /// Returns the number of tasks that the job should have.
    pub(super) fn size(&self) -> u32 {
        self.workers.len() as u32
    }

    pub(super) fn has_unended_tasks(&self) -> bool {
        self.tasks.values().any(|task| task.end.is_none())
    }

    pub(super) fn add_worker(&mut self, id: WorkerId, rank: Option<u32>) {
        self.workers.insert(id, WorkerSeat { rank, ..WorkerSeat::default() });
    }

    pub(super) fn close_worker(&mut self, id: WorkerId) {
        let own = self.workers.remove(&id).and_then(|worker| worker.task);
        // The end of one task of a gang ends all others, whose workers may still hand their values over.
        let unused = if !self.is_gang {
            Vec::from_iter(own)
        } else if self.workers.is_empty() {
            self.tasks.keys().cloned().collect()
        } else {
            Vec::new()
        };
        for task in unused {
            self.release(&task);
        }
    }

    fn release(&mut self, id: &TaskId) {
        if let Some(task) = self.tasks.get_mut(id).filter(|task| task.is_usable()) {
            task.is_released = true;
            self.unwanted.push(id.clone());
        }
    }

    pub(super) fn add_task(&mut self, id: TaskId, index: u32, host: String) {
        let task =
            WorkerTask { index, host, taken: BTreeSet::new(), is_released: false, is_over: false, end: None };
        self.tasks.entry(id).or_insert(task);
    }

    pub(super) fn expect_end(&mut self, id: &TaskId) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.is_over = true;
        }
    }

    pub(super) fn end_task(&mut self, id: &TaskId, ending: TaskEnding) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.end = Some(ending);
        }
    }

    /// Records that the job starts no further task.
    pub(super) fn end_job(&mut self, loss: WorkerLoss) {
        self.end.get_or_insert(loss);
    }

    /// Records that the remaining tasks of an ended job will never be reported.
    pub(super) fn forget_job(&mut self) {
        self.is_over = true;
    }

    /// Returns the tasks that no worker needs. A replacement is kept while the script has not handled the loss.
    pub(super) fn take_unwanted(&mut self) -> Vec<TaskId> {
        let has_task = |worker: &&WorkerSeat| {
            let task = worker.task.as_ref().and_then(|task| self.tasks.get(task));
            !worker.is_lost && task.is_some_and(WorkerTask::is_usable)
        };
        let needed = self.workers.len() - self.workers.values().filter(has_task).count();
        let spare =
            self.tasks.iter().filter(|(_, task)| !self.is_gang && task.is_usable() && task.taken.is_empty());
        let surplus: Vec<TaskId> = spare.skip(needed).map(|(id, _)| id.clone()).collect();
        for task in surplus {
            self.release(&task);
        }
        std::mem::take(&mut self.unwanted)
    }

    /// Compares the workers with the supervisor's view of their tasks, and returns the news for the script.
    pub(super) fn review(&mut self, uses: &TaskUses) -> Vec<ScriptEvent> {
        let mut events = Vec::new();
        let mut workers = std::mem::take(&mut self.workers);
        // Without ranks, no task is left for the later workers if an earlier one finds none.
        let mut may_have_room = true;
        for (id, worker) in workers.iter_mut().filter(|(_, worker)| !worker.is_lost) {
            if worker.task.is_none() && self.end.is_none() && may_have_room {
                may_have_room = self.place(*id, worker, &mut events) || self.is_gang;
            }
            if let Some(loss) = self.follow(*id, worker, uses, &mut events) {
                worker.is_lost = true;
                events.push(ScriptEvent::Lost { worker: *id, loss });
            }
        }
        let held: BTreeSet<&TaskId> = workers.values().filter_map(|worker| worker.task.as_ref()).collect();
        self.tasks.retain(|id, task| task.end.is_none() || held.contains(id));
        self.workers = workers;
        events
    }

    fn position_of(&self, worker: &WorkerSeat) -> u32 {
        worker.rank.unwrap_or(0) % self.processes
    }

    fn place(&mut self, id: WorkerId, worker: &mut WorkerSeat, events: &mut Vec<ScriptEvent>) -> bool {
        let position = self.position_of(worker);
        let index = worker.rank.map(|rank| rank / self.processes);
        // A task that has ended unseen still counts as a failed launch.
        let is_free = |task: &WorkerTask| {
            !task.is_released
                && !task.taken.contains(&position)
                && index.is_none_or(|index| index == task.index)
        };
        let Some((task_id, task)) = self.tasks.iter_mut().find(|(_, task)| is_free(task)) else {
            return false;
        };
        task.taken.insert(position);
        worker.task = Some(task_id.clone());
        let origin = format!("{} {} on {}", self.name, worker.rank.unwrap_or(task.index), task.host);
        events.push(ScriptEvent::Placed { worker: id, origin: Some(origin) });
        true
    }

    /// Returns the reason if the worker is lost.
    fn follow(
        &self,
        id: WorkerId,
        worker: &mut WorkerSeat,
        uses: &TaskUses,
        events: &mut Vec<ScriptEvent>,
    ) -> Option<WorkerLoss> {
        let Some(task) = &worker.task else { return self.end.clone() };
        let ending = self.tasks.get(task).and_then(|task| task.end.clone());
        match (uses.get(task), ending) {
            (_, ending) if self.is_over => ending.map(|ending| ending.loss).or_else(|| self.end.clone()),
            (Some(TaskUse::Ready(route)), _) => {
                if worker.is_connected.replace(route.is_connected) != Some(route.is_connected) {
                    let place = RelayPlace {
                        address: route.address,
                        run: route.number,
                        process: self.position_of(worker),
                    };
                    let relay = place.relay().to_string();
                    events.push(ScriptEvent::Connection {
                        worker: id,
                        is_open: route.is_connected,
                        relay,
                        place,
                    });
                }
                None
            }
            (Some(TaskUse::Fenced), _) | (None, None) => None,
            (_, Some(ending)) if worker.is_connected.is_some() => Some(ending.loss),
            (_, Some(ending)) => {
                worker.failed_launches += u32::from(ending.has_failed);
                if worker.failed_launches >= MAX_FAILED_STARTS {
                    return Some(ending.loss);
                }
                worker.task = None;
                events.push(ScriptEvent::Placed { worker: id, origin: None });
                self.end.clone()
            }
            (Some(TaskUse::Abandoned(reason)), None) => Some(WorkerLoss {
                cause: LossCause::LostHost,
                event: format!("is given up, because {reason}"),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::RunRoute;

    fn task(name: &str) -> TaskId {
        name.to_owned().into()
    }

    fn ready(name: &str) -> TaskUses {
        let route = RunRoute { number: 1, address: ([127, 0, 0, 1], 1).into(), is_connected: true };
        [(task(name), TaskUse::Ready(route))].into()
    }

    fn failure() -> TaskEnding {
        TaskEnding { loss: WorkerLoss { cause: LossCause::Failure, event: String::new() }, has_failed: true }
    }

    fn is_loss(events: &[ScriptEvent]) -> bool {
        matches!(events.last(), Some(ScriptEvent::Lost { .. }))
    }

    /// Returns a pool whose worker 1 is connected to the task `a`.
    fn connected() -> WorkerRoster {
        let mut roster = WorkerRoster::new("pool".to_owned(), 1, false);
        roster.add_worker(1, None);
        roster.add_task(task("a"), 0, "host".to_owned());
        assert_eq!(roster.review(&ready("a")).len(), 2);
        roster
    }

    #[test]
    fn loss_is_reported_only_when_the_old_run_can_start_no_further_call() {
        let mut roster = connected();
        roster.end_task(&task("a"), failure());
        assert_eq!(roster.review(&ready("a")), []);
        assert_eq!(roster.review(&[(task("a"), TaskUse::Fenced)].into()), []);
        assert!(is_loss(&roster.review(&TaskUses::new())));
    }

    #[test]
    fn replacement_waits_for_the_next_worker_and_is_released_without_one() {
        for has_successor in [true, false] {
            let mut roster = connected();
            roster.expect_end(&task("a"));
            roster.add_task(task("b"), 0, "host".to_owned());
            assert!(roster.take_unwanted().is_empty());
            roster.end_task(&task("a"), failure());
            roster.review(&ready("b"));
            assert!(roster.take_unwanted().is_empty());
            roster.close_worker(1);
            if has_successor {
                roster.add_worker(2, None);
            }
            assert_eq!(roster.take_unwanted().is_empty(), has_successor);
            assert_eq!(roster.review(&ready("b")).is_empty(), !has_successor);
        }
    }

    #[test]
    fn closed_worker_releases_its_own_task() {
        let mut roster = connected();
        roster.add_worker(2, None);
        roster.add_task(task("b"), 1, "host".to_owned());
        roster.review(&ready("a"));
        roster.close_worker(1);
        assert_eq!((roster.size(), roster.take_unwanted()), (1, vec![task("a")]));
    }

    #[test]
    fn only_the_third_failed_launch_is_a_loss() {
        let mut roster = WorkerRoster::new("pool".to_owned(), 1, false);
        roster.add_worker(1, None);
        for name in ["a", "b", "c"] {
            roster.add_task(task(name), 0, "host".to_owned());
            roster.end_task(&task(name), failure());
            assert_eq!(is_loss(&roster.review(&TaskUses::new())), name == "c");
        }
    }

    #[test]
    fn ranks_share_the_tasks_of_a_gang() {
        let mut roster = WorkerRoster::new("pool".to_owned(), 2, true);
        (0..4).for_each(|rank| roster.add_worker(rank.into(), Some(rank)));
        roster.add_task(task("b"), 1, "host".to_owned());
        let places: Vec<_> = roster
            .review(&ready("b"))
            .into_iter()
            .filter_map(|event| match event {
                ScriptEvent::Connection { worker, place, .. } => Some((worker, place.process)),
                _ => None,
            })
            .collect();
        assert_eq!(places, [(2, 0), (3, 1)]);
        for worker in (0..4).rev() {
            roster.close_worker(worker);
            assert_eq!(roster.take_unwanted().is_empty(), worker > 0);
        }
    }
}
