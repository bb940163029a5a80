//! Quotas, gangs, preemption and inverse offers, over HTTP and with the driver.

use std::net::SocketAddr;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use integration::cluster::{Cluster, ClusterConfig};
use protocol::messages::{MasterInfo, Request};
use protocol::{
    CommandInfo, FrameworkId, FrameworkInfo, InverseOffer, Label, Offer, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::{Scheduler, SchedulerDriver};
use serde_json::{Value, json};

use crate::http::{Connection, HttpScheduler, RawResponse};

/// Maximum duration of any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn send(master: SocketAddr, method: &str, path: &str, body: &Value) -> RawResponse {
    let headers = [("Content-Type", "application/json")];
    Connection::open(master).request(method, path, &headers, body.to_string().as_bytes())
}

fn get(master: SocketAddr, path: &str) -> Value {
    Connection::open(master).request("GET", path, &[], b"").json()
}

fn cpus(amount: f64) -> Value {
    json!({ "name": "cpus", "type": "SCALAR", "scalar": { "value": amount } })
}

/// Fills two agents with a gang, and reports what happens to it.
struct GangScheduler(SyncSender<String>);

impl Scheduler for GangScheduler {
    fn registered(&mut self, driver: &SchedulerDriver, _: &FrameworkId, _: &MasterInfo) {
        let member =
            Request { agent_id: None, resources: "cpus:4;mem:64".parse().expect("resources"), role: None };
        driver.suppress_offers([]);
        driver.request_resources(vec![member; 2]);
    }

    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        // Ordinary offers, which have disks, may come before the request. It rescinds them.
        if offers[0].resources.disk().millis() == 0 {
            let task = |offer: &Offer| {
                TaskInfo::command(
                    offer.id.as_str(),
                    offer.agent_id.clone(),
                    offer.resources.clone(),
                    CommandInfo::shell("sleep 1000"),
                )
            };
            driver
                .launch_tasks(offers.iter().map(|offer| offer.id.clone()), offers.iter().map(task).collect());
        }
    }

    fn inverse_offers(&mut self, _: &SchedulerDriver, offers: Vec<InverseOffer>) {
        self.0.send(format!("{} of {}", offers.len(), offers[0].resources)).ok();
    }

    fn status_update(&mut self, _: &SchedulerDriver, status: &TaskStatus) {
        if status.state == TaskState::Running {
            self.0.send("running".to_owned()).ok();
        } else if status.state.is_terminal() {
            self.0.send(format!("{} {:?}", status.state, status.reason)).ok();
        }
    }
}

#[test]
fn urgent_request_preempts_a_task_of_a_gang() {
    let mut config = ClusterConfig { agents: 2, ..ClusterConfig::default() };
    config.master.preemption_notice = Some(Duration::ZERO);
    config.master.allocator.priorities.insert("prod".into(), 1);
    let cluster = Cluster::start(config).unwrap();
    let labels = ["meseta.gangs", "meseta.preemptible"]
        .map(|key| Label { key: key.into(), value: Some("true".into()) });
    let info = FrameworkInfo { labels: labels.into(), ..FrameworkInfo::new("batch") };
    let (sender, events) = sync_channel(100);
    let driver = SchedulerDriver::new(GangScheduler(sender), info, &cluster.masters()).unwrap();
    driver.start();
    let next = || events.recv_timeout(TIMEOUT).unwrap();
    assert_eq!([next(), next()], ["running"; 2]);

    let labels = json!({ "labels": [{ "key": "meseta.gangs", "value": "true" }] });
    let mut urgent = HttpScheduler::subscribe(
        cluster.master(0),
        json!({ "user": "root", "name": "urgent", "role": "prod", "labels": labels }),
    );
    let request =
        |amount| json!({ "type": "REQUEST", "request": { "requests": [{ "resources": [cpus(amount)] }] } });
    assert_eq!(urgent.call(request(-1.0)).status, 400);
    urgent.call_ok(request(3.0));
    assert_eq!([next(), next()], ["1 of cpus:4;mem:64", "TASK_KILLED Some(ContainerPreempted)"]);
    let offered = |event: &Value| event["offers"]["offers"][0]["resources"][0]["scalar"]["value"] == 3.0;
    assert!(urgent.events.find(offered).is_some());
    driver.stop(false);
}

#[test]
fn operators_see_the_answers_to_inverse_offers() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let master = cluster.master(0);
    let mut scheduler = HttpScheduler::subscribe(master, json!({ "user": "root", "name": "f" }));
    let offer = scheduler.offers().remove(0);
    let period = json!({ "start": { "nanoseconds": 5 }, "duration": { "nanoseconds": 7 } });
    let window = json!({ "machine_ids": [{ "hostname": offer["hostname"] }], "unavailability": period });
    assert_eq!(send(master, "POST", "/maintenance/schedule", &json!({ "windows": [window] })).status, 200);
    assert_eq!(scheduler.offers()[0]["unavailability"], period);
    let inverse = scheduler.events.wait_for("INVERSE_OFFERS")["inverse_offers"]["inverse_offers"][0].clone();
    assert_eq!((&inverse["unavailability"], &inverse["agent_id"]), (&period, &offer["agent_id"]));
    let answer = json!({ "inverse_offer_ids": [inverse["id"]] });
    scheduler.call_ok(json!({ "type": "DECLINE_INVERSE_OFFERS", "decline_inverse_offers": answer }));
    let status = &get(master, "/maintenance/status")["draining_machines"][0]["statuses"][0];
    assert_eq!((&status["status"], &status["framework_id"]), (&json!("DECLINE"), &offer["framework_id"]));
}

#[test]
fn quotas_are_set_shown_and_removed_over_http() {
    let resources = "cpus:4;cpus(eng/db):1;mem:64".parse().unwrap();
    let cluster = Cluster::start(ClusterConfig { resources, ..ClusterConfig::default() }).unwrap();
    let master = cluster.master(0);
    let mut scheduler = HttpScheduler::subscribe(master, json!({ "user": "root", "name": "f" }));
    scheduler.offers();
    let set =
        |resource: Value| send(master, "POST", "/quota", &json!({ "role": "eng", "guarantee": [resource] }));
    for (field, value) in
        [("role", json!("eng")), ("disk", json!({})), ("revocable", json!({})), ("type", json!("SET"))]
    {
        let mut invalid = cpus(2.0);
        invalid[field] = value;
        assert!(set(invalid).text().contains("QuotaInfo must not"), "{field}");
    }
    assert_eq!(set(cpus(99.0)).status, 409);
    assert_eq!(set(cpus(2.0)).status, 200);
    assert!(set(cpus(3.0)).text().contains("already has quota"));
    assert_eq!(send(master, "PUT", "/weights", &json!([{ "role": "ops/a", "weight": 2.0 }])).status, 200);
    assert_eq!(get(master, "/quota")["infos"][0]["guarantee"][0]["scalar"]["value"], 2.0);
    let roles = get(master, "/roles")["roles"].as_array().unwrap().clone();
    assert_eq!(
        roles.iter().map(|role| &role["name"]).collect::<Vec<_>>(),
        ["*", "eng", "eng/db", "ops", "ops/a"]
    );
    let quota = ["guarantee", "limit", "consumed"].map(|part| roles[1]["quota"][part]["cpus"].as_f64());
    assert_eq!(quota, [Some(2.0), Some(2.0), Some(1.0)]);
    let remove = || Connection::open(master).request("DELETE", "/quota/eng", &[], b"").status;
    assert_eq!([remove(), remove()], [200, 400]);
}
