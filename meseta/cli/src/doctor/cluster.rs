//! Collects the facts about a cluster from its masters, whether or not one of them leads.

use std::time::Duration;

use api::diagnosis::{self, ClockOffset, DaemonSurvey, SurveyQuery, SurveyedDaemon};
use api::jobs::AgentNotices;
use api::masters::{MasterStatus, MemberRole};
use client::{Client, ClientError, ClusterStatus, Request, if_served};
use protocol::conditions::ConditionKind;
use protocol::notation::counted;

use super::findings::{Diagnosis, Topic};
use super::rules::{self, ExaminedDaemon};
use crate::commands::{AgentConnection, Inventory, InventoryScope, KnownAgent, in_parallel};
use crate::output::single_line;
use crate::output::units::{date, now, short_agent_id};

/// Time for a survey, in which the master waits up to five seconds for other daemons.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of entries of the replicated log by which a master may be behind the leader.
const MAX_LAG_ENTRIES: u64 = 1000;

/// A cluster with the answers of its daemons.
pub struct ExaminedCluster {
    pub client: Client,
    pub status: ClusterStatus,
    pub daemons: Vec<ExaminedDaemon>,
    /// The agents that have answered.
    pub agents: Vec<AnsweringAgent>,
}

/// An agent whose log can be read.
pub struct AnsweringAgent {
    pub id: String,
    /// The subject of its findings.
    pub name: String,
}

impl ExaminedCluster {
    /// Asks all daemons, and records the findings.
    ///
    /// # Errors
    /// The user may not examine the cluster.
    pub fn check(
        client: Client,
        status: ClusterStatus,
        diagnosis: &mut Diagnosis,
    ) -> Result<Self, ClientError> {
        let mut cluster = Self { client, status, daemons: Vec::new(), agents: Vec::new() };
        if cluster.status.leader().is_some() {
            super::masters::check_settings(&cluster.client, &cluster.status, diagnosis);
        }
        // The leader may just have lost its majority. Each further check would then wait for a new one.
        if diagnosis.has_problem(Topic::Settings)
            && let Ok(status) = crate::commands::await_leader(&cluster.client, Duration::ZERO)
        {
            cluster.status = status;
        }
        check_quorum(&cluster.status, diagnosis);
        cluster.survey_masters(diagnosis)?;
        if let Err(error) = cluster.survey_agents(diagnosis) {
            diagnosis
                .about(Topic::Daemons, "")
                .warn(format!("cannot examine all agents: {error}"), "Try again.");
        }
        let in_maintenance = cluster.check_registrations(diagnosis);
        rules::check_daemons(&cluster.daemons, &in_maintenance, diagnosis);
        let is_blocked = cluster.daemons.iter().any(|daemon| !daemon.report.blocked_traffic.is_empty());
        if is_blocked || diagnosis.has_problem(Topic::Ports) {
            rules::list_firewalls(&cluster.daemons, diagnosis);
        }
        super::masters::check(&cluster.client, &cluster.status, diagnosis);
        super::safeguards::check(&cluster.client, &cluster.status, diagnosis);
        if !cluster.daemons.is_empty() {
            diagnosis.pass(Topic::Ports, "the running masters reach each other and the connected agents");
        }
        Ok(cluster)
    }

    /// Returns the address of the master that asks the agents: the leader, or else the best informed.
    pub fn relay(&self) -> &str {
        self.status.newest().map_or("", |master| &master.answered_at)
    }

    /// Requests a survey, and relates its clocks to that of this host.
    fn survey(&self, master: &str, request: Request) -> Result<DaemonSurvey, ClientError> {
        let asked_at = now();
        let response = self.client.send_to(master, &request.with_timeout(SURVEY_TIMEOUT))?;
        let answered_at = now();
        let mut survey: DaemonSurvey = response.json()?;
        for ClockOffset { min_secs, max_secs } in
            survey.daemons.iter_mut().filter_map(|one| one.clock.as_mut())
        {
            *min_secs += survey.finished_at - answered_at;
            *max_secs += survey.started_at - asked_at;
        }
        Ok(survey)
    }

