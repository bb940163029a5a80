//! Kafka, Cassandra, Hadoop and Storm. In each test, the first start fails. A client from `clients/` then writes through a
//! rolling update and the crash of a host, and finally checks that nothing is lost that was acknowledged.

#![expect(clippy::print_stdout, reason = "these tests take minutes, and report their progress")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::recipes;
use super::site::{PRIVATE_SUBNET, RecipeSite};
use crate::support::installed_client;

/// Options that save CPU time. Only Cassandra reads the last one.
const CHEAP_JAVA: &str = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dcassandra.ring_delay_ms=15000";
/// Number of further writes that show that a system works.
const WRITES: usize = 10;

/// The way in which a recipe is submitted.
enum Form {
    /// One job, with this size of the heap.
    Job { heap: &'static str },
    /// An application with these jobs. The text is a second file, which places them on known hosts.
    Application { jobs: &'static [&'static str], placement: String },
}

/// A system from a recipe, which a member of a team runs.
struct JavaSystem {
    site: RecipeSite,
    name: &'static str,
    form: Form,
    prefix: PathBuf,
    /// The number of the last submission.
    version: u32,
}

fn agent(number: u8) -> String {
    format!("{PRIVATE_SUBNET}.{}", number + 1)
}

/// Returns the directory into which `examples/recipes/install.sh` has installed a program.
fn installation(name: &str) -> PathBuf {
    let directory = installed_client("java-recipes");
    let mut diff = Command::new("diff");
    diff.args(["-r", "--no-dereference"]).arg(recipes().join("software")).arg(directory.join("software"));
    let is_current = diff.status().unwrap().success();
    assert!(is_current, "remove {}, and run 'cargo xtask install java-recipes'", directory.display());
    directory.join(name)
}

impl JavaSystem {
    /// Compiles the clients whose names start with `class`, and starts the system after a failed first attempt.
    fn start(name: &'static str, class: &str, agents: u8, form: Form) -> Self {
        let prefix = installation(name);
        let mut site = RecipeSite::start(name, agents);
        site.log_in("alice");
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/recipes/clients");
        // The clients run on the same Java as their system.
        let release = if name == "cassandra" { 17 } else { 25 };
        site.run(&format!(
            "javac --release {release} -proc:none -d classes -cp '{0}/lib/*' '{1}/Writer.java' '{1}'/{class}*.java
             jar cf clients.jar -C classes .",
            prefix.display(),
            sources.display()
        ));
        let mut system = Self { site, name, form, prefix, version: 0 };
        system.submit("-Xbroken");
        system.site.until(&format!("meseta logs --all {name}"), "Unrecognized option: -Xbroken");
        system.update();
        system
    }

    fn jobs(&self) -> Vec<String> {
        match &self.form {
            Form::Job { .. } => vec![self.name.to_owned()],
            Form::Application { jobs, .. } => jobs.iter().map(|job| format!("{}/{job}", self.name)).collect(),
        }
    }

    fn submit(&mut self, options: &str) {
        let prefix = self.prefix.display();
        self.version += 1;
        self.site.run(&match &self.form {
            Form::Job { heap } => format!(
                "meseta submit job.toml --env=PREFIX='{prefix}' --env=HEAP={heap} --env=JAVA_TOOL_OPTIONS='{options}'"
            ),
            Form::Application { placement, .. } => {
                fs::write(self.site.path().join("placement.toml"), placement).unwrap();
                format!(
                    "meseta up --no-wait -f job.toml -f placement.toml --var=prefix='{prefix}' --var=java_options='{options}'"
                )
            }
        });
    }

    /// Replaces all tasks with a rolling update, and waits for its end.
    fn update(&mut self) {
        self.submit(&format!("{CHEAP_JAVA} -Dprevious.version={}", self.version));
        for job in self.jobs() {
            self.site.until(&format!("meseta status {job}"), &format!("version {} is ready", self.version));
        }
        println!("version {} is ready", self.version);
    }

    /// Crashes a host, and waits until Meseta has noticed that.
    fn crash(&mut self, host: &str) {
        self.site.crash(host);
        self.site.wait_until("the crash must be noticed", || !self.is_ready());
        println!("{host} has crashed");
    }

    /// Boots a host, and waits until all instances are ready, and until the writer works.
    fn recover(&mut self, host: &str) {
        let old_tasks = self.tasks_on(host);
        self.site.boot(host);
        self.site.wait_until("all instances must be ready again", || {
            self.tasks_on(host).iter().all(|task| !old_tasks.contains(task)) && self.is_ready()
        });
        self.await_writes();
        println!("{host} is back");
    }

    /// Returns the IDs of the tasks on a host that are not known to have ended.
    fn tasks_on(&self, host: &str) -> Vec<String> {
        let statuses: Vec<_> = self.jobs().iter().map(|job| self.site.status_of(job)).collect();
        let tasks = statuses.iter().flat_map(|status| status["tasks"].as_array().unwrap());
        let live = tasks.filter(|task| task["host"] == host && task["ended_at"].is_null());
        live.map(|task| task["id"].as_str().unwrap().to_owned()).collect()
    }

