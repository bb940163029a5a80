//! Reservations and persistent volumes of frameworks and operators, on all kinds of disks.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::http_framework::{HttpFramework, list, parse};
use super::test_cluster::{TestCluster, poll};
use crate::http::{Connection, RawResponse};

/// Relative roots of disks are in the agent's work directory.
const DISKS: &str = "cpus:2;mem:1024;disk:100;disk[PATH:path]:100;disk[MOUNT:mount]:100";

/// Starts a cluster whose agent has [`DISKS`], in JSON from a file.
fn start() -> TestCluster {
    let mut cluster = TestCluster::without_agent();
    for root in ["path", "mount"] {
        fs::create_dir_all(cluster.work_dir().join(root)).unwrap();
    }
    let file = cluster.shared_dir().join("resources.json");
    fs::write(&file, list(DISKS).to_string()).unwrap();
    cluster.start_agent(&[&format!("--resources=file://{}", file.display())], &[]);
    cluster
}

/// Restarts the agent with these resources, in JSON on its command line.
fn restart(cluster: &mut TestCluster, resources: &str, environment: &[(&str, &str)]) {
    cluster.kill_agent();
    cluster.start_agent(&[&format!("--resources={}", list(resources))], environment);
}

fn get(cluster: &TestCluster, path: &str) -> Value {
    Connection::open(cluster.address).request("GET", path, &[], b"").json()
}

fn post(cluster: &TestCluster, call: &Value) -> RawResponse {
    let headers = [("Content-Type", "application/json"), ("Accept", "application/json")];
    Connection::open(cluster.address).request("POST", "/api/v1", &headers, call.to_string().as_bytes())
}

/// Makes a call of an operator about the agent.
fn try_change(cluster: &TestCluster, kind: &str, mut fields: Value) -> RawResponse {
    fields["agent_id"] = json!({ "value": get(cluster, "/slaves")["slaves"][0]["id"] });
    post(cluster, &json!({ "type": kind, kind.to_lowercase(): fields }))
}

/// Makes a call that must be accepted, and waits for the agent's result.
fn change(cluster: &TestCluster, kind: &str, fields: Value) {
    let response = try_change(cluster, kind, fields);
    assert_eq!(response.status, 202, "{kind}: {}", response.text());
    wait_for_operations(cluster);
}

fn wait_for_operations(cluster: &TestCluster) {
    poll("no operation is pending", || {
        let response = post(cluster, &json!({ "type": "GET_OPERATIONS" })).json();
        response["get_operations"]["operations"][0].is_null().then_some(())
    });
}

#[test]
fn frameworks_manage_volumes_on_all_kinds_of_disks() {
    let cluster = start();
    let mut framework = HttpFramework::start(&cluster, &[]);
    for (disk, source, directory) in [
        ("", "", "volumes/roles/db/v"),
        ("[PATH:path]", "PATH:path,", "path/volumes/roles/db/v"),
        ("[MOUNT:mount]", "MOUNT:mount,", "mount"),
    ] {
        let space = |size: u32| format!("disk(db, DYNAMIC){disk}:{size}");
        let volume = |size: u32| format!("disk(db, DYNAMIC)[{source}v:data]:{size}");
        framework.apply(DISKS, "RESERVE", &json!({ "resources": list(&space(100)) }));
        framework.apply(&space(100), "CREATE", &json!({ "volumes": list(&volume(100)) }));
        framework.run(&volume(100), "echo one > data/file");
        let shrink = json!({ "volume": list(&volume(100))[0], "subtract": { "value": 40 } });
        if directory == "mount" {
            assert_eq!(
                framework.try_apply(&volume(100), "SHRINK_VOLUME", &shrink)["state"],
                "OPERATION_ERROR"
            );
        } else {
            framework.apply(&volume(100), "SHRINK_VOLUME", &shrink);
            let grow = json!({ "volume": list(&volume(60))[0], "addition": list(&space(40))[0] });
            framework.apply(&format!("{};{}", volume(60), space(40)), "GROW_VOLUME", &grow);
        }
        framework.run(&volume(100), "echo two >> data/file");
        let file = cluster.work_dir().join(directory).join("file");
        assert_eq!(fs::read_to_string(&file).unwrap(), "one\ntwo\n");
        framework.apply(&volume(100), "DESTROY", &json!({ "volumes": list(&volume(100)) }));
        assert!(!file.exists(), "{directory}");
        framework.apply(&space(100), "UNRESERVE", &json!({ "resources": list(&space(100)) }));
    }
    framework.offer(&parse(DISKS));
}

