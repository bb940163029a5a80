//! `meseta cluster keys`, with real masters and agents.

use std::fs;
use std::path::Path;
use std::time::Duration;

use libactor::Clock;
use libactor::security::{Authority, NodeCertificate, read_authority, read_certificate, write_certificate};
use protocol::FrameworkInfo;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use scheduler_driver::SchedulerDriver;
use serde_json::Value;

use crate::drivers::SingleTask;
use crate::masters::Masters;
use crate::secrets::secret;
use crate::support::{Meseta, get, start_agent_with, start_master, start_master_with, wait_until};

const DAY: Duration = Duration::from_secs(86_400);

fn start(command: &str) -> Meseta {
    Meseta::start(&command.split(' ').collect::<Vec<_>>())
}

fn output(command: Meseta) -> String {
    let (status, stdout, stderr) = command.wait();
    assert!(status.success(), "{stdout:?} {stderr:?}");
    stdout.join("\n")
}

fn succeed(command: &str) -> String {
    output(start(command))
}

fn status(masters: &str) -> Value {
    serde_json::from_str(&succeed(&format!("cluster keys status --json --master={masters}"))).unwrap()
}

fn authority(work_dir: &Path) -> Authority {
    read_authority(&work_dir.join("security")).unwrap().unwrap()
}

fn certificate(host: &Path) -> NodeCertificate {
    read_certificate(&host.join("agent/security")).unwrap().unwrap()
}

fn agent_token(work_dir: &Path) -> String {
    fs::read_to_string(work_dir.join("security/agent_token")).unwrap().trim().to_owned()
}

/// Starts an agent with a token, so that it gains nothing from sharing a host with the masters.
fn start_agent(host: &Path, masters: &str, token: &str) -> Meseta {
    start_agent_with(host, masters, &["--resources=cpus:4;mem:1024", &format!("--join_token={token}")], &[])
}

fn start_rejected_agent(host: &Path, masters: &str, token: &str, reason: &str) -> Meseta {
    let flags = format!("--ip=127.0.0.1 --port=0 --master={masters} --join_token={token}");
    let mut agent = start(&format!("agent --work_dir={}/agent {flags}", host.display()));
    agent.wait_for(reason);
    agent
}

fn read_secret(masters: &str) -> String {
    succeed(&format!("run --master={masters} --secret_env=VALUE=db -- printenv VALUE"))
}

#[test]
fn rotation_keeps_tasks_secrets_and_saved_logins() {
    let directory = tempfile::tempdir().unwrap();
    let host = directory.path();
    let (_master, address) = start_master(host);
    let master = format!("--master={address}");
    let join_token = agent_token(&host.join("master"));
    let mut agent = start_agent(host, &address, &join_token);
    assert_eq!(secret(&address, &["set", "db"], "hunter2").0, Some(0));
    let token = succeed(&format!("auth token create {master} --principal=boss --role=admin"));
    let saved = host.join("meseta/token");
    fs::create_dir(host.join("meseta")).unwrap();
    fs::write(&saved, &token).unwrap();
    let command =
        format!("--command=until test -e {}/end; do sleep 0.1; done; echo survived", host.display());
    let mut job = Meseta::start_with(&["run", &master, &command], &[("MESETA_TOKEN", &token)]);
    job.wait_for_start();
    // Without checkpoints and a failover timeout, any lost connection would end the task of this framework.
    let framework = FrameworkInfo { checkpoint: false, ..FrameworkInfo::new("fragile") };
    let driver = SchedulerDriver::builder(SingleTask(Some("fragile".to_owned())), framework, &address);
    let driver = driver.token(token.parse().unwrap()).build().unwrap();
    driver.start();
    let is_in_state = |state: &str| {
        let page = get(&address, "/tasks?task_id=fragile");
        let tasks: Value =
            serde_json::from_str(&page[page.find('{').unwrap()..=page.rfind('}').unwrap()]).unwrap();
        tasks["tasks"][0]["state"] == state
    };
    wait_until("the task runs", || is_in_state("TASK_RUNNING"));

    let before = certificate(host);
    for _ in 0..2 {
        succeed(&format!("cluster keys rotate {master}"));
        agent.wait_for("signing key replaced");
    }
    assert!(is_in_state("TASK_RUNNING"));
    driver.stop(false);
    let fingerprint = authority(&host.join("master")).fingerprint();
    assert_ne!(before.authority_fingerprint(), fingerprint);
    wait_until("the agent must store its new certificate", || {
        certificate(host).authority_fingerprint() == fingerprint
    });
    assert_eq!(certificate(host).identity().node, before.identity().node);
    output(Meseta::start_with(&["task", "list", &master], &[("XDG_CONFIG_HOME", host.to_str().unwrap())]));
    assert!(fs::read_to_string(saved).unwrap().trim().ends_with(&fingerprint.to_string()));

    // The executor logs in again, with a token of the first signing key.
    drop(agent);
    let _agent = start_agent(host, &address, &join_token);
    assert_eq!(read_secret(&address), "hunter2");
    fs::write(host.join("end"), "").unwrap();
    assert_eq!(output(job), "survived");
}

#[test]
fn rotation_survives_a_failover_and_reaches_nodes_that_were_away() {
    let mut masters = Masters::start();
    let all = [1, 2, 3].map(|id| masters.address(id)).join(",");
    let host = tempfile::tempdir().unwrap();
    let token = agent_token(&masters.directory(1));
    drop(start_agent(host.path(), &all, &token));
    assert_eq!(secret(&all, &["set", "db"], "hunter2").0, Some(0));
    let leader = masters.leader();
    let away = leader % 3 + 1;
    masters.kill(away);
    start(&format!("cluster keys rotate --master={all} --timeout=1ms")).wait_for("the rotation still waits");
    masters.process(away % 3 + 1).wait_for("keys updated");

    // The next election needs the master that lacks the new authority.
    masters.kill(leader);
    masters.restart(away);
    let _agent = start_agent(host.path(), &all, &token);
    assert_eq!(status(&all)["rotation"]["waiting_for_masters"][0], masters.address(leader));
    masters.restart(leader);
    wait_until("the rotation finishes", || status(&all)["rotation"].is_null());
    assert_eq!(read_secret(&all), "hunter2");
}

