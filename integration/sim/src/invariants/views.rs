//! In a quiet cluster, frameworks, the master, agents and processes agree.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use protocol::{AgentId, FrameworkId, TaskId, TaskState};

use super::{Invariant, ensure};
use crate::agent::AgentHost;
use crate::framework::{Behavior, FrameworkStore};
use crate::master::MasterHost;
use crate::{RunPhase, SimulatedCluster};

/// Checks that all components have the same view of the cluster.
#[derive(Debug, Default)]
pub struct ConsistentViews;

type TaskStatesById = BTreeMap<(FrameworkId, TaskId), TaskState>;

impl Invariant for ConsistentViews {
    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        let master = cluster.master().ok_or("not exactly one master leads")?;
        agents_are_registered(cluster, master)?;
        frameworks_are_subscribed(cluster)?;
        let agents = tasks_on_agents(cluster)?;
        let masters = tasks_at_master(master);
        let running = processes(cluster, &agents)?;
        tasks_agree(cluster, &masters, &agents, &running)?;
        resources_agree(cluster, master)?;
        if cluster.phase() == RunPhase::Teardown {
            nothing_runs(cluster, &masters, &agents, &running)?;
        }
        Ok(())
    }
}

type Check = Result<(), String>;

fn agents_are_registered(cluster: &SimulatedCluster, master: &MasterHost) -> Check {
    let registry = cluster.registry().ok_or("there is no registry")?;
    for (pid, agent) in cluster.agents() {
        ensure!(
            agent.machine().phase() == agent::core::RegistrationPhase::Running,
            "{pid} does not consider itself registered"
        );
        let view = master.agents().into_iter().find(|view| view.pid.as_ref() == Some(pid));
        let view = view.ok_or_else(|| format!("{pid} is not registered with the master"))?;
        ensure!(Some(&view.id) == agent.machine().id(), "{pid} has another ID at the master: {}", view.id);
        let settings = registry.admitted.get(&view.id).map(|agent| &agent.settings);
        let deactivated = settings.is_some_and(|settings| settings.deactivated);
        ensure!(view.active != deactivated, "{pid}: active={}, deactivated={deactivated}", view.active);
    }
    Ok(())
}

fn frameworks_are_subscribed(cluster: &SimulatedCluster) -> Check {
    for (pid, framework) in cluster.frameworks() {
        let framework = framework.ok_or_else(|| format!("{pid} does not run"))?;
        ensure!(framework.session().master().is_some(), "{pid} is not subscribed");
    }
    Ok(())
}

fn tasks_on_agents(cluster: &SimulatedCluster) -> Result<TaskStatesById, String> {
    let mut tasks = TaskStatesById::new();
    for (pid, host) in cluster.agents() {
        for (framework_id, framework) in host.machine().frameworks() {
            for (task_id, task) in framework.tasks.iter().filter(|(_, task)| !task.state.is_terminal()) {
                let other = tasks.insert((framework_id.clone(), task_id.clone()), task.state);
                ensure!(other.is_none(), "{task_id} is on {pid} and on another agent");
            }
        }
    }
    Ok(tasks)
}

fn tasks_at_master(master: &MasterHost) -> TaskStatesById {
    let live = |state: TaskState| !state.is_terminal() && state != TaskState::Unreachable;
    let mut tasks = TaskStatesById::new();
    for framework in master.machine().frameworks().values() {
        for (task_id, record) in framework.tasks.iter().filter(|(_, record)| live(record.task.state)) {
            tasks.insert((framework.id.clone(), task_id.clone()), record.task.state);
        }
    }
    tasks
}

