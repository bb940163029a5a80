//! Views of frameworks and their offers.

use protocol::wire::convert::framework_labels;
use protocol::{AgentId, Capability, FrameworkId, OfferId, Role};
use serde::Serialize;
use serde_json::Value;

use super::amounts::MainAmounts;
use super::{Selection, labels};
use crate::edge::snapshot::FrameworkView;
use crate::edge::web::query::{SortKey, passes, to_result};
use crate::edge::web::seconds;
use crate::edge::web::timeline::shorten;

/// A framework in a list.
#[derive(Serialize)]
struct FrameworkRow<'a> {
    id: &'a FrameworkId,
    name: &'a str,
    state: &'static str,
    user: &'a str,
    roles: Vec<&'a Role>,
    tasks: usize,
    offers: usize,
    /// The resources of its tasks and executors.
    amounts: MainAmounts,
    registered_at: Option<f64>,
}

/// A framework on its own page.
#[derive(Serialize)]
struct FrameworkDetails<'a> {
    #[serde(flatten)]
    row: FrameworkRow<'a>,
    principal: Option<&'a str>,
    host: Option<&'a str>,
    webui_url: Option<&'a str>,
    checkpoint: bool,
    /// Time for the framework to subscribe again, in seconds.
    failover_timeout: u64,
    capabilities: Vec<&'a Capability>,
    labels: Vec<String>,
    unregistered_at: Option<f64>,
}

/// An offer in a list.
#[derive(Serialize)]
struct OfferRow<'a> {
    id: &'a OfferId,
    state: &'static str,
    framework_id: &'a FrameworkId,
    /// The name of the framework.
    framework: &'a str,
    agent_id: &'a AgentId,
    host: &'a str,
    role: &'a Role,
    amounts: MainAmounts,
    made_at: f64,
}

/// Returns the state of a framework. It waits if it wants offers and has no task.
pub(super) fn state(view: &FrameworkView) -> &'static str {
    match view {
        _ if view.unregistered_at.is_some() => "completed",
        _ if !view.connected() => "disconnected",
        _ if view.wants_offers && view.tasks.is_empty() => "waiting",
        _ => "active",
    }
}

fn used(view: &FrameworkView) -> MainAmounts {
    let tasks = view.tasks.values().filter(|task| task.holds()).map(|task| &task.task.resources);
    let executors =
        view.executors.values().flat_map(|all| all.iter()).map(|executor| &executor.info.resources);
    MainAmounts::of(tasks.chain(executors).flatten())
}

fn row(view: &FrameworkView) -> FrameworkRow<'_> {
    FrameworkRow {
        id: &view.id,
        name: shorten(&view.info.name),
        state: state(view),
        user: shorten(&view.info.user),
        roles: view.info.roles.iter().collect(),
        tasks: view.tasks.len(),
        offers: view.offers.len(),
        amounts: used(view),
        registered_at: view.registered_at.map(|at| seconds(at.as_nanos())),
    }
}

impl Selection<'_> {
    fn frameworks(&self) -> impl Iterator<Item = &FrameworkView> {
        let all = self.snapshot.all_frameworks().map(|view| &**view);
        all.filter(|view| passes(&self.query.framework, &view.id))
    }

    pub(super) fn framework_list(&self) -> Value {
        let query = self.query;
        let column = self.query.column();
        let found = self.frameworks().filter(|FrameworkView { id, info, .. }| {
            let roles = info.roles.iter().map(|role| role.as_str());
            query.role.as_ref().is_none_or(|wanted| info.roles.iter().any(|role| role.is_in(wanted)))
                && query.finds([id.as_str(), &info.name, &info.user].into_iter().chain(roles))
        });
        let rows = found.map(|view| {
            let key = match (column, MainAmounts::index(column)) {
                (_, Some(index)) => SortKey::Number(used(view).0[index]),
                ("name", _) => SortKey::Text(&view.info.name),
                ("state", _) => SortKey::Text(state(view)),
                ("user", _) => SortKey::Text(&view.info.user),
                // A framework that waits for its first task comes before those that have ended.
                ("tasks", _) => SortKey::Number(view.tasks.len() as u64 + u64::from(view.connected())),
                ("offers", _) => SortKey::Number(view.offers.len() as u64),
                _ => SortKey::Number(view.registered_at.unwrap_or_default().as_nanos()),
            };
            (state(view), key, view)
        });
        query.page(rows, |&view| row(view))
    }

    pub(super) fn framework(&self) -> Option<Value> {
        let view = self.frameworks().next()?;
        let info = &view.info;
        Some(to_result(FrameworkDetails {
            row: row(view),
            principal: info.principal.as_deref(),
            host: info.hostname.as_deref(),
            webui_url: info.webui_url.as_deref(),
            checkpoint: info.checkpoint,
            failover_timeout: info.failover_timeout.as_secs(),
            capabilities: info.capabilities.iter().collect(),
            labels: labels(&framework_labels(info)),
            unregistered_at: view.unregistered_at.map(|at| seconds(at.as_nanos())),
        }))
    }

    pub(super) fn offer_list(&self) -> Value {
        let query = self.query;
        let column = self.query.column();
        let all =
            self.frameworks().flat_map(|view| view.offers.iter().map(move |(id, offer)| (view, id, offer)));
        let found = all.filter(|(view, id, offer)| {
            passes(&query.agent, &offer.agent_id)
                && query.finds([
                    id.as_str(),
                    &view.info.name,
                    self.host(&offer.agent_id),
                    offer.role.as_str(),
                ])
        });
        let rows = found.map(|(view, id, offer)| {
            let key = match column {
                "framework" => SortKey::Text(&view.info.name),
                "host" => SortKey::Text(self.host(&offer.agent_id)),
                "role" => SortKey::Text(offer.role.as_str()),
                "cpus" | "mem" | "disk" | "gpus" => SortKey::Number(offer.resources.scalar(column).millis()),
                _ => SortKey::Number(offer.made_at.as_nanos()),
            };
            let state = if offer.held { "held" } else { "sent" };
            (state, key, (state, view, id, offer))
        });
        query.page(rows, |&(state, view, id, offer)| OfferRow {
            id,
            state,
            framework_id: &view.id,
            framework: shorten(&view.info.name),
            agent_id: &offer.agent_id,
            host: self.host(&offer.agent_id),
            role: &offer.role,
            amounts: MainAmounts::of(&offer.resources),
            made_at: seconds(offer.made_at.as_nanos()),
        })
    }
}
