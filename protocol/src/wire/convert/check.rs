//! Conversion of checks and health checks.

use std::time::Duration;

use super::command;
use crate::check::{Check, HealthCheck, Probe, ProbeTiming};
use crate::limits::{MAX_DURATION_NANOS, MAX_GRPC_SERVICE_BYTES};
use crate::validate::Invalid;
use crate::validate::excerpt;
use crate::wire::v1;
use v1::check_info::Type;

/// Converts a general check.
///
/// # Errors
/// The reason why the check is invalid, in Mesos's words where it has an error for it.
pub fn check(wire: &v1::CheckInfo) -> Result<Check, Invalid> {
    let kind = match wire.r#type {
        None => return Err(Invalid("CheckInfo must specify 'type'".to_owned())),
        Some(number) => Type::try_from(number).unwrap_or_default(),
    };
    let asked = Asked {
        what: "check",
        subject: "Check",
        command: wire.command.as_ref().map(|own| &own.command),
        http: wire.http.as_ref().map(|http| Http {
            scheme: None,
            port: http.port,
            path: http.path.as_deref(),
            ipv6: false,
        }),
        tcp: wire.tcp.as_ref().map(|tcp| (tcp.port, false)),
    };
    Ok(Check {
        probe: asked.probe(kind)?,
        timing: timing(wire.delay_seconds(), wire.interval_seconds(), wire.timeout_seconds())?,
    })
}

/// Converts a health check. Older frameworks omit the type; it is then the one whose fields are set.
///
/// # Errors
/// The reason why the check is invalid, in Mesos's words where it has an error for it.
pub fn health_check(wire: &v1::HealthCheck) -> Result<HealthCheck, Invalid> {
    let kind = match (wire.r#type, &wire.command, &wire.http, &wire.tcp) {
        (Some(number), ..) => Type::try_from(number).unwrap_or_default(),
        (None, Some(_), None, None) => Type::Command,
        (None, None, Some(_), None) => Type::Http,
        (None, None, None, Some(_)) => Type::Tcp,
        (None, ..) => return Err(Invalid("HealthCheck must specify 'type'".to_owned())),
    };
    let is_ipv6 = |protocol| protocol == v1::network_info::Protocol::IPv6;
    let asked = Asked {
        what: "health check",
        subject: "Health check",
        command: wire.command.as_ref(),
        http: wire.http.as_ref().map(|http| Http {
            scheme: http.scheme.as_deref(),
            port: http.port,
            path: http.path.as_deref(),
            ipv6: is_ipv6(http.protocol()),
        }),
        tcp: wire.tcp.as_ref().map(|tcp| (tcp.port, is_ipv6(tcp.protocol()))),
    };
    Ok(HealthCheck {
        probe: asked.probe(kind)?,
        timing: timing(wire.delay_seconds(), wire.interval_seconds(), wire.timeout_seconds())?,
        grace_period: span("grace_period_seconds", wire.grace_period_seconds())?,
        consecutive_failures: wire.consecutive_failures(),
    })
}

/// The probe fields that both kinds of checks have.
struct Asked<'a> {
    what: &'static str,
    /// As `what`, at the start of a sentence.
    subject: &'static str,
    command: Option<&'a v1::CommandInfo>,
    http: Option<Http<'a>>,
    tcp: Option<(u32, bool)>,
}

struct Http<'a> {
    scheme: Option<&'a str>,
    port: u32,
    path: Option<&'a str>,
    ipv6: bool,
}

impl Asked<'_> {
    fn probe(&self, kind: Type) -> Result<Probe, Invalid> {
        let what = self.what;
        let missing = |field: &str, kind: &str| {
            Err(Invalid(format!("Expecting '{field}' to be set for {kind} {what}")))
        };
        match kind {
            Type::Unknown => Err(Invalid(format!("'UNKNOWN' is not a valid {what} type"))),
            Type::Command => self.command.map_or_else(|| missing("command", "COMMAND"), |own| self.run(own)),
            Type::Http => self.http.as_ref().map_or_else(|| missing("http", "HTTP"), |http| self.get(http)),
            Type::Tcp => match self.tcp {
                None => missing("tcp", "TCP"),
                Some((number, ipv6)) => Ok(Probe::Tcp { port: self.port("TCP", number)?, ipv6 }),
            },
        }
    }

    fn run(&self, own: &v1::CommandInfo) -> Result<Probe, Invalid> {
        if own.value.is_none() {
            let kind = if own.shell() { "'shell command'" } else { "'executable path'" };
            return Err(Invalid(format!("Command {} must contain {kind}", self.what)));
        }
        let why = |why: Invalid| Invalid(format!("{}'s `CommandInfo` is invalid: {why}", self.subject));
        let info = command(own.clone()).map_err(why)?;
        crate::validate::command(&info).map_err(why)?;
        if !info.uris.is_empty() {
            return Err(Invalid(why(Invalid("'uris' is not supported in checks: remove it".to_owned())).0));
        }
        Ok(Probe::Command(info))
    }

    fn get(&self, http: &Http<'_>) -> Result<Probe, Invalid> {
        let secure = match http.scheme {
            None | Some("http") => false,
            Some("https") => true,
            Some("grpc") => {
                let service = http.path.unwrap_or_default().trim_start_matches('/').to_owned();
                if service.len() > MAX_GRPC_SERVICE_BYTES {
                    return Err(Invalid(format!(
                        "The name of a gRPC service must not exceed {MAX_GRPC_SERVICE_BYTES} bytes"
                    )));
                }
                return Ok(Probe::Grpc { port: self.port("gRPC", http.port)?, service, ipv6: http.ipv6 });
            }
            Some(other) => {
                return Err(Invalid(format!("Unsupported HTTP {} scheme: '{}'", self.what, excerpt(other))));
            }
        };
        let path = http.path.unwrap_or_default();
        if http.path.is_some() && !path.starts_with('/') {
            return Err(Invalid(format!(
                "The path '{}' of HTTP {} must start with '/'",
                excerpt(path),
                self.what
            )));
        }
        Ok(Probe::Http {
            secure,
            port: self.port("HTTP", http.port)?,
            path: path.to_owned(),
            ipv6: http.ipv6,
        })
    }

    fn port(&self, kind: &str, number: u32) -> Result<u16, Invalid> {
        match u16::try_from(number) {
            Ok(port) if port > 0 => Ok(port),
            _ => {
                Err(Invalid(format!("The port {number} of {kind} {} must be between 1 and 65535", self.what)))
            }
        }
    }
}

fn timing(delay: f64, interval: f64, timeout: f64) -> Result<ProbeTiming, Invalid> {
    Ok(ProbeTiming {
        delay: span("delay_seconds", delay)?,
        interval: span("interval_seconds", interval)?,
        timeout: Some(span("timeout_seconds", timeout)?).filter(|timeout| !timeout.is_zero()),
    })
}

fn span(field: &str, seconds: f64) -> Result<Duration, Invalid> {
    if seconds.is_nan() || seconds < 0.0 {
        return Err(Invalid(format!("Expecting '{field}' to be non-negative")));
    }
    let most = Duration::from_nanos(MAX_DURATION_NANOS);
    match Duration::try_from_secs_f64(seconds) {
        Ok(span) if span <= most => Ok(span),
        _ => Err(Invalid(format!("Expecting '{field}' to be at most {} seconds", most.as_secs()))),
    }
}
