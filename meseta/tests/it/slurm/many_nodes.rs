//! Steps on more nodes than this machine could run agents for. The test starts only their step servers.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

use protocol::job_access::{KEY_VARIABLE, PROGRAM_VARIABLE};
use protocol::steps::{ORDERS_VARIABLE, SERVER_COMMAND};
use serde_json::{Value, json};

use crate::support::Meseta;

const PROGRAM: &str = env!("CARGO_BIN_EXE_meseta");
/// Stores its host through PMI, and prints that of the next rank.
const TASK: &str = r#"ask() { echo "cmd=$*" >&$PMI_FD; read -r reply <&$PMI_FD; }
    ask put key=$PMI_RANK value=n$SLURM_NODEID; ask barrier_in; ask get key=$(((PMI_RANK + 1) % PMI_SIZE))
    echo $PMI_RANK ${reply##*=} $SLURM_JOB_NODELIST"#;

/// A job whose nodes have their own loopback addresses.
struct LoopbackJob {
    nodes: usize,
    /// Keeps other programs from listening on all addresses at the port of the servers.
    reserved: TcpListener,
}

impl LoopbackJob {
    fn new(nodes: usize) -> Self {
        Self { nodes, reserved: TcpListener::bind("127.0.0.1:0").unwrap() }
    }

    fn node(&self, position: usize) -> Value {
        let ip = format!("127.1.{}.{}", position / 250, position % 250 + 1);
        let port = self.reserved.local_addr().unwrap().port();
        json!({ "host": format!("n{position}"), "ip": ip, "server_port": port, "cpus": 1 })
    }

    fn set_variables(&self, command: &mut Command, position: usize) {
        let job = json!({
            "node_count": self.nodes, "first": self.node(0), "own": self.node(position), "own_node": position
        });
        command.env("MESETA_ALLOCATION", job.to_string());
        command.env(KEY_VARIABLE, "key");
        command.env(PROGRAM_VARIABLE, PROGRAM);
    }

    /// Starts the server of a further node. It exits when its input is closed.
    fn start_server(&self, position: usize) -> Child {
        let mut command = Command::new(PROGRAM);
        self.set_variables(&mut command, position);
        command.args([SERVER_COMMAND, "unused"]).env(ORDERS_VARIABLE, "0");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    }

    /// Runs a script on the first node, which starts after the others. Returns its output.
    fn run(&self, script: &str) -> Vec<String> {
        let others: Vec<Child> = (1..self.nodes).map(|position| self.start_server(position)).collect();
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        self.set_variables(&mut command, 0);
        command.current_dir(&directory).args(["-c", r#"mkfifo orders; exec "$0" "$@" 3<>orders"#, PROGRAM]);
        let variables = [(ORDERS_VARIABLE, "3"), ("TASK", TASK)];
        let first = Meseta::start_as(command, &[SERVER_COMMAND, "sh", "-c", script], &variables);
        let (status, output, errors) = first.slow().wait();
        for mut server in others {
            server.wait().unwrap();
        }
        assert!(status.success(), "{errors:?}");
        output
    }
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn step_with_a_fence_runs_on_600_nodes() {
    let job = LoopbackJob::new(600);
    let output = job.run(r#"$MESETA_PROGRAM job step bash -c "$TASK" >lines && sort -n lines"#);
    let line = |rank| format!("{rank} n{} n[0-{}]", (rank + 1) % job.nodes, job.nodes - 1);
    assert_eq!(output, Vec::from_iter((0..job.nodes).map(line)));
}

#[test]
fn task_gets_the_nodes_of_its_job_even_if_its_caller_lacks_them() {
    let script = "unset SLURM_JOB_NODELIST; $MESETA_PROGRAM job step --hosts=n2 printenv SLURM_JOB_NODELIST";
    assert_eq!(LoopbackJob::new(3).run(script), ["n[0-2]"]);
}

#[test]
fn step_is_refused_if_its_client_cannot_open_enough_connections() {
    let output = LoopbackJob::new(3).run("ulimit -n 33; ! $MESETA_PROGRAM job step true 2>&1");
    assert!(output[0].contains("3 nodes needs more than the 33 open files"), "{output:?}");
}
