//! Deployments and the launch queue.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use jobs::core::{AppGroup, Deployment, JobOrigin, Jobs, Obstacle, Refusal, Submission, UnfitAgent};
use jobs::time::format_time;
use libactor::Time;
use libactor::http::{HttpResponse, StatusCode};
use serde_json::{Value, json};

use super::{Answered, Fault, group_of, is_within, ok, render, resolve};
use crate::json::{items, merged, text, without_nulls};
use crate::{ApiCall, document};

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
    pub(super) delete: Vec<JobId>,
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

fn action(verb: &str, name: &JobId, origin: &JobOrigin) -> Value {
    match origin {
        JobOrigin::Pod(_) => json!({ "action": format!("{verb}Pod"), "pod": format!("/{name}") }),
        _ => json!({ "action": format!("{verb}Application"), "app": format!("/{name}") }),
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
        let before = before.and_then(|number| jobs.find_version(name, number));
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
    pub(super) fn deployments_of(&self, name: &JobId) -> impl Iterator<Item = &String> {
        self.caller
            .jobs
            .tables()
            .deployments
            .iter()
            .filter(move |(_, deployment)| deployment.jobs.contains_key(name))
            .map(|(id, _)| id)
    }

    /// Checks that the client may change services now. Returns their current versions.
    pub(super) fn lock(&self, names: &[JobId], force: bool) -> Result<BTreeMap<JobId, Option<u64>>, Fault> {
        self.caller.require_owner(self.caller.principal().as_deref())?;
        names.iter().try_for_each(|name| self.caller.may_change(name))?;
        if names.len() > MAX_SERVICES {
            return Err(Fault::invalid("/", &format!("a deployment can change at most {MAX_SERVICES} apps")));
        }
        let jobs = &self.caller.jobs.tables().jobs;
        let unfinished = names.iter().filter(|name| {
            jobs.get(*name).is_some_and(|job| job.update_failure.is_none() && job.is_active())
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
            .map(|name| (name.clone(), jobs.get(name).filter(|job| job.is_active()).map(|job| job.version)))
            .collect())
    }

    /// Starts a deployment for services that were changed after [`Self::lock`].
    pub(super) fn track(&mut self, before: BTreeMap<JobId, Option<u64>>) -> Started {
        let id = self.caller.jobs.start_deployment(before);
        let at = self.caller.jobs.tables().deployments[&id].at;
        Started { id, at }
    }

    /// Turns the dependencies of apps and of their groups into those of jobs. Marathon ignores unknown ones.
    fn link(&mut self, change: &mut ChangeSet) -> Result<(), Fault> {
        let mut names: BTreeSet<JobId> =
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
                change.groups.get(group).map_or(self.caller.jobs.tables().groups.get(group), Option::as_ref)
            });
            let mut after = BTreeSet::new();
            for target in own.iter().chain(groups.flat_map(|group| &group.dependencies)) {
                let members: Vec<_> = names
                    .range(JobId::from(target.as_str())..)
                    .take_while(|name| name.starts_with(target))
                    .filter(|name| is_within(name, target))
                    .collect();
                self.ignored.extend(members.is_empty().then(|| format!("/dependencies(/{target})")));
                after.extend(members);
            }
            spec.after =
                after.iter().map(|name| name.parse()).collect::<Result<_, _>>().map_err(Refusal::from)?;
        }
        Ok(())
    }

    /// Applies all changes or none. `force` is the default of the parameter.
    pub(super) fn deploy(&mut self, mut change: ChangeSet, force: bool) -> Result<Started, Fault> {
        self.link(&mut change)?;
        let versions = self.caller.jobs.check_submissions(change.put.clone())?;
        // An unchanged service that is not ready yet belongs to the deployment, because clients wait for its
        // end.
        let is_done = |name: &JobId| self.caller.jobs.tables().jobs[name].rollout.is_none();
        let changed = versions
            .iter()
            .filter(|version| !self.caller.jobs.is_current(version) || !is_done(&version.spec.name));
        let before = self.lock(
            &changed.map(|version| &version.spec.name).chain(&change.delete).cloned().collect::<Vec<_>>(),
            force,
        )?;
        change.delete.iter().try_for_each(|name| self.caller.may_wipe(name))?;
        let mut groups = change.groups.keys().filter_map(|name| self.caller.jobs.tables().groups.get(name));
        groups.try_for_each(|group| self.caller.require_owner(group.owner.as_deref()))?;
        self.caller.jobs.check_room(change.groups.values().flatten().count())?;
        self.caller.jobs.submit(change.put)?;
        for name in &change.delete {
            self.caller.jobs.stop(name);
            self.caller.jobs.release_volumes(name);
        }
        for (name, group) in change.groups {
            self.caller.jobs.set_group(name, group);
        }
        Ok(self.track(before))
    }

    /// Applies changes and responds with the deployment, or with its steps for a dry run.
    pub(super) fn update(&mut self, mut change: ChangeSet, created: bool) -> Answered {
        if !self.switch("dryRun", false) {
            return self.deploy(change, false)?.respond(created);
        }
        self.link(&mut change)?;
        let mut actions: Vec<_> = change
            .delete
            .iter()
            .map(|name| action("Stop", name, &self.caller.jobs.current(name).origin))
            .collect();
        for version in self
            .caller
            .jobs
            .check_submissions(change.put)?
            .iter()
            .filter(|version| !self.caller.jobs.is_current(version))
        {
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
        let listed = self.caller.jobs.tables().deployments.iter().filter_map(|(id, deployment)| {
            let actions = actions(self.caller.jobs, deployment, |name| self.caller.is_visible(name));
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
        let mut previous = self.caller.jobs.tables().deployments.get(id).ok_or_else(missing)?.jobs.clone();
        previous.retain(|name, _| self.caller.jobs.tables().jobs.contains_key(name));
        previous.keys().try_for_each(|name| self.caller.may_change(name))?;
        self.caller.jobs.cancel_deployment(id.to_owned());
        if self.switch("force", false) {
            return Ok(HttpResponse::empty(StatusCode::ACCEPTED));
        }
        let before = self.lock(&previous.keys().cloned().collect::<Vec<_>>(), true)?;
        for (name, number) in previous {
            if number.is_some() {
                self.caller.jobs.roll_back(&name, number)?
            } else {
                self.caller.jobs.stop(&name)
            }
        }
        self.track(before).respond(false)
    }

    pub(super) fn queue(&self) -> Answered {
        let names = self.services("").into_iter();
        let waiting = names.filter(|name| {
            self.caller.jobs.waits_for_resources(name) || self.caller.jobs.next_retry(name).is_some()
        });
        ok(json!({ "queue": waiting.map(|name| self.queue_entry(&name)).collect::<Value>() }))
    }

    fn queue_entry(&self, name: &JobId) -> Value {
        let version = self.caller.jobs.current(name);
        let obstacles = self.caller.jobs.unfit_agents(name);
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
            let declined = obstacles.iter().filter(|agent| reason_of(&agent.obstacle) == reason).count();
            remaining -= declined;
            json!({ "reason": reason, "declined": declined, "processed": remaining + declined })
        });
        let placed = self
            .caller
            .jobs
            .tasks(name)
            .filter(|task| task.template == version.template && task.kill_at.is_none())
            .count();
        let unused_at =
            self.caller.jobs.last_unused_offer(name).filter(|_| !obstacles.is_empty()).map(format_time);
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
        let delay = self.caller.jobs.next_retry(name).map(|at| at.since(self.caller.jobs.now()).as_secs());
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
                "lastUsedOfferAt": self.caller.jobs.last_used_offer(name).map(format_time),
                "rejectSummaryLastOffers": funnel,
                "rejectSummaryLaunchAttempt": funnel,
            },
        })
    }

    pub(super) fn reset_delay(&mut self, name: &JobId) -> Answered {
        if !self.is_app(name) && !self.is_pod(name) {
            return Err(Fault::new(
                StatusCode::NOT_FOUND,
                format!("Application /{name} not found in tasks queue."),
            ));
        }
        self.caller.may_change(name)?;
        self.caller.jobs.reset_backoff(name);
        Ok(HttpResponse::empty(StatusCode::NO_CONTENT))
    }
}