    fn is_ready(&self) -> bool {
        self.jobs().iter().map(|job| self.site.status_of(job)).all(|job| job["healthy"] == job["desired"])
    }

    /// Returns the flags of a job that may connect to the system.
    fn client_flags(&self, name: &str) -> String {
        format!(
            "--name={} --mem=1GB --env=JAVA_TOOL_OPTIONS='{CHEAP_JAVA}' --env=CLASSPATH='{}/clients.jar'",
            self.client_name(name),
            self.site.path().display()
        )
    }

    fn client_name(&self, name: &str) -> String {
        match self.form {
            Form::Job { .. } => name.to_owned(),
            Form::Application { .. } => format!("{}/{name}", self.name),
        }
    }

    fn program(&self) -> String {
        format!("'{}/bin/{}'", self.prefix.display(), self.name)
    }

    /// Runs a command of the system in a job, and returns its standard output.
    #[track_caller]
    fn tool(&self, arguments: &str) -> String {
        self.site.run(&format!(
            "meseta run --quiet {} -- {} {arguments}",
            self.client_flags("tool"),
            self.program()
        ))
    }

    fn start_writer(&self, class: &str, host: &str) {
        self.site.run(&format!(
            "meseta submit {} --constraint='hostname == {host}' -- {} {class} \"$PWD/stop\"",
            self.client_flags("writer"),
            self.program()
        ));
        let status = format!("meseta status {}", self.client_name("writer"));
        self.site.until(&status, ": running");
        self.await_writes();
    }

    fn await_writes(&self) {
        let writer = self.client_name("writer");
        let count = || self.site.run(&format!("meseta logs --stdout -n all {writer}")).lines().count();
        let goal = count() + WRITES;
        self.site.wait_until("the writer must get acknowledgements", || {
            let has_failed = self.site.status_of(&writer)["state"] == "failed";
            assert!(!has_failed, "{}", self.site.run(&format!("meseta logs {writer} 2>&1")));
            count() >= goal
        });
    }

    fn assert_nothing_is_lost(&self) {
        let writer = self.client_name("writer");
        let output = self
            .site
            .run(&format!("touch stop; meseta wait {writer} || true; meseta logs -n 20 {writer} 2>&1"));
        println!("{output}");
        assert!(output.contains("lost [] of "), "{output}");
    }

    fn assert_is_private(&self, instance: &str, port: u16) {
        self.site.assert_is_private(&self.client_flags("probe"), instance, port);
    }
}

#[test]
#[ignore = "nightly test: needs root and Kafka"]
fn kafka_keeps_its_messages_through_an_update_a_crash_and_a_lost_volume() {
    let mut kafka = JavaSystem::start("kafka", "Kafka", 4, Form::Job { heap: "256m" });
    let founder = kafka.site.host_of(0);
    kafka.tool("topics --bootstrap-server kafka:9092 --create --topic numbers --partitions 3");
    kafka.start_writer("KafkaWriter", &kafka.site.host_of(1));
    kafka.assert_is_private("kafka-0", 9092);
    kafka.update();
    assert_eq!(
        kafka.tool("topics --bootstrap-server kafka:9092 --describe --under-replicated-partitions"),
        ""
    );

    kafka.crash(&founder);
    kafka.await_writes();
    // The port of instance 1 is open, so only the replicas of instance 0 can make the check fail there.
    let check = kafka.site.status_of("kafka")["spec"]["readiness"]["command"].clone();
    fs::write(kafka.site.path().join("check.sh"), check.as_str().unwrap()).unwrap();
    let survivor = kafka.site.task_of(1)["id"].clone();
    for (index, answer) in [(0, "lagging"), (1, "ready")] {
        let check = format!("meseta exec {survivor} -- env MESETA_INDEX={index} sh \"$PWD/check.sh\"");
        kafka.site.until(&format!("{check} && echo is ready || echo is lagging"), &format!("is {answer}"));
    }
    kafka.recover(&founder);

    // With an empty volume, instance 0 must join the others instead of founding a second cluster.
    kafka.crash(&founder);
    kafka.site.run(&format!("rm -r {founder}/volumes/roles/*/*/kafka"));
    kafka.recover(&founder);
    assert!(kafka.tool("topics --bootstrap-server kafka-0:9092 --list").contains("numbers"));
    kafka.assert_nothing_is_lost();

    // A fourth voter would still count for the quorum after its removal.
    kafka.site.run("meseta scale kafka 4");
    kafka.site.until("meseta status kafka", "4/4 ready");
    let quorum = kafka.tool("metadata-quorum --bootstrap-server kafka-3:9092 describe --status");
    let voters = quorum.lines().find(|line| line.starts_with("CurrentVoters")).unwrap();
    assert_eq!(voters.matches("\"id\"").count(), 3, "{quorum}");
}

