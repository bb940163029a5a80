//! A framework of the role `db` that uses the HTTP API, one step at a time.

use std::collections::BTreeMap;

use libactor::Clock;
use protocol::Resources;
use protocol::wire::v0::V0Full;
use serde_json::{Value, json};

use super::test_cluster::TestCluster;
use crate::http::{HttpScheduler, TIMEOUT};

pub(super) fn parse(text: &str) -> Resources {
    text.parse().unwrap()
}

/// Converts resources from text to Mesos's JSON.
pub(super) fn list(text: &str) -> Value {
    json!(V0Full::of(parse(text)))
}

/// Returns the resources of an offer.
pub(super) fn offered(offer: &Value) -> Resources {
    let mut resources = offer["resources"].clone();
    for resource in resources.as_array_mut().unwrap() {
        resource.as_object_mut().unwrap().remove("allocation_info");
    }
    Resources::from_json(&resources.to_string()).unwrap()
}

/// Whether a task or an operation has used an offer that was rescinded meanwhile.
fn was_too_late(status: &Value) -> bool {
    status["message"].as_str().is_some_and(|message| message.contains("is no longer valid"))
}

pub(super) struct HttpFramework {
    pub(super) scheduler: HttpScheduler,
    /// The latest status of each task.
    tasks: BTreeMap<String, Value>,
}

impl HttpFramework {
    pub(super) fn start(cluster: &TestCluster, capabilities: &[&str]) -> Self {
        let all = ["MULTI_ROLE", "RESERVATION_REFINEMENT"].iter().chain(capabilities);
        let all: Vec<_> = all.map(|name| json!({ "type": name })).collect();
        let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap().name;
        let info =
            json!({ "user": user, "name": "db", "roles": ["db"], "checkpoint": true, "capabilities": all });
        Self { scheduler: HttpScheduler::subscribe(cluster.address, info), tasks: BTreeMap::new() }
    }

    /// Returns the next part of an event at a JSON pointer that fulfills a condition. Declines other offers, and
    /// acknowledges the updates of tasks.
    fn find(&mut self, pointer: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let clock = Clock::real();
        let start = clock.now();
        loop {
            let event = self.scheduler.events.next().expect("the stream must be open");
            if let Some(status) = event.pointer("/update/status") {
                self.scheduler.acknowledge(status);
                self.tasks.insert(status["task_id"]["value"].as_str().unwrap().to_owned(), status.clone());
            }
            if let Some(found) = event.pointer(pointer).filter(|part| condition(part)) {
                return found.clone();
            }
            if let Some(offer) = event.pointer("/offers/offers/0") {
                self.accept(offer, &[]);
            }
            assert!(
                clock.now().since(start) < TIMEOUT,
                "timeout: {pointer}; last event: {event}; {:?}",
                self.tasks
            );
        }
    }

    /// Waits for an offer that contains these resources.
    pub(super) fn offer(&mut self, needed: &Resources) -> Value {
        self.find("/offers/offers/0", |offer| offered(offer).contains(needed))
    }

    pub(super) fn accept(&self, offer: &Value, operations: &[Value]) {
        let accept = json!({ "offer_ids": [offer["id"]], "operations": operations, "filters": { "refuse_seconds": 0 } });
        self.scheduler.call_ok(json!({ "type": "ACCEPT", "accept": accept }));
    }

    /// Applies an operation to an offer with the needed resources, and returns its first status.
    pub(super) fn try_apply(&mut self, needed: &str, kind: &str, fields: &Value) -> Value {
        loop {
            let offer = self.offer(&parse(needed));
            self.accept(&offer, &[json!({ "type": kind, "id": offer["id"], kind.to_lowercase(): fields })]);
            let status = self.operation_status(|status| status["operation_id"] == offer["id"]);
            if !was_too_late(&status) {
                return status;
            }
        }
    }

    /// Applies an operation that must finish. Reconciles it before and after its acknowledgement.
    pub(super) fn apply(&mut self, needed: &str, kind: &str, fields: &Value) {
        let status = self.try_apply(needed, kind, fields);
        assert_eq!(status["state"], "OPERATION_FINISHED", "{status}");
        let id = &status["operation_id"];
        assert_eq!(self.reconcile(id), "OPERATION_FINISHED");
        let fields =
            json!({ "agent_id": status["agent_id"], "operation_id": id, "uuid": status["uuid"]["value"] });
        let call = json!({ "type": "ACKNOWLEDGE_OPERATION_STATUS", "acknowledge_operation_status": fields });
        // A repeated result may cross the acknowledgement.
        super::test_cluster::poll("the master removes the operation", || {
            self.scheduler.call_ok(call.clone());
            (self.reconcile(id) == "OPERATION_UNKNOWN").then_some(())
        });
    }

    fn reconcile(&mut self, id: &Value) -> Value {
        let fields = json!({ "operations": [{ "operation_id": id }] });
        self.scheduler.call_ok(json!({ "type": "RECONCILE_OPERATIONS", "reconcile_operations": fields }));
        self.operation_status(|status| status["operation_id"] == *id && status["uuid"].is_null())["state"]
            .take()
    }

    fn operation_status(&mut self, condition: impl Fn(&Value) -> bool) -> Value {
        self.find("/update_operation_status/status", condition)
    }

    /// Launches a task with these resources in JSON. Returns its ID when it runs or has terminated.
    pub(super) fn launch(&mut self, resources: &Value, script: &str) -> String {
        loop {
            let offer = self.offer(&Resources::from_json(&resources.to_string()).unwrap());
            let task = json!({ "name": "task", "task_id": offer["id"], "agent_id": offer["agent_id"],
                               "resources": resources, "command": { "value": script } });
            self.accept(&offer, &[json!({ "type": "LAUNCH", "launch": { "task_infos": [task] } })]);
            let started =
                |status: &Value| status["task_id"] == offer["id"] && status["state"] != "TASK_STARTING";
            if !was_too_late(&self.find("/update/status", started)) {
                return offer["id"]["value"].as_str().unwrap().to_owned();
            }
        }
    }

    /// Waits until a launched task has terminated, and checks that it has succeeded.
    pub(super) fn wait_finished(&mut self, id: &str) {
        while self.tasks[id]["state"] == "TASK_RUNNING" {
            self.find("/update/status", |_| true);
        }
        assert_eq!(self.tasks[id]["state"], "TASK_FINISHED", "{}", self.tasks[id]);
    }

    /// Runs a script that must succeed on a volume.
    pub(super) fn run(&mut self, volume: &str, script: &str) {
        let id = self.launch(&list(&format!("cpus:0.1;mem:32;{volume}")), script);
        self.wait_finished(&id);
    }
}
