//! The commands inside a job whose user has no login there.

use std::fs;

use super::Site;
use crate::support::{get, get_with, post, wait_until};

/// Runs a script as a job without Alice's login, and returns its output.
fn run_as_job(site: &Site, script: &str) -> String {
    site.write("job.sh", &format!("#!/bin/bash -e\n{script}"));
    site.run("trap 'cat job.out' EXIT; sbatch --wait --open-mode=append -A lab -o job.out job.sh >&2")
}

#[test]
fn job_requeues_itself_and_submits_its_successor() {
    // Without an invalid token, a job with the master's own account would be logged in as an administrator.
    let script = r#"
        export "$(grep ^MESETA_JOB_TOKEN= $MESETA_JOB_CREDENTIALS)"
        export MESETA_TOKEN=aaaaaaaa${MESETA_JOB_TOKEN:8}
        unset MESETA_JOB_TOKEN
        test "$(command -v srun)" = "$(dirname "$MESETA_PROGRAM")/srun"
        if [ -z "$SLURM_RESTART_COUNT" ]; then scontrol requeue $SLURM_JOB_ID; exec sleep 600; fi
        squeue -h -j $SLURM_JOB_ID -o %T
        sinfo -h -N -o %N
        next=$(sbatch --parsable --dependency=afterok:$SLURM_JOB_ID --wrap=true)
        scancel $next
        sacct -nXP -j $next -o account,state"#;
    let output = run_as_job(&Site::start(), script);
    assert!(output.contains("RUNNING\nn1\nn2\nlab|CANCELLED"), "{output}");
}

#[test]
fn token_reaches_only_its_job_and_ends_with_it() {
    let site = Site::start();
    let other = site.run("sbatch --parsable --hold --wrap=true");
    let own =
        site.run("sbatch --parsable --wrap='sed -n s/^MESETA_JOB_TOKEN=//p $MESETA_JOB_CREDENTIALS >new; mv new token; sleep 600'");
    wait_until("the job writes its token", || site.home.join("token").exists());
    let token = fs::read_to_string(site.home.join("token")).unwrap().trim_end().to_owned();
    let login = format!("Authorization: Job {token}\r\nContent-Type: application/json\r\n");
    let headers = format!("Host: {}\r\n{login}", site.address);
    let status = |number: &str| format!("/meseta/v1/jobs/status?name={number}");
    let change = |number: &str, action: &str| {
        post(
            &site.address,
            "/meseta/v1/jobs/change",
            &headers,
            &format!(r#"{{"name":"{number}","action":"{action}"}}"#),
        )
    };
    for path in ["/state", "/v2/apps", "/meseta/v1/secrets", "/meseta/v1/jobs", &status(&other)] {
        let response = get_with(&site.address, path, &login);
        assert!(response.contains("can only inspect"), "{path}: {response}");
        assert!(!get(&site.address, path).contains(&token), "{path}");
    }
    assert!(change(&other, "stop").contains("can only inspect"));
    assert!(change(&own, "restart").contains("can only inspect"));
    let script =
        r#""name":"new","type":"batch","command":"env","nodes":1,"steps":{},"workplace":"shared","cwd":"/""#;
    for field in [r#""secrets":{"A":"db"}"#, r#""image":"app""#, r#""user":"daemon""#] {
        let response = post(
            &site.address,
            "/meseta/v1/jobs/submit",
            &headers,
            &format!(r#"{{"job":{{{script},{field}}}}}"#),
        );
        assert!(response.contains("without your login"), "{field}: {response}");
    }
    site.administer("cluster keys rotate");
    let inside = format!("MESETA_JOB_MASTERS={} MESETA_JOB_TOKEN={token}", site.address);
    // Alice's own login has expired.
    let expired = format!("MESETA_TOKEN=aaaaaaaa{}", &token[8..]);
    site.run(&format!("{inside} {expired} scancel {own}"));
    wait_until("the token ends", || get_with(&site.address, &status(&own), &login).contains("is not valid"));
}

#[test]
fn job_gets_the_login_of_its_submitter_only_on_request() {
    let script = r#"
        probe='echo ${MESETA_TOKEN:+login} ${HOME:+home}'
        for export in ALL ALL,MESETA_TOKEN; do
            sbatch -QW -o out --export=$export --wrap="$probe"; cat out
            srun -Q --export=$export sh -c "$probe"
            salloc -Q srun --export=$export sh -c "$probe"
        done"#;
    assert_eq!(Site::start().run(script), "home\nhome\nhome\nlogin home\nlogin home\nlogin home");
}

#[test]
fn printed_environment_reveals_no_credential() {
    let output = Site::start()
        .run("sbatch -QW -N2 -o out --export=ALL,MESETA_TOKEN --wrap='env; srun -r1 -n1 env'; cat out");
    assert!(
        !["JOB_KEY", "JOB_TOKEN", "AUTHENTICATION_TOKEN"].iter().any(|name| output.contains(name)),
        "{output}"
    );
    assert_eq!(output.lines().filter(|line| line.ends_with(&"*".repeat(24))).count(), 2, "{output}");
}
