//! Tests of tasks with checks.

use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};

use protocol::wire::{convert, v1};
use protocol::{CheckStatus, SecretText, SecretVariable};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

use super::*;

/// A health check that probes as often as possible, from the start.
fn frequent(kind: v1::health_check::Type) -> v1::HealthCheck {
    v1::HealthCheck {
        delay_seconds: Some(0.0),
        interval_seconds: Some(0.0),
        timeout_seconds: Some(10.0),
        grace_period_seconds: Some(0.0),
        r#type: Some(kind.into()),
        ..Default::default()
    }
}

fn command_check(text: &str) -> v1::HealthCheck {
    let command = Some(convert::command_to_wire(&CommandInfo::shell(text)));
    v1::HealthCheck { command, ..frequent(v1::health_check::Type::Command) }
}

fn http_check(port: u16) -> v1::HealthCheck {
    let http = v1::health_check::HttpCheckInfo {
        port: port.into(),
        path: Some("/health".into()),
        ..Default::default()
    };
    v1::HealthCheck { http: Some(http), ..frequent(v1::health_check::Type::Http) }
}

fn tcp_check(port: u16) -> v1::HealthCheck {
    let tcp = v1::health_check::TcpCheckInfo { port: port.into(), ..Default::default() };
    v1::HealthCheck { tcp: Some(tcp), ..frequent(v1::health_check::Type::Tcp) }
}

fn general_check(text: &str) -> v1::CheckInfo {
    let command = convert::command_to_wire(&CommandInfo::shell(text));
    v1::CheckInfo {
        r#type: Some(v1::check_info::Type::Command.into()),
        command: Some(v1::check_info::Command { command }),
        delay_seconds: Some(0.0),
        interval_seconds: Some(0.0),
        timeout_seconds: Some(10.0),
        ..Default::default()
    }
}

/// A task that runs until it is killed.
fn checked_task(health_check: Option<v1::HealthCheck>, check: Option<v1::CheckInfo>) -> TaskInfo {
    let mut task = shell("exec sleep 1000");
    task.set_details(v1::TaskInfo { health_check, check, ..Default::default() });
    task
}

fn check_of(status: &TaskStatus) -> Option<v1::CheckStatusInfo> {
    status.details.as_ref()?.read().check_status
}

/// An HTTP server that counts requests and responds with a status code that the test sets. With 0, it never responds.
struct Server {
    port: u16,
    code: Arc<AtomicU16>,
    requests: Arc<AtomicUsize>,
    requested: Arc<Notify>,
}

impl Server {
    async fn start(code: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let code = Arc::new(AtomicU16::new(code));
        let requests = Arc::new(AtomicUsize::new(0));
        let requested = Arc::new(Notify::new());
        let shared = (code.clone(), requests.clone(), requested.clone());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let (code, requests, requested) = shared.clone();
                tokio::spawn(async move {
                    let mut request = [0; 1024];
                    let read = stream.read(&mut request).await.unwrap_or(0);
                    assert!(request[..read].starts_with(b"GET /health HTTP/1.1\r\n"));
                    requests.fetch_add(1, Ordering::SeqCst);
                    requested.notify_one();
                    match code.load(Ordering::SeqCst) {
                        0 => std::future::pending().await,
                        code => {
                            let response = format!("HTTP/1.1 {code} x\r\nContent-Length: 0\r\n\r\n");
                            let _ = stream.write_all(response.as_bytes()).await;
                        }
                    }
                });
            }
        });
        Self { port, code, requests, requested }
    }

    fn set_status(&self, code: u16) {
        self.code.store(code, Ordering::SeqCst);
    }
}

impl TestRunner {
    /// Expects TASK_RUNNING with the result of the health check, and returns its message.
    async fn health(&mut self, healthy: bool) -> String {
        let status = self.update().await;
        assert_eq!((status.state, status.healthy), (TaskState::Running, Some(healthy)), "{status:?}");
        assert_eq!(status.reason, Some(Reason::TaskHealthCheckStatusUpdated));
        status.message.unwrap()
    }

    /// Expects TASK_RUNNING with a new result of the check.
    async fn checked(&mut self, result: CheckStatus) {
        let status = self.update().await;
        assert_eq!((status.state, status.reason), (TaskState::Running, Some(Reason::TaskCheckStatusUpdated)));
        assert_eq!(check_of(&status), Some(result.to_wire()));
    }

