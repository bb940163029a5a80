//! Costs that must not grow with the number of tasks or teams.

use api::tasks::TaskQuery;
use protocol::messages::{AgentCall, Call};
use protocol::validate::framework_size;
use protocol::{
    AgentId, Capability, CommandInfo, FrameworkInfo, Label, Role, Source, Task, TaskId, TaskInfo, TaskState,
    TaskStatus,
};

use super::filter::Filter;
use super::pages::{Page, source_of_page};
use super::sandboxes::found_tasks::FoundTasks;
use super::test_cluster::TestCluster;
use super::v0::tasks::all_tasks;
use super::view_rights::CHECKED_TASKS;
use super::view_rights::tests::{SHOWN_ONLY, rights};
use crate::core::limits::{MAX_COPIED_DESCRIPTION_BYTES, max_connections};
use crate::core::tasks::TaskRecord;

/// Returns a new leader whose agents have returned with 100 tasks each. As after decoding, these share no text.
/// The name of all tasks is the ID of the first one.
fn recovered_cluster(user: &str, agents: usize) -> TestCluster {
    recovered_cluster_with(user, agents, |agent, number| TaskNames {
        id: format!("task-{agent}-{number}"),
        name: "task-0-0".to_owned(),
        job: None,
    })
}

struct TaskNames {
    id: String,
    name: String,
    job: Option<String>,
}

fn recovered_cluster_with(
    user: &str,
    agents: usize,
    names: impl Fn(usize, usize) -> TaskNames,
) -> TestCluster {
    let mut cluster = TestCluster::new(1);
    for _ in 0..agents {
        cluster.add_agent("cpus:100");
    }
    cluster.fail_over(2);
    let framework = FrameworkInfo { id: Some("F".into()), user: user.to_owned(), ..FrameworkInfo::new("f") };
    for index in 0..agents {
        let task = |number| {
            let TaskNames { id, name, job } = names(index, number);
            let resources = "cpus:1".parse().unwrap();
            let info =
                TaskInfo::command(id.as_str(), AgentId::from("S"), resources, CommandInfo::shell("true"));
            let status = TaskStatus {
                agent_id: cluster.agents[index].info.id.as_ref().map(|id| id.as_str().into()),
                executor_id: Some(id.as_str().into()),
                ..TaskStatus::new(id.as_str().into(), TaskState::Running, Source::Executor)
            };
            Task {
                name,
                labels: job
                    .into_iter()
                    .map(|job| Label { key: api::jobs::JOB_LABEL.to_owned(), value: Some(job) })
                    .collect(),
                statuses: vec![status],
                executor_id: id.into(),
                allocated_to: Some("*".into()),
                ..Task::new("F".into(), &info, TaskState::Running)
            }
        };
        let call = AgentCall::Reregister {
            agent: cluster.agents[index].info.clone(),
            version: "1.1".into(),
            executors: Vec::new(),
            tasks: (0..100).map(task).collect(),
            frameworks: vec![framework.clone()],
            operations: Vec::new(),
            stamp: None,
        };
        cluster.agent_call(cluster.agents[index].pid.clone(), call);
        cluster.mirror.sync_if_many(&cluster.master);
    }
    cluster
}

/// With a million tasks, each byte takes a megabyte. Put rarely used fields into a box.
#[test]
fn records_of_tasks_stay_small() {
    assert!(size_of::<Task>() <= 304, "{}", size_of::<Task>());
    assert!(size_of::<TaskRecord>() <= 88, "{}", size_of::<TaskRecord>());
    assert!(size_of::<TaskStatus>() <= 280, "{}", size_of::<TaskStatus>());
}

#[test]
fn tasks_hold_no_copies_of_ids_and_roles() {
    let cluster = recovered_cluster("user", 1);
    let framework = cluster.master.frameworks().values().next().unwrap();
    let role = framework.info.roles.first().unwrap();
    let record = framework.tasks.get(&TaskId::from("task-0-7")).unwrap();
    let task = &record.task;
    assert!(std::ptr::eq(task.framework_id.as_str(), framework.id.as_str()));
    assert!(std::ptr::eq(task.executor_id.as_str(), task.task_id.as_str()));
    assert!(std::ptr::eq(task.allocated_to.as_ref().unwrap().as_str(), role.as_str()));
    assert!(std::ptr::eq(record.role.as_str(), role.as_str()));
    let status = &task.statuses[0];
    assert!(std::ptr::eq(status.task_id.as_str(), task.task_id.as_str()));
    assert!(std::ptr::eq(status.agent_id.as_ref().unwrap().as_str(), task.agent_id.as_str()));
    assert!(std::ptr::eq(status.executor_id.as_ref().unwrap().as_str(), task.executor_id.as_str()));
}

#[test]
fn search_for_an_id_visits_at_most_one_task() {
    for (user, agents, visible) in [("shown-user", 1, 1), ("shown-user", 100, 1), ("hidden-user", 1, 0)] {
        let mut cluster = recovered_cluster(user, agents);
        let all = cluster.mirror.snapshot(&cluster.master, cluster.now);
        for (id, checked, found) in [("task-0-7", 1, visible), ("task-0", 0, 0)] {
            let filter = Filter::searching(TaskQuery { id: Some(id.to_owned()), ..TaskQuery::default() });
            CHECKED_TASKS.set(0);
            let source = source_of_page(all.clone(), Page::FoundTasks, &filter, Some(&rights(SHOWN_ONLY)));
            assert_eq!(CHECKED_TASKS.get(), checked);
            assert_eq!(source.all_frameworks().flat_map(|one| all_tasks(one)).count(), found);
        }
    }
}

