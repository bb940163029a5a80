//! Tests of the decisions about steps.

use std::ffi::OsStr;
use std::time::Duration;

use api::allocation::{AllocatedNode, Allocation};
use api::job_file::StepsSpec;
use api::job_file::limits::MAX_NODES;
use protocol::step_history::StepUsage;

use super::binding::BindingError;
use super::course::{Action, Course};
use super::layout::{Demand, Layout, LayoutError, Room};
use super::ledger::{ClientId, Ledger};
use super::pmi::{PmiOutput, PmiRequest, PmiServer, PmiVersion};
use super::roster::Roster;
use super::variables::{NodeView, join, script_variables};
use crate::limits::KILL_GRACE;
use crate::messages::{
    Exit, Fence, Launch, NodeShare, Order, Reservation, ReservationReply, StepProgress, TaskInput, TaskLaunch,
};
use crate::{StepGpus, StepRequest, StepShape, VariableMap};

const START: Duration = Duration::ZERO;

fn node(host: &str) -> AllocatedNode {
    AllocatedNode { host: host.to_owned(), cpus: 4, gpus: 2, mem_mb: 1000, ..AllocatedNode::default() }
}

/// Returns nodes with four CPUs, two GPUs and two tasks each.
fn job_on(hosts: &[String]) -> Roster {
    let steps = StepsSpec { tasks_per_node: Some(2), cpus_per_task: Some(2), ..StepsSpec::default() };
    let job = Allocation { node_count: hosts.len(), own: node(&hosts[0]), steps, ..Allocation::default() };
    let mut roster = Roster::new(job);
    for (position, host) in hosts.iter().enumerate() {
        roster.join(position, node(host));
    }
    roster
}

fn job() -> Roster {
    job_on(&["n1".to_owned(), "n2.lab".to_owned()])
}

fn shape(fields: &str) -> StepShape {
    serde_json::from_str(&format!("{{{}}}", fields.replace('\'', "\""))).unwrap()
}

fn layout(fields: &str) -> Result<Layout, LayoutError> {
    Ok(Demand::new(&shape(fields), &job())?.place(&Room::of_idle(&job())).unwrap())
}

fn course(request: &StepRequest) -> Course {
    Course::new(request, &layout("").unwrap().ranks, vec!["n1".to_owned(), "n2".to_owned()])
}

fn exited(rank: u32, code: u8) -> StepProgress {
    StepProgress::Exited { rank, exit: Exit::Code(code) }
}

#[test]
fn steps_inherit_the_counts_that_they_omit() {
    for (fields, expected) in [
        ("", "0:0,1 1:2,3"),
        ("'distribution':'Cyclic'", "0:0,2 1:1,3"),
        ("'tasks':1,'nodes':2", "0:0"),
        ("'tasks':3", "0:0,1 1:2"),
        ("'tasks':8", "0:0,1,2,3 1:4,5,6,7"),
        ("'tasks':2,'tasks_per_node':2", "0:0,1"),
        ("'tasks_per_node':1", "0:0 1:1"),
        ("'hosts':['n2']", "1:0,1"),
        ("'excluded_hosts':['n1']", "1:0,1"),
        ("'relative':1,'tasks':1", "1:0"),
        ("'nodes':1,'tasks':5,'overcommit':true", "0:0,1,2,3,4"),
    ] {
        let layout = layout(fields).unwrap();
        let parts = layout.parts.iter().zip(layout.ranks.ranks_by_part());
        let parts: Vec<String> =
            parts.map(|(part, ranks)| format!("{}:{}", part.node, join(ranks))).collect();
        assert_eq!(parts.join(" "), expected, "{fields}");
    }
}

#[test]
fn concurrent_steps_bind_their_tasks_to_different_cpus() {
    let mut ledger = Ledger::new(job_on(&["n1".to_owned()]));
    for (client, expected) in [(0, [2, 6]), (1, [3, 7])] {
        let reservation = Reservation { shape: shape("'tasks':1"), ..Reservation::default() };
        let ReservationReply::Granted(grant) = ledger.reserve(ClientId(client), reservation) else {
            panic!("the step must start");
        };
        let cpus = grant.layout.parts[0].occupied.cpus.clone();
        let share = NodeShare { cpus, tasks: vec![TaskLaunch::default()], ..NodeShare::default() };
        assert!(!share.wants_binding(4));
        assert_eq!(share.bind(&[2, 6, 3, 7], 4, 2).unwrap(), [expected]);
        assert_eq!(share.bind(&[2, 6, 3, 7], 4, 3), Err(BindingError::Overcommitted));
        assert_eq!(share.bind(&[0, 1, 2, 3, 4], 4, 2), Err(BindingError::SharedCores));
    }
}

