//! Java frameworks with our `libmesos.so`.

use std::process::Command;

use super::apache::{CLIENTS, output_of};
use crate::support::{installed_client, start_agent_with, start_master, wait_until_gone};

/// Compiles and runs a class with these jars of Spark.
fn run(class: &str, jars: &str) {
    let packages = installed_client("spark");
    let directory = tempfile::tempdir().unwrap();
    let spark = packages.join("pyspark");
    let (_master, address) = start_master(directory.path());
    let _agent = start_agent_with(
        directory.path(),
        &address,
        &["--resources=cpus:2;mem:2048", "--hostname=127.0.0.1"],
        &[],
    );
    let classes = format!("{}:{}/jars/{jars}", directory.path().display(), spark.display());
    let source = format!("{CLIENTS}/java/{class}.java");
    output_of(
        Command::new("javac").args(["-proc:none", "-cp", &classes, &source, "-d"]).arg(directory.path()),
    )
    .unwrap();
    // Cargo builds the library beside this test.
    let library = std::env::current_exe().unwrap().with_file_name("libmesos.so");
    let mut java = Command::new("timeout");
    java.args([
        "300",
        "java",
        "-ea",
        "-XX:TieredStopAtLevel=1",
        "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
        "-cp",
        &classes,
        class,
    ]);
    java.arg(spark)
        .env("MESOS_NATIVE_JAVA_LIBRARY", library)
        .env("MESETA_MASTERS", address)
        .env("SPARK_LOCAL_IP", "127.0.0.1");
    let output = output_of(java.current_dir(&directory)).unwrap_or_else(|output| panic!("{output}"));
    assert!(output.contains("all done"), "{output}");
    wait_until_gone(directory.path().to_str().unwrap());
}

#[test]
#[ignore = "nightly test: needs Java and Spark"]
fn java_bindings_run_tasks_and_store_state() {
    run("Bindings", "mesos-1.4.3-shaded-protobuf.jar");
}

#[test]
#[ignore = "nightly test: needs Java and Spark"]
fn spark_runs_a_job() {
    run("SparkSum", "*");
}