    /// Expects that the task is killed because it is unhealthy, and returns the message.
    async fn killed_as_unhealthy(mut self) -> String {
        let killing = self.update().await;
        assert_eq!((killing.state, killing.healthy), (TaskState::Killing, Some(false)));
        let (status, _) = self.ended().await;
        assert_eq!((status.state, status.healthy), (TaskState::Killed, Some(false)));
        assert_eq!(status.reason, Some(Reason::TaskHealthCheckStatusUpdated));
        status.message.unwrap()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.sandbox.path().join(name)
    }
}

#[tokio::test]
async fn changes_of_health_are_reported_and_repeated_failures_kill() {
    let server = Server::start(200).await;
    let check = v1::HealthCheck { consecutive_failures: Some(20), ..http_check(server.port) };
    let mut runner = TestRunner::run(checked_task(Some(check), None)).await;
    runner.running().await;
    assert_eq!(runner.health(true).await, "HTTP health check passed");
    server.set_status(503);
    let message = runner.health(false).await;
    assert!(message.starts_with("HTTP health check failed ("), "{message}");
    assert!(message.ends_with(" of 20): Unexpected HTTP response code: 503"), "{message}");
    server.set_status(399);
    while runner.update().await.healthy == Some(false) {}
    server.set_status(400);
    runner.health(false).await;
    // Repeated failures are reported too, rate-limited.
    let message = loop {
        let status = runner.update().await;
        assert_eq!(status.healthy, Some(false));
        if status.state == TaskState::Killing {
            break runner.ended().await.0;
        }
    };
    assert_eq!(
        (message.state, message.healthy, message.exit_status),
        (TaskState::Killed, Some(false), Some(143))
    );
    assert_eq!(
        message.message.as_deref(),
        Some(
            "Task killed because it was unhealthy: HTTP health check failed 20 times in a row: Unexpected HTTP response code: 400. Command terminated with signal Terminated"
        )
    );
}

