//! Serializes values in the JSON format of the older endpoints, such as `/state`. Mesos writes that JSON by hand, so
//! that its names and rules differ from the mapping of messages. Each type here wraps a value, borrowed or owned, and
//! serializes it in that format.

use std::borrow::{Borrow, Cow};
use std::collections::BTreeMap;

use serde::ser::{Error as _, Serialize, SerializeMap, Serializer};
use serde_json::value::RawValue;

use super::{WireMessage, convert, to_json, to_json_list, v1};

use crate::attribute::AttributeValue;
use crate::resources::Value;
use crate::{Attributes, Carried, Label, Resources, Role, Scalar, Task, TaskStatus};

/// Resources that are always printed, with 0 if there are none. Source: Mesos `json(ObjectWriter*, const
/// Resources&)`.
const ALWAYS: [&str; 4] = ["disk", "mem", "gpus", "cpus"];

/// Serializes the sums by name: `{"disk":0.0,"mem":128.0,"gpus":0.0,"cpus":1.0,"ports":"[31000-32000]"}`. Names of
/// revocable resources end in `_revocable`.
#[derive(Clone, Copy, Debug)]
pub struct V0Resources<R>(pub R);

impl<R: Borrow<Resources>> Serialize for V0Resources<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (name, sum) in sums(self.0.borrow()) {
            match sum {
                Value::Scalar(amount) => map.serialize_entry(&name, &amount.as_f64())?,
                Value::Ranges(_) | Value::Set(_) => map.serialize_entry(&name, &text(&sum))?,
            }
        }
        map.end()
    }
}

/// Returns the names and sums that [`V0Resources`] prints. The usual names need no allocation.
pub fn sums(resources: &Resources) -> impl Iterator<Item = (Cow<'_, str>, Value)> {
    let mut usual = ALWAYS.map(|name| (Cow::Borrowed(name), Value::Scalar(Scalar::ZERO)));
    let mut others: BTreeMap<Cow<'_, str>, Value> = BTreeMap::new();
    for resource in resources {
        let mut name = Cow::Borrowed(&*resource.name);
        if resource.revocable {
            name += "_revocable";
        }
        let sum = usual.iter_mut().find(|(other, _)| *other == name).map(|(_, sum)| sum);
        match (sum.or_else(|| others.get_mut(&name)), &resource.value) {
            (Some(Value::Scalar(sum)), Value::Scalar(amount)) => *sum = *sum + *amount,
            (Some(Value::Ranges(all)), Value::Ranges(ranges)) => all.add(ranges),
            (Some(Value::Set(all)), Value::Set(set)) => all.extend(set.iter().cloned()),
            (Some(_), _) => {}
            (None, value) => {
                others.insert(name, value.clone());
            }
        }
    }
    usual.into_iter().chain(others)
}

/// Returns a value as text, such as `[1-4, 9-9]` or `{a, b}`.
pub fn text(value: &Value) -> String {
    match value {
        Value::Scalar(amount) => amount.to_string(),
        Value::Ranges(ranges) => ranges.to_string(),
        Value::Set(set) => format!("{{{}}}", set.iter().cloned().collect::<Vec<_>>().join(", ")),
    }
}

/// Serializes the sums of the reserved resources by role: `{"prod":{"disk":0.0,...}}`.
#[derive(Clone, Copy, Debug)]
pub struct V0Reserved<R>(pub R);

impl<R: Borrow<Resources>> Serialize for V0Reserved<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(
            reserved(self.0.borrow()).iter().map(|(role, resources)| (role, V0Resources(resources))),
        )
    }
}

/// Serializes the reserved resources by role, as complete `Resource` objects.
#[derive(Clone, Copy, Debug)]
pub struct V0ReservedFull<R>(pub R);

impl<R: Borrow<Resources>> Serialize for V0ReservedFull<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(
            reserved(self.0.borrow()).iter().map(|(role, resources)| (role, V0Full::of(resources))),
        )
    }
}

/// Returns the reserved resources by role.
pub fn reserved(resources: &Resources) -> BTreeMap<Role, Resources> {
    let mut roles = BTreeMap::new();
    for resource in resources.iter().filter(|resource| !resource.reservations.is_empty()) {
        *roles.entry(resource.role()).or_insert_with(Resources::new) += &resource.clone().into();
    }
    roles
}

/// Returns the unreserved resources.
pub fn unreserved(resources: &Resources) -> Resources {
    resources.filtered(|resource| resource.reservations.is_empty())
}

/// Serializes resources as an array of complete `Resource` objects. They have `reservations`, and also the older
/// fields for reservations if these can represent them.
#[derive(Clone, Debug)]
pub struct V0Full<R> {
    /// The resources to serialize.
    pub resources: R,
    /// The role to which the resources are allocated or offered, if any.
    pub allocated_to: Option<Role>,
}

impl<R> V0Full<R> {
    /// Wraps resources that are not allocated.
    pub fn of(resources: R) -> Self {
        Self { resources, allocated_to: None }
    }
}

