//! The instructions for a container that Mesos does not have. [`protocol::task`] names their readers.

use api::job_file::{AutoscaleSpec, CheckSpec, JobKind, JobSpec, Sidecar};
use protocol::directory::ServiceMembership;
use protocol::pod::{MemberKind, MemberPolicy, Readiness};
use protocol::task::{ContainerNeeds, Execution, OnDrain, Supervision};

use super::{Member, TaskContext, runtime};

fn member_policy(fields: &Sidecar) -> MemberPolicy {
    let kind = if fields.main {
        MemberKind::Main
    } else if fields.init {
        MemberKind::Init
    } else {
        MemberKind::Sidecar
    };
    MemberPolicy {
        kind,
        may_fail: fields.may_fail,
        readiness: fields.ready.is_some().then_some(Readiness::Check),
    }
}

fn on_drain(spec: &JobSpec) -> OnDrain {
    if spec.every_agent {
        OnDrain::Stay
    } else if spec.kind() == JobKind::Service && !spec.is_exclusive() && !spec.is_bound() {
        OnDrain::Move
    } else {
        OnDrain::Kill
    }
}

impl TaskContext<'_> {
    pub(super) fn supervision(&self, member: Member<'_>) -> Supervision {
        let spec = &self.version.spec;
        Supervision {
            member: member_policy(member.fields),
            on_drain: on_drain(spec),
            origin: self.origin.clone().filter(|_| member.is_own).map(Box::new),
            gpus: self.task.gpus.clone().filter(|_| member.is_own),
            is_session: self.version.is_session(),
            reports_load: spec.autoscale.as_deref().is_some_and(AutoscaleSpec::needs_samples),
        }
    }

    pub(super) fn needs(&self, member: Member<'_>) -> ContainerNeeds {
        let spec = &self.version.spec;
        ContainerNeeds {
            options: runtime::options(spec),
            borrowed_volumes: self.borrowed.to_vec(),
            disk: None,
            has_program: spec.steps.is_some() || spec.ingress.is_some(),
            uses_any_port: spec.ingress.is_some(),
            membership: self.membership(member).unwrap_or_default(),
        }
    }

    pub(super) fn execution(&self, member: Member<'_>, readiness: Option<&CheckSpec>) -> Execution {
        let spec = &self.version.spec;
        let statuses = spec.readiness.iter().flat_map(|check| &check.statuses).copied();
        Execution {
            setup: None,
            has_steps: spec.steps.is_some(),
            warning: spec.signal.as_deref().copied(),
            readiness: readiness.map(CheckSpec::readiness_policy).unwrap_or_default(),
            serving_statuses: (member.is_own && spec.joins_cluster_network()).then(|| statuses.collect()),
        }
    }

    fn membership(&self, member: Member<'_>) -> Option<ServiceMembership> {
        let spec = &self.version.spec;
        (member.is_own && spec.joins_cluster_network()).then(|| ServiceMembership {
            group: crate::core::group_of(&spec.name).to_owned(),
            service: (spec.kind() == JobKind::Service).then(|| spec.name.to_string()),
            index: self.task.position,
        })
    }
}