#[test]
fn steps_that_never_fit_are_refused() {
    for (fields, expected) in [
        ("'tasks':0", LayoutError::Zero),
        ("'nodes':3", LayoutError::Nodes { wanted: 3, usable: 2 }),
        ("'relative':9", LayoutError::Nodes { wanted: 1, usable: 0 }),
        ("'hosts':['n3']", LayoutError::UnknownHost("n3".to_owned())),
        ("'gpus':{'PerTask':2}", LayoutError::TooLarge { tasks: 4, nodes: 2 }),
        ("'tasks':4294967295,'overcommit':true", LayoutError::TooLarge { tasks: u32::MAX, nodes: 2 }),
    ] {
        assert_eq!(layout(fields), Err(expected));
    }
}

#[test]
fn concurrent_steps_get_distinct_gpus_and_wait_for_free_ones() {
    let mut ledger = Ledger::new(job());
    let one = Reservation {
        shape: shape("'tasks':1,'cpus_per_task':1,'gpus':{'Total':1}"),
        ..Reservation::default()
    };
    let place =
        |layout: &Layout| format!("{}:{}", layout.parts[0].node, join(&layout.parts[0].occupied.gpus));
    for (client, expected) in (0..).zip(["0:0", "0:1", "1:0", "1:1"]) {
        let ReservationReply::Granted(grant) = ledger.reserve(ClientId(client), one.clone()) else {
            panic!("{client} waits")
        };
        assert_eq!(place(&grant.layout), expected);
    }
    for client in 4..7 {
        assert_eq!(ledger.reserve(ClientId(client), one.clone()), ReservationReply::Waiting);
    }
    assert!(ledger.release(ClientId(4)).is_empty());
    let started = ledger.release(ClientId(2));
    assert_eq!(started.len(), 1);
    assert_eq!(place(&started[&ClientId(5)].layout), "1:0");
}

#[test]
fn steps_wait_for_the_memory_that_others_have_requested() {
    let mut ledger = Ledger::new(job());
    let mut reserve = |client, fields: &str| {
        let shape = shape(&format!("'tasks':2,'cpus_per_task':1{fields}"));
        ledger.reserve(ClientId(client), Reservation { shape, ..Reservation::default() })
    };
    let large = ",'memory':{'PerNode':600}";
    for (client, fields) in (0..).zip([large, "", &format!("{large},'overlap':true")]) {
        assert!(matches!(reserve(client, fields), ReservationReply::Granted(_)), "{fields}");
    }
    assert_eq!(reserve(3, large), ReservationReply::Waiting);
    assert!(ledger.release(ClientId(1)).is_empty());
    assert!(ledger.release(ClientId(0)).contains_key(&ClientId(3)));
}

#[test]
fn memory_of_a_step_must_fit_into_its_job() {
    assert_eq!(layout("'memory':{'PerCpu':100}").unwrap().parts[0].occupied.mem_mb, 400);
    for memory in ["'PerNode':1001", "'PerCpu':251", "'PerCpu':18446744073709551615"] {
        assert_eq!(layout(&format!("'memory':{{{memory}}}")), Err(LayoutError::Memory));
    }
}

#[test]
fn nested_and_overlapping_steps_do_not_wait() {
    let mut ledger = Ledger::new(job());
    let overlapping = Reservation { shape: shape("'overlap':true"), ..Reservation::default() };
    let nested = Reservation { parent: Some(1), ..Reservation::default() };
    for (client, step) in
        (0..).zip([overlapping.clone(), Reservation::default(), overlapping, nested.clone()])
    {
        assert!(matches!(ledger.reserve(ClientId(client), step), ReservationReply::Granted(_)));
    }
    assert_eq!(ledger.reserve(ClientId(9), nested), ReservationReply::Waiting);
}

#[test]
fn tasks_get_the_devices_and_the_sandbox_of_their_own_node() {
    let parse = |text: &str| -> VariableMap {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(name, value)| (name.into(), value.into()))
            .collect()
    };
    let launch = Launch {
        ranks: layout("").unwrap().ranks,
        gpus: Some(StepGpus::PerTask(1)),
        origin: node("n1"),
        sandbox: Some("/first".into()),
        environment: parse("DATA=/first/data CUDA_VISIBLE_DEVICES=0,1 MESOS_TASK_ID=first PMI_FD=9 HOST=n1"),
        ..Launch::default()
    };
    let own = parse("MESOS_SANDBOX=/second CUDA_VISIBLE_DEVICES=4,6 MESOS_TASK_ID=second HOST=n2 UNSET=1");
    let task = |rank| TaskLaunch {
        rank,
        program: "x".into(),
        arguments: Vec::new(),
        input: TaskInput::Empty,
        own_files: Vec::new(),
        merges_streams: false,
    };
    let share =
        NodeShare { part: 1, gpus: vec![0, 1], tasks: vec![task(2), task(3)], ..NodeShare::default() };
    let roster = job();
    let view = NodeView { job: roster.job(), launch: &launch, share: &share, own: &own };
    let mut all = view.step_variables();
    all.extend(view.task_variables(1));
    for (name, value) in
        parse("DATA=/second/data CUDA_VISIBLE_DEVICES=6 MESOS_TASK_ID=second HOST=n2 SLURM_PROCID=3")
    {
        assert_eq!(all[&name], value);
    }
    for name in ["PMI_FD", "UNSET", "RANK", "MASTER_ADDR"] {
        assert!(!all.contains_key(OsStr::new(name)), "{name}");
    }
}

