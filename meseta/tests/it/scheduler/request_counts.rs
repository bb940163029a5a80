//! The number of requests that commands send for few and for many jobs.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::JobsUser;
use crate::support::{Meseta, get, post, start_master};

/// Commands with their exit statuses, in an order in which each has work for all jobs. A word in capitals stands for
/// a list with one entry for each job: see [`CountedCluster::expand`].
const COMMANDS: &[(&str, i32)] = &[
    ("status", 0),
    ("status shop", 0),
    ("job list", 0),
    ("job queue", 0),
    ("job events", 0),
    ("task list", 0),
    ("squeue", 0),
    ("squeue -o %o", 0),
    ("squeue -j NUMBERS", 0),
    ("scontrol show job", 0),
    ("job release NAMES", 0),
    ("job hold NAMES", 0),
    ("job set --priority=1 NAMES", 0),
    ("job signal USR1 NAMES", 0),
    ("job requeue NAMES", 0),
    ("scontrol release NUMBERS", 0),
    ("scontrol release NUMBERS", 0),
    ("scontrol hold NUMBERS", 0),
    ("scontrol requeue NUMBERS", 0),
    ("scontrol requeuehold NUMBERS", 0),
    ("scontrol update JobId=NUMBERS TimeLimit+=5 Priority=0", 0),
    ("scancel --signal=USR1 NUMBERS", 0),
    ("stop INDICES", 0),
    ("scancel --user=nobody", 0),
    ("scontrol hold NUMBERS", 1),
    ("restart NAMES", 0),
    ("scancel NUMBERS", 0),
    ("stop --wait NAMES", 0),
    ("wait --json NAMES", 1),
    ("sacct", 0),
    ("job history", 0),
    ("job rm --volumes --wait NAMES", 0),
    ("scancel --signal=USR1 NUMBERS", 1),
    ("stop NAMES", 66),
    ("restart MEMBERS", 0),
    ("down shop", 0),
];

/// A master without agents, so that only the commands send requests.
struct CountedCluster<'a> {
    address: &'a str,
    /// The directory of the application `shop`, in which the commands run.
    directory: &'a Path,
    /// The numbers of the batch jobs.
    numbers: Vec<u64>,
}

impl<'a> CountedCluster<'a> {
    /// Submits this many held batch jobs, tasks of an array, and services of an application.
    fn with_jobs(address: &'a str, directory: &'a Path, size: usize) -> Self {
        let submit = |job: Value| {
            let body = json!({ "job": job, "hold": true }).to_string();
            let response = post(address, "/meseta/v1/jobs/submit", &format!("Host: {address}\r\n"), &body);
            body_of(&response)["number"].as_u64().expect(&response)
        };
        let job = |name: &str| json!({ "name": name, "type": "batch", "command": "true", "time_limit": "1h", "user": "nobody" });
        let numbers = (0..size).map(|index| submit(job(&format!("job{index}")))).collect();
        // Its last task remains for the later commands.
        submit(json!({ "name": "sweep", "type": "batch", "command": "true", "array": format!("0-{size}") }));
        let service =
            |index| format!("[jobs.web{index}]\ncommand = 'true'\ninstances = 0\nnetwork = 'host'\n");
        let file = directory.join("meseta.toml");
        std::fs::write(&file, format!("name = 'shop'\n{}", String::from_iter((0..size).map(service))))
            .unwrap();
        JobsUser::of(address).expect(&["submit", file.to_str().unwrap()], 0, "");
        Self { address, directory, numbers }
    }

    fn expand(&self, line: &str) -> String {
        let list = |prefix| Vec::from_iter((0..self.numbers.len()).map(|index| format!("{prefix}{index}")));
        line.replace("NUMBERS", &Vec::from_iter(self.numbers.iter().map(u64::to_string)).join(","))
            .replace("NAMES", &list("job").join(" "))
            .replace("INDICES", &list("sweep.").join(" "))
            .replace("MEMBERS", &list("web").join(" "))
    }

    /// Omits the further requests that short pages have caused, because a busy machine ends pages early. A request
    /// for a single job never gets such a page.
    fn served_requests(&self) -> f64 {
        let metrics = body_of(&get(self.address, "/metrics/snapshot"));
        let count = |name: &str| metrics[name].as_f64().expect(name);
        count("libactor/http_requests") - count("jobs/short_status_pages")
    }

    /// Runs a command, and returns the number of its requests.
    fn count(&self, line: &str, expected: i32) -> u64 {
        let words = self.expand(line);
        let mut program = Command::new(env!("CARGO_BIN_EXE_meseta"));
        program.current_dir(self.directory);
        let before = self.served_requests();
        let environment = [("MESOS_MASTER", self.address)];
        let (status, _, stderr) =
            Meseta::start_as(program, &Vec::from_iter(words.split(' ')), &environment).wait();
        assert_eq!(status.code(), Some(expected), "{line}: {stderr:?}");
        // One request has read the counter.
        (self.served_requests() - before) as u64 - 1
    }
}

fn body_of(response: &str) -> Value {
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).expect(response)
}

#[test]
fn commands_send_no_request_for_each_job() {
    const FEW: usize = 3;
    const MANY: usize = 30;
    // A command that waits may have to ask again.
    const FURTHER_REQUESTS: u64 = 5;
    let [few, many] = [FEW, MANY].map(|size| {
        let directory = tempfile::tempdir().unwrap();
        let (_master, address) = start_master(directory.path());
        let cluster = CountedCluster::with_jobs(&address, directory.path(), size);
        Vec::from_iter(COMMANDS.iter().map(|(line, status)| cluster.count(line, *status)))
    });
    let mut growing = Vec::new();
    for (((line, _), few), many) in COMMANDS.iter().zip(few).zip(many) {
        println!("{line}: {few} and {many} requests");
        assert!(few > 0, "the master has counted no request of '{line}'");
        if many > few + FURTHER_REQUESTS {
            growing.push(line);
        }
    }
    assert!(growing.is_empty(), "these commands send more requests for more jobs: {growing:?}");
}
