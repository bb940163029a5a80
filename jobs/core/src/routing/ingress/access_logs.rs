//! The recent requests of each service. Both the copies of the ingress and the leader hold them in bounded memory.

use std::collections::{BTreeMap, VecDeque};

use api::ingress::{AccessLine, AccessLogPage};
use api::job_file::JobId;
use protocol::TeamName;

use crate::limits::{MAX_ACCESS_LINE_BYTES, MAX_SERVICE_ACCESS_BYTES};

fn size_of_line(line: &AccessLine) -> usize {
    size_of::<AccessLine>() + line.text.len()
}

#[derive(Debug, Default)]
struct ServiceAccessLog {
    /// The position of the first line that the log has ever had. It is a time in microseconds, so that positions
    /// continue to grow after a failover.
    origin: u64,
    displaced: u64,
    lines: VecDeque<AccessLine>,
    bytes: usize,
}

impl ServiceAccessLog {
    /// Removes the oldest eighth of the lines, and returns their size.
    fn shrink(&mut self) -> usize {
        let count = self.lines.len().div_ceil(8);
        let freed = self.lines.drain(..count).map(|line| size_of_line(&line)).sum();
        self.lines.shrink_to(2 * self.lines.len());
        self.displaced += count as u64;
        self.bytes -= freed;
        freed
    }

    fn page(&self, from: u64) -> AccessLogPage {
        let first = self.origin + self.displaced;
        let next = first + self.lines.len() as u64;
        let from = if (self.origin..=next).contains(&from) { from } else { self.origin };
        let lines = self.lines.iter().skip(from.saturating_sub(first) as usize).cloned().collect();
        AccessLogPage { lines, displaced: first.saturating_sub(from), next }
    }
}

#[derive(Debug, Default)]
struct TeamAccessLogs {
    services: BTreeMap<JobId, ServiceAccessLog>,
    bytes: usize,
}

/// The access logs of all services. The team with the largest logs makes room for the others.
#[derive(Debug, Default)]
pub struct AccessLogs {
    teams: BTreeMap<TeamName, TeamAccessLogs>,
    bytes: usize,
}

impl AccessLogs {
    /// Adds a line, and limits all logs together to `max_bytes`.
    pub fn append(&mut self, job: &JobId, mut line: AccessLine, max_bytes: usize) {
        if line.text.len() > MAX_ACCESS_LINE_BYTES {
            line.text = String::from_utf8_lossy(&line.text.as_bytes()[..MAX_ACCESS_LINE_BYTES]).into_owned();
        }
        let origin = line.at_ms.saturating_mul(1000).min(u64::MAX / 2);
        let team = self.teams.entry(job.team()).or_default();
        let log = team
            .services
            .entry(job.clone())
            .or_insert_with(|| ServiceAccessLog { origin, ..ServiceAccessLog::default() });
        let added = size_of_line(&line);
        log.lines.push_back(line);
        log.bytes += added;
        let freed = if log.bytes > MAX_SERVICE_ACCESS_BYTES { log.shrink() } else { 0 };
        team.bytes = team.bytes + added - freed;
        self.bytes = self.bytes + added - freed;
        while self.bytes > max_bytes
            && let Some(team) = self.teams.values_mut().max_by_key(|team| team.bytes)
            && let Some(log) = team.services.values_mut().max_by_key(|log| log.bytes)
        {
            let freed = log.shrink();
            team.bytes -= freed;
            self.bytes -= freed;
        }
    }

    /// Returns the lines of a service from a position. An unknown position selects all lines.
    pub fn page(&self, job: &JobId, from: u64) -> AccessLogPage {
        let log = self.teams.get(&job.team()).and_then(|team| team.services.get(job));
        log.map(|log| log.page(from)).unwrap_or_default()
    }

    /// Returns the whole log of each service.
    pub fn into_pages(self) -> BTreeMap<JobId, AccessLogPage> {
        let services = self.teams.into_values().flat_map(|team| team.services);
        services.map(|(job, log)| (job, log.page(0))).collect()
    }

    /// Removes the log of a service.
    pub(crate) fn remove(&mut self, job: &JobId) {
        let Some(team) = self.teams.get_mut(&job.team()) else { return };
        let Some(log) = team.services.remove(job) else { return };
        team.bytes -= log.bytes;
        self.bytes -= log.bytes;
        if team.services.is_empty() {
            self.teams.remove(&job.team());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(logs: &mut AccessLogs, job: &str, count: usize) {
        for number in 0..count {
            logs.append(&job.into(), AccessLine { at_ms: 1, text: number.to_string() }, 1000);
        }
    }

    #[test]
    fn flood_displaces_only_the_lines_of_its_own_team() {
        let mut logs = AccessLogs::default();
        append(&mut logs, "web@bob", 10);
        for number in 0..50 {
            append(&mut logs, &format!("web{number}@eve"), 5);
        }
        assert_eq!(logs.page(&"web@bob".into(), 0).lines.len(), 10);
        assert!(
            logs.into_pages().values().flat_map(|page| &page.lines).map(size_of_line).sum::<usize>() <= 1000
        );
    }

    #[test]
    fn reader_gets_each_line_once_or_learns_of_its_loss() {
        let mut logs = AccessLogs::default();
        let mut from = 0;
        for count in [3, 0, 100, 1] {
            append(&mut logs, "web", count);
            let page = logs.page(&"web".into(), from);
            assert_eq!(page.lines.len() + page.displaced as usize, count);
            from = page.next;
        }
        logs.remove(&"web".into());
        assert!(logs.bytes == 0 && logs.teams.is_empty());
    }
}
