//! Agents of Apache Mesos do not receive the extensions of Meseta.

use api::cluster::ClusterQuery;
use protocol::task_files::{FILES_EXECUTOR, FilesOrder, TaskFiles};
use protocol::version::AgentProgram;

use crate::script::Script;

const PROGRAMS: [AgentProgram; 2] = [AgentProgram::Meseta, AgentProgram::Mesos];

fn feed(script: &mut Script, line: &str) -> String {
    script.feed(line).expect("the line must be valid").join("\n")
}

/// Returns a cluster whose only agent is offered to a framework.
fn cluster_with(program: AgentProgram) -> Script {
    let register = match program {
        AgentProgram::Meseta => "register",
        AgentProgram::Mesos => "register_mesos",
    };
    let mut script = Script::new();
    feed(&mut script, &format!("a1 {register} host1 cpus:4;mem:1024"));
    feed(&mut script, "s1 subscribe");
    feed(&mut script, "+1s");
    script
}

#[test]
fn feed_reports_the_program_of_an_agent() {
    for program in PROGRAMS {
        let query = ClusterQuery { framework_id: None, after: None };
        let update = cluster_with(program).master.cluster_changes(&query);
        let programs: Vec<_> = update.agents.values().flatten().map(|agent| agent.program).collect();
        assert_eq!(programs, [program]);
    }
}

#[test]
fn task_with_files_is_rejected_on_an_agent_of_mesos() {
    for program in PROGRAMS {
        let output = feed(&mut cluster_with(program), "s1 0000 accept O0 files t1@S0{cpus:1;mem:64}");
        assert_eq!(output.contains("Task has files"), program == AgentProgram::Mesos, "{output}");
        assert_eq!(output.contains("a1 <- "), program == AgentProgram::Meseta, "{output}");
    }
}

#[test]
fn order_for_files_is_not_sent_to_an_agent_of_mesos() {
    let order = FilesOrder { task_id: "t1".into(), digest: 1, files: TaskFiles::default(), signal: None };
    let order = serde_json::to_string(&order).unwrap();
    for program in PROGRAMS {
        let mut script = cluster_with(program);
        let launch = feed(&mut script, "s1 0000 accept O0 t1@S0{cpus:1;mem:64}");
        assert!(launch.contains("a1 <- "), "{launch}");
        let output = feed(&mut script, &format!("s1 0000 message S0 {FILES_EXECUTOR} {order}"));
        assert_eq!(output.contains("a1 <- "), program == AgentProgram::Meseta, "{output}");
    }
}