impl<R: Borrow<Resources>> Serialize for V0Full<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        V0List(convert::resources_to_endpoint(self.resources.borrow(), self.allocated_to.as_ref()))
            .serialize(serializer)
    }
}

/// Serializes attributes as one object. If a name occurs several times, its last value is printed.
#[derive(Clone, Copy, Debug)]
pub struct V0Attributes<'a>(pub &'a Attributes);

impl Serialize for V0Attributes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let last: BTreeMap<&str, &AttributeValue> =
            self.0.0.iter().map(|attribute| (attribute.name.as_ref(), &attribute.value)).collect();
        let mut map = serializer.serialize_map(Some(last.len()))?;
        for (name, value) in last {
            match value {
                AttributeValue::Scalar(scalar) => map.serialize_entry(name, &scalar.as_f64())?,
                AttributeValue::Ranges(ranges) => map.serialize_entry(name, &ranges.to_string())?,
                AttributeValue::Text(text) => map.serialize_entry(name, text)?,
            }
        }
        map.end()
    }
}

/// Serializes labels as an array of `{"key":...,"value":...}`, without absent values.
#[derive(Clone, Copy, Debug)]
pub struct V0Labels<'a>(pub &'a [Label]);

impl V0Labels<'_> {
    /// Whether there are no labels.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for V0Labels<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(V0Label))
    }
}

struct V0Label<'a>(&'a Label);

impl Serialize for V0Label<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("key", &self.0.key)?;
        if let Some(value) = &self.0.value {
            map.serialize_entry("value", value)?;
        }
        map.end()
    }
}

/// Serializes a task with its statuses, as masters and agents print it.
#[derive(Clone, Copy, Debug)]
pub struct V0Task<'a> {
    /// The task itself.
    pub task: &'a Task,
    /// The role to which the resources are allocated, if it is known.
    pub role: Option<&'a Role>,
}

impl Serialize for V0Task<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let task = self.task;
        // Like Mesos, do not print the executor of a command task.
        let executor_id = if task.command_executor { "" } else { task.executor_id.as_str() };
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("id", task.task_id.as_str())?;
        map.serialize_entry("name", &task.name)?;
        map.serialize_entry("framework_id", task.framework_id.as_str())?;
        map.serialize_entry("executor_id", executor_id)?;
        map.serialize_entry("slave_id", task.agent_id.as_str())?;
        map.serialize_entry("state", task.state.name())?;
        map.serialize_entry("resources", &V0Resources(&task.resources))?;
        let details = task.details.as_ref().map(Carried::read).unwrap_or_default();
        if !details.limits.is_empty() {
            let limits = details.limits.iter().map(|(name, limit)| (name, V0Limit(limit.value)));
            map.serialize_entry("limits", &limits.collect::<BTreeMap<_, _>>())?;
        }
        if let Some(role) = self.role {
            map.serialize_entry("role", role.as_str())?;
        }
        map.serialize_entry("statuses", &Statuses(&task.statuses))?;
        if let Some(user) = &task.user {
            map.serialize_entry("user", user)?;
        }
        if !task.labels.is_empty() {
            map.serialize_entry("labels", &V0Labels(&task.labels))?;
        }
        if let Some(discovery) = &details.discovery {
            map.serialize_entry("discovery", &V0Message(discovery))?;
        }
        if let Some(container) = &details.container {
            map.serialize_entry("container", &V0Message(container))?;
        }
        if let Some(health_check) = &details.health_check {
            map.serialize_entry("health_check", &V0Message(health_check))?;
        }
        map.end()
    }
}

/// JSON has no infinite numbers. Mesos prints them as text.
struct V0Limit(f64);

impl Serialize for V0Limit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.is_finite() {
            serializer.serialize_f64(self.0)
        } else {
            serializer.serialize_str("Infinity")
        }
    }
}

/// Serializes a v1 message: in this part of the older JSON, both formats are the same.
#[derive(Clone, Copy, Debug)]
pub struct V0Message<'a, M>(pub &'a M);

impl<M: WireMessage> Serialize for V0Message<'_, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut json = Vec::new();
        to_json(self.0, &mut json);
        serialize_raw(json, serializer)
    }
}

fn serialize_raw<S: Serializer>(json: Vec<u8>, serializer: S) -> Result<S::Ok, S::Error> {
    let json = String::from_utf8(json).map_err(S::Error::custom)?;
    RawValue::from_string(json).map_err(S::Error::custom)?.serialize(serializer)
}

/// Serializes v1 messages as an array.
#[derive(Clone, Debug)]
pub struct V0List<M>(pub Vec<M>);

impl<M: WireMessage> Serialize for V0List<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut json = Vec::new();
        to_json_list(&self.0, &mut json);
        serialize_raw(json, serializer)
    }
}

struct Statuses<'a>(&'a [TaskStatus]);

impl Serialize for Statuses<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(V0Status))
    }
}

