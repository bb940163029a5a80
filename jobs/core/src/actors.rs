//! The last report about the actors of each job, and the searches that wait for the next report.
//!
//! Nothing here is stored or affects a decision. A new leader receives all reports within seconds.

use std::collections::BTreeMap;

use api::actors::{
    ActorCensus, ActorList, ActorRow, ActorSearches, ActorSummary, ActorView, MAX_LISTED, MAX_SEARCHES,
    MAX_TEXT_BYTES,
};
use api::job_file::JobId;
use libactor::Time;
use protocol::TeamName;
use protocol::notation::counted;

use crate::answers::Refusal;
use crate::limits::{
    ACTOR_SEARCH_LIFETIME, MAX_NAMED_ACTOR_PROBLEMS, MAX_TEAM_ACTOR_BYTES, STALE_ACTOR_REPORT,
};

/// The reports of all jobs.
#[derive(Debug, Default)]
pub struct ActorReports {
    jobs: BTreeMap<JobId, ReportedActors>,
    team_bytes: BTreeMap<TeamName, usize>,
}

#[derive(Debug)]
struct ReportedActors {
    census: ActorCensus,
    bytes: usize,
    received_at: Time,
    /// The searches, with the most recently requested one last.
    searches: Vec<OpenSearch>,
}

#[derive(Debug)]
struct OpenSearch {
    text: String,
    requested_at: Time,
}

fn check_search(search: &str) -> Result<(), Refusal> {
    if search.len() > MAX_TEXT_BYTES {
        return Err(Refusal::Invalid(format!("a search can have at most {MAX_TEXT_BYTES} bytes")));
    }
    Ok(())
}

fn check_lengths(census: &ActorCensus) -> Result<(), Refusal> {
    let of_searches = census.found.values().map(|list| list.actors.len());
    let of_service = census.service.iter().flat_map(|service| [service.tasks.len(), service.problems.len()]);
    let of_all = [census.notable.actors.len(), census.types.len(), census.unreachable.len()];
    let mut lengths = of_searches.chain(of_service).chain(of_all);
    if census.found.len() > MAX_SEARCHES || lengths.any(|length| length > MAX_LISTED) {
        return Err(Refusal::Invalid(format!(
            "a report can answer {MAX_SEARCHES} searches, and each list can have {MAX_LISTED} entries"
        )));
    }
    census.found.keys().try_for_each(|search| check_search(search))
}

impl ActorReports {
    /// Replaces the report of a job, and returns the searches for its next report.
    ///
    /// # Errors
    /// The report is too large, or the reports of the job's team are.
    pub fn record(
        &mut self,
        job: &JobId,
        mut census: ActorCensus,
        now: Time,
    ) -> Result<ActorSearches, Refusal> {
        check_lengths(&census)?;
        census.sanitize();
        // The factor allows for the numbers beside the strings.
        let bytes = census.strings_mut().iter().map(|text| 2 * size_of::<String>() + text.len()).sum();
        let replaced = self.jobs.get(job).map_or(0, |old| old.bytes);
        let team_bytes = self.team_bytes.get(&job.team()).unwrap_or(&0) - replaced + bytes;
        if team_bytes > MAX_TEAM_ACTOR_BYTES {
            let limit = MAX_TEAM_ACTOR_BYTES >> 20;
            return Err(Refusal::Conflict(format!(
                "the reports about this team's actors exceed {limit} MB; use fewer pools"
            )));
        }
        self.set_team_bytes(job.team(), team_bytes);
        let mut searches = self.jobs.remove(job).map(|old| old.searches).unwrap_or_default();
        searches.retain(|search| now.since(search.requested_at) < ACTOR_SEARCH_LIFETIME);
        let wanted = searches.iter().map(|search| search.text.clone()).collect();
        self.jobs.insert(job.clone(), ReportedActors { census, bytes, received_at: now, searches });
        Ok(ActorSearches { searches: wanted })
    }