    /// Lets each master ask all others, which also finds a partition between two of them.
    fn survey_masters(&mut self, diagnosis: &mut Diagnosis) -> Result<(), ClientError> {
        let masters: Vec<MasterStatus> = self.status.0.values().cloned().collect();
        let surveys = in_parallel(&masters, |master| {
            self.survey(&master.answered_at, Request::get(diagnosis::MASTERS))
        });
        for (master, survey) in masters.iter().zip(surveys) {
            let asker = format!("master {}", master.id);
            let answers = match survey {
                Ok(survey) => survey.daemons,
                Err(error) if error.is_denied() => return Err(error),
                Err(error) => {
                    diagnosis
                        .about(Topic::Daemons, &asker)
                        .warn(error, "Run 'meseta doctor --host' on its host.");
                    continue;
                }
            };
            for SurveyedDaemon { id, report, clock, error, .. } in answers {
                let name = format!("master {id}");
                if let Some(error) = error.filter(|_| masters.iter().any(|other| other.id.to_string() == id))
                {
                    diagnosis.about(Topic::Ports, &asker).fail(
                        format!("gets no answer from {name}, which runs ({error})"),
                        "Open the port between all masters in both directions. The logs report rejected certificates.",
                    );
                }
                if let Some(report) = report.filter(|_| self.daemons.iter().all(|known| known.name != name)) {
                    self.daemons.push(ExaminedDaemon { name, is_agent: false, report, clock });
                }
            }
        }
        Ok(())
    }

    fn survey_agents(&mut self, diagnosis: &mut Diagnosis) -> Result<(), ClientError> {
        let advice = if self.status.leader().is_some() {
            "The agent is overloaded or frozen, a firewall blocks its port, its MTU is wrong, or it is an agent of Mesos. Run 'meseta doctor --host' there."
        } else {
            "Without a leader, agents are found by their host names, so these agents may be healthy. Run 'meseta doctor --host' there."
        };
        let mut query = SurveyQuery::default();
        loop {
            let page = self.survey(self.relay(), Request::get(diagnosis::AGENTS).with_query(&query))?;
            for SurveyedDaemon { id, host, report, clock, error } in page.daemons {
                let name = agent_name(&id, host.rsplit_once(':').map(|(hostname, _)| hostname));
                let Some(report) = report else {
                    let message = format!("does not answer the master ({})", error.unwrap_or_default());
                    diagnosis.about(Topic::Ports, &name).warn(message, advice);
                    continue;
                };
                self.daemons.push(ExaminedDaemon { name: name.clone(), is_agent: true, report, clock });
                self.agents.push(AnsweringAgent { id, name });
            }
            if page.next <= query.after {
                return Ok(());
            }
            query.after = page.next;
        }
    }

    /// Checks the hosts of the cluster. Returns the names of those that are in maintenance.
    fn check_registrations(&self, diagnosis: &mut Diagnosis) -> Vec<String> {
        if self.status.leader().is_none() {
            diagnosis.skip(Topic::Agents, "only a leader knows which agents are registered");
            return Vec::new();
        }
        let mut inventory = match Inventory::read_without_notices(&self.client, InventoryScope::Visible) {
            Ok(inventory) => inventory,
            Err(error) => {
                diagnosis.unanswered(Topic::Agents, "the agents", format!("{error:#}"));
                return Vec::new();
            }
        };
        inventory.add_notices(checked_notices(self.client.agent_notices(), diagnosis));
        let in_maintenance = inventory.agents.values().filter(|agent| agent.is_in_maintenance());
        let names = in_maintenance.filter_map(|agent| agent.hostname.as_deref()).map(single_line).collect();
        check_inventory(inventory, diagnosis);
        names
    }
}

/// Reports whether an agent can get new tasks.
fn is_usable(agent: &KnownAgent) -> bool {
    agent.connection == AgentConnection::Active
        && !agent.deactivated
        && agent.health_problem.is_none()
        && agent.quarantine.is_none()
        && agent.conditions.iter().all(|condition| !condition.kind.blocks_tasks())
}

