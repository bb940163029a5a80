//! Deployments and the launch queue.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use jobs::core::{AppGroup, Deployment, JobOrigin, Jobs, Obstacle, Refusal, Submission, UnfitAgent};
use jobs::time::format_time;
use libactor::Time;
use libactor::http::{HttpResponse, StatusCode};
use serde_json::{Value, json};

use super::{Answered, Fault, ancestors, group_of, ok, render, resolve};
use crate::json::{items, merged, text, without_nulls};
use crate::{ApiCall, app_id, document};

/// Maximum number of services in one deployment.
const MAX_SERVICES: usize = 5000;
/// Maximum length of their names together, in bytes. The record must fit into a value of the store.
const MAX_NAMES_BYTES: usize = 800_000;
/// Maximum number of dependencies between the services of a request. One on a group counts for each of its services.
const MAX_DEPENDENCIES: usize = 50_000;
/// Maximum number of services of one request that are checked for a warning. Each check may inspect all agents.
const MAX_CHECKED_SERVICES: usize = 20;
/// Maximum number of entries of the queue that name the agents on which they do not fit.
const MAX_EXPLAINED_SERVICES: usize = 100;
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
    pub(super) delete: Vec<JobId>,
    /// Groups to create or change, and without a value to delete.
    pub(super) groups: BTreeMap<String, Option<AppGroup>>,
    /// The groups that the body has described so far.
    pub(super) described: BTreeSet<String>,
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

fn action(verb: &str, name: &JobId, origin: &JobOrigin) -> Value {
    match origin {
        JobOrigin::Pod(_) => json!({ "action": format!("{verb}Pod"), "pod": app_id(name) }),
        _ => json!({ "action": format!("{verb}Application"), "app": app_id(name) }),
    }
}

/// Returns the actions of a deployment for the services that a client may see. All run in one step: each
/// service waits for its own dependencies.
pub(super) fn actions(
    jobs: &Jobs,
    deployment: &Deployment,
    is_visible: impl Fn(&JobId) -> bool,
) -> Vec<Value> {
    let visible =
        deployment.jobs.iter().filter(|(name, _)| jobs.tables().jobs.contains_key(*name) && is_visible(name));
    let actions = visible.map(|(name, before)| {
        let current = jobs.current(name);
        let before = before.and_then(|number| jobs.tables().find_version(name, number));
        let verb = match before {
            _ if !jobs.is_active(name) => "Stop",
            Some(before) if before.template != current.template => "Restart",
            _ => "Scale",
        };
        action(verb, name, &current.origin)
    });
    actions.collect()
}

