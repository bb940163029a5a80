//! Tests of the checks' machine: golden scripts and random probe results.

use std::path::Path;

use libactor::Random;
use protocol::{CommandInfo, Probe};

use super::*;
use crate::golden;

const START: Time = Time::from_nanos(1_000_000_000);

fn probe(kind: &str) -> Probe {
    match kind {
        "command" => Probe::Command(CommandInfo::shell("true")),
        "http" => Probe::Http { secure: false, port: 80, path: String::new(), ipv6: false },
        "tcp" => Probe::Tcp { port: 80, ipv6: false },
        other => panic!("unknown kind of probe: {other}"),
    }
}

/// Returns the value of `name=` among the words, in seconds.
fn seconds(words: &[&str], name: &str, default: f64) -> Duration {
    let value = words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    Duration::from_secs_f64(value.map_or(default, |number| number.parse().unwrap()))
}

fn timing(words: &[&str]) -> ProbeTiming {
    ProbeTiming {
        delay: seconds(words, "delay", 15.0),
        interval: seconds(words, "interval", 10.0),
        timeout: Some(seconds(words, "timeout", 20.0)).filter(|timeout| !timeout.is_zero()),
    }
}

/// Parses a line such as `health http grace=5 failures=2` or `general tcp interval=1`. The defaults are those of Mesos.
fn checks(words: &[&str]) -> Checks {
    let probe = probe(words[1]);
    let timing = timing(words);
    if words[0] == "general" {
        return Checks::new(None, Some(&Check { probe, timing }));
    }
    let consecutive_failures = seconds(words, "failures", 3.0).as_secs() as u32;
    let grace_period = seconds(words, "grace", 10.0);
    Checks::new(Some(&HealthCheck { probe, timing, grace_period, consecutive_failures }), None)
}

/// Parses `exited 1`, `status 200`, `connected`, `refused` or `timeout`.
fn result(words: &[&str]) -> ProbeResult {
    match words[0] {
        "exited" => ProbeResult::Exited(words[1].parse().unwrap()),
        "status" => ProbeResult::HttpStatus(words[1].parse().unwrap()),
        "connected" => ProbeResult::Connected,
        "refused" => ProbeResult::NotConnected("Connection refused".to_owned()),
        "timeout" => ProbeResult::Failed("no response within 20secs".to_owned()),
        other => panic!("unknown result {other}"),
    }
}

fn describe(output: &Output) -> String {
    match output {
        Output::Probe { kind, timeout: Some(timeout) } => format!("probe {kind:?} timeout={timeout:?}"),
        Output::Probe { kind, timeout: None } => format!("probe {kind:?} timeout=none"),
        Output::Cancel { kind } => format!("cancel {kind:?}"),
        Output::Report(CheckReport::Health { healthy, message }) => format!("healthy={healthy} {message:?}"),
        Output::Report(CheckReport::Check(status)) => format!("{status:?}"),
        Output::Report(CheckReport::Kill { message }) => format!("kill {message:?}"),
    }
}

struct Script {
    checks: Checks,
    now: Time,
}

impl Script {
    fn step(&mut self, line: &str) -> Vec<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let mut out = Vec::new();
        let mut lines = Vec::new();
        match words[0] {
            "health" | "general" => *self = Self { checks: checks(&words), now: START },
            // Advances the time to the next deadline.
            "wait" => match self.checks.deadline() {
                None => lines.push("no deadline".to_owned()),
                Some(at) => {
                    self.now = self.now.max(at);
                    lines.push(format!("at {:?}", self.now.since(START)));
                    self.checks.tick(self.now, &mut out);
                }
            },
            // A probe finishes after some seconds.
            "after" => {
                self.now = self.now + Duration::from_secs_f64(words[1].parse().unwrap());
                let kind = if self.checks.health.is_some() { CheckKind::Health } else { CheckKind::General };
                let input = Input::ProbeFinished { kind, result: result(&words[2..]) };
                self.checks.handle(self.now, input, &mut out);
            }
            "start" => self.checks.handle(self.now, Input::Start, &mut out),
            "stop" => self.checks.handle(self.now, Input::Stop, &mut out),
            other => panic!("unknown input {other}"),
        }
        self.checks.check();
        lines.extend(out.iter().map(describe));
        lines
    }
}

fn golden(name: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/checks/golden").join(name);
    let mut script = Script { checks: Checks::new(None, None), now: START };
    let wrong = golden::script(&path, |input| script.step(input));
    assert_eq!(wrong, None, "{}", wrong.as_deref().unwrap_or_default());
}

#[test]
fn health_checks_report_and_kill_unhealthy_tasks() {
    golden("health");
}

#[test]
fn failures_are_ignored_in_the_grace_period() {
    golden("grace");
}

#[test]
fn general_checks_report_changes() {
    golden("general");
}

