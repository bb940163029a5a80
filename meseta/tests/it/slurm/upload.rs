//! Jobs that work in an uploaded project, and their results.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::Site;
use crate::masters::Masters;
use crate::support::{Meseta, start_agent, start_master_with, wait_until};

/// Enters the project. `up` runs a job there, and prints the messages of the command too.
const ENTER: &str = "mkdir -p project; cd project; up() { meseta run -q --workplace=upload \"$@\" 2>&1; }\n";

fn in_project(site: &Site, script: &str) -> String {
    site.run(&format!("{ENTER}{script}"))
}

/// Runs `meseta` as an administrator in a directory, and returns all its output.
fn meseta_in(directory: &Path, masters: &str, line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_meseta"));
    command.current_dir(directory);
    let words: Vec<&str> = line.split(' ').collect();
    let (_, stdout, stderr) = Meseta::start_as(command, &words, &[("MESOS_MASTER", masters)]).slow().wait();
    [stdout, stderr].concat().join("\n")
}

fn stored_chunks(work_dir: &Path) -> usize {
    let teams = fs::read_dir(work_dir.join("uploads")).into_iter().flatten();
    teams.map(|team| fs::read_dir(team.unwrap().path()).unwrap().count()).sum()
}

#[test]
fn project_arrives_with_modes_and_links_and_only_changes_are_sent() {
    let site = Site::start();
    let script = r#"mkdir src ../extra; echo more >../extra/x; echo '*.log' >.gitignore; touch a.log
        seq 1500000 >data; ln -s ../data src/link
        printf '#!/bin/sh\necho $(ls ..) $(readlink link) $(tail -1 link) $(cat ../extra/x)' >src/run; chmod +x src/run
        up --cwd=src --file=../extra ./run"#;
    assert_eq!(in_project(&site, script), "data extra src stderr stdout ../data 1500000 more");
    let submit = "meseta submit --workplace=upload --hold -- true 2>&1";
    assert!(in_project(&site, submit).contains("nothing has changed"));
    let output = in_project(&site, &format!("sed -i 700000d data; {submit}"));
    let amount = output.lines().find_map(|line| line.split_once("uploaded ")).unwrap().1;
    assert!(amount.parse::<protocol::notation::ByteSize>().unwrap().megabytes() < 4, "{output}");
    assert!(in_project(&site, "cd; ! up true").contains("whole home directory"));
}