#[test]
fn rank_that_exits_before_the_others_join_ends_the_step() {
    let mut course = course(&StepRequest::default());
    course.handle(START, 0, exited(0, 0));
    assert_eq!(course.take_actions(), []);
    course.handle(START, 1, StepProgress::Joined(2));
    assert!(course.take_actions().contains(&Action::Broadcast(Order::Terminate)));
    assert_eq!(course.deadline(), Some(KILL_GRACE));
    course.expire(KILL_GRACE);
    assert_eq!(course.take_actions(), [Action::Broadcast(Order::Kill)]);
    assert_eq!(course.status(), 1);
}

#[test]
fn failed_task_does_not_shorten_the_grace_period_of_a_preemption() {
    let mut course = course(&StepRequest { kill_on_bad_exit: true, ..StepRequest::default() });
    course.handle(START, 0, StepProgress::Terminating);
    course.handle(START, 0, exited(0, 3));
    assert_eq!(course.deadline(), None);
}

#[test]
fn fence_completes_with_the_data_of_all_nodes() {
    let fence = |pieces: &[&'static str]| Fence {
        data: pieces.iter().map(|text| (*text).into()).collect(),
        ..Fence::default()
    };
    let mut course = course(&StepRequest::default());
    course.handle(START, 1, StepProgress::Fence(fence(&["b"])));
    course.handle(START, 1, StepProgress::Fence(fence(&["later"])));
    assert_eq!(course.take_actions(), []);
    course.handle(START, 0, StepProgress::Fence(fence(&["a"])));
    assert_eq!(course.take_actions(), [Action::Broadcast(Order::Fence(fence(&["a", "b"])))]);
}

#[test]
fn pmi_describes_the_nodes_of_the_ranks() {
    for (fields, blocks) in
        [("", "(0,2,2)"), ("'tasks':3", "(0,1,2),(1,1,1)"), ("'distribution':'Cyclic'", "(0,2,1),(0,2,1)")]
    {
        let mut server = PmiServer::new(String::new(), &layout(fields).unwrap().ranks, 0);
        let request = PmiRequest::parse(0, PmiVersion::One, "cmd=get kvsname=x key=PMI_process_mapping\n");
        let text = format!("cmd=get_result rc=0 value=(vector,{blocks})\n");
        assert_eq!(server.handle(&request), [PmiOutput::Reply { rank: 0, text }]);
    }
}

#[test]
fn pmi_2_answers_a_waiting_rank_once_its_neighbour_has_stored_the_value() {
    let mut server = PmiServer::new(String::new(), &layout("").unwrap().ranks, 0);
    let mut handle = |rank, text| server.handle(&PmiRequest::parse(rank, PmiVersion::Two, text));
    assert_eq!(handle(1, "cmd=info-getnodeattr;key=k;wait=TRUE;"), []);
    let text = "57    cmd=info-getnodeattr-response;found=TRUE;value=a;;b;rc=0;".to_owned();
    assert_eq!(handle(0, "cmd=info-putnodeattr;key=k;value=a;;b;")[1], PmiOutput::Reply { rank: 1, text });
}

#[test]
fn tasks_that_pool_their_gpus_occupy_the_same_ones() {
    let pooled = layout("'gpus':{'PerTask':1},'pools_gpus':true").unwrap();
    assert_eq!(pooled.gpus, Some(StepGpus::Total(4)));
    assert_eq!(pooled.parts, layout("'gpus':{'PerTask':1}").unwrap().parts);
}

#[test]
fn script_learns_its_gpus_and_keeps_a_shared_directory() {
    let own = [("SLURM_SUBMIT_DIR", "/home"), ("MESOS_SANDBOX", "/box"), ("CUDA_VISIBLE_DEVICES", "0,1")];
    let own = VariableMap::from(own.map(|(name, value)| (name.into(), value.into())));
    let added = script_variables(&job(), &own);
    assert_eq!(added[OsStr::new("SLURM_JOB_GPUS")], "0,1");
    assert!(!added.contains_key(OsStr::new("SLURM_SUBMIT_DIR")));
}