#[test]
fn unready_tasks_are_probed_sooner_and_ready_ones_may_miss_a_probe() {
    let policy = ReadinessPolicy {
        unready_interval: Some(Duration::from_secs(2)),
        tolerated_failures: 1,
        from_image: None,
    };
    let checks = checks(&["general", "command", "delay=0", "interval=100"]).with_policy(policy);
    let mut script = Script { checks, now: START };
    script.step("start");
    for (time, status, report) in [
        ("at 0ns", 1, "Command(Some(1))"),
        ("at 2s", 0, "Command(Some(0))"),
        ("at 102s", 1, ""),
        ("at 202s", 1, "Command(Some(1))"),
        ("at 204s", 0, "Command(Some(0))"),
    ] {
        assert_eq!(script.step("wait")[0], time);
        assert_eq!(script.step(&format!("after 0 exited {status}")).concat(), report);
    }
}

#[test]
fn reports_are_rate_limited() {
    golden("rate_limit");
}

#[test]
fn probe_results_determine_health() {
    let refused = ProbeResult::NotConnected("Connection refused".to_owned());
    for (result, error) in [
        (ProbeResult::Exited(0), None),
        (ProbeResult::Exited(3), Some("Command exited with status 3")),
        (ProbeResult::HttpStatus(199), Some("Unexpected HTTP response code: 199")),
        (ProbeResult::HttpStatus(200), None),
        (ProbeResult::HttpStatus(399), None),
        (ProbeResult::HttpStatus(400), Some("Unexpected HTTP response code: 400")),
        (ProbeResult::Connected, None),
        (refused, Some("TCP connection failed: Connection refused")),
        (ProbeResult::Failed("it hung".to_owned()), Some("it hung")),
    ] {
        assert_eq!(failure(&result).as_deref(), error, "{result:?}");
    }
}

fn assert_rate_limit(now: Time, next_report: &mut Time, seed: u64) {
    assert!(now >= *next_report, "seed {seed}: the last report was less than {MIN_REPORT_INTERVAL:?} ago");
    *next_report = now + MIN_REPORT_INTERVAL;
}

/// Only one probe of a kind runs at a time, reports are rate-limited, the task is killed at the limit of failures, and nothing
/// is reported after a stop.
#[test]
fn invariants_hold_for_random_results() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let timing = ProbeTiming {
            delay: Duration::from_millis(random.below(3_000)),
            interval: Duration::from_millis(random.below(2_000)),
            timeout: None,
        };
        let max_failures = random.below(5) as u32;
        let grace_period = Duration::from_millis(random.below(5_000));
        let command = probe("command");
        let tcp = probe("tcp");
        let health = HealthCheck { probe: command, timing, grace_period, consecutive_failures: max_failures };
        let mut checks = Checks::new(Some(&health), Some(&Check { probe: tcp, timing }));
        let mut now = START;
        let mut running = [false; 2];
        let mut stopped = false;
        let mut next_report = [Time::default(); 2];
        let mut failures = 0;
        for step in 0..500 {
            let mut out = Vec::new();
            now = now + Duration::from_millis(random.below(700));
            let general = usize::from(random.chance(500));
            let failed = random.chance(600);
            let was_initializing = checks.health.as_ref().is_some_and(|health| health.initializing);
            match random.below(100) {
                _ if step == 0 => checks.handle(now, Input::Start, &mut out),
                0 if step > 300 => {
                    checks.handle(now, Input::Stop, &mut out);
                    stopped = true;
                    running = [false; 2];
                }
                1..50 if std::mem::take(&mut running[general]) => {
                    let (kind, result) = match general {
                        0 => (CheckKind::Health, ProbeResult::Exited(failed.into())),
                        _ => (CheckKind::General, ProbeResult::Connected),
                    };
                    let ignored =
                        was_initializing && !grace_period.is_zero() && now.since(START) <= grace_period;
                    match (general, failed) {
                        (0, true) if !ignored => failures += 1,
                        (0, false) => failures = 0,
                        _ => {}
                    }
                    checks.handle(now, Input::ProbeFinished { kind, result }, &mut out);
                }
                _ => checks.tick(now, &mut out),
            }
            checks.check();
            for output in out {
                assert!(!stopped || matches!(output, Output::Cancel { .. }), "seed {seed}: {output:?}");
                match output {
                    Output::Probe { kind, .. } => {
                        let slot = usize::from(kind == CheckKind::General);
                        let was_running = std::mem::replace(&mut running[slot], true);
                        assert!(!was_running, "seed {seed}: two probes run at a time");
                    }
                    Output::Report(CheckReport::Health { .. }) if failures < max_failures.max(1) => {
                        assert_rate_limit(now, &mut next_report[0], seed);
                    }
                    Output::Report(CheckReport::Check(_)) => {
                        assert_rate_limit(now, &mut next_report[1], seed)
                    }
                    Output::Report(CheckReport::Kill { .. }) => {
                        assert!(failures >= max_failures.max(1), "seed {seed}")
                    }
                    Output::Report(CheckReport::Health { .. }) | Output::Cancel { .. } => {}
                }
            }
        }
    }
}