fn check_inventory(inventory: Inventory, diagnosis: &mut Diagnosis) {
    let Inventory { agents, outages, .. } = inventory;
    if agents.is_empty() {
        diagnosis.about(Topic::Agents, "").warn(
            "no agent is registered, so no task can run",
            "Start an agent. If it runs already, run 'meseta doctor --host' on its host.",
        );
    } else if !agents.values().any(is_usable) {
        diagnosis.about(Topic::Agents, "").fail(
            format!("the cluster has {}, but none accepts tasks", counted(agents.len(), "host")),
            "'meseta host list' shows the state of each host, and its reason.",
        );
    }
    let silent = agents
        .values()
        .filter(|agent| agent.drain.is_none() && agent.condition(ConditionKind::Disconnected).is_some())
        .filter(|agent| agent.condition(ConditionKind::Maintenance).is_none())
        .count();
    if silent > 1 {
        diagnosis.about(Topic::Agents, "").warn(
            format!("{silent} of {} hosts do not respond, which suggests a shared cause", agents.len()),
            "Check their network. A group of hosts gets --agent_reregister_timeout to return before all its tasks are \
             replaced, or unlimited time if no other host remains. If a host is lost for good, 'meseta host gone HOST' ends \
             that wait.",
        );
    }
    for outage in outages {
        diagnosis.about(Topic::Agents, "").warn(
            format!(
                "an outage has delayed {} since {}: {}",
                counted(outage.jobs, "job"),
                date(Some(outage.since)),
                single_line(&outage.reason)
            ),
            "Check the directory server, the file servers and the registry. The jobs continue by themselves.",
        );
    }
    for agent in agents.values() {
        check_agent(agent, diagnosis);
    }
    let registered = agents.values().filter(|agent| agent.is_registered()).count();
    let mut summary = format!("{} registered", counted(registered, "agent"));
    let in_maintenance = agents.values().filter(|agent| agent.is_in_maintenance()).count();
    if in_maintenance > 0 {
        summary += &format!(", {} in maintenance", counted(in_maintenance, "host"));
    }
    diagnosis.pass(Topic::Agents, summary);
}

fn check_agent(agent: &KnownAgent, diagnosis: &mut Diagnosis) {
    let name = agent_name(agent.id.as_str(), agent.hostname.as_deref());
    let mut findings = diagnosis.about(Topic::Agents, &name);
    if let Some(condition) = agent.condition(ConditionKind::Overdue) {
        findings.warn(
            format!(
                "has had an overdue step since {}: {}",
                date(Some(condition.since)),
                single_line(&condition.reason)
            ),
            "Check the mounts and the name service of its host. Meanwhile, jobs prefer other hosts.",
        );
    }
    if let Some(condition) = agent.condition(ConditionKind::Degraded) {
        findings.warn(
            format!("has been degraded since {}: {}", date(Some(condition.since)), single_line(&condition.reason)),
            "Reset or replace a failed GPU, and then run 'meseta host reactivate HOST'. An occupied GPU returns by itself \
             when the process that 'nvidia-smi' shows has ended.",
        );
    }
    let is_paused = agent.is_registered() && (agent.deactivated || agent.drain.is_some());
    if let Some(condition) = agent.condition(ConditionKind::OtherRelease) {
        findings.warn(
            single_line(&condition.reason),
            "Its tasks continue, but it gets no new ones. Finish the upgrade: see 'meseta help operations/upgrades'.",
        );
    } else if agent.condition(ConditionKind::Maintenance).is_some() {
        if !agent.is_in_maintenance() {
            findings.warn(
                "has not been started after its maintenance",
                "Start the agent on its host. Otherwise, the host leaves the cluster an hour after the end of its maintenance.",
            );
        }
    } else if agent.connection != AgentConnection::Active && !is_paused {
        findings.warn(
            format!("is {}", agent.state()),
            "Run 'meseta doctor --host' on its host. If the host is lost for good, run 'meseta host gone HOST'.",
        );
    } else if let Some(problem) = &agent.health_problem {
        findings.warn(
            format!("is unhealthy: {problem}"),
            "The agent gets tasks again when this problem is solved.",
        );
    } else if let Some(notice) = &agent.quarantine {
        findings.warn(
            format!("is in quarantine: {}", notice.reason),
            "Find the cause with 'meseta host logs HOST', and then run 'meseta host reactivate HOST'.",
        );
    }
}

fn agent_name(id: &str, hostname: Option<&str>) -> String {
    format!("agent {} on {}", short_agent_id(id), hostname.unwrap_or("an unknown host"))
}

