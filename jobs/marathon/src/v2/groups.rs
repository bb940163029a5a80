//! `/v2/groups`. A group exists if it was created, or if it contains a service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use api::job_file::JobId;
use api::job_file::limits::MAX_LIST_ITEMS;
use jobs::core::{AppGroup, JobOrigin, JobVersion};
use jobs::http::DefaultUser;
use jobs::time::format_time;
use libactor::Time;
use libactor::http::Method;
use serde_json::{Value, json};

use super::app_file::modernize;
use super::apps::timestamp;
use super::deployments::ChangeSet;
use super::{Answered, Fault, ancestors, group_of, is_within, ok, render, resolve};
use crate::ApiCall;
use crate::json::{items, text};
use crate::shape::{conform, template};

static GROUP: LazyLock<Value> = LazyLock::new(|| {
    template(
        r##"{"?id": "", "?apps": [], "?groups": [], "?dependencies": [""], "?scaleBy": 0.0, "?version": "", "-pods": null, "#enforceRole": false}"##,
    )
});

/// A group with its content, from which a response is rendered in one pass.
#[derive(Default)]
struct GroupNode<'a> {
    services: Vec<&'a JobVersion>,
    /// The direct subgroups by their whole names.
    groups: BTreeMap<&'a str, GroupNode<'a>>,
    /// The time of the newest version within the group, at any depth.
    at: Time,
}

impl<'a> GroupNode<'a> {
    /// Returns the node of a group within this one, whose name is `root`. The nodes on the way get at least the time `at`.
    fn descend(&mut self, root: &str, group: &'a str, at: Time) -> &mut Self {
        self.at = self.at.max(at);
        let mut node = self;
        for name in ancestors(group).chain([group]).filter(|name| name.len() > root.len()) {
            node = node.groups.entry(name).or_default();
            node.at = node.at.max(at);
        }
        node
    }
}