/// Returns a cluster in which 100 jobs have one task on each agent. The job `web1` exists in two teams.
fn cluster_with_jobs(agents: usize) -> TestCluster {
    recovered_cluster_with("shown-user", agents, |agent, number| {
        let (prefix, name, job) = match number {
            0 => ("web1".to_owned(), "web1".to_owned(), "web1@ml".to_owned()),
            2 => ("shop-db".to_owned(), "db.shop".to_owned(), "shop/db".to_owned()),
            _ => (format!("web{number}"), format!("web{number}"), format!("web{number}")),
        };
        TaskNames { id: format!("{prefix}.{agent}.tag-{number}"), name, job: Some(job) }
    })
}

#[test]
fn search_for_a_job_or_agent_visits_only_its_tasks() {
    let mut cluster = cluster_with_jobs(20);
    let all = cluster.mirror.snapshot(&cluster.master, cluster.now);
    let agent = all.agents.values().nth(7).unwrap();
    let named = |name: &str| TaskQuery { name: Some(name.to_owned()), ..TaskQuery::default() };
    let on_agent = |name: &str| TaskQuery { agent: Some(name.to_owned()), ..TaskQuery::default() };
    for (query, count) in [
        (named("web3"), 20),
        (named("web1"), 40),
        (named("web1@ml"), 20),
        (named("shop/db"), 20),
        (named("db.shop"), 20),
        (named("web3.7.tag-3"), 1),
        (named("web3.7.t"), 1),
        (named("web9*"), 220),
        (named("unknown"), 0),
        (on_agent(agent.id.as_str()), 100),
        (on_agent(&agent.id.abbreviated()), 100),
        (on_agent("S7"), 100),
        (on_agent(&agent.info.hostname), 100),
        (on_agent("unknown"), 0),
    ] {
        CHECKED_TASKS.set(0);
        let filter = Filter::searching(query.clone());
        let source = source_of_page(all.clone(), Page::FoundTasks, &filter, Some(&rights(SHOWN_ONLY)));
        assert_eq!(CHECKED_TASKS.get(), count, "{query:?}");
        let found = serde_json::to_value(FoundTasks(&source, &query)).unwrap();
        assert_eq!(found["total"], count, "{query:?}");
        assert_eq!(found, serde_json::to_value(FoundTasks(&all, &query)).unwrap());
    }
}

#[test]
fn index_has_one_entry_for_most_tasks() {
    let mut cluster = cluster_with_jobs(1);
    let all = cluster.mirror.snapshot(&cluster.master, cluster.now);
    // The further entries are `web1@ml`, `shop/db` and `db.shop`.
    assert_eq!(all.frameworks.values().next().unwrap().task_index.len(), 103);
}

#[test]
fn id_of_a_task_does_not_hide_the_tasks_of_that_name() {
    let mut cluster = recovered_cluster("user", 1);
    for framework in [None, Some("F".to_owned())] {
        let query = TaskQuery { name: Some("task-0-0".to_owned()), framework, ..TaskQuery::default() };
        let all = cluster.mirror.snapshot(&cluster.master, cluster.now);
        let source = source_of_page(all, Page::FoundTasks, &Filter::searching(query.clone()), None);
        assert_eq!(serde_json::to_value(FoundTasks(&source, &query)).unwrap()["total"], 100);
    }
}

#[test]
fn agents_do_not_receive_the_roles_of_the_built_in_scheduler() {
    for roles in [1, 900] {
        let mut cluster = TestCluster::new(1);
        cluster.add_agent("cpus:8;mem:8192");
        cluster.add_framework(FrameworkInfo {
            planning: true,
            roles: (0..roles).map(|number| Role::from(format!("team-{number:030}"))).collect(),
            capabilities: [Capability::MultiRole, Capability::PartitionAware].into(),
            ..FrameworkInfo::new("jobs")
        });
        cluster.pass(1);
        cluster.launch(0, "cpus:1;mem:32", None);
        assert!(cluster.agents[0].descriptions[0].roles.is_empty());
        let role = cluster.agents[0].tasks.values().next().unwrap().allocated_to.clone().unwrap();
        assert!(cluster.frameworks[0].info.roles.contains(&role));
        assert!(10_000 * framework_size(&cluster.agents[0].descriptions[0]) < MAX_COPIED_DESCRIPTION_BYTES);

        let mut info = cluster.frameworks[0].info.clone();
        let update = |info: &FrameworkInfo| Call::UpdateFramework {
            framework: info.clone(),
            suppressed_roles: Default::default(),
            offer_constraints: Default::default(),
        };
        info.roles.insert("new".into());
        cluster.scheduler_call(0, update(&info));
        assert_eq!(cluster.master.frameworks().values().next().unwrap().info.roles, info.roles);
        assert_eq!(cluster.agents[0].descriptions.len(), 1);
        info.hostname = Some("elsewhere".to_owned());
        cluster.scheduler_call(0, update(&info));
        assert_eq!(cluster.agents[0].descriptions.len(), 2);

        // A master that has lost its registry learns the framework from this description.
        let mut empty = TestCluster::new(2);
        cluster.frameworks[0].info = cluster.agents[0].descriptions[1].clone();
        empty.agents = cluster.agents;
        empty.frameworks = cluster.frameworks;
        empty.reregister(0, false);
        empty.pass(1);
        libactor::Machine::check(&empty.master);
        let tasks = &empty.master.frameworks().values().next().unwrap().tasks;
        assert_eq!(tasks.len(), 1);
        assert_eq!(tasks.values().next().unwrap().role, role);
    }
}

#[test]
fn default_file_limit_of_systemd_admits_50_000_agents() {
    assert!(max_connections(524_288) >= 50_000 + libactor::limits::MAX_CONNECTIONS);
    assert_eq!(max_connections(65_536), 32_768);
}
