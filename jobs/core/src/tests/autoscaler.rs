//! Services that scale by their load.

use api::jobs::JobState;
use api::scaling::ServiceTraffic;
use protocol::idle::LoadSample;
use protocol::task::ExecutorReport;

use super::*;
use crate::Requester;

const BY_CPU: &str = "resources.cpus=1;autoscale={max=8,cpu_percent=50,scale_down_after='30s'}";
const BY_REQUESTS: &str = "ports=[{route={hosts=['web.test']}}];autoscale={min=0,max=8,requests_per_second=10,scale_down_after='30s'}";

fn start(agents: usize, lines: &str) -> ModelCluster {
    let mut cluster = ModelCluster::new(agents);
    cluster.submit("web", "service", &format!("command='one';{lines}"), 15);
    cluster
}

fn size(cluster: &ModelCluster) -> u32 {
    cluster.jobs.tables().scaled_size(&id("web")).unwrap()
}

#[track_caller]
fn assert_status(cluster: &ModelCluster, part: &str) {
    let message = cluster.jobs.scaling_status(&id("web")).unwrap().message;
    assert!(message.contains(part), "{message}");
}

/// Lets agents send a message about the first tasks, and one second pass.
fn sample(cluster: &mut ModelCluster, tasks: usize, load: LoadSample) {
    for task in cluster.running.values().take(tasks) {
        let callback = Callback::Message {
            executor_id: task.info.executor_id(),
            agent_id: task.info.agent_id.clone(),
            data: ExecutorReport::Load(load).to_message(),
        };
        cluster.inputs.push_back(Input::Driver(task.framework_id.clone(), callback));
    }
    cluster.run(1);
}

/// Divides thousandths of a CPU among the running tasks.
fn compute(cluster: &mut ModelCluster, millis: usize, seconds: u64) {
    for _ in 0..seconds {
        let cpu_millis = (millis / cluster.running.len()) as u32;
        sample(cluster, usize::MAX, LoadSample { cpu_millis, gpu_percent: None });
    }
}

fn requests(per_second: u32) -> ServiceTraffic {
    ServiceTraffic { job: id("web"), requests_per_minute: per_second * 60, ..ServiceTraffic::default() }
}

fn serve(cluster: &mut ModelCluster, copies: &[&str], traffic: &ServiceTraffic, seconds: u64) {
    for _ in 0..seconds {
        for copy in copies {
            cluster.jobs.at(cluster.now).traffic_reported(copy, std::slice::from_ref(traffic));
        }
        cluster.run(1);
    }
}

#[test]
fn service_grows_in_steps_and_shrinks_late_without_new_versions() {
    let cluster = &mut start(3, BY_CPU);
    compute(cluster, 540, 10);
    assert_eq!(size(cluster), 1);
    compute(cluster, 6000, 10);
    assert_eq!(size(cluster), 5);
    compute(cluster, 6000, 20);
    assert_status(cluster, "needs 12 instances, but autoscale.max is 8");
    compute(cluster, 800, 25);
    assert_eq!(cluster.running.len(), 8);
    compute(cluster, 800, 15);
    assert_eq!(cluster.running.len(), 2);
    let job = &cluster.jobs.tables.jobs["web"];
    assert_eq!(job.version, 1);
    assert_eq!(job.events.back().unwrap().message, "scaled from 8 to 2: cpu_percent is 10 (target 50)");
}

#[test]
fn short_peak_adds_nothing_with_scale_up_after() {
    let cluster = &mut start(1, "resources.cpus=1;autoscale={max=4,cpu_percent=50,scale_up_after='20s'}");
    compute(cluster, 1000, 15);
    compute(cluster, 100, 5);
    compute(cluster, 1000, 15);
    assert_eq!(size(cluster), 1);
    compute(cluster, 1000, 10);
    assert_eq!(size(cluster), 2);
}

#[test]
fn busiest_metric_decides_and_an_unknown_one_prevents_shrinking() {
    let cluster = &mut ModelCluster::new(1);
    cluster.agents.values_mut().next().unwrap().resources = "cpus:4;mem:4096;gpus:4".parse().unwrap();
    let lines =
        "command='x';resources.gpus=1;autoscale={max=4,cpu_percent=50,gpu_percent=40,scale_down_after='1s'}";
    cluster.submit("web", "service", lines, 15);
    sample(cluster, 1, LoadSample { cpu_millis: 0, gpu_percent: Some(100) });
    cluster.run(2);
    for _ in 0..30 {
        sample(cluster, 3, LoadSample::default());
    }
    assert_eq!(size(cluster), 3);
}

#[test]
fn one_unmeasured_instance_prevents_shrinking() {
    let cluster = &mut start(3, BY_CPU);
    compute(cluster, 2000, 20);
    for _ in 0..90 {
        sample(cluster, 3, LoadSample::default());
    }
    assert_eq!(size(cluster), 4);
    assert_status(cluster, "not all instances have been measured");
}

#[test]
fn updates_and_rollbacks_retain_the_size() {
    let cluster = &mut start(3, BY_CPU);
    compute(cluster, 2000, 20);
    cluster.submit("web", "service", &format!("command='one';{BY_CPU}"), 1);
    assert_eq!(cluster.jobs.tables.jobs["web"].version, 1);
    cluster.submit("web", "service", &format!("command='two';{BY_CPU}"), 90);
    assert_eq!(cluster.census(command), "two two two two");
    cluster.jobs.at(cluster.now).roll_back(&id("web"), None, Requester::SCHEDULER).unwrap();
    cluster.run(90);
    assert_eq!(cluster.census(command), "one one one one");
    assert_eq!(cluster.min_serving, 4);
    assert!(
        cluster
            .jobs
            .scale(&id("web"), 2, Requester::SCHEDULER)
            .unwrap_err()
            .to_string()
            .contains("change autoscale.min")
    );
}

