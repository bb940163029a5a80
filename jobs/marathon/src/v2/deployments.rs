//! Deployments and the launch queue.

use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use libactor::http::{HttpResponse, StatusCode};
use serde_json::{Value, json};

use super::{Answered, Fault, group_of, is_within, ok, render, resolve};
use crate::api::{ApiCall, document};
use crate::core::{AppGroup, Deployment, JobOrigin, Jobs, Obstacle, Refusal, Submission, key};
use crate::json::{items, merged, text, without_nulls};
use crate::spec::format_time;

/// Maximum number of services in one deployment, whose record must fit into a value of the store.
const MAX_SERVICES: usize = 5000;
/// Reasons for unused offers, in the order in which Marathon applies them.
const REASONS: [&str; 9] = [
    "UnfulfilledRole",
    "UnfulfilledConstraint",
    "NoCorrespondingReservationFound",
    "InsufficientCpus",
    "InsufficientMemory",
    "InsufficientDisk",
    "InsufficientGpus",
    "InsufficientPorts",
    "DeclinedScarceResources",
];

/// The changes of one request.
#[derive(Default)]
pub(super) struct ChangeSet {
    pub(super) put: Vec<Submission>,
    pub(super) delete: Vec<String>,
    /// Groups to create or change, and without a value to delete.
    pub(super) groups: BTreeMap<String, Option<AppGroup>>,
}

impl From<Submission> for ChangeSet {
    fn from(submission: Submission) -> Self {
        Self { put: vec![submission], ..Self::default() }
    }
}

/// A deployment that has started.
pub(super) struct Started {
    id: String,
    at: Time,
}

impl Started {
    /// Responds with the ID and the version.
    pub(super) fn respond(self, created: bool) -> Answered {
        let body = json!({ "version": format_time(self.at), "deploymentId": self.id });
        self.respond_with(if created { StatusCode::CREATED } else { StatusCode::OK }, Some(body))
    }

    pub(super) fn respond_with(self, status: StatusCode, body: Option<Value>) -> Answered {
        let response = body.map_or_else(
            || HttpResponse::empty(status),
            |body| HttpResponse { status, ..HttpResponse::json(&without_nulls(body)) },
        );
        Ok(response.with_header("marathon-deployment-id", &self.id))
    }
}

fn action(verb: &str, name: &str, origin: &JobOrigin) -> Value {
    match origin {
        JobOrigin::Pod(_) => json!({ "action": format!("{verb}Pod"), "pod": format!("/{name}") }),
        _ => json!({ "action": format!("{verb}Application"), "app": format!("/{name}") }),
    }
}

/// Returns the actions of a deployment for the services that a client may see. All run in one step: each service waits for its own
/// dependencies.
pub(super) fn actions(jobs: &Jobs, deployment: &Deployment, is_visible: impl Fn(&str) -> bool) -> Vec<Value> {
    let visible =
        deployment.jobs.iter().filter(|(name, _)| jobs.tables().jobs.contains_key(*name) && is_visible(name));
    let actions = visible.map(|(name, before)| {
        let (current, before) =
            (jobs.current(name), before.and_then(|number| jobs.tables().versions.get(&key(name, number))));
        let verb = match before {
            _ if jobs.tables().jobs[name].result.is_some() => "Stop",
            Some(before) if before.template != current.template => "Restart",
            _ => "Scale",
        };
        action(verb, name, &current.origin)
    });
    actions.collect()
}

