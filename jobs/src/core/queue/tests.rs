//! Tests of passes whose launches are only booked.

use access::{AccessPolicy, Acls};
use libactor::Time;

use super::{BookingTerms, JobQueue, PassHost, QueueEditor, QueueInputs, QueueView, run_pass};
use crate::core::fleet::{Fleet, Standing};
use crate::core::framework::Subscription;
use crate::core::placement::Placement;
use crate::core::store::{Attempt, JobVersion, Tables, TaskKey, Wanted, free_positions};

impl PassHost for QueueEditor<'_> {
    fn view(&self) -> QueueView<'_> {
        QueueEditor::view(self)
    }

    fn editor(&mut self) -> QueueEditor<'_> {
        self.queue.editor(self.fleet, self.tables, self.inputs)
    }

    fn start_tasks(&mut self, version: &JobVersion, placements: Vec<Placement>) -> u64 {
        for Placement { position, agent_id, .. } in placements {
            let key = TaskKey { job: version.spec.name.clone(), serial: position.into() };
            self.tables.add_task(key.clone(), Attempt { agent_id, position, ..Attempt::sample(version) });
            self.book_with(&key, BookingTerms { is_lost: false, is_protected: false });
        }
        0
    }

    fn preempt_task(&mut self, victim: &TaskKey, _: &Standing) {
        panic!("{victim} must not be preempted by its own job");
    }
}

#[test]
fn pass_packs_tasks_and_reserves_an_agent_for_the_next_one() {
    let version = JobVersion::sample("type='batch';array='1-4';resources.cpus=2;time_limit='1h'");
    let name = &version.spec.name;
    let mut subscription = Subscription::default();
    subscription.choose_roles(Vec::new());
    let inputs = QueueInputs {
        now: Time::default(),
        policy: &AccessPolicy::mesos(Acls::default()),
        focus: &Default::default(),
        subscription: &subscription,
        faults: &Default::default(),
        network: &Default::default(),
        disks: &Default::default(),
        rosters: &Default::default(),
    };
    let mut tables = Tables::with_job(&version);
    let mut fleet = Fleet::sample(&[4, 2]);
    let mut queue = JobQueue::default();
    let mut editor = queue.editor(&mut fleet, &mut tables, inputs);
    editor.replace_demand(
        name,
        Some(Wanted { version: version.clone(), positions: free_positions(4, []), count: 4 }),
    );
    run_pass(&mut editor);
    editor.view().check_queue();
    assert_eq!(Vec::from_iter(tables.tasks(name).map(|task| task.agent_id.as_str())), ["a1", "a0", "a0"]);
    assert_eq!(
        queue.reserved_start(name),
        Some(Time::default() + version.spec.time_limit().unwrap() + version.spec.kill_grace())
    );
}
