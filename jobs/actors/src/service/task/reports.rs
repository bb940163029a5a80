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
use crate::service::limits::PROBE_TIMEOUT;
use crate::service::messages::{Inspect, MemberId, gateway_at};
use crate::service::store::{MastersStore, StateStore, StoreUse};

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
        Some((serde_json::from_slice::<ActorCensus>(part.actors.as_bytes()).ok()?, part.problems))
    };
    let mut members: Vec<&Member> = layout.members.values().collect();
    members.sort_by_key(|member| (member.index, member.generation));
    let mut requests = Vec::new();
    for member in &members {
        requests.push(ask(member));
    }
    let parts = join_all(requests).await;
    let mut census = CensusBuilder::new(searches, MAX_LISTED);
    let mut service = ActorServiceReport {
        used_bytes: usage.used,
        quota_bytes: usage.quota,
        ..ActorServiceReport::default()
    };
    for (member, part) in members.into_iter().zip(parts) {
        let task = ActorTask { index: member.index, host: member.host.clone() };
        let active_actors = part.as_ref().map(|(actors, _)| actors.notable.total);
        let (actors, problems) =
            part.unwrap_or_else(|| (ActorCensus::default(), vec![format!("{task} does not respond")]));
        census.merge(&actors);
        for problem in problems {
            if !service.problems.contains(&problem) {
                service.problems.push(problem);
            }
        }
        service.tasks.push(TaskShards { task, shards: member.shards.len() as u32, active_actors });
    }
    service.tasks.truncate(MAX_LISTED);
    service.problems.truncate(MAX_LISTED);
    ActorCensus { service: Some(service), ..census.finish() }
}