    /// Returns the actors that match a search. Unless the report lists all actors, the next reports are asked for them.
    ///
    /// # Errors
    /// The search is too long, or the job has no report.
    pub fn search(&mut self, job: &JobId, search: &str, now: Time) -> Result<ActorView, Refusal> {
        check_search(search)?;
        let Some(reported) = self.jobs.get_mut(job) else {
            return Err(Refusal::Conflict(format!(
                "the job '{job}' has not reported any actors; a running pool reports them every few seconds"
            )));
        };
        let list = reported.select(search, now);
        Ok(reported.view(list, now))
    }

    pub(crate) fn overview(&self, job: &JobId, now: Time) -> Option<ActorView> {
        let reported = self.jobs.get(job)?;
        Some(reported.view(Some(reported.census.notable.clone()), now))
    }

    pub(crate) fn summary(&self, job: &JobId, now: Time) -> Option<ActorSummary> {
        let reported = self.jobs.get(job)?;
        let problem = reported.problems(now).into_iter().next();
        Some(ActorSummary { total: reported.census.notable.total, problem })
    }

    pub(crate) fn remove(&mut self, job: &JobId) {
        let Some(removed) = self.jobs.remove(job) else { return };
        let remaining = self.team_bytes.get(&job.team()).unwrap_or(&0) - removed.bytes;
        self.set_team_bytes(job.team(), remaining);
    }

    fn set_team_bytes(&mut self, team: TeamName, bytes: usize) {
        if bytes == 0 {
            self.team_bytes.remove(&team);
        } else {
            self.team_bytes.insert(team, bytes);
        }
    }
}

impl ReportedActors {
    fn select(&mut self, search: &str, now: Time) -> Option<ActorList> {
        let notable = &self.census.notable;
        if search.is_empty() {
            return Some(notable.clone());
        }
        if notable.total == notable.actors.len() as u64 {
            let actors: Vec<_> =
                notable.actors.iter().filter(|actor| actor.matches(search)).cloned().collect();
            let mut list = ActorList { total: actors.len() as u64, actors };
            list.retain_notable(search, MAX_LISTED);
            return Some(list);
        }
        self.searches.retain(|open| open.text != search);
        if self.searches.len() == MAX_SEARCHES {
            self.searches.remove(0);
        }
        self.searches.push(OpenSearch { text: search.to_owned(), requested_at: now });
        self.census.found.get(search).cloned()
    }

    fn view(&self, list: Option<ActorList>, now: Time) -> ActorView {
        ActorView {
            age_ms: now.since(self.received_at).as_millis() as u64,
            problems: self.problems(now),
            types: self.census.types.clone(),
            list,
            service: self.census.service.clone(),
        }
    }

