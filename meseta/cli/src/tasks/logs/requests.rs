//! `meseta logs --access`: prints and follows the access logs of services.

use std::collections::BTreeMap;
use std::process::ExitCode;

use api::ingress::{AccessLine, AccessLogPage};
use api::job_file::format_time;
use api::jobs::JobId;
use client::Client;
use protocol::UnixTime;

use super::LogsArgs;
use crate::exit::{not_found, usage};
use crate::output::{print_progress, single_line, write};

fn time_of(line: &AccessLine) -> UnixTime {
    UnixTime(line.at_ms.saturating_mul(1_000_000))
}

impl LogsArgs {
    /// Prints the requests for the selected services.
    pub(super) fn print_requests(&self, client: &Client) -> anyhow::Result<ExitCode> {
        if self.previous || self.all || self.stdout || self.stderr || self.framework.framework.is_some() {
            return Err(usage(
                "--access cannot be combined with --previous, --all, --stdout, --stderr or --framework",
            ));
        }
        let mut positions: BTreeMap<JobId, u64> =
            self.routed_services(client)?.into_iter().map(|name| (name, 0)).collect();
        let has_prefix = self.prefix.unwrap_or(positions.len() > 1);
        let mut tail = self.tail;
        loop {
            for (name, position) in &mut positions {
                let page = match client.access_log(&name.exact(), *position) {
                    Err(error) if self.follow && error.is_unreachable() => continue,
                    result => result?,
                };
                *position = page.next;
                let lines = self.select_requests(&page, tail);
                if page.displaced > 0 && lines.len() == page.lines.len() {
                    print_progress(
                        "logs",
                        &format!("{} earlier lines of {name} are no longer stored", page.displaced),
                    );
                }
                let prefix = if has_prefix { format!("{name} | ") } else { String::new() };
                for line in lines {
                    if !write(&format!(
                        "{prefix}{} {}\n",
                        format_time(time_of(line)),
                        single_line(&line.text)
                    ))? {
                        return Ok(ExitCode::SUCCESS);
                    }
                }
            }
            if !self.follow {
                return Ok(ExitCode::SUCCESS);
            }
            tail = None;
            client.pause();
        }
    }

    fn select_requests<'a>(&self, page: &'a AccessLogPage, tail: Option<u64>) -> Vec<&'a AccessLine> {
        let skipped = tail.map_or(0, |count| (page.lines.len() as u64).saturating_sub(count));
        let recent = page.lines.iter().skip(skipped as usize);
        recent.filter(|line| self.since.is_none_or(|since| time_of(line) >= since)).collect()
    }

    /// Returns the jobs of the arguments that have a route.
    fn routed_services(&self, client: &Client) -> anyhow::Result<Vec<JobId>> {
        let mut names: Vec<JobId> = self.names.iter().map(|name| name.as_str().into()).collect();
        for application in &self.applications {
            let jobs = client.find_application(application)?.into_iter().flat_map(|status| status.jobs);
            names.extend(jobs.map(|job| job.name.exact()));
        }
        let mut routed = Vec::new();
        for name in names {
            let job = client.job(&name)?;
            if job.spec.task.balanced_ports().any(|port| !port.route.hosts.is_empty()) {
                routed.push(job.summary.name);
            }
        }
        if routed.is_empty() {
            return Err(not_found(
                "only a service with a route has an access log, and none of these jobs has a route",
            ));
        }
        Ok(routed)
    }
}
