//! Java frameworks with our `libmesos.so`.

use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;

use super::apache::{CLIENTS, output_of};
use super::zookeeper::Ensemble;
use crate::support::{
    Meseta, installed_client, start_agent_with, start_master, start_master_with, wait_until_gone,
};

const MESOS_JAR: &str = "mesos-1.4.3-shaded-protobuf.jar";
const AGENT_FLAGS: [&str; 2] = ["--resources=cpus:2;mem:2048", "--hostname=127.0.0.1"];

/// Compiles a class with these jars of Spark, and returns the command that runs it.
fn compile(directory: &Path, class: &str, jars: &str) -> Command {
    compile_with(directory, class, &installed_client("spark").join("pyspark/jars").join(jars))
}

/// Does the same with any jars.
fn compile_with(directory: &Path, class: &str, jars: &Path) -> Command {
    let classes = format!("{}:{}", directory.display(), jars.display());
    let sources = format!("{CLIENTS}/java");
    let source = format!("{sources}/{class}.java");
    let arguments = ["-proc:none", "-cp", &classes, "-sourcepath", &sources, &source, "-d"];
    output_of(Command::new("javac").args(arguments).arg(directory)).unwrap();
    let mut java = Command::new("timeout");
    java.args([
        "300",
        "java",
        "-ea",
        "-XX:TieredStopAtLevel=1",
        "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
    ]);
    java.args(["-cp", &classes, class]).current_dir(directory);
    java
}

/// Returns the path of the library, which Cargo builds beside this test.
pub(super) fn library() -> String {
    std::env::current_exe().unwrap().with_file_name("libmesos.so").display().to_string()
}

#[test]
#[ignore = "nightly test: needs Java and Spark"]
fn java_bindings_run_tasks_and_store_state() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = start_agent_with(directory.path(), &address, &AGENT_FLAGS, &[]);
    let mut java = compile(directory.path(), "Bindings", MESOS_JAR);
    // Without an argument, the class runs as the executor.
    java.arg("scheduler").env("MESOS_NATIVE_JAVA_LIBRARY", library()).env("MESETA_MASTERS", address);
    let output = output_of(&mut java).unwrap_or_else(|output| panic!("{output}"));
    assert!(output.contains("all done"), "{output}");
    wait_until_gone(directory.path().to_str().unwrap());
}

#[test]
#[ignore = "nightly test: needs Java and the jars of Mesos"]
fn old_and_new_jars_log_in_with_a_password_run_a_task_and_store_state() {
    let directory = tempfile::tempdir().unwrap();
    let credentials = directory.path().join("credentials");
    std::fs::write(&credentials, "java s3cret").unwrap();
    let credentials = format!("--credentials={}", credentials.display());
    let acls = r#"--acls={"register_frameworks": [{"principals": {"type": "NONE"}, "roles": {"values": ["forbidden"]}}]}"#;
    let (_master, address) =
        start_master_with(directory.path(), &["--permissions=mesos", &credentials, acls]);
    let _agent = start_agent_with(directory.path(), &address, &AGENT_FLAGS, &[]);
    // The first two lack explicit acknowledgements and the classes for futures. In the first three, the secret is a `ByteString`.
    for version in ["0.19.1", "0.21.1", "0.22.2", "0.28.2", "1.11.0"] {
        let jar = installed_client("mesos-jars").join(format!("mesos-{version}-shaded-protobuf.jar"));
        let mut java = compile_with(directory.path(), "AnyJar", &jar);
        java.env("MESOS_NATIVE_JAVA_LIBRARY", library()).env("MESETA_MASTERS", &address);
        let output = output_of(&mut java).unwrap_or_else(|output| panic!("{version}: {output}"));
        assert!(output.contains("all done"), "{version}: {output}");
    }
    wait_until_gone(directory.path().to_str().unwrap());
}

#[test]
#[ignore = "nightly test: needs Java and Spark"]
fn spark_gets_executors_from_two_leaders() {
    let directory = tempfile::tempdir().unwrap();
    let mut java = compile(directory.path(), "SparkSum", "*");
    java.arg(installed_client("spark").join("pyspark"));
    let mut ensemble = Ensemble::start();
    let _agent = start_agent_with(directory.path(), &ensemble.url(), &AGENT_FLAGS, &[]);
    let library = library();
    let environment = [("MESOS_NATIVE_JAVA_LIBRARY", library.as_str()), ("SPARK_LOCAL_IP", "127.0.0.1")];
    let mut spark = Meseta::start_as(java, &[&ensemble.url()], &environment).slow();
    spark.wait_for("waiting for a failover");
    let leader = ensemble.masters.leader();
    ensemble.masters.process(leader).signal(Signal::SIGKILL);
    // Spark shows nothing of a new leader to its program.
    std::fs::write(directory.path().join("failover"), "").unwrap();
    spark.wait_for("all done");
    assert!(spark.wait().0.success());
    wait_until_gone(directory.path().to_str().unwrap());
}

#[test]
#[ignore = "nightly test: needs Java and Spark"]
fn java_executor_state_and_log_survive_a_failover() {
    let directory = tempfile::tempdir().unwrap();
    let java = compile(directory.path(), "Failover", MESOS_JAR);
    let mut ensemble = Ensemble::start();
    let _agent = start_agent_with(directory.path(), &ensemble.url(), &AGENT_FLAGS, &[]);
    let mut framework =
        Meseta::start_as(java, &[&ensemble.servers()], &[("MESOS_NATIVE_JAVA_LIBRARY", &library())]).slow();
    framework.wait_for("waiting for a failover");
    let leader = ensemble.masters.leader();
    ensemble.masters.process(leader).signal(Signal::SIGKILL);
    framework.wait_for("all done");
    assert!(framework.wait().0.success());
}