#[test]
fn operators_and_frameworks_change_the_volumes_of_each_other() {
    let cluster = start();
    let mut framework = HttpFramework::start(&cluster, &[]);
    let space = |size: u32| list(&format!("disk(db, DYNAMIC):{size}"));
    let volume = |size: u32| format!("disk(db, DYNAMIC)[v:data]:{size}");
    let volumes = |size| json!({ "volumes": list(&volume(size)) });
    // The framework holds an offer of the resources.
    framework.offer(&parse(DISKS));
    change(&cluster, "RESERVE_RESOURCES", json!({ "resources": space(100) }));
    change(&cluster, "CREATE_VOLUMES", volumes(50));
    change(&cluster, "GROW_VOLUME", json!({ "volume": list(&volume(50))[0], "addition": space(30)[0] }));
    change(&cluster, "SHRINK_VOLUME", json!({ "volume": list(&volume(80))[0], "subtract": { "value": 10 } }));

    let task = framework.launch(
        &list(&format!("cpus:1;mem:32;{}", volume(70))),
        "until [ -e data/stop ]; do sleep 0.05; done",
    );
    assert_eq!(try_change(&cluster, "DESTROY_VOLUMES", volumes(70)).status, 409);
    let directory = cluster.work_dir().join("volumes/roles/db/v");
    fs::write(directory.join("stop"), "").unwrap();
    framework.wait_finished(&task);

    framework.apply(&volume(70), "DESTROY", &volumes(70));
    framework.apply("disk(db, DYNAMIC):100", "CREATE", &volumes(10));
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
    change(&cluster, "DESTROY_VOLUMES", volumes(10));
    assert!(!directory.exists());
    change(&cluster, "UNRESERVE_RESOURCES", json!({ "resources": space(100) }));
    framework.offer(&parse(DISKS));
}

#[test]
fn older_endpoints_change_resources_and_reject_invalid_requests() {
    let mut cluster = start();
    let id = get(&cluster, "/slaves")["slaves"][0]["id"].as_str().unwrap().to_owned();
    let agent = ([127, 0, 0, 1], cluster.agent_port()).into();
    let send = |path: &str, form: &str| {
        let headers = [("Content-Type", "application/x-www-form-urlencoded")];
        Connection::open(cluster.address).request("POST", path, &headers, form.as_bytes()).status
    };
    let space = "disk(db, DYNAMIC):50";
    let volume = "disk(db, DYNAMIC)[v:data]:50";
    for (path, field, resources, reserved) in [
        ("/reserve", "resources", space, space),
        ("/create-volumes", "volumes", volume, volume),
        ("/destroy-volumes", "volumes", volume, space),
        ("/unreserve", "resources", space, ""),
    ] {
        let form = |resources: &str| format!("slaveId={id}&{field}={}", list(resources));
        assert_eq!(send(path, &format!("slaveId={id}")), 400, "{path}");
        assert_eq!(send(path, &format!("{field}={}", list(resources))), 400, "{path}");
        assert_eq!(send(path, &form("cpus:1")), 400, "{path}");
        let too_large = if path == "/destroy-volumes" { 400 } else { 409 };
        assert_eq!(send(path, &form(&resources.replace("50", "500"))), too_large, "{path}");
        assert_eq!(send(path, &form(resources)), 202, "{path}");
        wait_for_operations(&cluster);
        let on_agent = Connection::open(agent).request("GET", "/state", &[], b"").json();
        for page in [&get(&cluster, "/slaves")["slaves"][0], &on_agent] {
            let shown = page["reserved_resources_full"].get("db").map(Value::to_string);
            assert_eq!(protocol::Resources::parse(&shown.unwrap_or_default()), Ok(parse(reserved)), "{path}");
        }
    }
}

