//! The life of a volume, as the members of a team see it.

use super::*;

#[test]
fn volume_is_backed_up_grown_exported_restored_and_removed_only_by_its_team() {
    let cluster = University::start();
    let run = |line: &str| cluster.command(&cluster.owner, line).unwrap();
    let fails = |token: &str, line: &str, part: &str| {
        let error = cluster.command(token, line).unwrap_err();
        assert!(error.contains(part), "{line}: {error}");
    };
    let submit = |name: &str, kind: &str, command: &str, volume: Value| {
        let job = json!({ "name": name, "team": "ml", "type": kind, "command": command, "volumes": [volume], "resources": { "cpus": 0.1 } });
        cluster.call(&cluster.owner, "/meseta/v1/jobs/submit", Some(json!({ "job": job })));
        run(&format!("wait {name}"));
    };
    let beside_db =
        |name, command| submit(name, "batch", command, json!({ "path": "db", "from": { "job": "db" } }));
    submit("db", "service", "exec sleep 600", json!({ "path": "data", "size": 1 }));
    beside_db("fill", "seq 500000 > db/rows");
    let id = run("volume list -o name");
    assert!(run("volume show db").contains("in 2 files"));
    assert_eq!(cluster.command(&cluster.stranger, "volume list -o name").unwrap(), "");
    fails(&cluster.stranger, &format!("volume rm {id}"), "there is no volume");

    let files = tempfile::tempdir().unwrap();
    let export = format!("volume export db {}/db.tar", files.path().display());
    let import = format!("volume import db@ml {}/db.tar", files.path().display());
    let replace = format!("{import} --replace");
    fails(&cluster.owner, &export, "is in use");
    fails(&cluster.viewer, &format!("{export} --live"), "the right 'deploy'");
    run(&format!("{export} --live"));
    let agent_id = cluster.active_task("db")["agent_id"].as_str().unwrap().to_owned();
    let forced = format!("/meseta/v1/volumes/import?agent_id={agent_id}&role=ml&volume_id={id}&replace=true");
    assert_eq!(send(&cluster.address, &cluster.owner, "POST", &forced, "x").status, 503);
    beside_db("damage", "mv db/rows db/junk");
    run("stop db --wait");
    fails(&cluster.owner, &import, "add --replace");
    fails(&cluster.owner, &replace, "meseta volume grow");
    fails(&cluster.viewer, "volume grow db 8MB", "the right 'deploy'");
    run("volume grow db 8MB");
    run(&replace);
    beside_db("verify", "test $(wc -l < db/rows) = 500000 && test ! -e db/junk && echo >> db/rows");

    fails(&cluster.owner, "volume rm db", "give the ID");
    assert!(run(&format!("volume rm {id}")).ends_with("is removed"));
    assert_eq!(run("volume list -o name"), "");
}
