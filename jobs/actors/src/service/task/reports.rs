//! Reports the actors of the whole service to the masters, for `meseta status` and the web interface.

use std::sync::Arc;

use api::actors::{ActorCensus, ActorServiceReport, ActorTask, MAX_LISTED, TaskShards};
use libactor::{Node, join_all};
use tokio::time::{sleep, timeout};

use super::shell::TaskHandle;
use crate::census::CensusBuilder;
use crate::limits::MIN_CENSUS_PAUSE;
use crate::owner::blocking;
use crate::process::request;
use crate::service::core::layout::{Layout, Member};
use crate::service::limits::{PROBE_TIMEOUT, STORE_WARNING_PERCENT};
use crate::service::messages::{Inspect, MemberId, RetainedMessages, TaskCensus, gateway_at};
use crate::service::store::{FULL_STORE_ADVICE, MastersStore, StateStore, StoreUse};

pub(super) struct Reporter {
    pub(super) id: MemberId,
    pub(super) masters: MastersStore,
    pub(super) state: Arc<dyn StateStore>,
}

impl Reporter {
    /// Reports whenever the layout gives that duty to this task.
    pub(super) async fn run(self, node: Node, machine: TaskHandle) {
        let mut searches = Vec::new();
        let mut usage = StoreUse::default();
        while let Some(layout) = machine.inspect(|task, _| task.layout().clone()).await {
            if layout.reporter() == Some(self.id) {
                // The tasks report a store that is away.
                if let Ok(Ok(current)) = timeout(PROBE_TIMEOUT, self.state.usage()).await {
                    usage = current;
                }
                let census = take_census(&node, &layout, &searches, usage).await;
                let masters = self.masters.clone();
                match blocking(move || masters.client().report_actors(masters.job(), census)).await {
                    Ok(wanted) => searches = wanted.searches,
                    Err(error) => tracing::debug!(%error, "cannot report the actors of a service"),
                }
            }
            sleep(MIN_CENSUS_PAUSE).await;
        }
    }
}

async fn take_census(node: &Node, layout: &Layout, searches: &[String], usage: StoreUse) -> ActorCensus {
    let ask = async |member: &Member| {
        let inspect = Inspect { searches: searches.to_vec() };
        let part =
            timeout(PROBE_TIMEOUT, request(node, &gateway_at(member.address), inspect)).await.ok()?.ok()?;
        Some((serde_json::from_slice::<ActorCensus>(part.actors.as_bytes()).ok()?, part))
    };
    let mut members: Vec<&Member> = layout.members.values().collect();
    members.sort_by_key(|member| (member.index, member.generation));
    let mut requests = Vec::new();
    for member in &members {
        requests.push(ask(member));
    }
    combine(&members, join_all(requests).await, searches, usage)
}

/// `parts` has the response of each member, with its decoded actors.
fn combine(
    members: &[&Member],
    parts: Vec<Option<(ActorCensus, TaskCensus)>>,
    searches: &[String],
    usage: StoreUse,
) -> ActorCensus {
    let mut retained = RetainedMessages::default();
    let mut census = CensusBuilder::new(searches, MAX_LISTED);
    let mut service = ActorServiceReport {
        used_bytes: usage.used,
        quota_bytes: usage.quota,
        ..ActorServiceReport::default()
    };
    for (member, part) in members.iter().zip(parts) {
        let task = ActorTask { index: member.index, host: member.host.clone() };
        let active_actors = part.as_ref().map(|(actors, _)| actors.notable.total);
        let problems = if let Some((actors, part)) = part {
            census.merge(&actors);
            retained.total += part.retained.total;
            retained.set_aside += part.retained.set_aside;
            part.problems
        } else {
            vec![format!("{task} does not respond")]
        };
        for problem in problems {
            if !service.problems.contains(&problem) {
                service.problems.push(problem);
            }
        }
        service.tasks.push(TaskShards { task, shards: member.shards.len() as u32, active_actors });
    }
    if let RetainedMessages { total: total @ 2.., set_aside } = retained {
        let count = format!("{total} stored messages have failed, and are retained ({set_aside} set aside)");
        // The list of jobs shows only the first problem, which names a cause. A status shows the first three.
        service.problems.insert(service.problems.len().min(1), count);
    }
    if usage.quota.is_some_and(|quota| usage.used > quota / 100 * STORE_WARNING_PERCENT) {
        service.problems.push(format!(
            "the team's services have used more than {STORE_WARNING_PERCENT} % of their store; {FULL_STORE_ADVICE}"
        ));
    }
    service.tasks.truncate(MAX_LISTED);
    service.problems.truncate(MAX_LISTED);
    ActorCensus { service: Some(service), ..census.finish() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_problem_counts_the_retained_messages_of_all_tasks() {
        let member = Member::for_test(([10, 0, 0, 1], 1).into(), 1);
        let part = |problem: &str, total, set_aside| {
            let retained = RetainedMessages { total, set_aside };
            let census = TaskCensus::new(&ActorCensus::default(), vec![problem.to_owned()], retained);
            Some((ActorCensus::default(), census))
        };
        let problems =
            |parts| combine(&[&member, &member], parts, &[], StoreUse::default()).service.unwrap().problems;
        assert_eq!(
            problems(vec![part("ada", 30, 25), part("bob", 2, 1)]),
            ["ada", "32 stored messages have failed, and are retained (26 set aside)", "bob"]
        );
        assert_eq!(problems(vec![part("ada", 1, 1)]), ["ada"]);
    }
}
