//! Plants a value in each place from which a user's data enters a cluster, and searches wherever others could find it.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;

use super::{University, account, send, table};
use crate::secrets::{files_with, secret};
use crate::support::{Meseta, start_agent, start_master_with, wait_until};

/// The start of each planted value. The rest names its place.
const PLANTED: &str = "planted-in-";

/// Alice's project, in the cluster of her university.
struct Project {
    cluster: University,
    directory: PathBuf,
}

/// Runs a command in a shell with a planted variable, and returns its output.
#[track_caller]
fn run_in(directory: &Path, address: &str, token: &str, words: &[&str]) -> String {
    let mut program = Command::new(env!("CARGO_BIN_EXE_meseta"));
    program.current_dir(directory);
    let variables =
        [("MESOS_MASTER", address), ("MESETA_TOKEN", token), ("CLOUD_KEY", "planted-in-the-shell")];
    let (status, stdout, stderr) = Meseta::start_as(program, words, &variables).wait();
    assert!(status.success(), "{words:?}: {stdout:#?} {stderr:#?}");
    stdout.join("\n")
}

impl Project {
    fn start() -> Self {
        let cluster = University::start();
        let directory = cluster.directory.path().join("project");
        fs::create_dir(&directory).unwrap();
        fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
        Self { cluster, directory }
    }

    /// Runs a command as Alice, in the team `ml`.
    #[track_caller]
    fn run(&self, line: &str, further: &[&str]) -> String {
        let words = Vec::from_iter(line.split(' ').chain(["--team=ml"]).chain(further.iter().copied()));
        run_in(&self.directory, &self.cluster.address, &self.cluster.owner, &words)
    }

    /// Writes a file that only its owner can read.
    fn write_private(&self, name: &str, text: &str) {
        let path = self.directory.join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    }

    /// Starts a service that becomes ready only if its command, its check and its template have their private texts.
    fn plant_in_service(&self) {
        self.write_private("app.conf", "planted-in-a-template {{ env.CLOUD_KEY }} {{ secret('db') }}");
        let job = r#"
            name = "running"
            type = "service"
            resources = { cpus = 0.1, mem = "64MB" }
            command = ["sh", "-c", "echo $0 $CLOUD_KEY | cat - conf | sed 's/[a-z]*-in-//g' >seen; sleep 600", "!an-argument"]
            readiness = { program = ["sh", "-c", "grep -q ${0#*-in-} seen", "!a-template"], interval = 0.1 }
            files = [{ path = "conf", source = "app.conf", template = true }]
            notify = [{ to = "slack:https://hooks.invalid/planted-in-a-job", on = ["rolled_back"] }]"#;
        fs::write(self.directory.join("job.toml"), job.replace('!', "meseta-private:planted-in-")).unwrap();
        self.run("submit job.toml --wait -e CLOUD_KEY", &[]);
        let read =
            |path: &str| self.cluster.command(&self.cluster.viewer, &format!("task cp running@ml:{path} -"));
        assert_eq!(read("seen").unwrap(), "an-argument the-shell\na-template the-shell a-secret");
        assert!(!read("conf").unwrap_or_default().contains(PLANTED));
    }

    /// No task of this application starts, because the test has no images.
    fn plant_in_compose_file(&self) {
        let compose = "
            name: shop
            services:
              web:
                image: box
                scale: 0
                env_file: web.env
                environment: [CLOUD_KEY, 'URL=db://${DOT}@db']
                command: serve --key=${DOT}
                healthcheck: {test: 'ping ${DOT}'}
                configs: [a, {source: b, mode: 0444}]
                x-meseta: {env: {MORE: $DOT}}
            configs: {a: {content: 'key $DOT'}, b: {file: web.conf}}";
        fs::write(self.directory.join("compose.yaml"), compose).unwrap();
        self.write_private(".env", "DOT=planted-in-dot-env");
        self.write_private("web.env", "PASSWORD=planted-in-an-env-file");
        self.write_private("web.conf", "planted-in-a-config");
        self.run("up --allow_read=CLOUD_KEY --no-wait", &[]);
        assert!(self.run("up --allow_read=CLOUD_KEY --no-wait", &[]).contains("is unchanged"));
    }