impl ApiCall<'_> {
    pub(super) fn deployments_of(&self, name: &str) -> impl Iterator<Item = &String> {
        self.jobs
            .tables()
            .deployments
            .iter()
            .filter(move |(_, deployment)| deployment.jobs.contains_key(name))
            .map(|(id, _)| id)
    }

    /// Checks that the client may change services now. Returns their current versions.
    pub(super) fn lock(&self, names: &[String], force: bool) -> Result<BTreeMap<String, Option<u64>>, Fault> {
        self.require_owner(self.principal().as_deref())?;
        names.iter().try_for_each(|name| self.may_change(name))?;
        if names.len() > MAX_SERVICES {
            return Err(Fault::invalid("/", &format!("a deployment can change at most {MAX_SERVICES} apps")));
        }
        let jobs = &self.jobs.tables().jobs;
        let unfinished = names.iter().filter(|name| {
            jobs.get(*name).is_some_and(|job| job.update_failure.is_none() && job.result.is_none())
        });
        let ids: BTreeSet<_> = unfinished.flat_map(|name| self.deployments_of(name)).collect();
        if !ids.is_empty() && !self.switch("force", force) {
            let message = "App is locked by one or more deployments. Override with the option '?force=true'. View details at \
                           '/v2/deployments/<DEPLOYMENT_ID>'.";
            let rest =
                format!(r#","deployments":{}"#, ids.iter().map(|id| json!({ "id": id })).collect::<Value>());
            return Err(Fault { rest, ..Fault::new(StatusCode::CONFLICT, message) });
        }
        Ok(names
            .iter()
            .map(|name| {
                (name.clone(), jobs.get(name).filter(|job| job.result.is_none()).map(|job| job.version))
            })
            .collect())
    }

    /// Starts a deployment for services that were changed after [`Self::lock`].
    pub(super) fn track(&mut self, before: BTreeMap<String, Option<u64>>) -> Started {
        let (id, at) = self.jobs.start_deployment(before);
        Started { id, at }
    }

    /// Turns the dependencies of apps and of their groups into those of jobs. Marathon ignores unknown ones.
    fn link(&mut self, change: &mut ChangeSet) -> Result<(), Fault> {
        let mut names: BTreeSet<String> =
            self.services("").into_iter().filter(|name| !change.delete.contains(name)).collect();
        names.extend(change.put.iter().map(|submission| submission.spec.name.clone()));
        for Submission { spec, origin, .. } in &mut change.put {
            // Versions of Marathon differ in whether a relative ID starts at the app or at its group.
            let locate = |id| match resolve(&spec.name, id)? {
                target if names.iter().any(|name| is_within(name, &target)) => Ok(target),
                _ => resolve(group_of(&spec.name), id),
            };
            let own = items(&document(origin)["dependencies"])
                .iter()
                .map(|id| locate(text(id)))
                .collect::<Result<Vec<_>, _>>()?;
            let ancestors = spec.name.match_indices('/').map(|(end, _)| &spec.name[..end]);
            let groups = ancestors.filter_map(|group| {
                change.groups.get(group).map_or(self.jobs.tables().groups.get(group), Option::as_ref)
            });
            let mut after = BTreeSet::new();
            for target in own.iter().chain(groups.flat_map(|group| &group.dependencies)) {
                let members: Vec<_> = names
                    .range(target.clone()..)
                    .take_while(|name| name.starts_with(target))
                    .filter(|name| is_within(name, target))
                    .collect();
                self.ignored.extend(members.is_empty().then(|| format!("/dependencies(/{target})")));
                after.extend(members);
            }
            spec.after =
                after.iter().map(|name| name.parse()).collect::<Result<_, _>>().map_err(Refusal::Invalid)?;
        }
        Ok(())
    }

    /// Applies all changes or none. `force` is the default of the parameter.
    pub(super) fn deploy(&mut self, mut change: ChangeSet, force: bool) -> Result<Started, Fault> {
        self.link(&mut change)?;
        let versions = self.jobs.check_submissions(change.put.clone())?;
        // An unchanged service that is not ready yet belongs to the deployment, because clients wait for its end.
        let is_done = |name: &str| self.jobs.tables().jobs[name].rollout.is_none();
        let changed =
            versions.iter().filter(|version| !self.jobs.is_current(version) || !is_done(&version.spec.name));
        let before = self.lock(
            &changed.map(|version| &version.spec.name).chain(&change.delete).cloned().collect::<Vec<_>>(),
            force,
        )?;
        change.delete.iter().try_for_each(|name| self.may_wipe(name))?;
        let mut groups = change.groups.keys().filter_map(|name| self.jobs.tables().groups.get(name));
        groups.try_for_each(|group| self.require_owner(group.owner.as_deref()))?;
        self.jobs.check_room(change.groups.values().flatten().count())?;
        self.jobs.submit(change.put)?;
        for name in &change.delete {
            self.jobs.stop(name);
            self.jobs.release_volumes(name);
        }
        change.groups.into_iter().for_each(|(name, group)| self.jobs.set_group(&name, group));
        Ok(self.track(before))
    }

    /// Applies changes and responds with the deployment, or with its steps for a dry run.
    pub(super) fn update(&mut self, mut change: ChangeSet, created: bool) -> Answered {
        if !self.switch("dryRun", false) {
            return self.deploy(change, false)?.respond(created);
        }
        self.link(&mut change)?;
        let mut actions: Vec<_> =
            change.delete.iter().map(|name| action("Stop", name, &self.jobs.current(name).origin)).collect();
        for version in
            self.jobs.check_submissions(change.put)?.iter().filter(|version| !self.jobs.is_current(version))
        {
            let name = &version.spec.name;
            let verb = match self.is_active(name).then(|| self.jobs.current(name).template) {
                None => "Start",
                Some(template) if template == version.template => "Scale",
                Some(_) => "Restart",
            };
            actions.push(action(verb, name, &version.origin));
        }
        ok(json!({ "steps": [{ "actions": actions }] }))
    }

    pub(super) fn list_deployments(&self) -> Answered {
        let listed = self.jobs.tables().deployments.iter().filter_map(|(id, deployment)| {
            let actions = actions(self.jobs, deployment, |name| self.is_visible(name));
            let affected =
                |kind: &str| actions.iter().filter_map(|action| action.get(kind).cloned()).collect::<Value>();
            let current =
                actions.iter().map(|action| merged(action.clone(), json!({ "readinessCheckResults": [] })));
            (!actions.is_empty()).then(|| {
                json!({
                    "id": id,
                    "version": format_time(deployment.at),
                    "affectedApps": affected("app"),
                    "affectedPods": affected("pod"),
                    "steps": [{ "actions": actions }],
                    "currentActions": current.collect::<Value>(),
                    "currentStep": 1,
                    "totalSteps": 1,
                })
            })
        });
        ok(listed.collect())
    }

    /// Ends a deployment. Without `force`, its services return to their previous versions.
    pub(super) fn cancel_deployment(&mut self, id: &str) -> Answered {
        let missing = || Fault::new(StatusCode::NOT_FOUND, format!("DeploymentPlan {id} does not exist"));
        let mut previous = self.jobs.tables().deployments.get(id).ok_or_else(missing)?.jobs.clone();
        previous.retain(|name, _| self.jobs.tables().jobs.contains_key(name));
        previous.keys().try_for_each(|name| self.may_change(name))?;
        self.jobs.end_deployment(id, false);
        if self.switch("force", false) {
            return Ok(HttpResponse::empty(StatusCode::ACCEPTED));
        }
        let before = self.lock(&previous.keys().cloned().collect::<Vec<_>>(), true)?;
        for (name, number) in previous {
            if number.is_some() { self.jobs.roll_back(&name, number)? } else { self.jobs.stop(&name) }
        }
        self.track(before).respond(false)
    }

    pub(super) fn queue(&self) -> Answered {
        let names = self.services("").into_iter();
        let waiting =
            names.filter(|name| self.jobs.waits_for_resources(name) || self.jobs.next_retry(name).is_some());
        ok(json!({ "queue": waiting.map(|name| self.queue_entry(&name)).collect::<Value>() }))
    }

    fn queue_entry(&self, name: &str) -> Value {
        let (version, obstacles) = (self.jobs.current(name), self.jobs.obstacles(name));
        let reason_of = |obstacle: &Obstacle| match obstacle {
            Obstacle::Constraint(_) | Obstacle::Member => "UnfulfilledConstraint",
            Obstacle::Volume(_) => "NoCorrespondingReservationFound",
            Obstacle::Resource(name) if name == "cpus" => "InsufficientCpus",
            Obstacle::Resource(name) if name == "mem" => "InsufficientMemory",
            Obstacle::Resource(name) if name == "gpus" => "InsufficientGpus",
            Obstacle::Resource(_) => "InsufficientDisk",
            Obstacle::Port(_) => "InsufficientPorts",
        };
        let mut remaining = obstacles.len();
        let funnel = REASONS.map(|reason| {
            let declined = obstacles.iter().filter(|(_, _, obstacle)| reason_of(obstacle) == reason).count();
            remaining -= declined;
            json!({ "reason": reason, "declined": declined, "processed": remaining + declined })
        });
        let placed = self
            .jobs
            .tasks(name)
            .filter(|task| task.template == version.template && task.kill_at.is_none())
            .count();
        let unused_at = self.jobs.last_unused_offer(name).filter(|_| !obstacles.is_empty()).map(format_time);
        let unused = obstacles.iter().map(|(id, agent, obstacle)| {
            let offer = json!({ "id": id, "agentId": id, "hostname": agent.hostname, "resources": [], "attributes": [] });
            json!({ "offer": offer, "timestamp": unused_at, "reason": [reason_of(obstacle)] })
        });
        let kind = if self.is_pod(name) { "pod" } else { "app" };
        let delay = self.jobs.next_retry(name).map(|at| at.since(self.jobs.now()).as_secs());
        json!({
            kind: render::definition(version),
            "count": (version.spec.size() as usize).saturating_sub(placed),
            "delay": { "timeLeftSeconds": delay.unwrap_or(0), "overdue": delay.is_none() },
            "since": format_time(version.at),
            "lastUnusedOffers": self.embeds("lastUnusedOffers").then(|| unused.collect::<Value>()),
            "processedOffersSummary": {
                "processedOffersCount": obstacles.len(),
                "unusedOffersCount": obstacles.len(),
                "lastUnusedOfferAt": unused_at,
                "lastUsedOfferAt": self.jobs.last_used_offer(name).map(format_time),
                "rejectSummaryLastOffers": funnel,
                "rejectSummaryLaunchAttempt": funnel,
            },
        })
    }

    pub(super) fn reset_delay(&mut self, name: &str) -> Answered {
        if !self.is_app(name) && !self.is_pod(name) {
            return Err(Fault::new(
                StatusCode::NOT_FOUND,
                format!("Application /{name} not found in tasks queue."),
            ));
        }
        self.may_change(name)?;
        self.jobs.reset_backoff(name);
        Ok(HttpResponse::empty(StatusCode::NO_CONTENT))
    }
}
