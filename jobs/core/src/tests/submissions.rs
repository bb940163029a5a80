//! The warnings and refusals that a user gets at once.

use api::cluster::{AgentCapacity, ClusterUpdate};
use libactor::Machine;
use protocol::features::HostFeature;

use super::*;
use crate::Requester;

#[test]
fn plan_names_a_feature_only_if_all_agents_lack_it() {
    for (feature, lines, remedy) in [
        (HostFeature::Images, "image='i'", "--image_providers"),
        (HostFeature::DockerDaemon, "image='i';docker.parameters=['cap-add=ALL']", "--containerizers"),
        (HostFeature::DockerForTeams, "image='i';docker.parameters=['cap-add=ALL']", "--docker_for_teams"),
        (HostFeature::HostTmp, "cwd='/tmp'", "--allow_host_tmp"),
        (HostFeature::HostTmp, "streams.stdout='/tmp/out'", "--allow_host_tmp"),
        (HostFeature::Bridge, "network='bridge'", "slirp4netns"),
        (HostFeature::CpuLimit, "limits.cpus=1", "cgroups/cpu"),
        (HostFeature::MemoryLimit, "sidecars=[{name='s',command='x',limits.mem=512}]", "cgroups/mem"),
        (HostFeature::HostPaths, "volumes=[{path='a',host_path='/a'}]", "filesystem/linux"),
        (HostFeature::LowPorts, "image='i';ports=[{host_port=80}]", "below 1024"),
    ] {
        let name =
            if matches!(feature, HostFeature::DockerForTeams | HostFeature::HostTmp) { "a@ml" } else { "a" };
        for lacking in [1, 2] {
            let mut cluster = ModelCluster::new(2);
            let missing_features = [feature].into_iter().collect();
            let limited = |agent| AgentCapacity { missing_features, ..cluster.capacity(agent) };
            let agents =
                cluster.agents.keys().take(lacking).map(|id| (id.clone(), Some(limited(id)))).collect();
            let update = ClusterUpdate { agents, ..ClusterUpdate::default() };
            cluster.jobs.handle(cluster.now, Input::Cluster(update), &mut Vec::new());
            let plan = |lines: &str| {
                cluster
                    .jobs
                    .admission(Requester::SCHEDULER)
                    .plan(submission(name, "batch", &format!("command='x';{lines}")))
                    .unwrap()
            };
            assert_eq!(plan(lines).message.contains(remedy), lacking == 2, "{lines}");
            assert!(!plan("").message.contains(remedy), "{lines}");
        }
    }
}

#[test]
fn sidecar_cannot_take_the_dns_name_of_another_principal() {
    let plain = submission("shop-api", "service", "command='x'");
    let pod = submission("api", "service", "command='x';sidecars=[{name='shop',command='x'}]");
    for [first, second] in [[&plain, &pod], [&pod, &plain]] {
        let mut cluster = ModelCluster::new(1);
        let jobs = cluster.jobs.at(cluster.now);
        jobs.submit(
            vec![Submission { principal: Some("ann".into()), ..first.clone() }],
            Requester::SCHEDULER,
        )
        .unwrap();
        let refusal = jobs
            .submit(
                vec![Submission { principal: Some("bob".into()), ..second.clone() }],
                Requester::SCHEDULER,
            )
            .unwrap_err();
        assert!(refusal.to_string().contains("the DNS name 'shop-api'"), "{refusal}");
    }
}

#[test]
fn native_job_does_not_claim_its_reversed_dns_name() {
    let service = |name: &str, principal: &str| Submission {
        principal: Some(principal.into()),
        ..submission(name, "service", "command='x'")
    };
    for (name, is_free) in [("api-shop", true), ("api/shop", true), ("shop-api", false)] {
        let mut cluster = ModelCluster::new(1);
        let jobs = cluster.jobs.at(cluster.now);
        jobs.submit(vec![service("shop/api", "ann")], Requester::SCHEDULER).unwrap();
        assert_eq!(jobs.submit(vec![service(name, "bob")], Requester::SCHEDULER).is_ok(), is_free, "{name}");
    }
}

#[test]
fn grouped_job_cannot_take_the_dns_name_of_a_service() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("a/b-c", "service", "command='x'", 1);
    let refusal = cluster.try_submit("a-b/c", "service", "command='x'").unwrap_err();
    assert!(refusal.to_string().contains("'a-b-c' belongs to the service 'a/b-c'"), "{refusal}");
    cluster.submit("a/b-c", "service", "command='y'", 1);
}

#[test]
fn name_of_a_sidecar_starts_with_its_job() {
    let pod = submission("shop/api", "service", "command='x';sidecars=[{name='clock',command='x'}]");
    assert_eq!(crate::launch::example(&pod.spec).tasks()[1].name, "shop/api+clock");
}

#[test]
fn scaling_an_ended_array_reports_its_end() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("a", "batch", "command='exit 0';array='0-1'", 10);
    let refusal = cluster.jobs.scale(&id("a"), 1, Requester::SCHEDULER).unwrap_err();
    assert!(refusal.to_string().contains("has ended"), "{refusal}");
}