fn check_quorum(status: &ClusterStatus, diagnosis: &mut Diagnosis) {
    let Some(newest) = status.newest() else { return };
    if let Some(reason) = status.leaderless_reason() {
        diagnosis.about(Topic::Quorum, "").fail(
            reason,
            "Running tasks continue. Start the missing masters, and fix the other failures. Only if a majority of the \
             masters is lost for good, use 'meseta cluster master recover': see 'meseta help operations/recovery'.",
        );
    }
    if let Some(change) = &newest.change {
        diagnosis.about(Topic::Quorum, "").warn(
            format!("the members are changing: {change}"),
            "'meseta cluster master list' shows the progress.",
        );
    }
    for other in status.0.values().filter(|other| other.cluster.is_some() && other.cluster != newest.cluster)
    {
        diagnosis.about(Topic::Quorum, &format!("master {}", other.id)).fail(
            format!("belongs to another cluster than master {}", newest.id),
            "Check the addresses in --master, and the flags --peers and --work_dir of both masters.",
        );
    }
    for member in newest.masters.iter().filter(|member| member.id != newest.id) {
        let name = format!("master {}", member.id);
        let mut findings = diagnosis.about(Topic::Quorum, &name);
        let advice = "Run 'meseta doctor --host' on its host. 'meseta cluster master replace' replaces a lost master while another one leads.";
        let lag = member.matched.map_or(0, |matched| newest.commit.saturating_sub(matched));
        if !status.0.contains_key(&member.id) {
            findings.warn(format!("does not answer at {}", member.address), advice);
        } else if member.active == Some(false) {
            findings.warn("runs, but does not answer the leader", advice);
        } else if lag > MAX_LAG_ENTRIES {
            findings.warn(format!("is {lag} entries behind the leader"), advice);
        }
    }
    let voters = newest.masters.iter().filter(|member| member.role != MemberRole::Learner).count();
    if voters == 2 {
        diagnosis.about(Topic::Quorum, "").warn(
            "there are two voting masters, and the loss of either stops the cluster",
            "Add a third master with 'meseta cluster master add'.",
        );
    }
    let spare = voters.saturating_sub(1) / 2;
    diagnosis.pass(
        Topic::Quorum,
        format!("master {} leads, and {spare} of {} may fail", newest.id, counted(voters, "master")),
    );
}

/// Returns the notices of the scheduler of jobs, and reports it if that scheduler should have answered but has not.
fn checked_notices(response: Result<AgentNotices, ClientError>, diagnosis: &mut Diagnosis) -> AgentNotices {
    match if_served(response) {
        Ok(Some(notices)) => return notices,
        Err(error) if !error.is_denied() => {
            diagnosis.unanswered(Topic::Agents, "outages and the conditions of hosts", error)
        }
        Ok(None) | Err(_) => {}
    }
    AgentNotices::default()
}

#[cfg(test)]
mod tests {
    use api::{ApiError, ErrorCode};

    use super::super::findings::Severity;
    use super::*;

    /// Returns a cluster of two absent hosts with these conditions.
    fn absent_hosts(kinds: &[&str]) -> Inventory {
        let mut notices = AgentNotices::default();
        for id in ["3f-S0", "3f-S1"] {
            for kind in kinds {
                let notice = serde_json::json!({ "agent_id": id, "kind": kind, "reason": "", "since": 1.0 });
                notices.conditions.push(serde_json::from_value(notice).unwrap());
            }
        }
        let mut inventory = Inventory::default();
        inventory.add_notices(notices);
        inventory
    }

    #[test]
    fn cluster_without_a_usable_host_is_a_failure() {
        for kind in ["disconnected", "unreachable", "maintenance"] {
            let mut diagnosis = Diagnosis::default();
            check_inventory(absent_hosts(&[kind]), &mut diagnosis);
            assert_eq!(diagnosis.severity(), Severity::Failed, "{kind}");
        }
    }

    #[test]
    fn hosts_that_await_their_agents_after_maintenance_are_no_outage() {
        let diagnose = |kinds: &[&str]| {
            let mut inventory = absent_hosts(kinds);
            let mut active = inventory.agents.values().next().unwrap().clone();
            active.id = "3f-S2".into();
            active.connection = AgentConnection::Active;
            active.conditions.clear();
            inventory.agents.insert(active.id.clone(), active);
            let mut diagnosis = Diagnosis::default();
            check_inventory(inventory, &mut diagnosis);
            diagnosis
        };
        assert!(!diagnose(&["maintenance"]).has_problem(Topic::Agents));
        assert_eq!(
            diagnose(&["maintenance"]).document().findings[0].message,
            "1 agent registered, 2 hosts in maintenance"
        );
        assert!(diagnose(&["disconnected"]).document().findings[0].message.contains("shared cause"));
        let awaited = diagnose(&["disconnected", "maintenance"]);
        let findings = awaited.document().findings;
        assert_eq!(findings.len(), 2);
        assert!(findings.iter().all(|finding| finding.advice.starts_with("Start the agent")));
    }

    #[test]
    fn scheduler_that_does_not_answer_is_a_finding() {
        for code in [ErrorCode::Unavailable, ErrorCode::Forbidden, ErrorCode::UnknownEndpoint] {
            let mut diagnosis = Diagnosis::default();
            checked_notices(Err(ApiError::new(code, "no answer").into()), &mut diagnosis);
            assert_eq!(diagnosis.has_problem(Topic::Agents), code == ErrorCode::Unavailable);
        }
    }
}
