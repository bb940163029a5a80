//! Tests of the time between SIGTERM and SIGKILL, with a manual clock.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// A task that ignores SIGTERM, with the runner's clock.
struct StubbornTask {
    runner: TestRunner,
    clock: Clock,
    pid: String,
}

impl StubbornTask {
    async fn run(kill_policy: Option<Duration>, shutdown_grace: Duration) -> Self {
        let clock = Clock::manual(Clock::real().now());
        let mut task = shell("trap '' TERM; echo $$ > ready; while :; do sleep 0.01; done");
        task.kill_policy = kill_policy.map(|grace| KillPolicy::new(Some(grace)));
        let runner = TestRunner::with_clock(TaskScope::Marked, clock.clone(), shutdown_grace).with_pipe();
        let mut runner = runner.launched(task).await;
        runner.running().await;
        let pid = runner.ready().await;
        Self { runner, clock, pid }
    }

    /// Kills the task. Only the first kill causes a TASK_KILLING.
    async fn kill(&mut self, policy: Option<KillPolicy>, first: bool) {
        self.runner.call(Callback::Kill { task_id: "t".into(), kill_policy: policy }).await;
        if first {
            assert_eq!(self.runner.update().await.state, TaskState::Killing);
        }
        self.runner.returned().await;
    }

    async fn kill_within(&mut self, seconds: u32, first: bool) {
        self.kill(Some(KillPolicy::new(Some(SECOND * seconds))), first).await;
    }

    /// Asserts that the task is killed after this time, and not before.
    async fn assert_killed_after(mut self, seconds: u32) {
        self.clock.advance(SECOND * seconds - Duration::from_millis(1));
        self.assert_not_killed().await;
        self.clock.advance(Duration::from_millis(1));
        self.assert_killed().await;
    }

    /// Asserts that the task is still running. The runner handles due timers before the second of two callbacks.
    async fn assert_not_killed(&mut self) {
        for _ in 0..2 {
            self.runner.call(Callback::Message(Default::default())).await;
            self.runner.returned().await;
        }
        assert!(is_running(&self.pid));
    }

    async fn assert_killed(self) {
        let (status, _) = self.runner.ended().await;
        assert_eq!((status.state, status.exit_status), (TaskState::Killed, Some(137)));
        assert!(!is_running(&self.pid));
    }
}

#[tokio::test]
async fn the_default_grace_period_is_three_seconds() {
    let mut task = StubbornTask::run(None, SECOND).await;
    task.kill(None, true).await;
    task.assert_killed_after(3).await;
}

#[tokio::test]
async fn a_task_sets_its_grace_period() {
    let mut task = StubbornTask::run(Some(SECOND * 10), SECOND).await;
    task.kill(None, true).await;
    task.assert_killed_after(10).await;
}

#[tokio::test]
async fn a_kill_overrides_the_grace_period() {
    for (seconds, default) in [(1, 10), (20, 10)] {
        let mut task = StubbornTask::run(Some(SECOND * default), SECOND).await;
        task.kill_within(seconds, true).await;
        task.assert_killed_after(seconds).await;
    }
    // A policy without a grace period does not override the task's.
    let mut task = StubbornTask::run(Some(SECOND * 10), SECOND).await;
    task.kill(Some(KillPolicy::new(None)), true).await;
    task.assert_killed_after(10).await;
}

#[tokio::test]
async fn a_second_kill_shortens_the_grace_period_of_the_first() {
    let mut task = StubbornTask::run(None, SECOND).await;
    task.kill_within(20, true).await;
    task.clock.advance(SECOND * 2);
    task.kill_within(5, false).await;
    task.assert_killed_after(3).await;

    // The shorter grace period may be over already.
    let mut task = StubbornTask::run(None, SECOND).await;
    task.kill_within(20, true).await;
    task.clock.advance(SECOND * 10);
    task.kill_within(5, false).await;
    task.assert_killed().await;
}