    /// Uploads the project with all its private files, and runs jobs with a private `--file` and a private script.
    fn plant_in_files(&self) {
        self.write_private("upload.env", "planted-in-an-upload");
        self.write_private("key", "planted-in-a-file");
        let submit = "submit --cpus=0.1 --mem=64MB --wait";
        let check = "--command=grep -q in-an-upload upload.env && grep -q in-a-file key && ls -l key | grep -q ^-rw-------";
        self.run(submit, &["--name=uploaded", "--workplace=upload", "--file=key", check]);
        for path in ["upload.env", "key"] {
            let copy = self.cluster.command(&self.cluster.viewer, &format!("task cp uploaded@ml:{path} -"));
            assert!(!copy.unwrap_or_default().contains(PLANTED), "{path}");
        }
        fs::write(self.directory.join("copy.toml"), self.run("job file uploaded@ml", &[])).unwrap();
        self.run(submit, &["copy.toml", "--name=copied"]);
        let theft = format!(
            "submit --team=ml --name=theft --user=other {}",
            self.directory.join("copy.toml").display()
        );
        let refusal = self.cluster.command("", &theft).unwrap_err();
        assert!(refusal.contains("private files of another account"), "{refusal}");

        self.write_private(
            "private.toml",
            "name = 'described'\ntype = 'batch'\ncommand = 'true planted-in-a-job-file'",
        );
        self.run(submit, &["private.toml", "--workplace=sandbox"]);

        self.write_private("run.sh", "#!/bin/sh\ntrue planted-in-a-script\n");
        for place in ["sandbox", "shared"] {
            self.run(
                submit,
                &[&format!("--name=in-{place}"), &format!("--workplace={place}"), "--", "./run.sh"],
            );
        }
    }

    fn plant_in_application(&self) {
        let application = "
            name = 'app'
            variables.key = ''
            [jobs.api]
            instances = 0
            command = 'serve ${var.key}'
            env.KEY = '${var.key}'
            files = [{ path = 'conf', content = '{{ var.key }}', template = true }]";
        fs::write(self.directory.join("app.toml"), application).unwrap();
        self.write_private("variables.toml", "key = 'planted-in-a-var-file'");
        self.run("up --file=app.toml --var_file=variables.toml --no-wait", &[]);
    }

    /// Plants all values, and returns the names of the jobs.
    fn plant(&self) -> Vec<&'static str> {
        assert_eq!(
            secret(&self.cluster.address, &["set", "db", "--team=ml"], "planted-in-a-secret").0,
            Some(0)
        );
        self.run("team notify add chat https://hooks.invalid/planted-in-a-rule --on=rolled_back", &[]);
        let shared = format!(
            "submit --cpus=0.1 --mem=64MB --workplace=shared --secret_env=DB=db --user={}",
            account()
        );
        let check =
            r#"--command=test "${CLOUD_KEY#*-in-} ${DB#*-in-} $MESETA_TOKEN" = "the-shell a-secret ""#;
        self.run(&shared, &["--name=ended", "--wait", check]);
        self.run(&shared, &["--name=removed", "--wait", "--export=ALL,MESETA_TOKEN", "--command=true"]);
        self.run("job rm removed@ml", &[]);
        self.plant_in_service();
        self.plant_in_compose_file();
        self.plant_in_application();
        self.plant_in_files();
        let store =
            |method, body| send(&self.cluster.address, &self.cluster.owner, method, "/store/keys/own", body);
        assert_eq!(store("PUT", "planted-in-the-store").status, 200);
        assert_eq!(store("GET", "").text(), "planted-in-the-store");
        vec!["ended", "running", "shop/web", "app/api", "uploaded", "described", "in-sandbox", "in-shared"]
    }

    /// Returns the requests for which somebody other than Alice gets a planted value.
    fn revealing_requests(&self, jobs: &[&str]) -> BTreeSet<String> {
        let cluster = &self.cluster;
        wait_until("the job does not start", || cluster.active_task("running")["state"] == "TASK_RUNNING");
        let task = cluster.active_task("running");
        let field = |name: &str| task[name].as_str().unwrap();
        let of_task = format!("framework_id={}&task_id={}", field("framework_id"), field("id"));
        let with_role = |role| {
            cluster.command("", &format!("auth token create --principal={role} --role={role}")).unwrap()
        };
        let operator = with_role("operator");
        let monitoring = with_role("viewer");
        let mut requests = BTreeSet::new();
        for request in table::readings() {
            let target = request.target.replace("$TASK", &of_task).replace("$AGENT", field("agent_id"));
            let target = target.replace("$SANDBOX", field("sandbox"));
            let address = if request.daemon == "master" { &cluster.address } else { field("agent_address") };
            for job in jobs.iter().filter(|_| !target.contains('$')) {
                requests.insert((address, request.method, target.replace("topsecret", job), request.body));
            }
        }
        assert!(requests.len() > 100, "{requests:?}");
        let mut revealing = BTreeSet::new();
        for (address, method, target, body) in requests {
            // Without a token, an administrator sends the request.
            for token in [&cluster.teammate, &cluster.viewer, &cluster.stranger, &operator, &monitoring, ""] {
                let text = send(address, token, method, &target, body).text();
                if text.contains(PLANTED) || text.contains(&cluster.owner) {
                    revealing.insert(format!("{method} {target} {body}"));
                }
            }
        }
        revealing
    }
}

