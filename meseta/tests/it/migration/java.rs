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

/// Compiles a class with Spark's jar of Mesos, and returns the command that runs it.
fn compile(directory: &Path, class: &str) -> Command {
    compile_with(directory, class, &installed_client("spark").join("pyspark/jars").join(MESOS_JAR), None)
}

/// Does the same with any jars, and with the Java in `java_home` if the default one cannot run them.
fn compile_with(directory: &Path, class: &str, jars: &Path, java_home: Option<&Path>) -> Command {
    let program = |name: &str| java_home.map_or_else(|| name.into(), |home| home.join("bin").join(name));
    let classes = format!("{}:{}", directory.display(), jars.display());
    let sources = format!("{CLIENTS}/java");
    let source = format!("{sources}/{class}.java");
    let arguments = ["-proc:none", "-cp", &classes, "-sourcepath", &sources, &source, "-d"];
    output_of(Command::new(program("javac")).args(arguments).arg(directory)).unwrap();
    let mut java = Command::new("timeout");
    java.arg("300").arg(program("java")).args([
        "-ea",
        "--enable-native-access=ALL-UNNAMED",
        "-XX:TieredStopAtLevel=1",
        "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
    ]);
    java.args(["-cp", &classes, class]).current_dir(directory);
    java
}

/// Returns the path of the library, from its latest build. A build of the tests puts no copy beside the program.
pub(super) fn library() -> String {
    let builds = Path::new(env!("CARGO_BIN_EXE_meseta")).with_file_name("build/meseta-libmesos");
    let paths = builds.read_dir().unwrap().map(|build| build.unwrap().path().join("out/libmesos.so"));
    let libraries = paths.filter(|path| path.exists());
    libraries.max_by_key(|path| path.metadata().unwrap().modified().unwrap()).unwrap().display().to_string()
}

#[test]
#[ignore = "nightly test: needs Java and Spark"]
fn java_bindings_run_tasks_and_store_state() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = start_agent_with(directory.path(), &address, &AGENT_FLAGS, &[]);
    let mut java = compile(directory.path(), "Bindings");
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
        let mut java = compile_with(directory.path(), "AnyJar", &jar, None);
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
    let client = installed_client("spark");
    let jars = client.join("pyspark/jars/*");
    let mut java = compile_with(directory.path(), "SparkSum", &jars, Some(&client.join("java")));
    java.arg(client.join("pyspark"));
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
    let java = compile(directory.path(), "Failover");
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
