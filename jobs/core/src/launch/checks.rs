//! Health checks and readiness checks as Mesos describes them.

use api::job_file::CheckSpec;
use protocol::wire::v1::{CheckInfo, CommandInfo, HealthCheck, check_info, health_check};

use super::TaskContext;

/// The command of a check with `from_image`. Only the agent knows the image, so the executor replaces this command.
const IMAGE_CHECK_PLACEHOLDER: &str = "false";

/// Returns the command of a check that starts a process.
fn process(check: &CheckSpec) -> Option<CommandInfo> {
    if let Some(text) = check.command.as_deref().or(check.from_image.then_some(IMAGE_CHECK_PLACEHOLDER)) {
        return Some(CommandInfo { value: Some(text.to_owned()), ..CommandInfo::default() });
    }
    Some(CommandInfo {
        shell: Some(false),
        value: Some(check.program.first()?.clone()),
        arguments: check.program.to_vec(),
        ..CommandInfo::default()
    })
}

/// Returns the request of a health check that uses HTTP or gRPC.
fn request(check: &CheckSpec, port: u32) -> Option<health_check::HttpCheckInfo> {
    let with = |scheme: Option<&str>, path: &String| health_check::HttpCheckInfo {
        scheme: scheme.map(str::to_owned),
        port,
        path: (!path.is_empty()).then(|| path.clone()),
        ..Default::default()
    };
    let http = check.http.as_ref().map(|path| with(None, path));
    let https = check.https.as_ref().map(|path| with(Some("https"), path));
    let grpc = check.grpc.as_ref().map(|service| with(Some("grpc"), service));
    http.or(https).or(grpc)
}

impl TaskContext<'_> {
    /// Returns the port of a check. Only the check of a command lacks one in a valid job.
    fn checked_port(&self, check: &CheckSpec) -> u32 {
        self.version.spec.task.port_of(check, &self.inner_ports()).unwrap_or(0).into()
    }

    pub(super) fn health_check(&self, check: &CheckSpec) -> HealthCheck {
        let port = self.checked_port(check);
        let mut info = HealthCheck {
            delay_seconds: Some(check.delay.0.as_secs_f64()),
            interval_seconds: Some(check.interval.0.as_secs_f64()),
            timeout_seconds: Some(check.timeout.0.as_secs_f64()),
            grace_period_seconds: Some(check.grace.0.as_secs_f64()),
            consecutive_failures: Some(if check.failures == 0 { u32::MAX } else { check.failures }),
            ..HealthCheck::default()
        };
        if let Some(command) = process(check) {
            info.set_type(health_check::Type::Command);
            info.command = Some(command);
        } else if let Some(request) = request(check, port) {
            info.set_type(health_check::Type::Http);
            info.http = Some(request);
        } else {
            info.set_type(health_check::Type::Tcp);
            info.tcp = Some(health_check::TcpCheckInfo { protocol: None, port });
        }
        info
    }

    pub(super) fn readiness_check(&self, check: &CheckSpec) -> CheckInfo {
        let port = self.checked_port(check);
        let mut info = CheckInfo {
            delay_seconds: Some(check.delay.0.as_secs_f64()),
            interval_seconds: Some(check.interval.0.as_secs_f64()),
            timeout_seconds: Some(check.timeout.0.as_secs_f64()),
            ..CheckInfo::default()
        };
        if let Some(command) = process(check) {
            info.set_type(check_info::Type::Command);
            info.command = Some(check_info::Command { command });
        } else if let Some(path) = &check.http {
            info.set_type(check_info::Type::Http);
            info.http = Some(check_info::Http { port, path: Some(path.clone()) });
        } else {
            info.set_type(check_info::Type::Tcp);
            info.tcp = Some(check_info::Tcp { port });
        }
        info
    }
}