#[test]
fn master_gets_no_keys_for_the_authority_of_a_finished_rotation() {
    let mut masters = Masters::start();
    let all = [1, 2, 3].map(|id| masters.address(id)).join(",");
    let leader = masters.leader();
    let away = leader % 3 + 1;
    let other = away % 3 + 1;
    masters.kill(away);
    start(&format!("cluster keys rotate --master={all} --timeout=1ms")).wait_for("the rotation still waits");
    masters.process(other).wait_for("keys updated");
    succeed(&format!("cluster keys finish --master={all}"));
    masters.process(other).wait_for("keys updated");
    masters.launch(away, &[]);
    masters.process(away).wait_for("the authority of this node is retired");
    masters.kill(away);
    masters.launch(
        away,
        &[&format!("--join_token={}/security/master_token", masters.directory(leader).display())],
    );
    masters.process(away).wait_for("connected to the cluster");
}

#[test]
fn retired_key_admits_no_agent_and_attracts_none() {
    let directory = tempfile::tempdir().unwrap();
    let host = directory.path();
    let (_master, address) = start_master(host);
    let stolen = authority(&host.join("master"));
    let token = agent_token(&host.join("master"));
    let agent = start_agent(host, &address, &token);
    succeed(&format!("cluster keys rotate authority --master={address}"));
    wait_until("the agent must store its new certificate", || {
        certificate(host).authority() != stolen.certificate()
    });
    drop(agent);

    let thief = host.join("thief");
    for daemon in ["agent", "master"] {
        fs::create_dir_all(thief.join(daemon).join("security")).unwrap();
    }
    let forged = stolen.issue_own("agent", &[], Clock::real().now(), DAY).unwrap();
    write_certificate(&thief.join("agent/security"), &forged).unwrap();
    start_rejected_agent(&thief, &address, &token, "the masters have no record of the agent");

    // The token in the agent's flags still names the stolen authority, and this master would accept it.
    libactor::security::write_authority(&thief.join("master/security"), &stolen).unwrap();
    let (_impostor, address) = start_master(&thief);
    let _agent = start_rejected_agent(host, &address, &token, "does not fit the peer's cluster");
    // The same master could come from an old backup, so the operator can overrule the agent.
    succeed(&format!("cluster keys trust --work_dir={}/agent {token}", host.display()));
    assert_eq!(certificate(host).authority(), stolen.certificate());
}

#[test]
fn lost_keys_are_replaced_only_on_request() {
    let directory = tempfile::tempdir().unwrap();
    let host = directory.path();
    let work_dir = host.join("master");
    let (mut master, address) = start_master(host);
    let mut agent = start_agent(host, &address, &agent_token(&work_dir));
    assert_eq!(secret(&address, &["set", "db"], "hunter2").0, Some(0));
    fs::rename(work_dir.join("security"), host.join("lost")).unwrap();
    succeed(&format!("cluster keys rotate secrets --master={address}"));
    master.wait_for("missing files of keys written again");

    drop(master);
    fs::remove_dir_all(work_dir.join("security")).unwrap();
    let restart =
        format!("master --work_dir={} --ip={}", work_dir.display(), address.replace(':', " --port="));
    assert!(start(&restart).wait().2.concat().contains("this master has lost its keys"));
    let _master = start(&format!("{restart} --new_authority"));
    agent.wait_for("'meseta cluster keys trust'");
    succeed(&format!("cluster keys trust --work_dir={}/agent {}", host.display(), agent_token(&work_dir)));
    agent.wait_for("reregistered agent_id=");
    succeed(&format!("cluster keys rotate --master={address}"));
    assert_eq!(status(&address)["unreadable_secrets"][0], "db@default");
}

#[test]
fn site_supplies_an_intermediate_authority_at_the_start_and_by_rotation() {
    let directory = tempfile::tempdir().unwrap();
    let host = directory.path();
    let root = Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
    let create = |name: &str, is_ca| {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = is_ca;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
        fs::write(host.join(name), parameters.signed_by(&key, &root).unwrap().pem() + &key.serialize_pem())
            .unwrap();
        host.join(name).display().to_string()
    };
    let [first, second] =
        ["first", "second"].map(|name| create(name, IsCa::Ca(BasicConstraints::Unconstrained)));
    let leaf = create("leaf", IsCa::ExplicitNoCa);
    let flags = [format!("--authority_certificate={first}"), format!("--authority_key={first}")];
    let (_master, address) = start_master_with(host, &[&flags[0], &flags[1]]);
    let _agent = start_agent(host, &address, &agent_token(&host.join("master")));
    let rotate = format!("cluster keys rotate --master={address}");
    start(&rotate).wait_for("this cluster uses your own authority");
    for (certificate, key, problem) in [
        (&leaf, &leaf, "is no authority"),
        (&second, &first, "does not belong"),
        (&first, &first, "has used this authority"),
    ] {
        start(&format!("{rotate} --certificate={certificate} --key={key}")).wait_for(problem);
    }
    succeed(&format!("{rotate} --certificate={second} --key={second}"));
    let expected = Authority::from_pem(&fs::read_to_string(second).unwrap()).unwrap();
    wait_until("the agent must store its new certificate", || {
        certificate(host).authority() == expected.certificate()
    });
}