impl ApiCall<'_> {
    pub(super) fn groups(&mut self, path: &[&str]) -> Answered {
        match (&self.request.method, path) {
            (&Method::GET, [id @ .., "versions"]) => {
                let group = self.existing_group(id)?;
                let mut times: BTreeSet<Time> =
                    self.group_record(&group).map(|group| group.at).into_iter().collect();
                times.extend(
                    self.services(&group)
                        .iter()
                        .flat_map(|name| self.versions(name))
                        .map(|version| version.at),
                );
                ok(times.into_iter().rev().map(format_time).collect())
            }
            (&Method::GET, [id @ .., "versions", time]) => {
                let group = self.existing_group(id)?;
                ok(self.tree(&group, &self.content_at(&group, timestamp(time)?)))
            }
            (&Method::GET, id) => {
                let group = self.existing_group(id)?;
                ok(self.tree(
                    &group,
                    &self
                        .services(&group)
                        .iter()
                        .map(|name| &**self.caller.jobs.current(name))
                        .collect::<Vec<_>>(),
                ))
            }
            (&Method::PUT, [id @ .., "versions", time]) => {
                self.restore_group(&self.existing_group(id)?, time)
            }
            (&Method::PUT | &Method::POST, id) => self.put_group(&resolve("", &id.join("/"))?),
            (&Method::DELETE, id) => {
                let mut change = ChangeSet::default();
                self.delete_group(&self.existing_group(id)?, &mut change);
                self.deploy(change, false)?.respond(false)
            }
            _ => Err(Fault::no_route()),
        }
    }

    pub(super) fn group_record(&self, group: &str) -> Option<&AppGroup> {
        self.caller.jobs.tables().groups.get(&self.key(group))
    }

    /// Returns the groups that were created within a group, including that one.
    fn created_groups(&self, group: &str) -> Vec<&str> {
        let names = self.caller.jobs.tables().groups.names_in(&self.team, group).map(JobId::base);
        names.filter(|name| is_within(name, group)).collect()
    }

    fn existing_group(&self, id: &[&str]) -> Result<String, Fault> {
        let group = id.join("/");
        let is_created = !self.created_groups(&group).is_empty();
        let exists =
            group.is_empty() || is_created || self.services(&group).iter().any(|name| name.base() != group);
        if exists { Ok(group) } else { Err(Fault::missing("Group", &group)) }
    }

    /// Returns the direct subgroups of a group that contains these services.
    fn subgroups<'n>(&'n self, group: &str, services: impl Iterator<Item = &'n JobId>) -> BTreeSet<String> {
        let all = services.map(|name| group_of(name.base())).chain(self.created_groups(group));
        let depth = group.split_terminator('/').count() + 1;
        all.filter(|other| *other != group && is_within(other, group))
            .map(|other| other.split('/').take(depth).collect::<Vec<_>>().join("/"))
            .collect()
    }

    /// Returns the services that a group had at a time, as far as they are in the history.
    fn content_at(&self, group: &str, time: Time) -> Vec<&JobVersion> {
        let jobs = &self.caller.jobs.tables().jobs;
        let within = self
            .caller
            .jobs
            .catalog()
            .services_in(&self.team, group)
            .filter(|name| is_within(name.base(), group));
        let existing = within.filter(|name| jobs[*name].ended_at.is_none_or(|end| end > time));
        existing.filter_map(|name| self.versions(name).find(|version| version.at <= time)).collect()
    }

    fn tree(&self, group: &str, content: &[&JobVersion]) -> Value {
        let mut root = GroupNode::default();
        for created in self.created_groups(group) {
            root.descend(group, created, Time::default());
        }
        for version in content.iter().filter(|version| version.spec.name.base() != group) {
            root.descend(group, group_of(version.spec.name.base()), version.at).services.push(version);
        }
        self.render_group(group, root)
    }

    fn render_group(&self, group: &str, node: GroupNode<'_>) -> Value {
        let (apps, pods): (Vec<_>, Vec<_>) =
            node.services.into_iter().partition(|version| matches!(version.origin, JobOrigin::App(_)));
        let app = |version: &JobVersion| {
            if self.caller.jobs.current(&version.spec.name).number == version.number {
                self.app(&version.spec.name, false)
            } else {
                render::definition(version)
            }
        };
        let record = self.group_record(group);
        let at = record.map_or(node.at, |record| record.at.max(node.at));
        let dependencies = record.iter().flat_map(|record| &record.dependencies);
        // The macro would copy the nested values once for each level.
        let mut shown = json!({ "id": format!("/{group}"), "version": format_time(at) });
        shown["apps"] = apps.into_iter().map(app).collect();
        shown["pods"] = pods.into_iter().map(render::definition).collect();
        shown["groups"] = node.groups.into_iter().map(|(name, node)| self.render_group(name, node)).collect();
        shown["dependencies"] = dependencies.map(|name| format!("/{name}")).collect();
        shown
    }

    fn delete_group(&self, group: &str, change: &mut ChangeSet) {
        change.delete.extend(self.services(group));
        change.groups.extend(self.created_groups(group).into_iter().map(|name| (name.to_owned(), None)));
    }

    fn restore_group(&mut self, group: &str, time: &str) -> Answered {
        let content = self.content_at(group, timestamp(time)?);
        let restored: BTreeSet<&JobId> = content.iter().map(|version| &version.spec.name).collect();
        // A service whose early versions have left the history must not be taken for a later one, and be
        // deleted.
        let delete: Vec<_> =
            self.services(group).into_iter().filter(|name| !restored.contains(name)).collect();
        if content.is_empty()
            || delete.iter().any(|name| self.versions(name).all(|version| version.number > 1))
        {
            return Err(Fault::unknown(format!("Group '/{group}' does not exist in version {time}")));
        }
        self.update(
            ChangeSet { put: content.into_iter().map(Into::into).collect(), delete, ..ChangeSet::default() },
            false,
        )
    }

    fn put_group(&mut self, base: &str) -> Answered {
        let body = conform(&self.body()?, &GROUP, "", &mut self.ignored)?;
        let is_post = self.request.method == Method::POST;
        let group =
            if is_post || base.is_empty() { resolve(base, text(&body["id"]))? } else { base.to_owned() };
        let exists = self.existing_group(&[&group]).is_ok();
        if is_post && exists {
            return Err(Fault::conflict(format!(
                "Group /{group} is already created. Use PUT to change this group."
            )));
        }
        if let Some(time) =
            body["version"].as_str().filter(|_| body["apps"].is_null() && body["groups"].is_null())
        {
            return self.restore_group(&group, time);
        }
        let mut change = ChangeSet::default();
        if let Some(factor) = body["scaleBy"].as_f64() {
            if factor < 0.0 {
                return Err(Fault::invalid("/scaleBy", "must not be negative"));
            }
            let scaled = |name: &JobId| {
                self.scaled(
                    name,
                    (f64::from(self.caller.jobs.current(name).spec.size()) * factor).ceil() as u64,
                )
            };
            change.put = self.services(&group).iter().map(scaled).collect::<Result<_, _>>()?;
        }
        self.read_group(body, &group, "", &mut change)?;
        let kept: BTreeSet<&JobId> = change.put.iter().map(|submission| &submission.spec.name).collect();
        change.delete.retain(|name| !kept.contains(name));
        self.update(change, !exists)
    }

    /// Adds the changes for a group. Apps and subgroups that a given list omits are deleted.
    fn read_group(
        &mut self,
        mut body: Value,
        group: &str,
        path: &str,
        change: &mut ChangeSet,
    ) -> Result<(), Fault> {
        if !change.described.insert(group.to_owned()) {
            return Err(Fault::invalid(&format!("{path}/id"), "the request names a group twice"));
        }
        let old = self.group_record(group);
        let services = self.services(group);
        let dependencies: Vec<String> = match body.get("dependencies") {
            Some(ids) => items(ids).iter().map(|id| resolve(group, text(id))).collect::<Result<_, _>>()?,
            None => old.map(|old| old.dependencies.clone()).unwrap_or_default(),
        };
        if dependencies.len() > MAX_LIST_ITEMS {
            return Err(Fault::invalid(
                "/dependencies",
                &format!("can have at most {MAX_LIST_ITEMS} entries"),
            ));
        }
        let at = self.caller.jobs.admission(&self.caller.requester).version_time();
        let owner = old.map_or_else(|| self.caller.principal(), |old| old.owner.clone());
        // Scaling needs no new record, so that a team at its limits can still scale down. As in Marathon, scaling a
        // missing group creates it.
        if old.is_some() || services.is_empty() || body["scaleBy"].is_null() || !dependencies.is_empty() {
            change.groups.insert(group.to_owned(), Some(AppGroup { at, owner, dependencies }));
        }
        if body["apps"].is_array() {
            change.delete.extend(
                services.iter().filter(|name| group_of(name.base()) == group && self.is_app(name)).cloned(),
            );
        }
        let require_within = |name: &str, path: &str| {
            let problem =
                || Fault::invalid(&format!("{path}/id"), &format!("Identifier is not child of /{group}"));
            (name != group && is_within(name, group)).then_some(()).ok_or_else(problem)
        };
        for (index, app) in items(&body["apps"]).iter().enumerate() {
            let path = format!("{path}/apps({index})");
            let submission =
                self.read_app(&modernize(app.clone())?, group, &path, DefaultUser::Submitter(None))?;
            require_within(submission.spec.name.base(), &path)?;
            change.put.push(submission);
        }
        let mut omitted =
            if body["groups"].is_array() { self.subgroups(group, services.iter()) } else { BTreeSet::new() };
        let subgroups = body.get_mut("groups").and_then(Value::as_array_mut);
        for (index, subgroup) in subgroups.into_iter().flatten().enumerate() {
            let path = format!("{path}/groups({index})");
            // The original is dropped here. Otherwise each level would retain a copy of all levels below it.
            let subgroup = conform(&subgroup.take(), &GROUP, &path, &mut self.ignored)?;
            let name = resolve(group, text(&subgroup["id"]))?;
            require_within(&name, &path)?;
            for listed in ancestors(&name).chain([name.as_str()]) {
                omitted.remove(listed);
            }
            self.read_group(subgroup, &name, &path, change)?;
        }
        for other in &omitted {
            self.delete_group(other, change);
        }
        Ok(())
    }
}
