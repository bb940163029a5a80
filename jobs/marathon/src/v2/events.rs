//! `/v2/events`: server-sent events. A stream ends when the scheduler fails over, so that its client connects
//! again.

use std::collections::BTreeSet;
use std::time::Duration;

use access::{AccessPolicy, Action, ActionKind, PRINCIPAL_PARTS, Subject, decide};
use bytes::Bytes;
use jobs::core::{Attempt, DeploymentStage, EndCause, JobEvent, JobOrigin, JobVersion, Jobs, TaskEnd};
use jobs::http::may_view;
use jobs::limits::MAX_REQUESTS;
use jobs::time::format_time;
use libactor::Time;
use libactor::http::{HttpResponse, StatusCode, StreamLimits, StreamSender, stream};
use protocol::TeamName;
use serde_json::{Value, json};

use super::{Answered, Fault, deployments, render};
use crate::json::{merged, without_nulls};
use crate::{ApiCall, app_id, repeated};

const CONTENT_TYPE: &str = "text/event-stream";
/// Interval of the empty lines that show that a stream is alive.
const HEARTBEAT: Duration = Duration::from_secs(10);

type Named = (&'static str, Value);

struct EventClient {
    stream: StreamSender,
    subject: Subject,
    team: TeamName,
    /// The wanted types; empty for all.
    types: BTreeSet<String>,
}

/// An event as it is sent. All streams share its text.
struct EncodedEvent {
    kind: &'static str,
    text: Bytes,
}

impl EncodedEvent {
    fn new((kind, fields): Named, now: Time) -> Self {
        let data = merged(without_nulls(fields), json!({ "eventType": kind, "timestamp": format_time(now) }));
        Self { kind, text: format!("event: {kind}\ndata: {data}\n\n").into() }
    }
}

impl EventClient {
    /// Returns whether the stream is still open.
    fn send(&self, events: &[EncodedEvent]) -> bool {
        let mut wanted =
            events.iter().filter(|event| self.types.is_empty() || self.types.contains(event.kind));
        wanted.all(|event| self.stream.send(event.text.clone()).is_ok())
    }
}

/// The open event streams.
#[derive(Default)]
pub(crate) struct EventBus {
    clients: Vec<EventClient>,
    next_heartbeat: Time,
}

impl EventBus {
    /// Reports whether a client may open another stream. Administrators have streams of their own.
    fn has_room_for(&self, subject: &Subject) -> bool {
        let rivals = self.clients.iter().filter(|client| client.subject.is_admin() == subject.is_admin());
        let own = rivals.clone().filter(|client| client.subject.principal == subject.principal);
        rivals.count() < MAX_REQUESTS && (subject.is_admin() || own.count() < MAX_REQUESTS / PRINCIPAL_PARTS)
    }

    pub(super) fn subscribe(&mut self, call: &ApiCall<'_>) -> Answered {
        if !call.request.header("accept").is_some_and(|accept| accept.contains(CONTENT_TYPE)) {
            return Err(Fault::new(
                StatusCode::METHOD_NOT_ALLOWED,
                format!("The request needs the header 'Accept: {CONTENT_TYPE}'"),
            ));
        }
        self.clients.retain(|client| !client.stream.is_closed());
        if !self.has_room_for(&call.caller.subject) {
            return Err(Fault::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "Too many event streams are open; close one",
            ));
        }
        let (stream, body) = stream(StreamLimits::default());
        let client = EventClient {
            stream,
            subject: call.caller.subject.clone(),
            team: call.team.clone(),
            types: repeated(call.request, "event_type").map(Into::into).collect(),
        };
        let attached = ("event_stream_attached", json!({ "remoteAddress": call.request.peer.ip() }));
        if client.send(&[EncodedEvent::new(attached, call.caller.jobs.now())]) {
            self.clients.push(client);
        }
        Ok(HttpResponse::of(StatusCode::OK, CONTENT_TYPE, body))
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.clients.first().map(|_| self.next_heartbeat)
    }

    pub(crate) fn tick(&mut self, now: Time) {
        if self.next_heartbeat <= now {
            self.next_heartbeat = now + HEARTBEAT;
            self.clients.retain(|client| client.stream.send("\n".into()).is_ok());
        }
    }

    pub(crate) fn publish(&mut self, jobs: &Jobs, policy: &AccessPolicy, event: &JobEvent) {
        let team = match event {
            JobEvent::Submitted(version)
            | JobEvent::Ended(version)
            | JobEvent::Task(version, _)
            | JobEvent::Health(version, _) => version.spec.name.team(),
            JobEvent::Deployment { id, .. } => id.team(),
        };
        // An event can describe thousands of apps, so the streams of one subject share its translation.
        let mut translations: Vec<(Subject, Vec<EncodedEvent>)> = Vec::new();
        self.clients.retain(|client| {
            if client.team != team {
                return true;
            }
            if !decide(policy, &client.subject, &Action::all(ActionKind::ViewTeam).in_team(&team)).allowed {
                return false;
            }
            let is_visible = |version: &JobVersion| {
                version.origin.framework() == "marathon" && may_view(policy, &client.subject, version)
            };
            if let Some((_, events)) = translations.iter().find(|(subject, _)| *subject == client.subject) {
                return client.send(events);
            }
            let events = translate(jobs, event, is_visible);
            let events: Vec<_> =
                events.into_iter().map(|named| EncodedEvent::new(named, jobs.now())).collect();
            let is_open = client.send(&events);
            translations.push((client.subject.clone(), events));
            is_open
        });
    }
}