#[tokio::test]
async fn a_second_kill_does_not_extend_the_grace_period() {
    let mut task = StubbornTask::run(None, SECOND).await;
    task.kill_within(20, true).await;
    task.clock.advance(SECOND * 10);
    task.kill_within(30, false).await;
    task.kill_within(20, false).await;
    task.kill(None, false).await;
    // The default of three seconds is over.
    task.assert_killed().await;

    let mut task = StubbornTask::run(Some(SECOND * 20), SECOND).await;
    task.kill(None, true).await;
    task.clock.advance(SECOND * 5);
    task.kill_within(30, false).await;
    task.kill(None, false).await;
    task.assert_killed_after(15).await;
}

#[tokio::test]
async fn a_shutdown_leaves_time_to_report_the_terminal_state() {
    // The task gets four fifths of the executor's grace period.
    let mut task = StubbornTask::run(Some(SECOND * 60), SECOND * 10).await;
    task.runner.call(Callback::Shutdown).await;
    assert_eq!(task.runner.update().await.state, TaskState::Killing);
    task.clock.advance(SECOND * 8);
    task.assert_killed().await;

    // The task's own grace period applies if it is shorter.
    let mut task = StubbornTask::run(Some(SECOND * 2), SECOND * 10).await;
    task.runner.call(Callback::Shutdown).await;
    assert_eq!(task.runner.update().await.state, TaskState::Killing);
    task.clock.advance(SECOND * 2);
    task.assert_killed().await;
}

#[tokio::test]
async fn a_shutdown_shortens_the_grace_period_of_a_kill() {
    let mut task = StubbornTask::run(Some(SECOND * 60), SECOND * 10).await;
    task.kill(None, true).await;
    task.clock.advance(SECOND * 30);
    task.assert_not_killed().await;
    task.runner.call(Callback::Shutdown).await;
    // The time counts from the shutdown, which the runner has handled once its channel has room again.
    drop(task.runner.callbacks.reserve().await.unwrap());
    task.clock.advance(SECOND * 8);
    task.assert_killed().await;
}

#[tokio::test]
async fn a_kill_after_the_max_completion_time_does_not_change_the_state() {
    let clock = Clock::manual(Clock::real().now());
    let mut task = shell("trap '' TERM; echo $$ > ready; while :; do sleep 0.01; done");
    task.max_completion_time = Some(SECOND * 100);
    let runner = TestRunner::with_clock(TaskScope::Marked, clock.clone(), SECOND).with_pipe();
    let mut runner = runner.launched(task).await;
    runner.running().await;
    runner.ready().await;
    clock.advance(SECOND * 100);
    // The runner may handle the first callback before the timer, but not the second.
    for _ in 0..2 {
        runner.call(Callback::Message(Default::default())).await;
        runner.returned().await;
    }
    runner.kill(Some(Duration::ZERO)).await;
    runner.returned().await;
    let (status, _) = runner.ended().await;
    assert_eq!((status.state, status.reason), (TaskState::Failed, Some(Reason::MaxCompletionTimeReached)));
    assert_eq!(status.exit_status, Some(137));
}

#[tokio::test]
async fn a_kill_of_another_task_has_no_effect() {
    let mut task = StubbornTask::run(None, SECOND).await;
    task.runner.call(Callback::Kill { task_id: "other".into(), kill_policy: None }).await;
    task.runner.returned().await;
    task.clock.advance(SECOND * 100);
    task.assert_not_killed().await;
    task.kill_within(0, true).await;
    task.assert_killed().await;
}

#[tokio::test]
async fn sigterm_reaches_processes_outside_the_group() {
    let text = "trap 'wait $child; exit 5' TERM; \
                setsid sh -c 'trap \"exit 0\" TERM; echo > ready; while :; do sleep 0.01; done' & \
                child=$!; wait";
    let runner =
        TestRunner::with_clock(TaskScope::Marked, Clock::manual(Clock::real().now()), SECOND).with_pipe();
    let mut runner = runner.launched(shell(text)).await;
    runner.running().await;
    runner.ready().await;
    // The clock does not advance: nothing gets SIGKILL.
    runner.kill(None).await;
    assert_eq!(runner.update().await.state, TaskState::Killing);
    runner.returned().await;
    let (status, _) = runner.ended().await;
    assert_eq!((status.state, status.exit_status), (TaskState::Killed, Some(5)));
}