#[test]
fn agent_names_a_missing_volume_and_offers_the_others() {
    let mut cluster = start();
    let mut framework = HttpFramework::start(&cluster, &[]);
    let present = "disk(db, DYNAMIC)[a:data]:100";
    let missing = "disk(db, DYNAMIC)[MOUNT:mount,b:data]:100";
    let space = list("disk(db, DYNAMIC):100;disk(db, DYNAMIC)[MOUNT:mount]:100");
    change(&cluster, "RESERVE_RESOURCES", json!({ "resources": space }));
    for volume in [present, missing] {
        change(&cluster, "CREATE_VOLUMES", json!({ "volumes": list(volume) }));
        framework.run(volume, "touch data/file");
    }
    restart(&mut cluster, "cpus:2;mem:1024;disk:100", &[]);
    let log = cluster.agent().log();
    let named: Vec<_> = log.iter().filter(|line| line.contains("persistent volume is missing")).collect();
    assert!(!named.is_empty() && named.iter().all(|line| line.contains(missing)), "{log:#?}");
    framework.run(present, "test -e data/file");
    assert_eq!(get(&cluster, "/slaves")["slaves"][0]["resources"]["disk"], 100.0);
    restart(&mut cluster, DISKS, &[]);
    framework.run(missing, "test -e data/file");
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "manual: needs a debug build")]
fn changes_of_volumes_complete_after_a_crash() {
    let flags = ["--resources=cpus:1;mem:64;disk(db):100"];
    let mut cluster = TestCluster::without_agent();
    let directory = cluster.work_dir().join("volumes/roles/db/v");
    for (point, kind) in [("volume-changed", "CREATE_VOLUMES"), ("volume-changing", "DESTROY_VOLUMES")] {
        cluster.start_agent(&flags, &[("MESETA_DIE_AT", point)]);
        assert_eq!(try_change(&cluster, kind, json!({ "volumes": list("disk(db)[v:data]:50") })).status, 202);
        assert_eq!(cluster.wait_for_agent_exit().signal, Some(Signal::SIGKILL as i32));
        cluster.start_agent(&flags, &[]);
        // Directories change in order, so this one exists when the interrupted change is durable.
        change(&cluster, "CREATE_VOLUMES", json!({ "volumes": list(&format!("disk(db)[{point}:data]:1")) }));
        assert_eq!(directory.exists(), kind == "CREATE_VOLUMES");
        cluster.kill_agent();
    }
}

#[test]
fn tasks_use_a_shared_volume_at_the_same_time() {
    let mut cluster = start();
    let mut framework = HttpFramework::start(&cluster, &["SHARED_RESOURCES"]);
    let volume = "disk(db, DYNAMIC)[v:data]<SHARED>:100";
    let volumes = json!({ "volumes": list(volume) });
    change(&cluster, "RESERVE_RESOURCES", json!({ "resources": list("disk(db, DYNAMIC):100") }));
    framework.apply("disk(db, DYNAMIC):100", "CREATE", &volumes);
    let resources = list(&format!("cpus:0.1;mem:32;{volume}"));
    let readers =
        [(); 2].map(|()| framework.launch(&resources, "until [ -e data/stop ]; do sleep 0.05; done"));
    assert_eq!(get(&cluster, "/slaves")["slaves"][0]["used_resources"]["disk"], 100.0);
    restart(&mut cluster, DISKS, &[]);
    assert_eq!(framework.try_apply(volume, "DESTROY", &volumes)["message"], "Persistent volumes in use");
    framework.run(&volume.replace("data", "other"), "touch other/stop");
    readers.iter().for_each(|id| framework.wait_finished(id));
    framework.apply(volume, "DESTROY", &volumes);
    assert!(!cluster.work_dir().join("volumes/roles/db/v").exists());
}