impl ApiCall<'_> {
    /// Checks that no deployment is changing some services. Returns their current versions.
    pub(super) fn lock(&self, names: &[JobId], force: bool) -> Result<BTreeMap<JobId, Option<u64>>, Fault> {
        if names.len() > MAX_SERVICES || names.iter().map(|name| name.len()).sum::<usize>() > MAX_NAMES_BYTES
        {
            let problem =
                format!("a deployment can change at most {MAX_SERVICES} apps, and fewer with long names");
            return Err(Fault::invalid("/", &problem));
        }
        let jobs = &self.caller.jobs.tables().jobs;
        let unfinished = names.iter().filter(|name| {
            jobs.get(*name).is_some_and(|job| job.update_failure.is_none() && job.is_active())
        });
        let ids: BTreeSet<_> =
            unfinished.filter_map(|name| self.caller.jobs.deployment_of(name)).map(JobId::base).collect();
        if !ids.is_empty() && !self.switch("force", force) {
            let message = "App is locked by one or more deployments. Override with the option '?force=true'. View details at \
                           '/v2/deployments/<DEPLOYMENT_ID>'.";
            let rest =
                format!(r#","deployments":{}"#, ids.iter().map(|id| json!({ "id": id })).collect::<Value>());
            return Err(Fault { rest, ..Fault::conflict(message) });
        }
        Ok(names
            .iter()
            .map(|name| (name.clone(), jobs.get(name).filter(|job| job.is_active()).map(|job| job.version)))
            .collect())
    }

    /// Starts a deployment for services that were changed after [`Self::lock`].
    pub(super) fn track(&mut self, before: BTreeMap<JobId, Option<u64>>) -> Started {
        let id = self.caller.jobs.start_deployment(&self.team, before);
        let at = self.caller.jobs.tables().deployments[&id].at;
        Started { id: id.base().to_owned(), at }
    }

    /// Turns the dependencies of apps and of their groups into those of jobs. Marathon ignores unknown ones.
    fn link(&mut self, change: &mut ChangeSet) -> Result<(), Fault> {
        let mut keys: BTreeSet<JobId> = self.services("").into_iter().collect();
        for name in &change.delete {
            keys.remove(name);
        }
        keys.extend(change.put.iter().map(|submission| submission.spec.name.clone()));
        let mut members: BTreeMap<&str, Vec<&JobId>> = BTreeMap::new();
        for key in &keys {
            for target in ancestors(key.base()).chain([key.base(), ""]) {
                members.entry(target).or_default().push(key);
            }
        }
        let mut count = 0;
        for Submission { spec, origin, .. } in &mut change.put {
            let name = spec.name.base();
            // Versions of Marathon differ in whether a relative ID starts at the app or at its group.
            let locate = |id| match resolve(name, id) {
                Ok(target) if members.contains_key(target.as_str()) => Ok(target),
                _ => resolve(group_of(name), id),
            };
            let mut targets = items(&document(origin)["dependencies"])
                .iter()
                .map(|id| locate(text(id)))
                .collect::<Result<Vec<_>, _>>()?;
            for group in ancestors(name) {
                let record = change.groups.get(group).map_or(self.group_record(group), Option::as_ref);
                targets.extend(record.iter().flat_map(|record| &record.dependencies).cloned());
            }
            let mut after: BTreeSet<&JobId> = BTreeSet::new();
            for target in targets {
                let found = members.get(target.as_str());
                count += found.map_or(1, Vec::len);
                if count > MAX_DEPENDENCIES {
                    let problem =
                        format!("a request can have at most {MAX_DEPENDENCIES} dependencies between apps");
                    return Err(Fault::invalid("/dependencies", &problem));
                }
                self.ignored.extend(found.is_none().then(|| format!("/dependencies(/{target})")));
                after.extend(found.into_iter().flatten());
            }
            spec.lifecycle.after =
                after.iter().map(|name| name.parse()).collect::<Result<_, _>>().map_err(Refusal::from)?;
        }
        Ok(())
    }

    /// Checks that the client may make all changes of a request.
    fn authorize(&self, change: &ChangeSet) -> Result<(), Refusal> {
        let own = self.caller.principal();
        if change.delete.is_empty() {
            self.caller.may_deploy(&self.team, own.as_deref())?;
        }
        for submission in &change.put {
            self.caller.may_change(&submission.spec.name)?;
        }
        for name in &change.delete {
            self.caller.may_stop(name)?;
            self.caller.may_wipe(name)?;
        }
        for name in change.groups.keys() {
            let creator = self.group_record(name).map_or(&own, |group| &group.owner);
            self.caller.may_deploy(&self.team, creator.as_deref())?;
        }
        Ok(())
    }

    /// Applies all changes or none. `force` is the default of the parameter.
    pub(super) fn deploy(&mut self, mut change: ChangeSet, force: bool) -> Result<Started, Fault> {
        self.authorize(&change)?;
        self.link(&mut change)?;
        let versions =
            self.caller.jobs.admission(&self.caller.requester).check_submissions(change.put.clone())?;
        // An unchanged service that is not ready yet belongs to the deployment, because clients wait for its
        // end.
        let is_done = |name: &JobId| self.caller.jobs.tables().jobs[name].rollout.is_none();
        let changed = versions.iter().filter(|version| {
            !self.caller.jobs.admission(&self.caller.requester).is_current(version)
                || !is_done(&version.spec.name)
        });
        let before = self.lock(
            &changed.map(|version| &version.spec.name).chain(&change.delete).cloned().collect::<Vec<_>>(),
            force,
        )?;
        let groups = change.groups.iter().filter_map(|(name, group)| Some((self.key(name), group.as_ref()?)));
        self.caller.jobs.admission(&self.caller.requester).check_room(&self.team, &versions, groups)?;
        self.caller.jobs.submit(change.put, &self.caller.requester)?;
        let starting = versions
            .iter()
            .map(|version| &version.spec)
            .filter(|spec| spec.size() > 0 && before.contains_key(&spec.name));
        self.warning = starting.take(MAX_CHECKED_SERVICES).find_map(|spec| {
            let reason = self.caller.jobs.queue_view().why_impossible(&spec.name)?;
            Some(format!("{}: {reason}", app_id(&spec.name)))
        });
        for name in &change.delete {
            self.caller.jobs.stop(name);
            // An app that an update or a rollback of its group merely omits retains its data.
            if self.request.method == libactor::http::Method::DELETE {
                self.caller.jobs.release_volumes(name);
            }
        }
        for (name, group) in change.groups {
            self.caller.jobs.set_group(self.key(&name), group);
        }
        Ok(self.track(before))
    }

    /// Applies changes and responds with the deployment, or with its steps for a dry run.
    pub(super) fn update(&mut self, mut change: ChangeSet, created: bool) -> Answered {
        if !self.switch("dryRun", false) {
            return self.deploy(change, false)?.respond(created);
        }
        self.authorize(&change)?;
        self.link(&mut change)?;
        let mut actions: Vec<_> = change
            .delete
            .iter()
            .map(|name| action("Stop", name, &self.caller.jobs.current(name).origin))
            .collect();
        let admission = self.caller.jobs.admission(&self.caller.requester);
        let versions = admission.check_submissions(change.put)?;
        for version in versions.iter().filter(|version| !admission.is_current(version)) {
            let name = &version.spec.name;
            let verb = match self.caller.is_active(name).then(|| self.caller.jobs.current(name).template) {
                None => "Start",
                Some(template) if template == version.template => "Scale",
                Some(_) => "Restart",
            };
            actions.push(action(verb, name, &version.origin));
        }
        ok(json!({ "steps": [{ "actions": actions }] }))
    }

    pub(super) fn list_deployments(&self) -> Answered {
        let deployments = &self.caller.jobs.tables().deployments;
        let listed = deployments.names_in(&self.team, "").filter_map(|id| {
            let deployment = &deployments[id];
            let actions = actions(self.caller.jobs, deployment, |name| self.caller.is_visible(name));
            let affected =
                |kind: &str| actions.iter().filter_map(|action| action.get(kind).cloned()).collect::<Value>();
            let current =
                actions.iter().map(|action| merged(action.clone(), json!({ "readinessCheckResults": [] })));
            (!actions.is_empty()).then(|| {
                json!({
                    "id": id.base(),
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
        let missing = || Fault::unknown(format!("DeploymentPlan {id} does not exist"));
        let mut previous =
            self.caller.jobs.tables().deployments.get(&self.key(id)).ok_or_else(missing)?.jobs.clone();
        previous.retain(|name, _| self.caller.jobs.tables().jobs.contains_key(name));
        self.caller.may_deploy(&self.team, self.caller.principal().as_deref())?;
        previous.keys().try_for_each(|name| self.caller.may_change(name))?;
        self.caller.jobs.cancel_deployment(self.key(id));
        if self.switch("force", false) {
            return Ok(HttpResponse::empty(StatusCode::ACCEPTED));
        }
        let before = self.lock(&previous.keys().cloned().collect::<Vec<_>>(), true)?;
        for (name, number) in previous {
            if number.is_some() {
                self.caller.jobs.roll_back(&name, number, &self.caller.requester)?
            } else {
                self.caller.jobs.stop(&name)
            }
        }
        self.track(before).respond(false)
    }

    pub(super) fn queue(&self) -> Answered {
        let names = self.services("").into_iter();
        let waiting = names.filter(|name| {
            self.caller.jobs.queue().waits_for_resources(name)
                || self.caller.jobs.job(name).next_retry().is_some()
        });
        let entries = waiting
            .enumerate()
            .map(|(position, name)| self.queue_entry(&name, position < MAX_EXPLAINED_SERVICES));
        ok(Value::from_iter([("queue", entries.collect::<Value>())]))
    }

    fn queue_entry(&self, name: &JobId, is_explained: bool) -> Value {
        let jobs = &self.caller.jobs;
        let version = jobs.current(name);
        let obstacles = if is_explained { jobs.queue_view().unfit_agents(name) } else { Vec::new() };
        let reason_of = |obstacle: &Obstacle| match obstacle {
            Obstacle::Constraint(_)
            | Obstacle::Member
            | Obstacle::FailedLaunches
            | Obstacle::PartitionLimit(_)
            | Obstacle::NoClusterNetwork
            | Obstacle::InClusterRange
            | Obstacle::NoSubnet
            | Obstacle::AddressShare
            | Obstacle::VolumeNeighbor(_)
            | Obstacle::MesosAgent => "UnfulfilledConstraint",
            Obstacle::Volume(_)
            | Obstacle::Lender(_)
            | Obstacle::DiskProfile(_)
            | Obstacle::DiskPlugin(_)
            | Obstacle::DiskZone => "NoCorrespondingReservationFound",
            Obstacle::Resource(name) if name == "cpus" => "InsufficientCpus",
            Obstacle::Resource(name) if name == "mem" => "InsufficientMemory",
            Obstacle::Resource(name) if name == "gpus" => "InsufficientGpus",
            Obstacle::Gpus(_) => "InsufficientGpus",
            Obstacle::Resource(_) => "InsufficientDisk",
            Obstacle::Port(_) => "InsufficientPorts",
        };
        let mut remaining = obstacles.len();
        let funnel = REASONS.map(|reason| {
            let declined = obstacles.iter().filter(|agent| reason_of(&agent.obstacle) == reason).count();
            remaining -= declined;
            json!({ "reason": reason, "declined": declined, "processed": remaining + declined })
        });
        let placed =
            jobs.tasks(name).filter(|task| task.template == version.template && !task.is_stopping()).count();
        let unused_at =
            jobs.queue_view().last_unused_offer(name).filter(|_| !obstacles.is_empty()).map(format_time);
        let unused = obstacles.iter().map(|UnfitAgent { id, info, obstacle }| {
            let offer = json!({
                "id": id,
                "agentId": id,
                "hostname": info.hostname,
                "resources": [],
                "attributes": [],
            });
            json!({ "offer": offer, "timestamp": unused_at, "reason": [reason_of(obstacle)] })
        });
        let kind = if self.is_pod(name) { "pod" } else { "app" };
        let delay = jobs.job(name).next_retry().map(|at| at.since(jobs.now()).as_secs());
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
                "lastUsedOfferAt": jobs.job(name).last_used_offer().map(format_time),
                "rejectSummaryLastOffers": funnel,
                "rejectSummaryLaunchAttempt": funnel,
            },
        })
    }

    pub(super) fn reset_delay(&mut self, name: &JobId) -> Answered {
        if !self.is_app(name) && !self.is_pod(name) {
            return Err(Fault::unknown(format!("Application {} not found in tasks queue.", app_id(name))));
        }
        self.caller.may_change(name)?;
        self.caller.jobs.reset_backoff(name);
        Ok(HttpResponse::empty(StatusCode::NO_CONTENT))
    }
}