    /// Returns the problems, with likely causes before their effects.
    fn problems(&self, now: Time) -> Vec<String> {
        let ActorCensus { types, notable, unreachable, service, .. } = &self.census;
        let mut problems = Vec::new();
        let age = now.since(self.received_at);
        if age >= STALE_ACTOR_REPORT {
            problems.push(format!("the program has not reported its actors for {} seconds", age.as_secs()));
        }
        let of_service = service.iter().flat_map(|service| &service.problems);
        problems.extend(of_service.take(MAX_NAMED_ACTOR_PROBLEMS).cloned());
        problems.extend(unreachable.iter().take(MAX_NAMED_ACTOR_PROBLEMS).map(ToString::to_string));
        if unreachable.len() > MAX_NAMED_ACTOR_PROBLEMS {
            let others = counted(unreachable.len() - MAX_NAMED_ACTOR_PROBLEMS, "more broken connection");
            problems.push(format!("and at least {others}"));
        }
        problems.extend(notable.actors.iter().take(MAX_NAMED_ACTOR_PROBLEMS).filter_map(ActorRow::problem));
        let slow = types.iter().map(|totals| totals.slow as usize).fold(0, usize::saturating_add);
        if slow > MAX_NAMED_ACTOR_PROBLEMS {
            problems.push(format!("and {}", counted(slow - MAX_NAMED_ACTOR_PROBLEMS, "more slow handler")));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Time = Time::from_nanos(0);

    fn census(total: u64, name: &str) -> ActorCensus {
        let actor = ActorRow { name: name.to_owned(), ..ActorRow::default() };
        let actors = vec![actor; MAX_LISTED.min(total as usize)];
        ActorCensus { notable: ActorList { total, actors }, ..ActorCensus::default() }
    }

    #[test]
    fn cause_of_a_chain_of_slow_handlers_is_named_first() {
        let row = |name: &str| {
            let waits_for = (name != "cause").then(String::new);
            let running_ms = if waits_for.is_some() { 90_000 } else { 60_000 };
            let handler = Some(api::actors::HandlerReport { name: "Get".to_owned(), running_ms, waits_for });
            ActorRow { name: name.to_owned(), handler, ..ActorRow::default() }
        };
        let mut actors = Vec::from(["a", "b", "c", "cause"].map(row));
        actors.sort_by(|one, other| one.rank("").cmp(&other.rank("")));
        let mut reports = ActorReports::default();
        let census = ActorCensus { notable: ActorList { total: 4, actors }, ..ActorCensus::default() };
        reports.record(&"pool".into(), census, START).unwrap();
        let problems = reports.search(&"pool".into(), "", START).unwrap().problems;
        assert!(problems.len() == 3 && problems[0].contains("'cause'"), "{problems:?}");
    }

    #[test]
    fn only_recent_searches_in_large_pools_reach_the_program() {
        let mut reports = ActorReports::default();
        let job = &"pool".into();
        reports.record(job, census(2, "ada"), START).unwrap();
        assert_eq!(reports.search(job, "ad", START).unwrap().list.unwrap().total, 2);
        assert_eq!(reports.record(job, census(1000, "ada"), START).unwrap().searches, [""; 0]);
        for search in ["a", "b", "c", "d", "a", "e"] {
            assert_eq!(reports.search(job, search, START).unwrap().list, None);
        }
        let answer =
            ActorCensus { found: [("e".to_owned(), census(1, "eve").notable)].into(), ..census(1000, "ada") };
        assert_eq!(reports.record(job, answer, START).unwrap().searches, ["c", "d", "a", "e"]);
        assert_eq!(reports.search(job, "e", START).unwrap().list.unwrap().actors[0].name, "eve");
        let later = START + ACTOR_SEARCH_LIFETIME;
        assert_eq!(reports.record(job, census(1000, "ada"), later).unwrap().searches, [""; 0]);
    }

    #[test]
    fn hostile_reports_are_bounded_and_harm_no_other_team() {
        let mut reports = ActorReports::default();
        let mut large = census(1000, &"ä\x1b".repeat(200));
        let mut names = (0..1000).map(|number| JobId::from(format!("pool{number}@eve")));
        let refused = names.find(|name| reports.record(name, large.clone(), START).is_err()).unwrap();
        reports.record(&"pool@bob".into(), large.clone(), START).unwrap();
        reports.remove(&"pool0@eve".into());
        reports.record(&refused, large.clone(), START).unwrap();
        let name = &reports.overview(&refused, START).unwrap().list.unwrap().actors[0].name;
        assert!(name.len() <= MAX_TEXT_BYTES && name.starts_with("ä?"), "{name}");
        large.notable.actors.push(ActorRow::default());
        assert!(matches!(reports.record(&refused, large, START), Err(Refusal::Invalid(_))));
    }

    #[test]
    fn old_report_is_a_problem() {
        let mut reports = ActorReports::default();
        let job = &"pool".into();
        reports.record(job, census(1, "ada"), START).unwrap();
        assert_eq!(reports.summary(job, START).unwrap().problem, None);
        assert!(reports.summary(job, START + STALE_ACTOR_REPORT).unwrap().problem.is_some());
    }
}
