use protocol::{Attributes, CommandInfo, ExecutorInfo, Resources};

use super::*;

fn offer(host: &str, resources: &str) -> Offer {
    Offer {
        id: host.into(),
        framework_id: "f".into(),
        agent_id: host.into(),
        hostname: host.into(),
        address: String::new(),
        role: "db".into(),
        resources: resources.parse().unwrap(),
        attributes: Attributes::default(),
        domain: None,
        unavailability: None,
        executor_ids: Vec::new(),
    }
}

fn task(id: &str, resources: &str) -> TaskRequest {
    TaskRequest::command(id, resources.parse().unwrap(), CommandInfo::shell("true"))
}

fn placed(plan: &LaunchPlan) -> Vec<String> {
    plan.tasks().map(|task| format!("{} on {}: {}", task.task_id, task.agent_id, task.resources)).collect()
}

fn unplaced(plan: &LaunchPlan) -> Vec<&str> {
    plan.unplaced().iter().map(|request| request.id().as_str()).collect()
}

/// Applies the changes of a plan to the resources of its only offer, as the master does. Returns what the tasks leave.
fn apply(plan: LaunchPlan, mut resources: Resources) -> Resources {
    for operation in plan.into_operations().flat_map(|(_, operations)| operations) {
        if let Operation::Change { change, .. } = &operation {
            change.validate(Some("ada"), Some(&"db".into())).unwrap();
            let conversion = change.conversion().unwrap();
            assert!(resources.contains(&conversion.consumed), "{change:?} in {resources}");
            resources = resources - conversion.consumed + conversion.converted;
        }
        for task in operation.tasks() {
            assert!(resources.contains(&task.resources), "{} in {resources}", task.resources);
        }
    }
    resources
}

#[test]
fn tasks_take_reservations_gpus_and_distinct_ports_from_the_first_offer_with_room() {
    let offers = [offer("a", "cpus:2;cpus(db):1;ports:[80-82]"), offer("b", "cpus:1;gpus:1")];
    let requests = [
        task("web", "cpus:1;ports:[80-80]").ports(1),
        task("train", "cpus:1;gpus:1"),
        task("wide", "cpus:1").ports(2),
        task("narrow", "cpus:1").ports(1),
        task("large", "cpus:2"),
    ];
    let plan = LaunchPlan::new(offers, requests, None);
    assert_eq!(
        placed(&plan),
        [
            "web on a: cpus(db):1;ports:[80-81]",
            "narrow on a: cpus:1;ports:[82-82]",
            "train on b: cpus:1;gpus:1"
        ]
    );
    assert_eq!(unplaced(&plan), ["wide", "large"]);
    let variables = &plan.tasks().next().unwrap().command.as_ref().unwrap().environment.0;
    assert_eq!(variables[..], [("PORT0".to_owned(), "81".to_owned())]);
}

#[test]
fn executor_needs_its_resources_once_and_not_if_it_runs() {
    let mut executor = ExecutorInfo::new("e", CommandInfo::shell("true"));
    executor.resources = "cpus:1".parse().unwrap();
    let requests = |count| {
        let request =
            |id| TaskRequest::with_executor(format!("t{id}"), "cpus:1".parse().unwrap(), executor.clone());
        Vec::from_iter((0..count).map(request))
    };
    assert_eq!(unplaced(&LaunchPlan::new([offer("a", "cpus:3")], requests(3), None)), ["t2"]);
    let running = Offer { executor_ids: vec!["e".into()], ..offer("a", "cpus:3") };
    assert_eq!(unplaced(&LaunchPlan::new([running], requests(4), None)), ["t3"]);
}

#[test]
fn volume_is_created_once_found_again_and_released() {
    let empty = offer("a", "cpus:4;disk:100");
    let create = |id| task(id, "cpus:1").new_volume("rows", "data", 30);
    let plan = LaunchPlan::new([empty.clone()], [create("first"), create("second")], Some("ada"));
    assert_eq!(unplaced(&plan), ["second"]);
    let with_volume = Offer { resources: apply(plan, empty.resources.clone()), ..empty.clone() };

    let elsewhere = offer("b", "cpus:4;disk:100");
    for request in [create("again"), task("again", "cpus:1").existing_volume("rows")] {
        let mut plan = LaunchPlan::new([elsewhere.clone(), with_volume.clone()], [request], Some("ada"));
        plan.destroy_volumes(|_| true);
        assert_eq!(Vec::from_iter(plan.tasks().map(|task| task.agent_id.as_str())), ["a"]);
        assert_eq!(plan.into_operations().flat_map(|(_, operations)| operations).count(), 1);
    }
    let waiting =
        LaunchPlan::new([elsewhere], [task("again", "cpus:1").existing_volume("rows")], Some("ada"));
    assert_eq!(unplaced(&waiting), ["again"]);

    let mut plan = LaunchPlan::new([with_volume.clone()], [], Some("ada"));
    plan.destroy_volumes(|id| id == "rows");
    assert_eq!(apply(plan, with_volume.resources), empty.resources);
}