#[test]
fn size_survives_the_change_between_fixed_and_automatic() {
    let cluster = &mut start(3, "instances=3");
    cluster.submit("web", "service", &format!("command='one';{BY_CPU}"), 60);
    for _ in 0..3 {
        assert_eq!(cluster.running.len(), 3);
        cluster.jobs.at(cluster.now).roll_back(&id("web"), None, Requester::SCHEDULER).unwrap();
        cluster.run(60);
    }
}

#[test]
fn new_bounds_replace_no_task() {
    let cluster = &mut start(3, BY_CPU);
    cluster.submit(
        "web",
        "service",
        &format!("command='one';{}", BY_CPU.replace("max=8", "min=2,max=3")),
        20,
    );
    assert_eq!(cluster.launched.len(), 2);
}

#[test]
fn update_finishes_although_the_load_exceeds_the_cluster() {
    let cluster = &mut start(1, BY_CPU);
    compute(cluster, 4000, 30);
    assert_eq!(size(cluster), 8);
    cluster.submit("web", "service", &format!("command='two';{BY_CPU}"), 0);
    compute(cluster, 4000, 120);
    assert_eq!(cluster.census(command), "two two two two");
    assert_eq!(size(cluster), 8);
}

#[test]
fn service_stays_within_its_quota() {
    let cluster = &mut start(3, &format!("role='web';{BY_CPU}"));
    cluster.roles.limits.insert("web".into(), [("cpus".to_owned(), protocol::Scalar::from_units(3))].into());
    compute(cluster, 3000, 40);
    assert_eq!(size(cluster), 3);
    assert_status(cluster, "a quota");
}

#[test]
fn failover_retains_the_size_and_starts_the_delay_again() {
    let cluster = &mut start(1, BY_REQUESTS);
    serve(cluster, &["a", "b"], &requests(15), 5);
    serve(cluster, &["a", "b"], &requests(0), 25);
    cluster.fail_over();
    serve(cluster, &["a", "b"], &requests(0), 30);
    assert_eq!(size(cluster), 3);
    serve(cluster, &["a", "b"], &requests(0), 30);
    assert_eq!(size(cluster), 0);
}

#[test]
fn open_stream_or_silent_ingress_keeps_a_service_awake() {
    let cluster = &mut start(1, BY_REQUESTS);
    cluster.run(60);
    serve(cluster, &["a", "b"], &ServiceTraffic { open_millis: 1000, ..requests(0) }, 60);
    serve(cluster, &["a"], &requests(0), 60);
    assert_status(cluster, "reports of the ingress are missing");
    assert_eq!(cluster.launched.len(), 1);
    serve(cluster, &["a"], &requests(0), 100);
    assert_eq!(size(cluster), 0);
}

#[test]
fn sleeping_service_is_ready_for_others_and_wakes_for_a_request_or_an_update() {
    let cluster = &mut start(1, BY_REQUESTS);
    serve(cluster, &["a"], &requests(0), 40);
    cluster.fail_over();
    cluster.submit("next", "batch", "command='exit 0';after=['web']", 5);
    assert_eq!(cluster.result("next"), Some(JobResult::Succeeded));
    assert_eq!(cluster.jobs.job(&id("web")).state(), JobState::Running);
    assert!(cluster.running.is_empty());
    serve(cluster, &["a"], &ServiceTraffic { waiting: 1, ..requests(0) }, 1);
    assert_eq!(cluster.census(command), "one");
    serve(cluster, &["a"], &requests(0), 60);
    assert!(cluster.running.is_empty());
    cluster.submit("web", "service", &format!("command='two';{BY_REQUESTS}"), 2);
    assert_eq!(cluster.census(command), "two");
}

#[test]
fn request_that_races_with_the_last_stop_is_finished() {
    let cluster = &mut start(1, BY_REQUESTS);
    let task = cluster.jobs.tasks(&id("web")).next().unwrap().clone();
    while size(cluster) > 0 {
        serve(cluster, &["a"], &requests(0), 1);
    }
    cluster.pulls_hang = true;
    let in_use = [std::net::SocketAddr::new(task.ip.parse().unwrap(), task.ports[0])].into();
    let report = api::ingress::IngressReport { in_use, traffic: vec![requests(1)], ..Default::default() };
    for _ in 0..10 {
        cluster.jobs.at(cluster.now).ingress_reported(report.clone()).unwrap();
        cluster.run(1);
    }
    assert!(cluster.running.contains_key(&task.id));
}

#[test]
fn tables_that_cannot_work_are_refused() {
    for (lines, part) in [
        ("autoscale={min=0,max=1}", "route"),
        ("autoscale={max=2,open_requests=1}", "route"),
        ("autoscale={max=2}", "needs a target"),
        ("autoscale={cpu_percent=50}", "autoscale.max"),
        ("autoscale={max=2,cpu_percent=0}", "more than 0"),
        ("autoscale={max=2,gpu_percent=50}", "needs GPUs"),
        ("instances=2\nautoscale={max=2,cpu_percent=50}", "chosen by"),
        ("every_agent=true\nautoscale={max=2,cpu_percent=50}", "every_agent"),
    ] {
        let error = JobSpec::parse(&format!("name='a'\ntype='service'\ncommand='x'\n{lines}")).unwrap_err();
        assert!(error.to_string().contains(part), "{error}");
    }
}