#[test]
fn script_learns_the_nodes_that_have_joined() {
    let added = script_variables(&job(), &VariableMap::new());
    for (name, value) in [
        ("SLURM_JOB_NODELIST", "n1,n2.lab"),
        ("SLURM_JOB_CPUS_PER_NODE", "4(x2)"),
        ("SLURM_TASKS_PER_NODE", "2(x2)"),
        ("SLURM_GPUS", "4"),
    ] {
        assert_eq!(added[OsStr::new(name)], value);
    }
}

#[test]
fn repeated_and_foreign_joins_do_not_complete_a_roster() {
    let mut roster = Roster::new(Allocation { node_count: 3, own: node("n1"), ..Allocation::default() });
    for position in [0, 2, 2, 3] {
        roster.join(position, node("other"));
    }
    assert!(!roster.is_complete());
    assert!(roster.missing().to_string().ends_with("has no connection from node 1"));
    assert_eq!(roster.node(0).host, "n1");
    roster.join(1, node("n2"));
    assert!(roster.is_complete());
}

#[test]
fn report_of_missing_nodes_names_the_port_and_only_the_first_ten() {
    let own = AllocatedNode { ip: "10.0.0.1".to_owned(), server_port: 7, ..node("n1") };
    let roster = Roster::new(Allocation { node_count: 100, own, ..Allocation::default() });
    let expected = "n1 (10.0.0.1, port 7) has no connection from node 1,2,3,4,5,6,7,8,9,10 and 89 more";
    assert_eq!(roster.missing().to_string(), expected);
}

#[test]
fn small_step_overtakes_waiting_steps_that_still_do_not_fit() {
    let mut ledger = Ledger::new(job());
    let step = |tasks| Reservation { shape: shape(&format!("'tasks':{tasks}")), ..Reservation::default() };
    for (client, tasks) in (0..).zip([2, 2, 4, 4, 1, 1, 1]) {
        ledger.reserve(ClientId(client), step(tasks));
    }
    assert_eq!(Vec::from_iter(ledger.release(ClientId(0)).into_keys()), [ClientId(4), ClientId(5)]);
}

#[test]
fn list_of_nodes_is_omitted_only_if_it_does_not_fit_into_a_variable() {
    for (domain, is_listed) in [("", true), (".cluster.example.org", false)] {
        // In this order, the names form no ranges.
        let hosts: Vec<String> =
            (0..MAX_NODES).rev().map(|number| format!("node{number:05}{domain}")).collect();
        let variables = job_on(&hosts).variables();
        assert_eq!(variables.contains_key(OsStr::new("SLURM_JOB_NODELIST")), is_listed);
        assert_eq!(variables[OsStr::new("SLURM_TASKS_PER_NODE")], "2(x10000)");
    }
}

#[test]
fn step_on_the_largest_job_describes_its_ranks_with_one_byte_for_each_node() {
    let hosts: Vec<String> = (0..MAX_NODES).map(|number| format!("n{number}")).collect();
    let mut ledger = Ledger::new(job_on(&hosts));
    let shape = StepShape { hosts, tasks_per_node: Some(100), overcommit: true, ..StepShape::default() };
    let reply = ledger.reserve(ClientId(0), Reservation { shape, ..Reservation::default() });
    let ReservationReply::Granted(grant) = reply else { panic!("{reply:?}") };
    let ranks = &grant.layout.ranks;
    assert_eq!(grant.nodes[9_999].host, "n9999");
    assert_eq!(ranks.ranks_by_part()[9_999], Vec::from_iter(999_900..1_000_000));
    assert!(rmp_serde::to_vec_named(ranks).unwrap().len() < MAX_NODES as usize + 100);
}

#[test]
fn step_has_no_measurement_unless_all_nodes_have_reported_one() {
    let mut course = course(&StepRequest::default());
    let used = StepUsage { cpu_ms: 1, max_rss_bytes: 3, total_rss_bytes: 5 };
    course.handle(START, 0, StepProgress::Measured(used));
    assert_eq!(course.result().used, None);
    course.handle(START, 1, StepProgress::Measured(used));
    assert_eq!(course.result().used, Some(StepUsage { cpu_ms: 2, max_rss_bytes: 3, total_rss_bytes: 10 }));
}

#[test]
fn step_is_undisturbed_only_if_its_tasks_exit_by_themselves() {
    let killed = StepProgress::Exited { rank: 0, exit: crate::messages::Exit::Signal(9) };
    for (events, is_undisturbed) in [
        (vec![exited(0, 0)], true),
        (vec![exited(0, 3)], true),
        (vec![killed], false),
        (vec![StepProgress::Terminating, exited(0, 0)], false),
    ] {
        let mut course = course(&StepRequest::default());
        for event in events {
            course.handle(START, 0, event);
        }
        assert_eq!(course.end().is_undisturbed, is_undisturbed);
    }
}