#[test]
#[ignore = "nightly test: needs root and Cassandra"]
fn cassandra_keeps_its_rows_through_an_update_and_a_crash() {
    let mut cassandra = JavaSystem::start("cassandra", "Cassandra", 3, Form::Job { heap: "512m" });
    let founder = cassandra.site.host_of(0);
    cassandra.start_writer("CassandraWriter", &cassandra.site.host_of(1));
    cassandra.assert_is_private("cassandra-0", 9042);
    cassandra.update();
    cassandra.await_writes();

    cassandra.crash(&founder);
    cassandra.await_writes();
    cassandra.recover(&founder);
    // Each node has had three addresses, and the ring must know only the current ones.
    let status =
        format!("meseta exec {} -- {} nodetool status", cassandra.site.task_of(0)["id"], cassandra.program());
    cassandra
        .site
        .until(&format!("{status} | grep -oE '^[UD][NLJM] ' | tr -d '\\n' | sed 's/.*/[&]/'"), "[UN UN UN ]");
    cassandra.assert_nothing_is_lost();
}

/// Counts the words of the manual's page about services with MapReduce, and compares the result with a local count.
fn assert_counts_words(hadoop: &JavaSystem) {
    let text = fs::read_to_string(recipes().join("../../docs/services/services.md")).unwrap();
    let root = hadoop.site.path().display();
    fs::write(hadoop.site.path().join("text"), &text).unwrap();
    hadoop.tool(&format!("fs -put '{root}/text' /text"));
    hadoop.tool(&format!("jar '{root}/clients.jar' HadoopWordCount /text /counts"));
    assert!(
        hadoop.tool("application -list -appStates FINISHED").contains("SUCCEEDED"),
        "the job must run on YARN"
    );

    let mut counts = BTreeMap::<&str, usize>::new();
    for word in text.split_ascii_whitespace() {
        *counts.entry(word).or_default() += 1;
    }
    let expected: Vec<_> = counts.iter().map(|(word, count)| format!("{word}\t{count}")).collect();
    assert_eq!(hadoop.tool("fs -cat /counts/part-r-00000"), expected.join("\n"));
}

#[test]
#[ignore = "nightly test: needs root and Hadoop"]
fn hadoop_keeps_its_files_through_an_update_and_crashes_and_counts_words() {
    let jobs = &["namenode", "secondarynamenode", "datanode", "resourcemanager", "nodemanager"];
    let placement = format!("jobs.namenode.constraints = ['hostname == {}']", agent(1));
    let mut hadoop = JavaSystem::start("hadoop", "Hadoop", 3, Form::Application { jobs, placement });
    hadoop.start_writer("HadoopWriter", &agent(3));
    hadoop.assert_is_private("namenode-0", 8020);
    for (action, readiness) in [("enter", "0/1 ready"), ("leave", "1/1 ready")] {
        hadoop.tool(&format!("dfsadmin -safemode {action}"));
        hadoop.site.until("meseta status hadoop/namenode", readiness);
    }
    hadoop.update();
    hadoop.await_writes();
    assert_counts_words(&hadoop);

    hadoop.crash(&agent(2));
    hadoop.await_writes();
    hadoop.recover(&agent(2));
    hadoop.crash(&agent(1));
    hadoop.recover(&agent(1));
    hadoop.assert_nothing_is_lost();

    hadoop.site.run("meseta exec hadoop/namenode -- rm -r data/dfs; meseta restart hadoop/namenode");
    hadoop.site.until("meseta logs --all hadoop/namenode", "the NameNode has lost its metadata");
}

#[test]
#[ignore = "nightly test: needs root and Storm"]
fn storm_processes_tuples_through_an_update_and_crashes() {
    let jobs = &["zookeeper", "nimbus", "supervisor"];
    let placement = format!(
        "jobs.zookeeper.constraints = ['hostname == {0}']
         jobs.nimbus.constraints = ['hostname == {0}']
         jobs.supervisor.constraints = ['hostname UNIQUE', 'hostname != {0}', 'hostname != {1}']",
        agent(1),
        agent(2)
    );
    let mut storm = JavaSystem::start("storm", "Storm", 4, Form::Application { jobs, placement });
    storm.start_writer(&format!("jar '{}/clients.jar' StormWriter", storm.site.path().display()), &agent(2));
    storm.assert_is_private("nimbus-0", 6627);
    storm.update();
    storm.await_writes();

    let find_worker =
        "pgrep -af '[d]aemon.worker.Worker' | grep -o \"$PWD/[0-9.]*\" | head -1 | xargs basename";
    let host_of_worker = storm.site.run(find_worker);
    storm.crash(&host_of_worker);
    storm.await_writes();
    storm.recover(&host_of_worker);
    storm.crash(&agent(1));
    storm.recover(&agent(1));
    assert!(storm.tool("list").contains("ACTIVE"));
    storm.assert_nothing_is_lost();
}
