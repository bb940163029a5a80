//! Tests of the options' syntax, their sources and their table.

use std::collections::BTreeSet;

use super::*;
use crate::SlurmCommand::{Sbatch, Scancel, Squeue, Srun};

fn read(command: SlurmCommand, line: &str) -> Result<GivenOptions, OptionError> {
    GivenOptions::from_words(command, &split_words(line).unwrap())
}

fn shown(options: &GivenOptions) -> String {
    [options.to_words(|_| true), options.operands.clone()].concat().join(" ")
}

#[test]
fn habits_of_getopt_are_understood() {
    for (command, line, expected) in [
        (
            Sbatch,
            "-HN2 --job x --out=a=b job.sh -n 3",
            "--hold --nodes=2 --job-name=x --output=a=b job.sh -n 3",
        ),
        (Sbatch, "--nice job.sh", "--nice= job.sh"),
        (Srun, "-K1 -lK env -u A", "--kill-on-bad-exit=1 --label --kill-on-bad-exit= env -u A"),
        (Scancel, "7 --signal USR2 8", "--signal=USR2 7 8"),
        (Squeue, "--job 1,2 -hS -t", "--jobs=1,2 --noheader --sort=-t"),
    ] {
        assert_eq!(shown(&read(command, line).unwrap()), expected);
    }
    for line in ["--n 1", "--hold=1", "-t", "-ä", "--bogus", "--x11", "-n1 : -n2"] {
        assert!(read(Sbatch, line).is_err(), "{line}");
    }
}

#[test]
fn only_values_without_an_effect_cause_a_warning() {
    assert!(read(Srun, "--cpu-bind=q,none -M all --exact").unwrap().warnings.is_empty());
    assert_eq!(read(Srun, "--cpu_bind=sockets --contiguous -k").unwrap().warnings.len(), 3);
}

#[test]
fn empty_filter_does_not_select_every_job() {
    assert!(read(Scancel, "--name ''").unwrap().names(OptionKey::JobName).is_err());
}

#[test]
fn directives_have_quotes_and_comments_and_end_at_the_first_command() {
    let script =
        "#!/bin/sh\n\n##SBATCH -n9\n#SBATCH -N 1 -c2# it's small\n#SBATCH\t-J \"a #b\"\ndate\n#SBATCH -n8\n";
    let options = GivenOptions::from_script(script).unwrap();
    assert_eq!(shown(&options), "--nodes=1 --cpus-per-task=2 --job-name=a #b");
    assert!(options.warnings[0].contains("line 7"));
    for script in ["#SBATCH --mem = 4G", "#SBATCH -J 'a", "#SBATCH hetjob"] {
        assert!(GivenOptions::from_script(script).is_err(), "{script}");
    }
}

#[test]
fn arguments_override_variables_which_override_directives() {
    let variable =
        |name: &str| ["SBATCH_TIMELIMIT", "SBATCH_JOB_NAME"].contains(&name).then(|| "2".to_owned());
    let options = GivenOptions::from_script("#SBATCH -c1 -t1 -J1")
        .unwrap()
        .overridden_by(GivenOptions::from_variables(Sbatch, variable).unwrap())
        .overridden_by(read(Sbatch, "-J3").unwrap());
    assert_eq!(shown(&options), "--cpus-per-task=1 --time=2 --job-name=3");
}

