//! Commands and requests that name jobs of several teams.

use serde_json::{Value, json};

use super::University;
use crate::support::{Meseta, wait_until};

/// Returns the call, the jobs and the status of each line about a user's lists of changes.
fn audited(cluster: &University, user: &str) -> Value {
    let log = std::fs::read_to_string(cluster.directory.path().join("master/audit.log")).unwrap();
    log.lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|line| line["path"] == "/meseta/v1/jobs/changes" && line["principal"] == user)
        .map(|line| json!([line["call"], line["object"]["job"], line["status"]]))
        .collect()
}

#[test]
fn each_job_of_a_list_has_its_own_permission_result_and_audit_line() {
    let cluster = University::start();
    cluster.command("", "team add web --members=alice:view").unwrap();
    for line in
        ["--name=own --team=ml", "--name=visible --team=web", "--name=hidden", "--name=last --team=ml"]
    {
        cluster.command("", &format!("submit --hold {line} -- true")).unwrap();
    }
    let run = |line: &str| {
        let environment =
            [("MESOS_MASTER", cluster.address.as_str()), ("MESETA_TOKEN", cluster.owner.as_str())];
        let (status, stdout, stderr) =
            Meseta::start_with(&Vec::from_iter(line.split(' ')), &environment).wait();
        (status.code().unwrap(), stdout, stderr)
    };

    let (status, stdout, stderr) = run("stop visible@web 1 hidden@default absent@default");
    assert_eq!((status, stdout), (77, vec!["job own@ml is being stopped".to_owned()]), "{stderr:?}");
    assert!(stderr.len() == 3 && stderr[0].contains("cannot stop 'visible@web'"), "{stderr:?}");
    assert_eq!(stderr[1].replace("hidden", "absent"), stderr[2]);
    let expected = json!([
        ["stop", ["visible@web"], 403],
        ["stop", ["1", "own@ml"], 200],
        ["stop", ["hidden@default"], 404],
        ["stop", ["absent@default"], 404],
    ]);
    wait_until("the audit log lacks a line", || audited(&cluster, "alice").get(3).is_some());
    assert_eq!(audited(&cluster, "alice"), expected);

    // As in Slurm, an ended and an unknown job are no errors, but the waiting job of another team is one.
    let (status, _, stderr) = run("scancel 1 99 3 4");
    assert_eq!(status, 1);
    assert_eq!(stderr, ["scancel: error: Kill job error on job id 3: Access/permission denied"]);
    assert_eq!(run("squeue -ho %i --sort=i").1, ["2", "3"]);
}