/// Returns the tasks that run in executors. Each executor must belong to an agent that knows it and its
/// tasks.
fn processes(
    cluster: &SimulatedCluster,
    agents: &TaskStatesById,
) -> Result<BTreeSet<(FrameworkId, TaskId)>, String> {
    let mut running = BTreeSet::new();
    for (pid, executor) in cluster.executors() {
        let config = executor.config();
        let host: Option<&AgentHost> = cluster.sim().host(&config.agent);
        let host = host.ok_or_else(|| format!("{pid} has outlived its agent"))?;
        let run = host
            .machine()
            .frameworks()
            .get(&config.framework_id)
            .and_then(|framework| framework.executors.get(&config.executor_id))
            .filter(|run| run.container_id == config.container_id);
        let run = run.ok_or_else(|| format!("{pid} ({}) is unknown to its agent", config.executor_id))?;
        ensure!(
            !run.command_executor || executor.tasks().count() == 1,
            "{pid} is a command executor without a task"
        );
        for task_id in executor.tasks() {
            let key = (config.framework_id.clone(), task_id.clone());
            ensure!(agents.contains_key(&key), "{task_id} runs in {pid}, but its agent does not know it");
            ensure!(running.insert(key), "{task_id} runs twice");
        }
    }
    Ok(running)
}

fn tasks_agree(
    cluster: &SimulatedCluster,
    masters: &TaskStatesById,
    agents: &TaskStatesById,
    running: &BTreeSet<(FrameworkId, TaskId)>,
) -> Check {
    for (key, state) in agents {
        ensure!(running.contains(key), "{} is {state} on its agent, but has no process", key.1);
        ensure!(masters.get(key) == Some(state), "{} is {state} on its agent, but not at the master", key.1);
    }
    for (key, state) in masters {
        ensure!(agents.get(key) == Some(state), "{} is {state} at the master, but not on its agent", key.1);
    }
    let living: BTreeSet<AgentId> =
        cluster.agents().filter_map(|(_, agent)| agent.machine().id().cloned()).collect();
    // A framework that never reconciles does not learn everything.
    let reconciles = |store: &&Rc<RefCell<FrameworkStore>>| store.borrow().behavior != Behavior::Trusting;
    for store in cluster.stores().filter(reconciles) {
        for (task_id, task) in &store.borrow().tasks {
            if store.borrow().id.as_ref() != Some(&task.framework_id) {
                continue;
            }
            let key = (task.framework_id.clone(), task_id.clone());
            let truth = masters.get(&key);
            let beyond = matches!(task.state, TaskState::Unreachable | TaskState::Unknown)
                && !living.contains(&task.agent_id);
            let agrees = match truth {
                Some(state) => task.state == *state,
                None => task.state.is_terminal() || beyond,
            };
            ensure!(agrees, "{task_id} is {} for its framework and {truth:?} for the master", task.state);
        }
    }
    Ok(())
}

fn resources_agree(cluster: &SimulatedCluster, master: &MasterHost) -> Check {
    let agents = master.agents();
    for (pid, agent) in cluster.agents() {
        let at_master = agents.iter().find(|view| view.pid.as_ref() == Some(pid));
        let at_master = at_master.ok_or_else(|| format!("{pid} is not registered with the master"))?;
        let used = agent.machine().used_resources();
        ensure!(at_master.used == used, "{pid} uses {used}, but {} according to the master", at_master.used);
    }
    Ok(())
}

/// Checks that no task is left after all were killed. Custom executors may still run without tasks.
fn nothing_runs(
    cluster: &SimulatedCluster,
    masters: &TaskStatesById,
    agents: &TaskStatesById,
    running: &BTreeSet<(FrameworkId, TaskId)>,
) -> Check {
    let current = |key: &&(FrameworkId, TaskId)| cluster.is_current(&key.0);
    let left = masters.keys().find(current);
    ensure!(left.is_none(), "{left:?} is active at the master");
    let left = agents.keys().find(current);
    ensure!(left.is_none(), "{left:?} is active on an agent");
    let left = running.iter().find(current);
    ensure!(left.is_none(), "{left:?} still runs");
    for (pid, agent) in cluster.agents() {
        let mut pending = agent.machine().frameworks_with_pending_updates();
        let waits = pending.find(|id| cluster.is_current(id));
        ensure!(waits.is_none(), "{pid} has updates that {waits:?} has not acknowledged");
    }
    Ok(())
}
