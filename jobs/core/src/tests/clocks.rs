//! Clocks that are wrong, or are set.

use std::time::Duration;

use libactor::Machine;

use super::ModelCluster;

const MINUTE: Duration = Duration::from_secs(60);
const YEAR: Duration = Duration::from_secs(365 * 86_400);

impl ModelCluster {
    fn set_clock_ahead(&mut self, by: Duration) {
        self.now = self.now.with_time_of_day(self.now + by);
    }

    fn set_clock_back(&mut self, by: Duration) {
        self.now = self.now.with_time_of_day(self.now - by);
    }

    /// Returns the number of tasks that are launched within some seconds.
    fn launches_in(&mut self, seconds: u64) -> usize {
        let before = self.launched.len();
        self.run(seconds);
        self.launched.len() - before
    }
}

#[test]
fn schedule_continues_after_a_clock_was_ahead() {
    for (is_submitted_before, fails_over) in [(true, true), (true, false), (false, true), (false, false)] {
        for schedule in ["interval='1m'", "cron='* * * * *'"] {
            let cluster = &mut ModelCluster::new(1);
            let lines = format!("command='exit 0';schedule.{schedule}");
            if is_submitted_before {
                cluster.submit("tick", "scheduled", &lines, 5);
            }
            cluster.set_clock_ahead(50 * MINUTE);
            if !is_submitted_before {
                cluster.submit("tick", "scheduled", &lines, 5);
            }
            cluster.run(5);
            cluster.set_clock_back(50 * MINUTE);
            if fails_over {
                cluster.fail_over();
            }
            assert_eq!(cluster.launches_in(185), 3, "{schedule}, {is_submitted_before}, {fails_over}");
            let events = &cluster.jobs.tables.jobs["tick"].events;
            assert!(
                events.iter().any(|event| event.message.contains("a clock that was ahead")),
                "{events:?}"
            );
        }
    }
}

#[test]
fn small_difference_between_leaders_repeats_no_run_and_is_reported() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("tick", "scheduled", "command='exit 0';schedule.interval='1m'", 330);
    cluster.set_clock_back(5 * MINUTE);
    cluster.fail_over();
    assert_eq!(cluster.launches_in(320), 0);
    assert_eq!(cluster.launches_in(20), 1);
    let events = &cluster.jobs.tables.jobs["tick"].events;
    assert!(events.iter().any(|event| event.message.starts_with("waits until")), "{events:?}");
}

#[test]
fn run_that_has_started_a_little_early_is_not_repeated() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("daily", "scheduled", "command='exit 0';schedule.cron='2 0 * * *'", 1);
    cluster.set_clock_ahead(2 * MINUTE);
    assert_eq!(cluster.launches_in(5), 1);
    cluster.set_clock_back(2 * MINUTE);
    assert_eq!(cluster.launches_in(300), 0);
}

#[test]
fn delay_of_a_retry_keeps_its_length_when_the_clock_is_set() {
    type Change = fn(&mut ModelCluster);
    let changes: [Change; 3] = [
        |cluster| cluster.set_clock_ahead(YEAR),
        |cluster| cluster.set_clock_back(YEAR),
        |cluster| {
            cluster.set_clock_back(YEAR);
            cluster.fail_over();
        },
    ];
    for change in changes {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("flaky", "batch", "command='exit 1';retries=1;restart.delay='30s'", 4);
        assert_eq!(cluster.launched.len(), 1);
        change(cluster);
        assert_eq!(cluster.launches_in(20), 0);
        assert_eq!(cluster.launches_in(15), 1);
    }
}

#[test]
fn clock_that_is_ahead_for_a_while_removes_no_history() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("done", "batch", "command='exit 0'", 5);
    cluster.set_clock_ahead(YEAR);
    cluster.run(130);
    cluster.fail_over();
    cluster.run(130);
    cluster.set_clock_back(YEAR);
    cluster.run(130);
    assert!(cluster.jobs.tables.jobs["done"].ended_at.is_some());
}

#[test]
fn deadline_is_monotonic_after_the_clock_was_set() {
    let cluster = &mut ModelCluster::new(1);
    cluster.set_clock_back(YEAR);
    cluster.submit("tick", "scheduled", "command='exit 0';schedule.interval='3s'", 1);
    assert_eq!(cluster.jobs.deadline(), Some(cluster.now + Duration::from_secs(2)));
}
