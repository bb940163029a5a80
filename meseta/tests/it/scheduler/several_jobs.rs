//! The messages of commands that change several jobs.

use super::JobsUser;
use crate::support::{Meseta, start_master, start_master_with};

#[test]
fn refusals_and_ended_jobs_are_reported_in_the_words_of_the_command() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let user = JobsUser::of(&address);
    for flags in [&["--name=ended"][..], &["--name=pending"], &["--name=sweep", "--array=0-1"]] {
        user.expect(&[&["submit"], flags, &["--", "true"]].concat(), 0, "");
    }
    user.expect(&["stop", "ended"], 0, "job ended is being stopped");
    user.expect(&["stop", "--wait", "ended", "sweep.0"], 0, "task 3_0 of job sweep has ended");
    user.expect(&["stop", "ended"], 0, "job ended has already ended");
    user.expect(&["stop", "sweep.0"], 0, "task 3_0 of job sweep has already ended");
    user.expect(&["stop", "ended", "absent"], 66, "cannot stop 'absent': there is no job");

    let scontrol = |line: &str| {
        let words = Vec::from_iter(["scontrol"].into_iter().chain(line.split(' ')));
        let (status, _, stderr) = Meseta::start_with(&words, &[("MESOS_MASTER", address.as_str())]).wait();
        (status.code().unwrap(), stderr.join("\n"))
    };
    assert_eq!(scontrol("release 2 3"), (0, String::new()));
    assert_eq!(scontrol("release 1"), (1, "Job has already finished for job 1".to_owned()));
    let expected = "Invalid job id specified for job 99\n\
                    Job has already finished for job 1\n\
                    job 3_1: 'hold' applies only to a whole array; name the job 3";
    assert_eq!(scontrol("hold 99 1 2 3_1"), (1, expected.to_owned()));
    assert_eq!(user.json(&["status", "pending", "-o", "json"])["held"], true);
    user.expect(&["stop", "sweep.1"], 0, "task 3_1 of job sweep is being stopped");
}

#[test]
fn error_of_the_whole_request_is_printed_once() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &["--no-jobs"]);
    let expected = "cannot stop the 3 jobs from 'a' to 'c': the master runs no jobs";
    let output = JobsUser::of(&address).expect(&["stop", "a", "b", "c"], 66, expected);
    assert_eq!(output.matches("cannot stop").count(), 1, "{output}");
}