#[tokio::test]
async fn a_task_without_a_response_is_unhealthy() {
    let server = Server::start(0).await;
    let check = v1::HealthCheck {
        timeout_seconds: Some(0.05),
        consecutive_failures: Some(1),
        ..http_check(server.port)
    };
    let clock = Clock::manual(Default::default());
    let runner = TestRunner::with_clock(TaskScope::Marked, clock.clone(), Duration::from_millis(100));
    let mut runner = runner.launched(checked_task(Some(check), None)).await;
    runner.running().await;
    // The time of the probe starts to pass only when its request has arrived.
    server.requested.notified().await;
    clock.resume();
    assert_eq!(runner.health(false).await, "HTTP health check failed (1 of 1): no response within 50ms");
    runner.killed_as_unhealthy().await;
    assert_eq!(server.requests.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_tcp_check_fails_while_the_port_is_closed() {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = socket.local_addr().unwrap().port();
    let check = v1::HealthCheck { consecutive_failures: Some(1_000), ..tcp_check(port) };
    let mut runner = TestRunner::run(checked_task(Some(check), None)).await;
    runner.running().await;
    let message = runner.health(false).await;
    assert!(
        message.starts_with("TCP health check failed (1 of 1000): TCP connection failed: Connection refused"),
        "{message}"
    );
    let listener = socket.listen(16).unwrap();
    while runner.update().await.healthy == Some(false) {}
    drop(listener);
    runner.health(false).await;
    runner.destroyed().await;
}

#[tokio::test]
async fn failures_in_the_grace_period_are_ignored() {
    let check = v1::HealthCheck {
        grace_period_seconds: Some(1000.0),
        consecutive_failures: Some(2),
        ..command_check("echo >> tries; test -e well")
    };
    let mut runner = TestRunner::start(TaskScope::Marked).launched(checked_task(Some(check), None)).await;
    runner.running().await;
    let tries = runner.file("tries");
    while std::fs::metadata(&tries).map_or(0, |file| file.len()) < 4 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    std::fs::write(runner.file("well"), "").unwrap();
    assert_eq!(runner.health(true).await, "COMMAND health check passed");
    std::fs::remove_file(runner.file("well")).unwrap();
    let message = runner.health(false).await;
    assert!(
        message.contains("(1 of 2): Command exited with status 1") || message.contains("(2 of 2)"),
        "{message}"
    );
    // The second failure kills the task, possibly before this test could.
    let end = loop {
        let status = runner.update().await;
        if status.state.is_terminal() {
            break status;
        }
    };
    assert_eq!((end.state, end.healthy), (TaskState::Killed, Some(false)));
}

#[tokio::test]
async fn a_check_command_is_killed_with_its_descendants_at_the_timeout() {
    let text = format!("echo $$ > command; {RUNAWAY}; exec sleep 1000");
    let check =
        v1::HealthCheck { timeout_seconds: Some(1.0), consecutive_failures: Some(1), ..command_check(&text) };
    let clock = Clock::manual(Default::default());
    let runner = TestRunner::with_clock(TaskScope::Marked, clock.clone(), Duration::from_millis(100));
    let mut runner = runner.with_pipe().launched(checked_task(Some(check), None)).await;
    runner.running().await;
    let runaway = runner.ready().await;
    assert!(is_running(&runaway));
    // The time of the probe starts to pass only when its descendants exist.
    clock.resume();
    assert_eq!(runner.health(false).await, "COMMAND health check failed (1 of 1): no response within 1secs");
    assert!(!is_running(&runaway));
    assert!(!is_running(std::fs::read_to_string(runner.file("command")).unwrap().trim()));
    let message = runner.killed_as_unhealthy().await;
    assert!(message.contains("COMMAND health check failed once: no response within 1secs"), "{message}");
}

#[tokio::test]
async fn a_general_check_reports_changes_and_never_kills() {
    let mut runner = TestRunner::start(TaskScope::Marked)
        .launch(checked_task(None, Some(general_check("test -e flag"))))
        .await;
    let starting = runner.update().await;
    let running = runner.update().await;
    for (status, state) in [(&starting, TaskState::Starting), (&running, TaskState::Running)] {
        assert_eq!(status.state, state);
        assert_eq!(check_of(status), Some(CheckStatus::Command(None).to_wire()), "{state}");
        assert_eq!((status.healthy, status.reason), (None, None));
    }
    runner.returned().await;
    runner.checked(CheckStatus::Command(Some(1))).await;
    std::fs::write(runner.file("flag"), "").unwrap();
    runner.checked(CheckStatus::Command(Some(0))).await;
    runner.kill(None).await;
    let killing = runner.update().await;
    runner.returned().await;
    let (killed, _) = runner.ended().await;
    for (status, state) in [(&killing, TaskState::Killing), (&killed, TaskState::Killed)] {
        assert_eq!((status.state, status.healthy), (state, None));
        assert_eq!(
            check_of(status),
            Some(CheckStatus::Command(Some(0)).to_wire()),
            "updates must carry the last result"
        );
    }
}

#[tokio::test]
async fn a_task_may_have_both_kinds_of_checks() {
    let task = checked_task(Some(command_check("true")), Some(general_check("exit 3")));
    let mut runner = TestRunner::run(task).await;
    runner.running().await;
    let first = runner.update().await;
    let second = runner.update().await;
    // The second update also carries the result of the first.
    let reasons = [first.reason, second.reason];
    assert!(reasons.contains(&Some(Reason::TaskCheckStatusUpdated)), "{reasons:?}");
    assert!(reasons.contains(&Some(Reason::TaskHealthCheckStatusUpdated)), "{reasons:?}");
    assert_eq!(second.healthy, Some(true));
    assert_eq!(check_of(&second), Some(CheckStatus::Command(Some(3)).to_wire()));
    runner.destroyed().await;
}

#[tokio::test]
async fn a_check_command_gets_the_environment_and_sandbox_of_its_task() {
    let command =
        CommandInfo::shell("test \"$OF_CHECK$OF_BOTH$OF_TASK$MESOS_TASK_ID\" = c2c1tt && pwd > where");
    let command = command.env("OF_CHECK", "c2").env("OF_BOTH", "c1");
    let mut check = command_check("");
    check.command = Some(convert::command_to_wire(&command));
    let mut task = checked_task(Some(check), None);
    task.command =
        Some(CommandInfo::shell("exec sleep 1000").env("OF_TASK", "t").env("OF_BOTH", "overwritten"));
    let mut runner = TestRunner::run(task).await;
    runner.running().await;
    assert_eq!(runner.health(true).await, "COMMAND health check passed");
    let directory = std::fs::read_to_string(runner.file("where")).unwrap();
    assert_eq!(directory.trim(), std::fs::canonicalize(runner.sandbox.path()).unwrap().to_string_lossy());
    runner.destroyed().await;
}

#[tokio::test]
async fn a_check_command_gets_its_secrets() {
    let mut command = CommandInfo::shell("test \"$PASSWORD\" = hunter2");
    let value = Some(SecretText::new("hunter2"));
    command.secrets = vec![SecretVariable { name: "PASSWORD".into(), reference: None, value }];
    let mut check = command_check("");
    check.command = Some(convert::command_to_wire(&command));
    let task = checked_task(Some(check), None);
    let mut record = task.clone();
    let mut runner = TestRunner::run(task).await;
    runner.running().await;
    assert_eq!(runner.health(true).await, "COMMAND health check passed");
    runner.destroyed().await;

    record.remove_secret_values();
    let status = TestRunner::run(record).await.update().await;
    assert_eq!((status.state, status.reason), (TaskState::Failed, Some(Reason::CommandExecutorFailed)));
    let message = status.message.unwrap();
    assert!(message.contains("the secret value of a volume or check is not available"), "{message}");
}

#[tokio::test]
#[ignore = "system test: needs root"]
async fn a_check_command_runs_as_the_user_of_its_task() {
    let mut task = checked_task(Some(command_check("test \"$(id -un)\" = nobody")), None);
    task.command.as_mut().unwrap().user = Some("nobody".into());
    let runner = TestRunner::start(TaskScope::Marked);
    std::fs::set_permissions(runner.sandbox.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .unwrap();
    let mut runner = runner.launched(task).await;
    runner.running().await;
    assert_eq!(runner.health(true).await, "COMMAND health check passed");
    runner.destroyed().await;
}

#[tokio::test]
async fn a_task_that_is_being_killed_is_not_probed() {
    let server = Server::start(200).await;
    let mut task = checked_task(Some(http_check(server.port)), None);
    task.command = Some(CommandInfo::shell("trap '' TERM; echo > ready; while :; do sleep 0.01; done"));
    let mut runner = TestRunner::start(TaskScope::Marked).with_pipe().launched(task).await;
    runner.running().await;
    runner.ready().await;
    runner.health(true).await;
    runner.kill(Some(Duration::from_millis(500))).await;
    assert_eq!(runner.update().await.state, TaskState::Killing);
    runner.returned().await;
    let before = server.requests.load(Ordering::SeqCst);
    server.set_status(500);
    let (status, _) = runner.ended().await;
    // `healthy` is set only if the health check ended the task.
    assert_eq!((status.state, status.healthy, status.reason), (TaskState::Killed, None, None));
    assert!(server.requests.load(Ordering::SeqCst) <= before + 1, "only a running probe may finish");
}

#[tokio::test]
async fn check_results_are_deferred_while_the_agent_restarts() {
    let server = Server::start(200).await;
    let check = v1::HealthCheck { consecutive_failures: Some(1_000_000), ..http_check(server.port) };
    let mut runner = TestRunner::run(checked_task(Some(check), None)).await;
    runner.running().await;
    runner.health(true).await;
    runner.call(Callback::Disconnected).await;
    runner.returned().await;
    server.set_status(500);
    // Long enough for several reports.
    let before = server.requests.load(Ordering::SeqCst);
    while server.requests.load(Ordering::SeqCst) < before + 25 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(runner.calls.try_recv().is_none(), "nothing must be reported while the agent restarts");
    let agent = AgentInfo {
        domain: None,
        hostname: "host".into(),
        port: 1,
        resources: Resources::default(),
        attributes: Attributes::default(),
        id: None,
    };
    runner.call(Callback::Reregistered { agent_id: "a".into(), agent }).await;
    let message = runner.health(false).await;
    assert!(message.contains("Unexpected HTTP response code: 500"), "{message}");
    runner.returned().await;
    runner.destroyed().await;
}

#[tokio::test]
async fn invalid_checks_are_reported() {
    let mut runner = TestRunner::run(checked_task(Some(v1::HealthCheck::default()), None)).await;
    let status = runner.update().await;
    assert_eq!((status.state, status.reason), (TaskState::Failed, Some(Reason::CommandExecutorFailed)));
    assert_eq!(status.message.as_deref(), Some("HealthCheck must specify 'type'"));

    let mut missing = command_check("");
    missing.command = Some(convert::command_to_wire(&CommandInfo::argv("/no/such/program", ["x"])));
    missing.consecutive_failures = Some(1);
    let mut runner = TestRunner::run(checked_task(Some(missing), None)).await;
    runner.running().await;
    let message = runner.health(false).await;
    assert!(message.contains("cannot execute '/no/such/program': No such file or directory"), "{message}");
    runner.killed_as_unhealthy().await;
}

#[tokio::test]
async fn checked_command_of_the_built_in_scheduler_retains_its_start() {
    let framework = FrameworkInfo { planning: true, ..FrameworkInfo::new("jobs") };
    let task = checked_task(None, Some(general_check("true")));
    let mut runner = TestRunner::start(TaskScope::Marked).launch_for(framework, task).await;
    assert_eq!(runner.update().await.state, TaskState::Starting);
    runner.destroyed().await;
}