#[test]
fn sweep_returns_all_results_and_reports_missing_ones() {
    let site = Site::start();
    let script = r#"mkdir out; echo stale >out/old
        up --array=1-3 --results=out --command='i=$SLURM_ARRAY_TASK_ID; echo $i >out/$i; echo $i >out/same; exit $((i/3))' >../log ||
        echo $? $(cat out/* meseta-results/*/*/out/*)"#;
    assert_eq!(in_project(&site, script), "1 1 2 3 stale 1 2 3");
    assert_eq!(in_project(&site, "meseta job results 1_2 --into=../one; cat ../one/out/*"), "2\n2");
    let output = in_project(&site, "up --name=lazy --results=out touch other || echo status $?");
    assert!(output.contains("no file that matches 'out'") && output.ends_with("status 74"), "{output}");
    assert_eq!(in_project(&site, "meseta job results lazy . --into=later; ls -A later"), "other");
    assert_eq!(in_project(&site, "up --stdout=logs/%x%3j.txt echo text >../log; cat logs/*.txt"), "text");
    let gang =
        "up --nodes=2 --results=rank --command='echo $RANK >rank' >../log; cat rank meseta-results/*/1/rank";
    assert_eq!(in_project(&site, gang), "0\n1");
}

#[test]
fn result_is_older_than_a_source_file_that_was_edited_after_the_upload() {
    let site = Site::start();
    let script = r#"touch -d '1 hour ago' source
        meseta submit --workplace=upload --name=build --results=out -- touch out >../log 2>&1; meseta wait build >../log 2>&1
        meseta job results build; [ out -nt source ] && echo current; rm out
        touch -d '1 minute ago' source; meseta job results build; [ out -ot source ] && echo stale; rm out
        touch source; meseta submit --workplace=upload --name=quick --results=out -- touch out >../log 2>&1; touch source
        meseta wait quick >../log 2>&1; meseta job results quick; [ out -ot source ] && echo stale"#;
    assert_eq!(in_project(&site, script), "current\nstale\nstale");
}

#[test]
fn changed_file_with_its_old_size_and_time_is_a_result() {
    let site = Site::start();
    let script = r#"seq 1000000 >large; cp large same; echo old >small
        up --name=edit --command='for f in large small; do
            touch -r $f .time; sed -i "s/^999999$/edited/; s/old/new/" $f; touch -r .time $f; done' >../log
        meseta job results edit . --into=../back; cd ../back; echo $(ls) $(cat small) $(grep -c edited large)"#;
    assert_eq!(in_project(&site, script), "large small new 1");
}

#[test]
fn unchanged_links_are_no_results_but_lead_to_them() {
    let site = Site::start();
    let script = r#"mkdir runs; echo in >input; ln -s input same; ln -s input moved; ln -s runs latest
        ln -s /etc/passwd outside; ln -s nothing dangling; ln -s .. runs/up
        up --name=links --command='echo result >latest/x; ln -sf runs/x moved' >../log
        meseta job results links . --into=../all; meseta job results links latest runs/up/moved --into=../named
        cd ..; echo $(find all named -type f | sort)"#;
    assert_eq!(in_project(&site, script), "all/moved all/runs/x named/latest/x named/runs/up/moved");
}

#[test]
fn times_within_one_second_retain_their_order() {
    let site = Site::start();
    // The first task unpacks the archive, and the later ones copy the agent's tree. The long name needs a second header.
    let script = r#"long=$(printf %0120d 0); touch -d @1700000000.000000002 $long
        touch -d @1700000000 a; touch -d @1700000000.3 b
        for run in 1 2 3; do up --name=run$run --command='echo $(stat -c %.9Y a 00* b)'; done | uniq
        meseta job results run3 . 2>&1 | grep -c 'written no file' || true"#;
    assert_eq!(
        in_project(&site, script),
        "1699999999.000000000 1699999999.000000002 1699999999.300000000\n1"
    );
}

#[test]
fn cyclic_links_do_not_block_the_other_results() {
    let site = Site::start();
    let script = r#"up --results=r --command='mkdir -p r/sub s data; echo 1 >r/model; echo 2 >data/x
        ln -s . r/latest; ln -s ../.. r/sub/top; ln -s $PWD/r r/absolute; ln -s ../r s/back; ln -s ../s/back r/chain
        ln -s ../data r/copy; ln -s $PWD/data r/copy2' || echo status $? $(find r -type f | sort)"#;
    let output = in_project(&site, script);
    assert!(output.ends_with("status 74 r/copy/x r/copy2/x r/model"), "{output}");
    assert_eq!(output.matches("which forms a cycle").count(), 4, "{output}");
}

#[test]
fn dangling_links_and_escaped_names_are_reported() {
    let site = Site::start();
    let script = r#"up --name=odd --command='mkdir r; ln -s nothing r/link; touch r/caf%C3%A9 r/$(printf "bad\377")'
        meseta job results odd r 2>&1 || echo status $?"#;
    let output = in_project(&site, script);
    assert!(output.contains("a link to 'nothing', whose target is missing"), "{output}");
    assert!(output.contains("'r/bad%FF' may have another name") && !output.contains("caf"), "{output}");
}

#[test]
fn upload_is_unknown_to_other_teams() {
    let site = Site::start();
    let script = r#"echo secret >key; up --name=own true
        uri=upload://$(meseta job file own | grep -o '[0-9a-f]\{64\}')
        meseta run -q --file=$uri grep -ac secret upload
        meseta run -q --team=lab --file=$uri true 2>&1 || echo status $?"#;
    let output = in_project(&site, script);
    assert!(output.starts_with("1\n") && output.contains("do not have the uploaded files"), "{output}");
}

#[test]
fn lost_upload_fails_its_job_and_can_be_sent_again() {
    let directory = tempfile::tempdir().unwrap();
    let project = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &["--workplace=upload"]);
    let _agent = start_agent(directory.path(), &address);
    let run = |line: &str| meseta_in(project.path(), &address, line);
    run("submit --name=lost --hold -- true");
    fs::remove_dir_all(directory.path().join("master/uploads")).unwrap();
    run("job release lost");
    let output = run("wait lost");
    assert!(output.contains("restored from a backup; submit the job again"), "{output}");
    assert_eq!(run("run -q echo again"), "again");
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn queued_job_survives_the_loss_of_the_leader_and_of_both_original_copies() {
    let mut masters = Masters::start();
    let all = [1, 2, 3].map(|id| masters.address(id)).join(",");
    let directory = tempfile::tempdir().unwrap();
    let project = tempfile::tempdir().unwrap();
    let run = |line: &str| meseta_in(project.path(), &all, line);
    let _agent = start_agent(directory.path(), &all);
    fs::write(project.path().join("input"), "data").unwrap();
    let leader = masters.leader();
    let late = leader % 3 + 1;
    masters.kill(late);
    run("submit --name=copy --hold --workplace=upload --results=output -- cp input output");
    crate::support::apply_settings(&all, "upload_grace = '1secs'").unwrap();
    masters.kill(leader);
    masters.launch(late, &[&masters.peers(), "--upload_grace=1secs"]);
    wait_until("the returning master copies the upload", || stored_chunks(&masters.directory(late)) == 2);
    fs::remove_dir_all(masters.directory(late % 3 + 1).join("uploads")).unwrap();
    let output = ["job release copy", "wait copy", "job results copy", "job rm copy"].map(run);
    assert_eq!(fs::read_to_string(project.path().join("output")).ok().as_deref(), Some("data"), "{output:?}");
    wait_until("the unused upload is removed", || stored_chunks(&masters.directory(late)) == 0);
}

#[test]
fn job_with_a_file_gets_the_default_upload_too() {
    let directory = tempfile::tempdir().unwrap();
    let project = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &["--workplace=upload"]);
    let _agent = start_agent(directory.path(), &address);
    for name in ["code", "data"] {
        fs::write(project.path().join(name), name).unwrap();
    }
    assert_eq!(meseta_in(project.path(), &address, "run -q --file=data cat code data"), "codedata");
}
