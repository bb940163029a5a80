//! Tests of passes whose launches are only booked.

use std::sync::Arc;

use access::{AccessPolicy, Acls};
use api::job_file::JobId;
use api::jobs::WaitReason;
use libactor::Time;

use super::{BookingTerms, JobQueue, PassHost, QueueEditor, QueueInputs, QueueView, run_pass};
use crate::answers::Wait;
use crate::fleet::{Fleet, UNKNOWN};
use crate::framework::Subscription;
use crate::limits::{FORECAST_AGENTS, FORECAST_JOBS, LISTED_FORECAST_JOBS};
use crate::placement::Placement;
use crate::store::{Attempt, JobVersion, StopCause, StopRequest, Tables, TaskKey, Wanted, free_positions};

impl JobQueue {
    /// Returns the time at which a job with a reservation starts at the latest, if that is known.
    pub(crate) fn reserved_start(&self, name: &JobId) -> Option<Time> {
        self.plan.of(name).map(|reservation| reservation.start).filter(|start| *start < UNKNOWN)
    }
}

impl PassHost for QueueEditor<'_> {
    fn view(&self) -> QueueView<'_> {
        QueueEditor::view(self)
    }

    fn editor(&mut self) -> QueueEditor<'_> {
        self.queue.editor(self.fleet, self.tables, self.inputs)
    }

    fn start_tasks(&mut self, version: &JobVersion, placements: Vec<Placement>, _: bool) -> u64 {
        for Placement { position, agent_id, .. } in placements {
            let key = TaskKey { job: version.spec.name.clone(), serial: position.into() };
            let mut task = Attempt::new(key.to_string().into(), "framework".into(), agent_id, version);
            task.position = position;
            self.tables.add_task(key.clone(), task);
            self.book_with(&key, BookingTerms { is_lost: false, is_protected: false });
        }
        0
    }

    fn preempt_task(&mut self, victim: &TaskKey, _: super::Preemptor<'_>) {
        let stop = StopRequest { cause: StopCause::Preemption, kill_at: self.inputs.now };
        self.tables.tasks.edit(victim).stop = Some(stop);
        self.book_with(victim, BookingTerms { is_lost: false, is_protected: false });
    }
}