#[test]
fn planted_values_reach_their_tasks_and_nobody_else() {
    let mut project = Project::start();
    let jobs = project.plant();
    assert_eq!(project.revealing_requests(&jobs), BTreeSet::new());

    let root = project.cluster.directory.path().to_owned();
    let admin = |line: &str| run_in(&root, &project.cluster.address, "", &Vec::from_iter(line.split(' ')));
    admin("cluster backup --file=cluster.backup");
    admin(
        "cluster master recover --work_dir=restored --from=cluster.backup --force --key=master/security/backup.key",
    );
    let traces = [PLANTED, &project.cluster.owner];
    for directory in ["master", "restored"] {
        assert_eq!(files_with(&root.join(directory), &traces), "");
        assert_ne!(
            files_with(&root.join(directory), &["sleep 600"]),
            "",
            "the search must find what there is"
        );
    }
    let logs = [project.cluster.master.log(), project.cluster.agent.as_mut().unwrap().log()].concat();
    assert!(!logs.iter().any(|line| traces.iter().any(|trace| line.contains(trace))), "{logs:#?}");
}

fn stop(master: Meseta) {
    master.signal(Signal::SIGTERM);
    master.wait();
}

/// An open cluster writes its records as release 0.3.0 did.
#[test]
fn upgrade_leaves_no_plain_copy_and_rotation_loses_no_record() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    stop(start_master_with(root, &[]).0);
    let (master, address) = start_master_with(root, &["--insecure"]);
    let run = |address: &str, line: &str| run_in(root, address, "", &Vec::from_iter(line.split(' ')));
    let submit = "submit --workplace=shared --hold --cpus=0.1 --mem=64MB";
    run(&address, &format!("{submit} --name=old -- printenv CLOUD_KEY"));
    run(&address, &format!("{submit} --name=removed --export=A=planted-in-a-removed-job -- true"));
    run(&address, "job rm removed");
    run(&address, "team notify add chat https://hooks.invalid/planted-in-a-rule --on=rolled_back");
    let store = |address: &str, method, key: &str, body| {
        send(address, "", method, &format!("/store/keys{key}"), body).text()
    };
    store(&address, "PUT", "/own", "planted-in-the-store");
    let versions = |address: &str| {
        serde_json::from_str::<serde_json::Value>(&store(address, "GET", "?prefix=own", "")).unwrap()["keys"]
            .clone()
    };
    let first_versions = versions(&address);
    stop(master);
    assert_ne!(files_with(&root.join("master"), &[PLANTED]), "");
    fs::write(root.join("master/master.format"), "5\n").unwrap();

    let (master, address) = start_master_with(root, &[]);
    assert_eq!(files_with(&root.join("master"), &[PLANTED]), "");
    run(&address, &format!("{submit} --name=new --export=A=planted-in-a-new-job -- printenv A"));
    run(&address, "cluster keys rotate");
    stop(master);

    let (_master, address) = start_master_with(root, &[]);
    let agent = start_agent(root, &address);
    for (job, value) in [("old", "planted-in-the-shell"), ("new", "planted-in-a-new-job")] {
        for verb in ["job release", "wait"] {
            run(&address, &format!("{verb} {job}"));
        }
        assert_eq!(run(&address, &format!("logs {job}")), value);
    }
    assert!(run(&address, "team notify list").contains("hooks.invalid"));
    assert_eq!(store(&address, "GET", "/own", ""), "planted-in-the-store");
    assert_eq!(versions(&address), first_versions);
    assert_eq!(files_with(&root.join("master"), &[PLANTED]), "");
    agent.signal(Signal::SIGUSR1);
    agent.wait();
}