/// Serializes a status of a task.
#[derive(Clone, Copy, Debug)]
pub struct V0Status<'a>(pub &'a TaskStatus);

impl Serialize for V0Status<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let status = self.0;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("state", status.state.name())?;
        map.serialize_entry("timestamp", &status.timestamp.unwrap_or_default().as_secs_f64())?;
        let labels = convert::status_labels(status);
        if !labels.is_empty() {
            map.serialize_entry("labels", &V0Labels(&labels))?;
        }
        if let Some(container) = status.details.as_ref().and_then(|details| details.read().container_status) {
            let container = v1::ContainerStatus { executor_pid: None, ..container };
            map.serialize_entry("container_status", &V0Message(&container))?;
        }
        if let Some(healthy) = status.healthy {
            map.serialize_entry("healthy", &healthy)?;
        }
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Resource, TaskInfo};

    fn json_of(value: impl Serialize) -> serde_json::Value {
        serde_json::to_value(value).unwrap()
    }

    #[test]
    fn common_resources_are_always_printed_and_sets_are_text() {
        let all: Resources = "cpus:1.5;ports:[1-2];zones:{a,b};mem(prod):7;cpus(prod):1".parse().unwrap();
        let expected =
            json!({"cpus": 2.5, "disk": 0.0, "gpus": 0.0, "mem": 7.0, "ports": "[1-2]", "zones": "{a, b}"});
        assert_eq!(json_of(V0Resources(&all)), expected);
        assert_eq!(json_of(V0Reserved(&all))["prod"]["mem"], json!(7.0));
        assert_eq!(serde_json::to_string(&V0Resources(&Resources::new())).unwrap(), RECORDED_NOTHING);
        let mut revocable = Resource::scalar("cpus", Scalar::from_units(2));
        revocable.revocable = true;
        assert_eq!(json_of(V0Resources(&revocable.into()))["cpus_revocable"], json!(2.0));
    }

    const RECORDED_NOTHING: &str = r#"{"disk":0.0,"mem":0.0,"gpus":0.0,"cpus":0.0}"#;

    #[test]
    fn complete_resources_match_mesos() {
        let all: Resources = "cpus:64;ports:[31000-32000];mem(prod):7".parse().unwrap();
        assert_eq!(
            json_of(V0Full::of(&unreserved(&all))),
            json!([
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": 64.0}, "role": "*"},
                {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31000, "end": 32000}]}, "role": "*"},
            ])
        );
        let static_mem = json!([{"name": "mem", "type": "SCALAR", "scalar": {"value": 7.0}, "role": "prod",
            "reservations": [{"type": "STATIC", "role": "prod"}]}]);
        assert_eq!(json_of(V0ReservedFull(&all)), json!({ "prod": static_mem }));
        let used = "cpus:1".parse::<Resources>().unwrap();
        let used = V0Full { resources: used, allocated_to: Some(Role::default()) };
        assert_eq!(json_of(used)[0]["allocation_info"], json!({"role": "*"}));
    }

    #[test]
    fn a_command_task_has_no_executor() {
        let info =
            TaskInfo::command("t", "S0".into(), "cpus:1".parse().unwrap(), crate::CommandInfo::shell(""));
        let mut task = Task::new("F".into(), &info, crate::TaskState::Running);
        let role = Role::default();
        let value = json_of(V0Task { task: &task, role: Some(&role) });
        assert_eq!(value.get("container"), None);
        assert_eq!((&value["executor_id"], &value["role"]), (&json!(""), &json!("*")));
        assert_eq!(value.get("labels"), None);
        task.command_executor = false;
        let details = v1::Task {
            limits: BTreeMap::from([
                ("cpus".to_owned(), v1::value::Scalar { value: f64::INFINITY }),
                ("mem".to_owned(), v1::value::Scalar { value: 64.0 }),
            ]),
            discovery: Some(v1::DiscoveryInfo { name: Some("web".into()), ..Default::default() }),
            ..Default::default()
        };
        task.details = Carried::new(&details);
        let container_status = v1::ContainerStatus {
            container_id: Some(v1::ContainerId { value: "c".into(), parent: None }),
            executor_pid: Some(7),
            ..Default::default()
        };
        let mut status = TaskStatus::new("t".into(), crate::TaskState::Running, crate::Source::Executor);
        let details = v1::TaskStatus { container_status: Some(container_status), ..Default::default() };
        status.details = Carried::new(&details);
        task.statuses.push(status);
        let value = json_of(V0Task { task: &task, role: None });
        assert_eq!(
            (&value["executor_id"], &value["limits"]),
            (&json!("t"), &json!({"cpus": "Infinity", "mem": 64.0}))
        );
        assert_eq!(value["discovery"], json!({"visibility": "FRAMEWORK", "name": "web"}));
        let status = json!({"state": "TASK_RUNNING", "timestamp": 0.0, "container_status": {"container_id": {"value": "c"}}});
        assert_eq!(value["statuses"], json!([status]));
    }
}