fn translate(jobs: &Jobs, event: &JobEvent, is_visible: impl Fn(&JobVersion) -> bool) -> Vec<Named> {
    let is_pod = |version: &JobVersion| matches!(version.origin, JobOrigin::Pod(_));
    let request = |kind: &str, version: &JobVersion| {
        json!({
            "clientIp": "",
            "uri": format!("/v2/{kind}/{}", version.spec.name.base()),
        })
    };
    match event {
        JobEvent::Submitted(version)
        | JobEvent::Ended(version)
        | JobEvent::Task(version, _)
        | JobEvent::Health(version, _)
            if !is_visible(version) =>
        {
            Vec::new()
        }
        JobEvent::Submitted(version) if is_pod(version) => vec![(
            if version.number == 1 { "pod_created_event" } else { "pod_updated_event" },
            request("pods", version),
        )],
        JobEvent::Submitted(version) => vec![(
            "api_post_event",
            merged(request("apps", version), json!({ "appDefinition": render::definition(version) })),
        )],
        JobEvent::Ended(version) if is_pod(version) => vec![("pod_deleted_event", request("pods", version))],
        JobEvent::Ended(version) => {
            vec![("app_terminated_event", json!({ "appId": app_id(&version.spec.name) }))]
        }
        JobEvent::Task(version, task) => of_task(version, task),
        JobEvent::Health(version, task) => of_health(version, task),
        JobEvent::Deployment { id, deployment, stage } => {
            let id = id.base();
            let step = json!({
                "actions": deployments::actions(jobs, deployment, |name| is_visible(jobs.current(name))),
            });
            // The Python client needs both trees. They are empty, as in the format `light`.
            let root = json!({ "id": "/" });
            let plan = json!({
                "id": id,
                "original": root,
                "target": root,
                "version": format_time(deployment.at),
                "steps": [step],
            });
            let progress = json!({ "plan": plan, "currentStep": step });
            let end = json!({ "id": id, "plan": plan });
            match stage {
                DeploymentStage::Started => vec![
                    ("group_change_success", json!({ "groupId": "/", "version": plan["version"] })),
                    ("deployment_info", progress),
                ],
                DeploymentStage::Succeeded => {
                    vec![("deployment_step_success", progress), ("deployment_success", end)]
                }
                DeploymentStage::Cancelled => {
                    vec![("deployment_step_failure", progress), ("deployment_failed", end)]
                }
            }
        }
    }
}

fn of_health(version: &JobVersion, task: &Attempt) -> Vec<Named> {
    let id = app_id(&version.spec.name);
    let at = format_time(version.at);
    vec![
        (
            "health_status_changed_event",
            json!({ "appId": id, "instanceId": task.id, "version": at, "alive": task.healthy }),
        ),
        (
            "instance_health_changed_event",
            json!({
                "runSpecId": id,
                "instanceId": task.id,
                "runSpecVersion": at,
                "healthy": task.healthy,
            }),
        ),
    ]
}

fn of_task(version: &JobVersion, task: &Attempt) -> Vec<Named> {
    let id = app_id(&version.spec.name);
    let at = format_time(version.at);
    let state = render::state(task);
    let common =
        json!({ "appId": id, "taskId": task.id, "slaveId": task.agent_id, "host": task.host, "version": at });
    let status = json!({
        "taskStatus": state.name(),
        "message": task.message,
        "ipAddresses": render::addresses(task),
        "ports": task.ports,
    });
    let instance = json!({
        "instanceId": task.id,
        "condition": format!("{state:?}"),
        "runSpecId": id,
        "agentId": task.agent_id,
        "host": task.host,
        "runSpecVersion": at,
    });
    let mut events =
        vec![("status_update_event", merged(common.clone(), status)), ("instance_changed_event", instance)];
    if task.end().is_some_and(|end| end.cause == EndCause::Task(TaskEnd::FailedCheck)) {
        events.push((
            "unhealthy_instance_kill_event",
            merged(common, json!({ "instanceId": task.id, "reason": task.message })),
        ));
    }
    events
}
