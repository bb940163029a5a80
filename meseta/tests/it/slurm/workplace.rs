//! Jobs in the directory and the environment of their submitter.

use super::Site;
use crate::support::get;

#[test]
fn job_has_the_directory_environment_and_umask_of_its_submitter() {
    let site = Site::start();
    site.write(
        "show",
        "#!/bin/bash\nmodule\necho \"$LINES2 $HOME $PWD $(umask) ${SLURM_JOB_ID:-none}\" >&2\n",
    );
    let output = site.run(
        r#"mkdir project; cd project; umask 027
        module() { echo loaded; }; export -f module
        export PATH=$HOME:$PATH LINES2=$'a\nb' SLURM_JOB_ID=7 ODD=$'\xff'
        meseta submit --name=fit --wait -- show 2>&1 | grep -c 'variable ODD'
        meseta logs fit | cmp - fit-*.out
        stat -c %a fit-*.out; cat fit-*.out"#,
    );
    assert_eq!(output, format!("1\n640\nloaded\na\nb {0} {0}/project 0027 none", site.home.display()));
}

#[test]
fn files_are_opened_with_the_rights_of_the_user_and_survive_a_restart() {
    let output = Site::start().run(
        "echo data > in-2; mkdir -m 500 closed
        meseta submit --name=a --array=2 --input=in-%a --stdout=%x/%3a --wait -- cat >&2
        meseta restart a >&2; meseta wait a >&2; cat a/002
        meseta run --stdout=closed/out true 2>&1 | grep -o 'Permission denied'
        # The first host may only lack a mount, so the job tries a second one.
        meseta run --cwd=/absent true 2>&1 | grep -c 'cannot enter the directory'",
    );
    assert_eq!(output, "data\ndata\nPermission denied\n2");
}

#[test]
fn environment_reaches_sessions_but_no_page_and_no_file_of_an_agent() {
    let site = Site::start();
    let seen = site.run(
        "KEY=hunter2 meseta submit --name=a --stdout=out --command='echo up; exec sleep 600' >&2
        for _ in $(seq 300); do test -s out && meseta exec a -- printenv KEY && break; sleep 0.1; done",
    );
    assert_eq!(seen, "hunter2");
    let state = get(&site.address, "/state");
    let mut shown = site.administer("status a --output=json") + &site.administer("job file a") + &state;
    for rest in state.split("slave(1)@").skip(1) {
        shown += &get(rest.split('"').next().unwrap(), "/state");
    }
    assert!(!shown.contains("hunter2"));
    let mut search = std::process::Command::new("grep");
    let found = search.args(["-rl", "hunter2", "../n1", "../n2"]).current_dir(&site.home).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&found.stdout), "");
}

#[test]
fn environment_does_not_go_to_the_account_of_a_team_by_default() {
    let site = Site::start();
    // This name is no ordinary Unix account.
    let token = site.administer("auth token create --role=framework --principal=root");
    let refusal = site.run(&format!("! MESETA_TOKEN={token} meseta run true 2>&1"));
    assert!(refusal.contains("--export=NONE"), "{refusal}");
    // The limits that sbatch passes on are no environment, so only the next check refuses this job.
    let refusal = site.run(&format!("! MESETA_TOKEN={token} sbatch --export=NONE --wrap=true 2>&1"));
    assert!(refusal.contains("an administrator can set one"), "{refusal}");
}

#[test]
#[ignore = "system test: needs root"]
fn job_gets_a_chosen_group_only_if_its_account_is_a_member() {
    // In this mount namespace, which the daemons inherit from this thread, the account has a further group.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
    let groups = tempfile::NamedTempFile::new().unwrap();
    let script = r#"mount --make-rslave / && { cat /etc/group; echo project:x:62000:nobody; } >"$0" && chmod 644 "$0" &&
        mount --bind "$0" /etc/group"#;
    assert!(
        std::process::Command::new("sh").args(["-c", script]).arg(groups.path()).status().unwrap().success()
    );
    let mut site = Site::start();
    let submit = "sbatch -Q -W -N2 -o out --wrap='id -g; srun id -g'; stat -c %g out; cat out; rm out";
    let own = site.switch_group(62_000);
    assert_eq!(site.run(submit), ["62000"; 4].join("\n"));
    site.switch_group(0);
    let output = site.run(submit);
    assert!(output.contains("does not run with your group 0"), "{output}");
    assert_eq!(output.lines().filter(|line| *line == own.to_string()).count(), 4, "{output}");
}