/// Most of these options change nothing that the comparison with Slurm can observe. That comparison keeps the file current.
#[test]
fn each_variable_of_slurms_manual_is_read_like_its_option() {
    let outcome = |options: Result<GivenOptions, OptionError>| {
        options.map(|options| (shown(&options), options.warnings)).map_err(|error| error.to_string())
    };
    for line in include_str!("variables_of_slurm.txt").lines() {
        let [command, name, option] = Vec::from_iter(line.split(' '))[..] else { panic!("{line}") };
        // This variable selects the job, and is read before any option.
        if name == "SLURM_JOB_ID" {
            continue;
        }
        let command = SlurmCommand::ALL.into_iter().find(|one| one.to_string() == command).unwrap();
        let is_bare = find_long(command, option).unwrap().argument() == Argument::None;
        let value = if is_bare { "" } else { "7" };
        let word = if is_bare { option.to_owned() } else { format!("{option}={value}") };
        let is_in_job = name == "SLURM_STEP_GRES";
        let variable =
            |other: &str| (other == name || (is_in_job && other == "SLURM_JOB_ID")).then(|| value.to_owned());
        let of_variable = GivenOptions::from_variables(command, variable);
        assert_eq!(outcome(of_variable), outcome(read(command, &word)), "{line}");
    }
}

#[test]
fn options_are_unique_and_each_variable_names_one() {
    assert_eq!(SlurmCommand::ALL.map(|command| command.to_string()), protocol::job_access::SLURM_COMMANDS);
    for command in SlurmCommand::ALL {
        let mut seen = BTreeSet::new();
        for name in definitions(command).flat_map(Definition::names) {
            assert!(name.starts_with('-') && seen.insert(name), "{command} {name}");
        }
        let help = help_text(command);
        assert!(definitions(command).all(|option| help.contains(option.name())));
        // These values turn off the options that are refused.
        let has_optional_value =
            |name: &str| ["SLURM_BCAST", "SLURM_COMPRESS", "SLURM_SEND_LIBS"].contains(&name);
        let value = |name: &str| if has_optional_value(name) { "no" } else { "" }.to_owned();
        GivenOptions::from_variables(command, |name| (name != "SLURM_JOB_ID").then(|| value(name))).unwrap();
    }
}

#[test]
fn second_component_of_a_step_is_not_taken_for_arguments() {
    assert!(matches!(read(Srun, "-n1 ocean : -n2 air"), Err(OptionError::SeveralPrograms)));
    for line in ["-- cut -d : -f1", "sh -c :"] {
        assert!(read(Srun, line).is_ok(), "{line}");
    }
}

#[test]
fn sizes_of_a_job_are_options_of_a_step_only_after_a_change() {
    let given = "SLURM_NTASKS=4 SLURM_NPROCS=4 SLURM_JOB_NUM_NODES=2 SLURM_NNODES=2";
    for (present, expected) in [
        (given, ""),
        ("SLURM_NTASKS=2 SLURM_NPROCS=4 SLURM_JOB_NUM_NODES=2", "--ntasks=2"),
        ("SLURM_NTASKS=4 SLURM_NPROCS=2 SLURM_JOB_NUM_NODES=1 SLURM_ACCOUNT=lab", "--nodes=1"),
        ("SLURM_NPROCS=2 SLURM_MEM_PER_NODE=9", "--mem=9 --ntasks=2"),
        ("SLURM_JOB_NUM_NODES=2", "--ntasks-per-node=1"),
    ] {
        let variable = |name: &str| match name {
            "SLURM_JOB_ID" => Some("1".to_owned()),
            steps::GIVEN_SIZES_VARIABLE => Some(given.to_owned()),
            _ => steps::GivenSizes::new(present.to_owned()).value(name).map(str::to_owned),
        };
        let mut options = GivenOptions::from_variables(Srun, variable).unwrap();
        options.settle_task_count().unwrap();
        assert_eq!(shown(&options), expected, "{present}");
    }
}

#[test]
fn scancel_asks_first_if_its_variable_is_any_positive_word() {
    for (value, expected) in [("true", true), ("T", true), ("1", true), ("false", false), ("0", false)] {
        let variable = |name: &str| (name == "SCANCEL_INTERACTIVE").then(|| value.to_owned());
        let options = GivenOptions::from_variables(Scancel, variable).unwrap();
        assert_eq!(shown(&options).contains("--interactive"), expected, "{value}");
    }
}