/// Lends an empty queue for agents with these numbers of CPUs.
fn with_editor(sizes: &[u32], test: impl FnOnce(&mut QueueEditor<'_>)) {
    let subscription = Subscription::default();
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
    test(&mut JobQueue::default().editor(&mut Fleet::sample(sizes), &mut Tables::default(), inputs));
}

/// Adds a batch job, and runs a pass.
fn submit(editor: &mut QueueEditor<'_>, name: &str, lines: &str) -> Arc<JobVersion> {
    submit_file(editor, name, &format!("type='batch';{lines}"))
}

fn submit_file(editor: &mut QueueEditor<'_>, name: &str, lines: &str) -> Arc<JobVersion> {
    let mut version = JobVersion::sample(lines);
    Arc::make_mut(&mut version).spec.name = name.into();
    Arc::make_mut(&mut version).job_number = 100 * editor.tables.jobs.len() as u64;
    editor.tables.add_sample_job(&version);
    let size = version.spec.size();
    let wanted =
        Wanted { version: version.clone(), positions: free_positions(size, []), count: size as usize };
    editor.replace_demand(&version.spec.name, Some(wanted));
    run_pass(editor);
    QueueEditor::view(editor).check_queue();
    version
}

fn count_victims(editor: &QueueEditor<'_>) -> usize {
    editor.tables.tasks.values().filter(|task| task.is_preempted()).count()
}

#[test]
fn pass_packs_tasks_and_reserves_an_agent_for_the_next_one() {
    with_editor(&[4, 2], |editor| {
        let version = submit(editor, "sample", "array='1-4';resources.cpus=2;time_limit='1h'");
        let spec = &version.spec;
        let agents = editor.tables.tasks(&spec.name).map(|task| task.agent_id.as_str());
        assert_eq!(Vec::from_iter(agents), ["a1", "a0", "a0"]);
        let end = Time::default() + spec.time_limit().unwrap() + spec.kill_grace();
        assert_eq!(editor.queue.reserved_start(&spec.name), Some(end));
        assert_eq!(count_victims(editor), 0);
    });
}

#[test]
fn job_preempts_just_enough_tasks_of_a_lower_class() {
    for (class, victims) in [("class='scavenger'", 2), ("", 0)] {
        with_editor(&[4], |editor| {
            submit(editor, "first", &format!("array='1-4';resources.cpus=1;{class}"));
            submit(editor, "second", "resources.cpus=2");
            assert_eq!(count_victims(editor), victims);
            run_pass(editor);
            assert_eq!(count_victims(editor), victims, "the next pass must wait for the same victims");
            assert!(!editor.tables.tasks.has_any(&"second".into()));
        });
    }
}

#[test]
fn later_job_backfills_only_if_it_ends_before_the_reservation() {
    for (limit, starts) in [("10m", true), ("2h", false)] {
        with_editor(&[4], |editor| {
            submit(editor, "running", "resources.cpus=2;time_limit='1h'");
            submit(editor, "large", "resources.cpus=4;time_limit='1h'");
            submit(editor, "small", &format!("resources.cpus=2;time_limit='{limit}'"));
            assert_eq!(editor.tables.tasks.has_any(&"small".into()), starts);
        });
    }
}

/// Adds waiting jobs that need an agent with two CPUs for an hour. `vary` changes each job by its number.
fn add_jobs(editor: &mut QueueEditor<'_>, count: usize, vary: fn(&mut JobVersion, usize)) {
    let sample = JobVersion::sample("type='batch';resources.cpus=2;time_limit='1h'");
    for number in 0..count {
        let mut version = JobVersion::clone(&sample);
        version.spec.name = format!("j{number:05}").into();
        version.job_number = 1000 + number as u64;
        vary(&mut version, number);
        let version = Arc::new(version);
        editor.tables.add_sample_job(&version);
        editor.replace_demand(&version.spec.name, Some(Wanted::one(version.clone())));
    }
}

/// Returns the steps for the places of the second and the last waiting job. Only one of the agents suits the jobs.
fn cost_of_places(agents: usize, jobs: usize, vary: fn(&mut JobVersion, usize)) -> u64 {
    let mut steps = 0;
    with_editor(&[vec![2], vec![1; agents]].concat(), |editor| {
        add_jobs(editor, jobs + 1, vary);
        run_pass(editor);
        let view = QueueEditor::view(editor);
        let before = view.fleet.steps();
        let names = view.queue.waiting_jobs();
        let second = view.queue_place(&names[1]).unwrap();
        assert!(second.position == 2 && second.estimated_start.is_some(), "{second:?}");
        assert_eq!(view.queue_place(&names[FORECAST_JOBS - 1]).unwrap().position, FORECAST_JOBS);
        assert!(view.queue_place(&names[jobs - 1]).is_none());
        steps = view.fleet.steps() - before;
        assert!(view.queue(jobs - 1, 1)[0].place.estimated_start.is_some(), "the list has no horizon");
    });
    steps
}

#[test]
fn place_of_one_job_costs_no_more_beyond_the_horizon() {
    assert_eq!(cost_of_places(2100, 2100, |_, _| {}), cost_of_places(8000, 8000, |_, _| {}));
    let own_team = |version: &mut JobVersion, number| {
        version.spec.name = format!("j{number:05}@t{number:05}").into();
    };
    assert_eq!(cost_of_places(0, 2100, own_team), cost_of_places(0, 5000, own_team));
}

#[test]
fn job_beyond_the_horizon_has_no_place_until_the_queue_is_listed() {
    with_editor(&[2], |editor| {
        add_jobs(editor, FORECAST_JOBS + 100, |_, _| {});
        run_pass(editor);
        let view = QueueEditor::view(editor);
        let name = &view.queue.waiting_jobs()[FORECAST_JOBS];
        assert!(view.queue_place(name).is_none());
        view.predict_for_list();
        assert_eq!(view.queue_place(name).unwrap().position, FORECAST_JOBS + 1);
    });
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn list_predicts_only_the_first_jobs_and_still_has_all_of_them() {
    const BEYOND: usize = 100;
    let own_size: fn(&mut JobVersion, usize) = |version, number| {
        version.spec.task.resources.mem = format!("{}KB", 65_536 + 2 * number).parse().unwrap();
    };
    for (vary, groups) in [(own_size, LISTED_FORECAST_JOBS + BEYOND), (|_, _| {}, 1)] {
        with_editor(&[2], |editor| {
            add_jobs(editor, 1 + LISTED_FORECAST_JOBS + BEYOND, vary);
            run_pass(editor);
            let view = QueueEditor::view(editor);
            assert_eq!(view.queue.groups.len(), groups);
            let entries = view.queue(0, usize::MAX);
            let places = entries.iter().map(|entry| entry.place.position);
            assert!(places.eq((1..=LISTED_FORECAST_JOBS).chain([0; BEYOND])), "{groups} groups");
            assert!(entries.is_sorted_by(|first, second| first.number < second.number));
            let skipped = LISTED_FORECAST_JOBS + 1;
            assert_eq!(view.queue(skipped, 2), entries[skipped..][..2]);
        });
    }
}

#[test]
fn no_start_is_promised_behind_a_gang_that_exceeds_the_horizon() {
    let nodes = FORECAST_AGENTS + 100;
    with_editor(&vec![2; nodes], |editor| {
        submit(editor, "first", "resources.cpus=2;time_limit='10h'");
        submit(editor, "gang", &format!("nodes={nodes};resources.cpus=2;time_limit='1h'"));
        submit(editor, "long", "resources.cpus=2;time_limit='24h'");
        let view = QueueEditor::view(editor);
        assert_eq!(view.queue_place(&"long".into()).unwrap().estimated_start, None);
        assert!(view.queue(1, 1)[0].place.estimated_start > Some(11.0 * 3600.0));
    });
}

#[test]
fn job_that_is_larger_than_all_agents_visits_no_changed_agent() {
    let cost = |changes: usize| {
        let mut steps = 0;
        with_editor(&[2], |editor| {
            submit(editor, "huge", "resources.cpus=9");
            for number in 0..changes {
                editor.fleet.exclude(&"a0".into(), number % 2 == 0);
            }
            let before = editor.fleet.steps();
            run_pass(editor);
            steps = editor.fleet.steps() - before;
        });
        steps
    };
    assert_eq!(cost(2), cost(500));
}

#[test]
fn job_that_is_larger_than_all_agents_retains_its_outlook_after_a_change() {
    with_editor(&[2, 2], |editor| {
        let version = submit(editor, "huge", "resources.cpus=9");
        editor.fleet.exclude(&"a0".into(), true);
        let view = QueueEditor::view(editor);
        assert_eq!(view.known_outlook(&view.queue.demands[&version.spec.name]), Some(false));
    });
}

#[test]
fn overbooked_agent_is_not_reserved_for_a_job_that_cannot_fit_beside_its_service() {
    with_editor(&[4], |editor| {
        submit_file(editor, "web", "type='service';resources.cpus=2");
        submit(editor, "short", "resources.cpus=2;time_limit='1h'");
        let mut capacity = editor.fleet.agent(&"a0".into()).unwrap().clone();
        capacity.used_by_others = "cpus:2".parse().unwrap();
        editor.fleet.set(&"a0".into(), Some(capacity));

        let version = submit(editor, "large", "resources.cpus=3");

        let view = QueueEditor::view(editor);
        assert_eq!(view.known_outlook(&view.queue.demands[&version.spec.name]), Some(false));
        assert!(view.queue.plan.of(&version.spec.name).is_none());
    });
}

#[test]
fn job_that_is_newer_than_a_complete_forecast_is_last() {
    with_editor(&[2], |editor| {
        add_jobs(editor, 2, |_, _| {});
        run_pass(editor);
        QueueEditor::view(editor).predict_for_list();
        submit(editor, "new", "resources.cpus=2;time_limit='1h'");
        assert_eq!(QueueEditor::view(editor).queue_place(&"new".into()).unwrap().position, 2);
    });
}

#[test]
fn job_without_a_place_shows_its_reservation() {
    with_editor(&[2], |editor| {
        submit(editor, "first", "resources.cpus=2;time_limit='1h'");
        let version = submit(editor, "second", "resources.cpus=2;time_limit='1h'");
        let view = QueueEditor::view(editor);
        let wait = Wait::new(WaitReason::BusyAgents, "waits");
        let message = view.with_place(wait, &view.queue.demands[&version.spec.name], || None).message;
        assert!(message.contains("has a reservation for"), "{message}");
    });
}

#[test]
fn small_gang_beyond_the_horizon_leaves_later_jobs_their_estimates() {
    let nodes = FORECAST_AGENTS + 100;
    with_editor(&[vec![4; 2], vec![2; nodes]].concat(), |editor| {
        submit(editor, "long", "nodes=2;resources.cpus=4;time_limit='10h'");
        submit(editor, "wide", &format!("nodes={nodes};resources.cpus=1;time_limit='1h'"));
        submit(editor, "pair", "nodes=2;resources.cpus=4;time_limit='1h'");
        submit(editor, "reserved", "resources.cpus=2;time_limit='1h'");
        submit(editor, "unreserved", "resources.cpus=2;time_limit='1h'");
        let place = QueueEditor::view(editor).queue_place(&"unreserved".into()).unwrap();
        assert!(!place.reserved && place.estimated_start.is_some(), "{place:?}");
    });
}
